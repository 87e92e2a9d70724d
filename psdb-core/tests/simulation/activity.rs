//! Asks for the activity of the workers, as a console does. The counts of a worker only grow, until
//! it starts again.

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::env::Task;

use crate::Setting;

const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) fn start(setting: &Setting) -> Task<()> {
    setting.world.spawn(watch(setting.clone()))
}

async fn watch(setting: Setting) {
    let client = setting.cluster.client().with_timeout(INTERVAL);
    let mut known = BTreeMap::new();
    while !setting.is_over() {
        let asked = setting.cluster.env().instant();
        for now in client.activity().await.unwrap_or_default() {
            let counts = [now.reads, now.writes, now.queries].concat();
            if let Some((then, before)) = known.insert(now.name.clone(), (asked, counts.clone()))
                && now.uptime > setting.cluster.env().instant().elapsed_since(then)
            {
                let has_grown = before.iter().zip(&counts).all(|(before, now)| before <= now);
                assert!(has_grown, "{} had {before:?}, and has {counts:?}", now.name);
            }
        }
        assert_eq!(client.session().await.unwrap_or_default(), None, "there are no users");
        setting.world.sleep(INTERVAL).await;
    }
}
