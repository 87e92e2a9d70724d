//! Power loss at every operation of a workload. Unsynced writes are lost, kept or torn. After it is
//! opened again, the store has the content of the last acknowledged checkpoint, or of the one that
//! was being written. It can then be used, and survives the next power loss. Snapshots of
//! different ages exist meanwhile, and decide which places are used again.

use super::*;
use crate::env::Fault;

/// One part of a workload: changes, and whether a checkpoint follows.
type Part = (Vec<(Vec<u8>, Change)>, bool);

fn workload(parts: usize) -> impl Strategy<Value = Vec<Part>> {
    let changes = prop::collection::vec((tree(), change()), 1..40);
    prop::collection::vec((changes, prop::bool::weighted(0.7)), 1..parts)
}

fn ahead() -> impl Strategy<Value = AheadWriter> {
    prop_oneof![Just(AheadWriter::Store), Just(AheadWriter::Owner)]
}

/// The result of a run that a power loss has ended.
struct Run {
    /// The states that recovery may return, each with its note.
    allowed: Vec<(Vec<u8>, Trees)>,
    was_interrupted: bool,
}

/// Who writes pages ahead of the checkpoints.
#[derive(Clone, Copy, Debug, PartialEq)]
enum AheadWriter {
    Store,
    /// The owner. The pages are changed while it writes them.
    Owner,
}

/// Writes pages ahead as an owner does, with a change before the pages are marked as clean.
fn write_ahead(store: &mut Store, (tree, change): &(Vec<u8>, Change)) -> Result<(), StorageError> {
    let Some(mut surplus) = store.surplus() else { return Ok(()) };
    surplus.write()?;
    // This change was made before, so the content stays the same. But it makes a new version of the
    // page.
    change.try_apply(store, tree)?;
    store.let_go(surplus);
    Ok(())
}

/// Runs the workload with a power loss at the `n`-th operation that `fault` counts.
fn run_until(
    disk: &SimDisk,
    workload: &[Part],
    (n, fault): (u64, Fault),
    ahead: AheadWriter,
    has_readers: bool,
    first_compressed_part: usize,
) -> Run {
    let mut trees = Trees::new();
    let mut allowed = vec![(Vec::new(), trees.clone())];
    let opened = if ahead == AheadWriter::Owner {
        open_with_owner_writing_ahead(disk)
    } else {
        open_as(disk, false)
    };
    let (mut store, _) = opened.unwrap();
    disk.fail_at(n, fault);

    let mut snapshots = Vec::new();
    for (at, (changes, ends_with_checkpoint)) in workload.iter().enumerate() {
        if at == first_compressed_part && store.compress().is_err() {
            return Run { allowed, was_interrupted: true };
        }

        // The first snapshot stays to the end, and each later one for one part.
        snapshots.truncate(1);
        if has_readers && at % 2 == 1 {
            snapshots.push((store.snapshot(), trees.clone()));
        }

        for changed @ (tree, change) in changes {
            match change.try_apply(&mut store, tree) {
                Ok(_) => change.apply_to_model(&mut trees, tree),
                Err(_) => return Run { allowed, was_interrupted: true },
            }
            if ahead == AheadWriter::Owner && write_ahead(&mut store, changed).is_err() {
                return Run { allowed, was_interrupted: true };
            }
        }

        if !ends_with_checkpoint {
            continue;
        }

        let note = (at as u64 + 1).to_le_bytes();
        let Ok(checkpoint) = store.begin_checkpoint(&note) else {
            return Run { allowed, was_interrupted: true };
        };
        allowed.push((note.to_vec(), trees.clone()));

        // The writer makes changes while the checkpoint is being written. The checkpoint must not
        // contain them.
        if store.insert(b"documents", b"in between", &[7; 100]).is_ok() {
            Change::Insert(b"in between".to_vec(), vec![7; 100])
                .apply_to_model(&mut trees, b"documents");
        } else {
            drop(checkpoint);
            return Run { allowed, was_interrupted: true };
        }

        // Pages that the checkpoint has to write may also be written ahead at the same time.
        let surplus = if ahead == AheadWriter::Owner { store.surplus() } else { None };
        if checkpoint.write().is_err() {
            return Run { allowed, was_interrupted: true };
        }

        if let Some(mut surplus) = surplus {
            if surplus.write().is_err() {
                allowed = allowed.split_off(allowed.len() - 1);
                return Run { allowed, was_interrupted: true };
            }
            store.let_go(surplus);
        }
        allowed = allowed.split_off(allowed.len() - 1);
    }

    let was_interrupted = disk.is_off();
    if !was_interrupted {
        disk.clear_faults();
        for (snapshot, trees) in &snapshots {
            assert_eq!(contents(snapshot), *trees);
        }
    }
    Run { allowed, was_interrupted }
}

