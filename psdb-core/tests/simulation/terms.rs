//! Watches the terms of the masters. A master votes once in a term, so it must remember its term
//! after a crash. And it may have lost entries, so it must not lead in that term again.

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::env::Task;
use psdb_core::internal::raft::Role;

use crate::Setting;

/// Shorter than a heartbeat, which would tell a restarted master the term again.
const INTERVAL: Duration = Duration::from_millis(20);

pub(crate) fn start(setting: &Setting) -> Task<()> {
    setting.world.spawn(watch(setting.clone()))
}

async fn watch(setting: Setting) {
    let mut terms = BTreeMap::<String, _>::new();
    let mut crashed_in = BTreeMap::new();
    while !setting.is_over() {
        let statuses = setting.cluster.master_status().await;
        let down = terms.iter().filter(|(master, _)| !statuses.contains_key(*master));
        crashed_in.extend(down.map(|(master, term)| (master.clone(), *term)));

        // A replica that has just started has no status yet.
        for (master, status) in
            statuses.into_iter().filter(|(_, s)| s.term.0 > 0 && s.failure.is_none())
        {
            let before = terms.insert(master.clone(), status.term);
            assert!(before <= Some(status.term), "{master} has forgotten {before:?}: {status:?}");
            let is_old_term = crashed_in.get(&master) == Some(&status.term);
            assert!(
                !is_old_term || status.role != Role::Leader,
                "{master} still leads: {status:?}"
            );
        }
        setting.world.sleep(INTERVAL).await;
    }
}
