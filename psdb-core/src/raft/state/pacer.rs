//! Keeps the upkeep of a node's page files from slowing its writers down.
//!
//! The shards of a database get equal shares of its writes, so their checkpoints are due at the
//! same moment. So are their compactions, when it is dropped, cleared or resharded. Both take
//! turns. While the node logs writes, a pause follows each step of a compaction.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex as Turn, OwnedMutexGuard};

use crate::env::Env;
use crate::storage::Wal;

/// A pause is this many times as long as the step before it.
const PAUSE_FACTOR: u32 = 7;
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The pacer of one node. Clones are the same one.
#[derive(Clone, Debug)]
pub(crate) struct Pacer {
    env: Env,
    wal: Wal,
    checkpoints: Arc<Turn<()>>,
    /// Has the bytes that the log had written after the last step.
    steps: Arc<Turn<u64>>,
}

impl Pacer {
    pub(crate) fn new(env: &Env, wal: &Wal) -> Pacer {
        Pacer {
            env: env.clone(),
            wal: wal.clone(),
            checkpoints: Arc::default(),
            steps: Arc::default(),
        }
    }

    /// Waits until no other replica writes a checkpoint that could have waited.
    pub(super) async fn checkpoint_turn(&self) -> OwnedMutexGuard<()> {
        self.checkpoints.clone().lock_owned().await
    }

    /// Takes a step of a compaction when it is its turn.
    pub(super) async fn step<T>(&self, step: impl Future<Output = T>) -> T {
        let mut logged = self.steps.lock().await;
        let begun = self.env.instant();
        let ended = step.await;
        let took = self.env.instant().elapsed_since(begun);

        let before = std::mem::replace(&mut *logged, self.wal.stats().bytes);
        if *logged != before && !took.is_zero() {
            self.env.sleep((took * PAUSE_FACTOR).min(LONGEST_PAUSE)).await;
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    //! Proves that steps take turns, and that only writes cause pauses.

    use std::path::Path;

    use bytes::Bytes;

    use super::*;
    use crate::env::SimDisk;
    use crate::storage::{Record, WalOptions};

    const STEP: Duration = Duration::from_millis(10);

    #[tokio::test(start_paused = true)]
    async fn steps_take_turns_and_pause_after_writes() {
        let env = Env::simulated(1, SimDisk::new());
        let (wal, _) = Wal::open(&env, Path::new("/wal"), WalOptions::default()).await.unwrap();
        let pacer = Pacer::new(&env, &wal);
        let two_steps = async || {
            let (begun, other) = (env.instant(), pacer.clone());
            tokio::join!(pacer.step(env.sleep(STEP)), other.step(env.sleep(STEP)));
            env.instant().elapsed_since(begun)
        };

        two_steps().await;
        assert_eq!(two_steps().await, 2 * STEP);
        wal.write(vec![Record::Purge { stream: 1, through: 1, note: Bytes::new() }]).await.unwrap();
        assert_eq!(two_steps().await, (2 + PAUSE_FACTOR) * STEP);
    }
}
