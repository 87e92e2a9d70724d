//! Shows answers to a person at a terminal: in colour, and in a pager when they are longer than the
//! screen.
//!
//! An answer is held until it fills the screen or ends. A short one is then printed, and a longer
//! one goes to the pager. Without a pager, lines are printed at once.
//!
//! The pager is the command in `PSDB_PAGER` or `PAGER`, by default `less` if that is installed.
//! `less` ends at Ctrl-C, cuts long lines, and leaves the text on the screen, unless the variable
//! `LESS` says otherwise.
//!
//! If the person has typed the next command already, there is no pager, because it would read that
//! command.
//!
//! Invariant: after [`Screen::end`] the pager has ended, so nothing is printed under it.

use std::io::{self, IsTerminal as _, Write};
use std::process::{Child, Command, Stdio};

use unicode_width::UnicodeWidthStr;

use super::layout::Colors;
use crate::shell::interrupt;

/// The pager if the user names none.
pub(crate) const DEFAULT_PAGER: &str = "less";
/// The options of `less`: end if there is one screen, colours, cut lines, keep the text on the
/// screen, end at Ctrl-C.
const LESS: &str = "FRSXK";

/// The columns and lines of a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScreenSize {
    pub(crate) columns: usize,
    pub(crate) lines: usize,
}

/// A terminal that a person reads.
pub(crate) struct Screen {
    has_color: bool,
    pub(crate) colors: Colors,
    /// The command of the pager; `None` if the user wants none.
    pager_command: Option<String>,
    /// Whether the pager is used. The user can change it in the shell.
    pub(crate) uses_pager: bool,
    /// Measures the terminal. It can change between two answers.
    measure: fn() -> ScreenSize,
    /// What is held until the screen is full, and how many lines it takes.
    held: Vec<u8>,
    held_lines: usize,
    pager: Option<Child>,
    /// The user ended the pager, so the rest of the answer is not needed.
    is_closed: bool,
    /// This answer is printed without a pager.
    is_direct: bool,
}

impl Screen {
    pub(crate) fn new(
        color: bool,
        pager_command: Option<String>,
        measure: fn() -> ScreenSize,
    ) -> Screen {
        let pager_command =
            pager_command.filter(|command| command != DEFAULT_PAGER || is_installed(command));
        Screen {
            has_color: color,
            colors: if color { Colors::ANSI } else { Colors::NONE },
            uses_pager: pager_command.is_some(),
            pager_command,
            measure,
            held: Vec::new(),
            held_lines: 0,
            pager: None,
            is_closed: false,
            is_direct: false,
        }
    }

    pub(crate) fn size(&self) -> ScreenSize {
        (self.measure)()
    }

    pub(crate) fn has_color(&self) -> bool {
        self.has_color
    }

    /// Whether there is a command for a pager.
    pub(crate) fn has_pager(&self) -> bool {
        self.pager_command.is_some()
    }

    /// Whether the user has ended the pager and needs no more of this answer.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Writes one line or several. `out` is the terminal.
    ///
    /// # Errors
    ///
    /// Errors of the terminal.
    pub(crate) fn write_line(&mut self, out: &mut dyn Write, text: &str) -> io::Result<()> {
        interrupt::check()?;
        if self.is_closed {
            return Ok(());
        }
        if let Some(pager) = &mut self.pager {
            let pipe = pager.stdin.as_mut().expect("the pager was started with a pipe");
            // The only reason to fail is that the pager has ended.
            self.is_closed = writeln!(pipe, "{text}").is_err();
            return Ok(());
        }
        if !self.uses_pager || self.is_direct {
            // Each line is flushed, so that Ctrl-C does not find many lines that still wait.
            writeln!(out, "{text}")?;
            return out.flush();
        }

        let size = self.size();
        let lines_of = |line: &str| visible_width(line).div_ceil(size.columns.max(1)).max(1);
        self.held_lines += text.lines().map(lines_of).sum::<usize>().max(1);
        self.held.extend_from_slice(text.as_bytes());
        self.held.push(b'\n');
        // The last line of the screen is for the next prompt.
        if self.held_lines >= size.lines.max(2) {
            self.start_pager(out)?;
        }
        Ok(())
    }

