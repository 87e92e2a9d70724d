//! A reader that leaves its cursor alone for longer than a worker keeps one that is not renewed.
//! It gets all documents, unless a fault has hit the worker that has them.

use std::time::Duration;

use psdb_core::env::Task;
use serde_json::json;

use crate::Setting;

/// Each of the two shards has more than one page.
const DOCUMENTS: usize = 2_600;
const PAUSE: Duration = Duration::from_secs(70);

pub(crate) async fn start(setting: &Setting) -> Task<()> {
    let (setting, client) = (setting.clone(), setting.cluster.client());
    let database = client.create_database("slow").await.expect("creates");
    database.insert_all(vec![json!({}); DOCUMENTS]).await.expect("inserts");
    let since = setting.world.env().instant();
    let cursor = database.find_all().await.expect("there are no faults yet");

    setting.world.env().clone().spawn(async move {
        setting.world.sleep(PAUSE).await;
        match cursor.try_collect::<Vec<_>>().await {
            Ok(documents) => assert_eq!(documents.len(), DOCUMENTS),
            Err(error) => assert!(setting.explains_lost_cursor(&error, since), "{error}"),
        }
    })
}
