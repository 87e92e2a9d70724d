//! Request ids, by which a write that is sent several times is applied once.
//!
//! A client numbers its writes to each group. A [`Ticket`] holds one number while its write is
//! under way. When the ticket is dropped, the write is over, and the group may forget its answer.
//!
//! Invariants:
//! 1. A number is used for one write only, however often this write is sent.
//! 2. `observed` is set when the ticket is made and never changes: it must be what the client knew
//!    *before* it first sent the write.
//!
//! **See also:** `raft::state::sessions` for the group's half; `idempotency` for writes that
//! another client can send again.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::sorted::SortedMap;
use crate::types::{ClientId, GroupId, LogIndex, RequestId};

/// The numbering of one client.
#[derive(Clone)]
pub(crate) struct Session(Arc<SessionCore>);

struct SessionCore {
    client: ClientId,
    groups: Mutex<SortedMap<GroupId, Group>, rank::Session>,
}

#[derive(Default)]
struct Group {
    last: u64,
    under_way: BTreeSet<u64>,
    observed: LogIndex,
}

/// The number of one write, while the write is under way.
pub(crate) struct Ticket {
    session: Session,
    group: GroupId,
    pub(crate) request: RequestId,
}

impl Session {
    pub(crate) fn new(env: &Env) -> Session {
        let client = ClientId(env.random_u64());
        Session(Arc::new(SessionCore { client, groups: Mutex::default() }))
    }

    /// The random number of this client.
    pub(super) fn client(&self) -> ClientId {
        self.0.client
    }

    /// Takes the next number for a write to `group`.
    pub(crate) fn begin(&self, group: GroupId) -> Ticket {
        let mut groups = self.0.groups.lock();
        let state = groups.entry(group).or_default();
        state.last += 1;
        let sequence = state.last;
        state.under_way.insert(sequence);
        let settled_below = state.under_way.first().copied().unwrap_or(sequence);
        let observed = state.observed;
        let request = RequestId { client: self.0.client, sequence, settled_below, observed };
        Ticket { session: self.clone(), group, request }
    }

    /// Remembers that the group's log had reached `index` when it answered.
    pub(crate) fn observe(&self, group: GroupId, index: LogIndex) {
        let mut groups = self.0.groups.lock();
        let state = groups.entry(group).or_default();
        state.observed = state.observed.max(index);
    }

    /// The highest index of the group's log that this client knows of.
    pub(crate) fn observed(&self, group: GroupId) -> LogIndex {
        self.0.groups.lock().get(&group).map_or(LogIndex(0), |state| state.observed)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Some(state) = self.session.0.groups.lock().get_mut(&self.group) {
            state.under_way.remove(&self.request.sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that numbers settle only when their writes are over.

    use super::Session;
    use crate::env::Env;
    use crate::types::{GroupId, LogIndex};

    #[test]
    fn settled_below_is_the_oldest_under_way() {
        let session = Session::new(&Env::memory());
        let group = GroupId(1);
        let first = session.begin(group);
        let second = session.begin(group);
        assert_eq!((first.request.sequence, second.request.settled_below), (1, 1));
        drop(first);
        session.observe(group, LogIndex(7));
        let third = session.begin(group);
        assert_eq!((third.request.settled_below, third.request.observed), (2, LogIndex(7)));
        assert_eq!(second.request.observed, LogIndex(0));
    }
}