    /// Ends an answer: prints what is held, or waits until the user ends the pager.
    ///
    /// # Errors
    ///
    /// Errors of the terminal.
    pub(crate) fn end(&mut self, out: &mut dyn Write) -> io::Result<()> {
        self.is_closed = false;
        self.is_direct = false;
        self.held_lines = 0;
        if let Some(mut pager) = self.pager.take() {
            drop(pager.stdin.take());
            // If the pager cannot be waited for, it is gone.
            let _ = pager.wait();
        }
        out.write_all(&std::mem::take(&mut self.held))?;
        out.flush()
    }

    /// Drops what is held, because the command was interrupted.
    pub(crate) fn discard(&mut self) {
        self.held.clear();
        self.held_lines = 0;
    }

    /// Starts the pager with what is held. If it cannot be started, the answer is printed.
    fn start_pager(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let command = self.pager_command.as_deref().unwrap_or_default();
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).stdin(Stdio::piped());
        if std::env::var_os("LESS").is_none() {
            shell.env("LESS", LESS);
        }

        let held = std::mem::take(&mut self.held);
        let pager = if is_typed_ahead() { None } else { shell.spawn().ok() };
        let Some(mut pager) = pager else {
            self.is_direct = true;
            out.write_all(&held)?;
            return out.flush();
        };
        let pipe = pager.stdin.as_mut().expect("it was started with a pipe");
        self.is_closed = pipe.write_all(&held).is_err();
        self.pager = Some(pager);
        Ok(())
    }
}

/// Whether the terminal has a line that nothing has read yet.
fn is_typed_ahead() -> bool {
    #[cfg(unix)]
    let bytes = rustix::io::ioctl_fionread(io::stdin()).unwrap_or(0);
    #[cfg(not(unix))]
    let bytes = 0;
    io::stdin().is_terminal() && bytes > 0
}

/// Whether there is a program with this name.
fn is_installed(program: &str) -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| folder.join(program).is_file())
}

/// The number of columns that a line takes. Colours take none.
fn visible_width(line: &str) -> usize {
    let mut parts = line.split('\u{1b}');
    let first = parts.next().map_or(0, UnicodeWidthStr::width);
    let colored = parts.map(|part| part.split_once('m').map_or(0, |(_, text)| text.width()));
    first + colored.sum::<usize>()
}

#[cfg(test)]
mod tests {
    //! Proves when the pager is used, and that an answer is printed as a whole.

    use super::{Screen, ScreenSize, visible_width};

    fn screen(pager: Option<&str>) -> Screen {
        Screen::new(true, pager.map(str::to_owned), || ScreenSize { columns: 10, lines: 4 })
    }

    #[test]
    fn a_short_answer_is_printed() {
        let mut out = Vec::new();
        let mut screen = screen(Some("cat >/dev/null"));
        screen.write_line(&mut out, "one").expect("memory");
        screen.write_line(&mut out, "a line of two").expect("memory");
        assert!(out.is_empty(), "it is held");
        screen.end(&mut out).expect("memory");
        assert_eq!(out, b"one\na line of two\n");
    }

    #[test]
    fn a_long_answer_goes_to_the_pager() {
        let folder = tempfile::tempdir().expect("a directory for the test");
        let file = folder.path().join("paged");
        let mut out = Vec::new();
        let mut screen = screen(Some(&format!("cat >'{}'", file.display())));
        for line in ["one", "two", "three", "four", "five"] {
            screen.write_line(&mut out, line).expect("memory");
        }
        screen.end(&mut out).expect("memory");
        assert!(out.is_empty());
        assert_eq!(std::fs::read(&file).expect("written"), b"one\ntwo\nthree\nfour\nfive\n");
    }

    #[test]
    fn an_ended_pager_ends_the_answer() {
        let mut out = Vec::new();
        let mut screen = screen(Some("exit 0"));
        let line = "x".repeat(10_000);
        // The pipe takes some lines until it is known that nothing reads them.
        let written = (0..100_000).take_while(|_| {
            screen.write_line(&mut out, &line).expect("memory");
            !screen.is_closed()
        });
        assert!(written.count() < 100_000);
        screen.end(&mut out).expect("memory");
        assert!(out.is_empty() && !screen.is_closed());
    }

    #[test]
    fn without_a_pager_lines_are_printed_at_once() {
        let mut out = Vec::new();
        let mut screen = screen(None);
        screen.write_line(&mut out, "one").expect("memory");
        assert_eq!(out, b"one\n");
    }

    #[test]
    fn colors_take_no_columns() {
        assert_eq!(visible_width("\u{1b}[36m\"é\"\u{1b}[0m: 日"), 7);
    }
}