/// Tests one power loss, one recovery, more work and another power loss. Returns whether the first
/// power loss came before the end of the workload.
fn check_one(workload: &[Part], n: u64, fault: Fault, seed: u64, ahead: AheadWriter) -> bool {
    let context = format!("{fault:?} at {n}, seed {seed}, written ahead by {ahead:?}");
    let disk = disk_with_seed(seed);
    let run = run_until(
        &disk,
        workload,
        (n, fault),
        ahead,
        !seed.is_multiple_of(3),
        [0, 0, 0, 2, 99][seed as usize % 5],
    );

    disk.clear_faults();
    disk.power_on();
    let (mut store, opened) = open(&disk).expect(&context);
    let found = (opened.note.to_vec(), contents(&store.snapshot()));
    assert!(run.allowed.contains(&found), "{context}: recovered {:?}", found.0);
    check(&store);

    // Old pages are overwritten now. The recovered state must survive until the next checkpoint.
    let (_, mut trees) = found.clone();
    for (tree, change) in workload.iter().flat_map(|(changes, _)| changes).take(30) {
        change.apply(&mut store, &mut trees, tree);
    }
    let saves = seed.is_multiple_of(2);
    if saves {
        store.checkpoint(b"after").expect(&context);
    }

    drop(store);
    disk.power_loss(seed ^ 1);
    let (store, opened) = open(&disk).expect(&context);
    let expected = if saves { (b"after".to_vec(), trees) } else { found };
    assert_eq!((opened.note.to_vec(), contents(&store.snapshot())), expected, "{context}");
    check(&store);
    run.was_interrupted
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn power_loss_at_every_operation_leaves_a_checkpoint(
        workload in workload(5),
        seed in any::<u64>(),
        ahead in ahead(),
    ) {
        let mut n = 1;
        while check_one(&workload, n, Fault::PowerLoss, seed.wrapping_add(n), ahead) {
            n += 1;
        }
    }

    #[test]
    fn power_loss_at_every_sync_leaves_a_checkpoint(
        workload in workload(12),
        seed in any::<u64>(),
        ahead in ahead(),
    ) {
        let mut n = 1;
        while check_one(&workload, n, Fault::PowerLossAtSync, seed.wrapping_add(n), ahead) {
            n += 1;
        }
    }
}

/// A fixed workload, so that every run of the tests covers each of its operations with many
/// outcomes.
#[test]
fn a_fixed_workload_survives_power_loss_at_every_operation() {
    let part = |from: u32, count: u32, removes: bool| -> Part {
        let changes = (from..from + count).map(|n| {
            let key = format!("key-{n:05}").into_bytes();
            let length = if n % 17 == 0 { 9_000 } else { 150 + n as usize % 700 };
            let change =
                if removes { Change::Remove(key) } else { Change::Insert(key, noise(n, length)) };
            (b"documents".to_vec(), change)
        });
        (changes.collect(), true)
    };

    let workload = [
        part(0, 60, false),
        part(30, 60, false),
        part(0, 70, true),
        part(0, 40, false),
        part(20, 20, false),
        part(0, 20, false),
    ];
    let mut interrupted = 0;
    for (seed, ahead) in [
        (0, AheadWriter::Store),
        (1, AheadWriter::Owner),
        (2, AheadWriter::Store),
        (3, AheadWriter::Owner),
    ] {
        let mut n = 1;
        while check_one(&workload, n, Fault::PowerLoss, seed * 1_000 + n, ahead) {
            n += 1;
            interrupted += 1;
        }
    }
    assert!(interrupted > 100, "only {interrupted} power losses");
}

/// After a failed sync the system may still show data that is not on disk, and the next sync does
/// not write it. What the next process has read must not be lost later.
#[test]
fn what_was_read_after_a_crash_of_the_process_is_durable() {
    for n in (1..4).flat_map(|sync| (0..40).map(move |seed| seed * 3 + sync)) {
        let disk = disk_with_seed(n);
        let (mut store, _) = open(&disk).unwrap();
        store.insert(b"t", b"a", b"1").unwrap();
        store.checkpoint(b"1").unwrap();
        store.insert(b"t", b"a", b"2").unwrap();
        disk.fail_at(n % 3 + 1, Fault::SyncError);
        drop(store.checkpoint(b"2"));
        disk.clear_faults();

        drop(store);

        let (mut store, opened) = open(&disk).unwrap();
        let found = contents(&store.snapshot());
        store.insert(b"t", b"b", b"3").unwrap();
        drop(store);
        disk.power_loss(n);

        let (store, again) = open(&disk).unwrap();
        assert_eq!(again.note, opened.note, "failed sync {n}");
        assert_eq!(contents(&store.snapshot()), found);
        check(&store);
    }
}

/// Opening does not write a superblock whose state the other one has too. It may not be on the
/// disk, so it has to get there before the other one is replaced.
#[test]
fn an_unconfirmed_superblock_is_durable_before_the_other_is_replaced() {
    let open = |disk: &SimDisk| {
        Store::open_with(disk, path(), &PageCache::new(TINY_CACHE_BYTES), true).unwrap()
    };
    for seed in 0..400 {
        let disk = disk_with_seed(seed);
        let (mut store, _) = open(&disk);
        store.insert(b"t", b"a", b"1").unwrap();
        store.checkpoint(b"1").unwrap();
        disk.fail_at(2, Fault::SyncError);
        store.checkpoint(b"1").expect_err("the sync of its superblock fails");
        disk.clear_faults();
        drop(store);

        let (mut store, _) = open(&disk);
        store.insert(b"t", b"a", b"2").unwrap();
        disk.fail_at(seed % 3 + 1, Fault::SyncError);
        drop(store.checkpoint(b"2"));
        disk.clear_faults();
        drop(store);
        disk.power_loss(seed);

        let (store, opened) = open(&disk);
        assert_eq!(store.get(b"t", b"a").unwrap(), Some(opened.note), "seed {seed}");
        check(&store);
    }
}

/// The same for the name of the file: if its directory could not be synced, the name may be lost.
#[test]
fn a_name_that_was_not_synced_is_made_again() {
    for seed in 0..40 {
        let disk = disk_with_seed(seed);
        disk.fail_at(2, Fault::SyncError);
        assert!(open(&disk).is_err(), "the second sync is that of the directory");
        disk.clear_faults();
        let (mut store, _) = open(&disk).unwrap();
        store.insert(b"t", b"a", b"1").unwrap();
        store.checkpoint(b"1").unwrap();
        drop(store);
        disk.power_loss(seed);
        let (store, opened) = open(&disk).unwrap();
        assert_eq!((&opened.note[..], store.entries(b"t")), (&b"1"[..], 1), "seed {seed}");
    }
}
