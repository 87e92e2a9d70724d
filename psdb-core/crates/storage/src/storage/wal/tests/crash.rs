//! Power loss at every sync and at every other operation of a random workload over several streams.
//! After reopening, every acknowledged record is there, no other record is, and floors and slots
//! are right. The log then accepts another write, which survives the next power loss.

use proptest::prelude::*;

use super::model::{Model, Wish, wish, workload};
use super::*;
use crate::env::Fault;

/// A log so short that entries are repeated all the time.
const SHORT_LOG: WalOptions = WalOptions { log_bytes: 1_500, ..SMALL };

/// A run of the workload until a power loss.
struct Run {
    /// The state after each submission. The first is the state before any submission.
    states: Vec<Model>,
    /// How many submissions were acknowledged.
    acknowledged: usize,
    /// Whether the power loss happened.
    interrupted: bool,
}

/// Runs the workload with a power loss at the `n`-th operation that `fault` applies to. Submits
/// several submissions at a time, so that some batches have more than one.
async fn run_until(disk: &SimDisk, workload: &[Vec<Wish>], n: u64, fault: Fault) -> Run {
    let (wal, _) = open(disk, SHORT_LOG).await.unwrap();
    disk.fail_at(n, fault);

    let mut states = vec![Model::default()];
    let mut acknowledged = 0;
    for group in workload.chunks(3) {
        let mut answers = Vec::new();
        for wishes in group {
            let mut model = states.last().unwrap().clone();
            let mut records = Vec::new();
            for wish in wishes {
                let record = model.realize(wish);
                model.apply(std::slice::from_ref(&record));
                records.push(record);
            }
            states.push(model);

            let (answer, answered) = tokio::sync::oneshot::channel();
            wal.submit(records, move |result| drop(answer.send(result)));
            answers.push(answered);
        }

        for answered in answers {
            match answered.await.unwrap() {
                Ok(()) => acknowledged += 1,
                Err(StorageError::Io { .. } | StorageError::Poisoned) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    // Wait until the writer has removed segments, which it does after the last answer.
    drop(wal.write(Vec::new()).await);
    Run { states, acknowledged, interrupted: disk.is_off() }
}

/// The models that have the recovered streams. There can be several: a truncation of a stream
/// without entries changes only the index of its next entry, which opening does not return.
fn recovered_models(run: &Run, streams: &Streams, context: &str) -> Vec<Model> {
    let at = run.acknowledged;
    let mut found = run.states[at..].to_vec();
    found.retain(|model| model.streams == *streams);
    assert!(
        !found.is_empty(),
        "{context}: {at} acknowledged; recovered {streams:#?}, model {:#?}",
        run.states[at]
    );
    found
}

/// One power loss, one recovery, one more write, one more power loss.
async fn check(workload: &[Vec<Wish>], after: &Wish, n: u64, fault: Fault, seed: u64) -> bool {
    let context = format!("{fault:?} at {n}, seed {seed}");
    let disk = SimDisk::with_seed(seed);
    let run = run_until(&disk, workload, n, fault).await;
    disk.clear_faults();
    disk.power_on();

    let (wal, streams) = open(&disk, SMALL).await.expect(&context);
    let mut models = recovered_models(&run, &streams, &context);

    // The log is in the state of one of the models, and must accept the write of that one.
    let model = loop {
        let mut model = models.pop().unwrap();
        let record = model.realize(after);
        model.apply(std::slice::from_ref(&record));
        match wal.write(vec![record]).await {
            Ok(()) => break model,
            Err(StorageError::Refused { .. }) if !models.is_empty() => {}
            Err(error) => panic!("{context}: {error:?}"),
        }
    };
    drop(wal);

    disk.power_loss(seed.wrapping_add(1));
    assert_eq!(contents(&disk).await, model.streams, "{context}, afterwards");
    run.interrupted
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn power_loss_at_every_sync_loses_nothing(
        workload in workload(24),
        after in wish(),
        seed in any::<u64>(),
    ) {
        run(async {
            let mut n = 1;
            while check(&workload, &after, n, Fault::PowerLossAtSync, seed ^ n).await {
                n += 1;
            }
        });
    }

    #[test]
    fn power_loss_at_every_operation_loses_nothing(
        workload in workload(16),
        after in wish(),
        seed in any::<u64>(),
    ) {
        run(async {
            let mut n = 1;
            while check(&workload, &after, n, Fault::PowerLoss, seed ^ n).await {
                n += 1;
            }
        });
    }

    #[test]
    fn reopening_at_random_moments_agrees_with_the_model(
        workload in workload(60),
        closes in prop::collection::vec(any::<Option<bool>>(), 60),
    ) {
        run(async {
            let disk = SimDisk::new();
            let (mut wal, _) = open(&disk, SMALL).await.unwrap();
            let mut model = Model::default();
            for (wishes, close) in workload.iter().zip(closes) {
                for wish in wishes {
                    let record = model.realize(wish);
                    model.apply(std::slice::from_ref(&record));
                    wal.write(vec![record]).await.unwrap();
                }

                let Some(clean) = close else { continue };
                if clean {
                    wal.close().await.unwrap();
                }
                drop(wal);
                let (reopened, streams) = open(&disk, SMALL).await.unwrap();
                assert_eq!(streams, model.streams);
                wal = reopened;
            }
        });
    }
}
