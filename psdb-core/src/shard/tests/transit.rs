//! Proves that the changes of a leaving database are swept in the order of their ids.

use crate::codec::EncodedDocument;
use crate::protocol::{Scanned, TransitStep, WriteOp};
use crate::raft::Position;
use crate::shard::Command;
use crate::shard::testing::TestShard;
use crate::types::{DatabaseId, DocumentId, Limits, LogIndex, Term, Timestamp};

#[test]
fn a_batch_of_changes_begins_after_the_last_one_and_wraps_around() {
    let (database, version) = (DatabaseId(1), 0);
    let body = EncodedDocument::from_json(b"{}", &Limits::DEFAULT).unwrap();
    let insert = |id: &str| WriteOp::Insert { id: id.into(), body: body.bytes().clone() };
    let (as_of, changed, scanned) = (LogIndex(2), Vec::new(), Scanned::All);
    let commands = [
        Command::Open { database, indexes: Vec::new() },
        Command::Transit(TransitStep::Leave { database, version }.into()),
        Command::Transit(TransitStep::Sent { database, version, as_of, changed, scanned }.into()),
        Command::Write { database, operations: ["a", "b", "c", "d"].map(insert).into() },
    ];
    let mut shard = TestShard::default();
    for (index, command) in (1..).zip(commands) {
        let position = Position { term: Term(1), index: LogIndex(index), time: Timestamp(1) };
        shard.apply(position, command).unwrap();
    }

    let batch = |after: Option<&str>, most| {
        let after = after.map(DocumentId::from);
        let batch = shard.view().unsent(database, LogIndex(4), after.as_ref(), most).unwrap();
        assert_eq!(batch.documents.len(), batch.changed.len());
        (batch.changed.iter().map(DocumentId::as_str).collect::<String>(), batch.backlog)
    };
    assert_eq!(batch(None, 3), ("abc".into(), 1));
    assert_eq!(batch(Some("a"), 2), ("bc".into(), 2));
    assert_eq!(batch(Some("c"), 3), ("dab".into(), 1));
    assert_eq!(batch(Some("b"), 9), ("cdab".into(), 0));
    assert_eq!(batch(Some("z"), 9), ("abcd".into(), 0));
}
