//! Tells the user what was guessed about a file, in a bounded number of short notes.

use crate::files::source::Remarks;

/// How many characters of a name or a value a message shows.
const SHOWN_CHARS: usize = 40;
/// How many columns get a note on the same topic.
const NOTED_COLUMNS: usize = 5;

/// What a note is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoteTopic {
    StaysText,
    Ambiguous,
    Marks,
    NullWord,
    Rounded,
    ShortRow,
    StrayQuote,
    MixedCells,
    MergedCells,
    ErrorCell,
    NoValue,
    JoinedLines,
}

/// The notes about one file.
#[derive(Debug)]
pub(crate) struct Notes {
    remarks: Remarks,
    /// How often each topic has come up.
    counts: [usize; NoteTopic::JoinedLines as usize + 1],
}

impl Notes {
    pub(crate) fn new(remarks: &Remarks) -> Notes {
        Notes { remarks: remarks.clone(), counts: Default::default() }
    }

    /// Adds a note of which a file has at most one.
    pub(crate) fn add_single(&self, note: String) {
        self.remarks.add(note);
    }

    /// Adds a note, unless the topic has had its share.
    pub(crate) fn add(&mut self, topic: NoteTopic, note: impl FnOnce() -> String) {
        let earlier = self.counts[topic as usize];
        self.counts[topic as usize] = earlier.saturating_add(1);
        let more = match topic {
            NoteTopic::StaysText => {
                Some("more columns with numbers stay text; --dry-run shows all types")
            }
            NoteTopic::Ambiguous => Some("more columns have such ambiguous numbers"),
            NoteTopic::Marks => Some("more columns with such marks are read as numbers"),
            NoteTopic::MixedCells => Some("more columns have mixed types; --dry-run shows them"),
            _ => None,
        };
        match more {
            _ if earlier == 0 => self.remarks.add(note()),
            Some(_) if earlier < NOTED_COLUMNS => self.remarks.add(note()),
            Some(more) if earlier == NOTED_COLUMNS => self.remarks.add(more),
            _ => {}
        }
    }
}

/// A text of a file for a message: in quotes, shortened, and safe for a terminal.
pub(crate) fn shown(text: impl AsRef<[u8]>) -> String {
    format!("'{}'", escaped(text))
}

/// The same without quotes.
pub(crate) fn escaped(text: impl AsRef<[u8]>) -> String {
    let text = text.as_ref();
    let start = String::from_utf8_lossy(&text[..text.len().min(4 * SHOWN_CHARS + 4)]);
    let mut escaped = String::new();
    for (count, c) in start.chars().enumerate() {
        // These characters end a line, or change the direction of the text after them.
        let is_layout = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if count == SHOWN_CHARS {
            escaped.push_str("...");
            break;
        } else if c.is_control() || is_layout {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}
