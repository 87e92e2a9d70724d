//! Repeats calls of the system that did only a part of their work, or that met a busy file.
//!
//! Invariant: a sync is never repeated here. After a failed sync, a retry may report success for
//! data that is lost.

use std::io;
#[cfg(any(windows, test))]
use std::time::Duration;

/// How often a call that meets a busy file is repeated. SQLite uses the same numbers.
#[cfg(any(windows, test))]
const BUSY_RETRIES: u32 = 10;
/// The first pause, and how much longer each further one is. All pauses take 1.4 seconds.
#[cfg(any(windows, test))]
const BUSY_PAUSE: Duration = Duration::from_millis(25);

/// Calls `read` until `buffer` is full or the file ends. Returns the number of bytes.
pub(in crate::env) fn read_fully(
    buffer: &mut [u8],
    offset: u64,
    mut read: impl FnMut(&mut [u8], u64) -> io::Result<usize>,
) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match read(&mut buffer[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Calls `write` until all of `data` is written.
pub(in crate::env) fn write_fully(
    data: &[u8],
    offset: u64,
    mut write: impl FnMut(&[u8], u64) -> io::Result<usize>,
) -> io::Result<()> {
    let mut written = 0;
    while written < data.len() {
        match write(&data[written..], offset + written as u64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(bytes) => written += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Repeats `call` for a short time while it fails with one of the system's error codes in `busy`.
#[cfg(any(windows, test))]
pub(super) fn while_busy<T>(
    busy: &[i32],
    mut pause: impl FnMut(Duration),
    mut call: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    for retry in 1..=BUSY_RETRIES {
        match call() {
            Err(error) if has_code(&error, busy) => pause(BUSY_PAUSE * retry),
            result => return result,
        }
    }
    call()
}

/// Whether the system has reported `error` with one of these codes.
#[cfg(any(windows, target_vendor = "apple", test))]
pub(super) fn has_code(error: &io::Error, codes: &[i32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

#[cfg(test)]
mod tests {
    //! Proves that short and interrupted calls lose no byte, and that only a busy file causes a
    //! retry, for a limited time.

    use super::*;

    const CONTENT: &[u8] = b"0123456789";
    const BUSY: i32 = 32;

    /// A system that transfers at most `most` bytes in a call, and interrupts every second call.
    fn short_calls(most: usize) -> impl FnMut(usize) -> io::Result<usize> {
        let mut is_interrupted = false;
        move |wanted| {
            is_interrupted = !is_interrupted;
            if is_interrupted {
                Err(io::ErrorKind::Interrupted.into())
            } else {
                Ok(wanted.min(most))
            }
        }
    }

    #[test]
    fn a_read_is_short_only_at_the_end_of_the_file() {
        for most in 1..=CONTENT.len() {
            for offset in 0..=CONTENT.len() {
                let mut call = short_calls(most);
                let mut buffer = [0; 6];
                let read = read_fully(&mut buffer, offset as u64, |part, at| {
                    let rest = &CONTENT[at as usize..];
                    let bytes = call(part.len().min(rest.len()))?;
                    part[..bytes].copy_from_slice(&rest[..bytes]);
                    Ok(bytes)
                });
                let end = CONTENT.len().min(offset + buffer.len());
                assert_eq!(buffer[..read.unwrap()], CONTENT[offset..end]);
            }
        }
    }

    #[test]
    fn a_write_is_complete_or_fails() {
        for most in 1..=CONTENT.len() {
            let mut call = short_calls(most);
            let mut file = *b"............";
            let written = write_fully(CONTENT, 1, |part, at| {
                let bytes = call(part.len())?;
                file[at as usize..][..bytes].copy_from_slice(&part[..bytes]);
                Ok(bytes)
            });
            written.unwrap();
            assert_eq!(&file, b".0123456789.");
        }

        let stuck = write_fully(CONTENT, 0, |_, _| Ok(0));
        assert_eq!(stuck.unwrap_err().kind(), io::ErrorKind::WriteZero);
        let full = write_fully(CONTENT, 0, |_, _| Err(io::ErrorKind::StorageFull.into()));
        assert_eq!(full.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn only_a_busy_file_is_tried_again_and_only_for_a_short_time() {
        // Returns the code of the error, and the milliseconds of all pauses.
        let run = |code: i32, failures: usize| {
            let mut errors = std::iter::repeat_n(code, failures).map(io::Error::from_raw_os_error);
            let mut paused = Duration::ZERO;
            let call = || errors.next().map_or(Ok(()), Err);
            let result = while_busy(&[BUSY], |pause| paused += pause, call);
            (result.err().and_then(|error| error.raw_os_error()), paused.as_millis())
        };
        assert_eq!(run(BUSY, 0), (None, 0));
        assert_eq!(run(BUSY, 2), (None, 75));
        assert_eq!(run(BUSY, 10), (None, 1_375));
        assert_eq!(run(BUSY, 11), (Some(BUSY), 1_375));
        assert_eq!(run(2, 1), (Some(2), 0));
    }
}
