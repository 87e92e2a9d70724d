//! How one document behaves when it is deleted and inserted again, and which errors it causes.

use psdb_core::testing::linearizability::Model;

/// The life of the document with which a race begins.
pub(super) const FIRST_LIFE: u64 = 1;

/// What a reader sees of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Content {
    /// Distinguishes the documents that have the same id one after the other.
    pub(super) life: u64,
    pub(super) version: u64,
    /// Lambdas add `life` to it. So it shows from which document a change was computed.
    pub(super) sum: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Get,
    /// Inserts a document with this life.
    Insert(u64),
    /// The same as a change that requires a missing document.
    Create(u64),
    Delete,
    /// Deletes with `if_created_at` of the first document.
    DeleteFirst,
    /// `delete_many` with a filter that only the first document matches.
    DeleteMany,
    /// Replaces the document by the first one, as it was read.
    WriteBack,
    /// An update without a lambda, if the document has this version.
    TouchIf(u64),
    /// An update that adds to the sum.
    Add,
    /// The same, if the document has this version.
    AddIf(u64),
    /// The same, but the lambda raises unless the sum is 0.
    AddOnce,
    /// The same with `update_many`.
    AddMany,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Found(Option<Content>),
    /// The version that was written or deleted.
    Written(u64),
    /// How many documents were updated or deleted.
    Changed(u64),
    /// The version that the document has instead.
    Conflict(u64),
    NotFound,
    Exists,
    Raised,
}

/// An id, and the document that has it.
#[derive(Debug)]
pub(super) struct ReusedId;

impl Model for ReusedId {
    type State = Option<Content>;
    type Call = Call;
    type Answer = Answer;

    fn initial(&self) -> Option<Content> {
        Some(inserted(FIRST_LIFE))
    }

    fn apply(
        &self,
        state: &Option<Content>,
        call: &Call,
        answer: Option<&Answer>,
    ) -> Option<Option<Content>> {
        let (expected, after) = match *state {
            Some(content) => with_document(content, *call),
            None => without_document(*call),
        };
        answer.is_none_or(|answer| *answer == expected).then_some(after)
    }
}

fn inserted(life: u64) -> Content {
    Content { life, version: 1, sum: 0 }
}

fn without_document(call: Call) -> (Answer, Option<Content>) {
    match call {
        Call::Get => (Answer::Found(None), None),
        Call::Insert(life) | Call::Create(life) => (Answer::Written(1), Some(inserted(life))),
        Call::DeleteMany | Call::AddMany => (Answer::Changed(0), None),
        _ => (Answer::NotFound, None),
    }
}

fn with_document(content: Content, call: Call) -> (Answer, Option<Content>) {
    let Content { life, version, sum } = content;
    let is_first = life == FIRST_LIFE;
    let same = Some(content);
    let touched = Content { version: version + 1, ..content };
    let added = Content { sum: sum + life, ..touched };
    let written = Answer::Written(touched.version);

    match call {
        Call::Get => (Answer::Found(same), same),
        Call::Insert(_) | Call::Create(_) => (Answer::Exists, same),

        Call::DeleteFirst | Call::WriteBack if !is_first => (Answer::Conflict(version), same),
        Call::WriteBack if version != 1 => (Answer::Conflict(version), same),
        Call::TouchIf(expected) | Call::AddIf(expected) if version != expected => {
            (Answer::Conflict(version), same)
        }
        Call::AddOnce if sum != 0 => (Answer::Raised, same),
        Call::DeleteMany if !is_first => (Answer::Changed(0), same),

        Call::Delete | Call::DeleteFirst => (Answer::Written(version), None),
        Call::DeleteMany => (Answer::Changed(1), None),
        Call::WriteBack | Call::TouchIf(_) => (written, Some(touched)),
        Call::Add | Call::AddIf(_) | Call::AddOnce => (written, Some(added)),
        Call::AddMany => (Answer::Changed(1), Some(added)),
    }
}
