//! Compacts all workers again and again, so that faults meet moved pages and trimmed logs. The
//! other parts of the workload notice if that loses or changes anything.

use psdb_core::env::Task;

use crate::Setting;

/// Starts in one seed of three. In the others, long logs stay long.
pub(crate) fn start(setting: &Setting) -> Option<Task<()>> {
    let world = &setting.world;
    (world.random_below(3) == 0).then(|| world.spawn(compact(setting.clone())))
}

async fn compact(setting: Setting) {
    let client = setting.new_client();
    while !setting.is_over() {
        // A worker that is down must not keep the others from their next compaction.
        tokio::select! {
            biased;
            () = setting.pause(4_000) => {}
            _result = client.compact() => setting.pause(2_000).await,
        }
    }
}
