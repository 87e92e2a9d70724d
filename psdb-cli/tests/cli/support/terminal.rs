//! Runs `psdb` at a terminal, as a person does.

use std::io::{Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::process::Child;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use pty_process::Size;
use pty_process::blocking::{Command, open};

/// How long the program may take to print what a test waits for.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The test reads so few bytes at a time that the rest stays in the terminal, as on a slow one.
const CHUNK_BYTES: usize = 256;

/// A running `psdb`, its keyboard and its screen.
pub(crate) struct Terminal {
    child: Child,
    keyboard: std::fs::File,
    screen: Receiver<Vec<u8>>,
    /// What was read and not yet returned.
    rest: Vec<u8>,
    /// How much of `rest` does not have what the test waits for.
    searched: usize,
}

impl Terminal {
    /// Starts `psdb ARGUMENTS` with these variables on a terminal of this width, in the folder of
    /// the examples.
    pub(crate) fn start(columns: u16, arguments: &[&str], variables: &[(&str, &str)]) -> Terminal {
        let (pty, pts) = open().expect("a terminal");
        pty.resize(Size::new(24, columns)).expect("it has a size");
        let mut command = Command::new(env!("CARGO_BIN_EXE_psdb")).args(arguments);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("PSDB_")) {
            command = command.env_remove(name);
        }
        for name in ["NO_COLOR", "PAGER", "LESS"] {
            command = command.env_remove(name);
        }
        let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples");
        command = command.current_dir(examples).env("TERM", "xterm").env("PSDB_HISTORY", "");
        command = command.envs(variables.iter().copied());
        let child = command.spawn(pts).expect("the binary starts");

        let keyboard = OwnedFd::from(pty);
        let mut output =
            std::fs::File::from(keyboard.as_fd().try_clone_to_owned().expect("a copy"));
        // The channel has no place for a second chunk.
        let (sender, screen) = sync_channel(0);
        std::thread::spawn(move || {
            let mut bytes = [0; CHUNK_BYTES];
            // The terminal returns an error when the program has ended.
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                if sender.send(bytes[..count].to_vec()).is_err() {
                    return;
                }
            }
        });
        Terminal { child, keyboard: keyboard.into(), screen, rest: Vec::new(), searched: 0 }
    }

    /// Presses keys. `\r` is Enter, and `\u{3}` is Ctrl-C.
    pub(crate) fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).expect("the terminal takes keys");
    }

    /// Reads until `expected` appears, and returns everything up to its end. Colours and movements
    /// of the cursor are left out.
    pub(crate) fn until(&mut self, expected: &str) -> String {
        let text = self.raw_until(expected);
        plain(&text)
    }

    /// As [`Terminal::until`], with the control characters. `expected` is compared without them.
    pub(crate) fn raw_until(&mut self, expected: &str) -> String {
        let end = Instant::now() + TIMEOUT;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        while !plain(&text(&self.rest)).contains(expected) {
            self.searched = self.rest.len();
            let left = end.saturating_duration_since(Instant::now());
            match self.screen.recv_timeout(left) {
                Ok(bytes) => self.rest.extend(bytes),
                Err(error) => {
                    let seen = plain(&text(&self.rest));
                    panic!("'{expected}' does not appear, {error}: {seen}");
                }
            }
        }

        // What follows the expected text is for the next call.
        let mut end = self.searched;
        while !plain(&text(&self.rest[..end])).contains(expected) {
            end += 1;
        }
        self.searched = 0;
        let found: Vec<u8> = self.rest.drain(..end).collect();
        text(&found)
    }

    /// Types a command, and returns what is printed until the next prompt.
    pub(crate) fn run(&mut self, command: &str) -> String {
        self.press(&format!("{command}\r"));
        // The line editor prints the command while it is typed.
        self.until("\n");
        let printed = self.until("> ");
        let (answer, _prompt) = printed.rsplit_once("psdb").expect("a prompt");
        answer.replace('\r', "").trim_end().to_owned()
    }

    /// Ends the shell with Ctrl-D, and returns its exit code.
    pub(crate) fn end(mut self) -> Option<i32> {
        self.press("\u{4}");
        while self.screen.recv_timeout(TIMEOUT).is_ok() {}
        self.child.wait().expect("it ends").code()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // A test that fails leaves no process behind. One that has ended cannot be killed.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The text without colours and movements of the cursor.
pub(crate) fn plain(text: &str) -> String {
    let mut parts = text.split('\u{1b}');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = match part.strip_prefix('[') {
            // A sequence ends with its first letter.
            Some(rest) => rest.find(|c: char| c.is_ascii_alphabetic()).map(|at| at + 2),
            None => Some(1),
        };
        // Ctrl-C can come in the middle of a sequence.
        let end = part.find("^C").filter(|at| Some(*at) < end).or(end);
        plain.push_str(end.and_then(|end| part.get(end..)).unwrap_or_default());
    }
    plain
}
