//! Watches the terms of the masters. A master votes once in a term, so it must remember its term
//! after a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::env::Task;

use crate::Setting;

/// Shorter than a heartbeat, which would tell a restarted master the term again.
const INTERVAL: Duration = Duration::from_millis(20);

pub(crate) fn start(setting: &Setting) -> Task<()> {
    setting.world.spawn(watch(setting.clone()))
}

async fn watch(setting: Setting) {
    let mut terms = BTreeMap::new();
    while !setting.is_over() {
        let statuses = setting.cluster.master_status().await.into_iter();
        // A replica that has just started has no status yet.
        for (master, status) in statuses.filter(|(_, s)| s.term.0 > 0 && s.failure.is_none()) {
            let before = terms.insert(master.clone(), status.term);
            assert!(before <= Some(status.term), "{master} has forgotten {before:?}: {status:?}");
        }
        setting.world.sleep(INTERVAL).await;
    }
}
