//! Proves that real and simulated disks behave in the same way, that faults happen where they were
//! planned, that a run repeats with its seed, and that tasks end with their owner.

use super::*;

/// Checks what every disk must do. `root` is an absolute path that does not exist yet.
fn check_disk(disk: &dyn Disk, root: &Path) -> io::Result<()> {
    let a = root.join("a");
    let b = root.join("b");
    assert_eq!(disk.list(root).unwrap_err().kind(), io::ErrorKind::NotFound);
    disk.create_dir_all(root)?;
    disk.create_dir_all(root)?;
    assert_eq!(disk.open(&a, OpenMode::Read).unwrap_err().kind(), io::ErrorKind::NotFound);
    assert_eq!(disk.open(&a, OpenMode::Write).unwrap_err().kind(), io::ErrorKind::NotFound);

    let file = disk.open(&a, OpenMode::Create)?;
    file.write_at(b"world", 6)?;
    file.write_at(b"hello ", 0)?;
    file.sync()?;
    disk.sync_dir(root)?;
    let mut buffer = [0; 20];
    assert_eq!(file.read_at(&mut buffer, 0)?, 11);
    assert_eq!(&buffer[..11], b"hello world");
    assert_eq!(file.read_at(&mut buffer, 11)?, 0);
    assert_eq!(file.read_at(&mut buffer, 100)?, 0);
    let eof = file.read_exact_at(&mut buffer, 0).unwrap_err();
    assert_eq!(eof.kind(), io::ErrorKind::UnexpectedEof);
    file.set_len(5)?;
    assert_eq!(file.len()?, 5);
    file.set_len(6)?;
    file.read_exact_at(&mut buffer[..6], 0)?;
    assert_eq!(&buffer[..6], b"hello\0");

    disk.rename(&a, &b)?;
    assert!(disk.exists(&b) && !disk.exists(&a));
    disk.create_dir_all(&root.join("sub"))?;
    assert_eq!(disk.list(root)?, ["b", "sub"]);
    assert_eq!(disk.open(&b, OpenMode::Create)?.len()?, 0);
    disk.remove(&b)?;
    assert_eq!(disk.remove(&b).unwrap_err().kind(), io::ErrorKind::NotFound);

    let lock = disk.lock(&root.join("lock"))?;
    let held = disk.lock(&root.join("lock")).err().map(|error| error.kind());
    assert_eq!(held, Some(io::ErrorKind::WouldBlock));
    drop(lock);
    drop(disk.lock(&root.join("lock"))?);
    assert_eq!((disk.stats().writes, disk.stats().bytes_written), (2, 11));
    assert!(disk.stats().syncs >= 2);
    Ok(())
}

#[test]
fn real_and_simulated_disks_behave_in_the_same_way() {
    let directory = tempfile::tempdir().unwrap();
    check_disk(&RealDisk::new(), &directory.path().join("x/y")).unwrap();
    let holding = RealDisk::new().hold_dir(directory.path()).unwrap().unwrap();
    check_disk(&*holding, &directory.path().join("held/y")).unwrap();
    check_disk(&SimDisk::new(), Path::new("/x/y")).unwrap();
    check_disk(&SimDisk::volatile(), Path::new("/x/y")).unwrap();
}

/// Storage relies on all of this, and Windows has none of it unless the right calls are used.
#[test]
fn open_files_can_be_replaced_and_removed_and_a_lock_names_its_owner() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    let disk = RealDisk::new();
    let [old, new, lock] = ["old", "new", "lock"].map(|name| directory.path().join(name));

    let replaced = disk.open(&old, OpenMode::Create)?;
    replaced.write_at(b"old", 0)?;
    let renamed = disk.open(&new, OpenMode::Create)?;
    disk.rename(&new, &old)?;
    renamed.write_at(b"newer", 0)?;
    assert_eq!((replaced.len()?, disk.open(&old, OpenMode::Read)?.len()?), (3, 5));
    disk.remove(&old)?;
    assert_eq!((renamed.len()?, disk.list(directory.path())?.len()), (5, 0));

    let _held = disk.lock(&lock)?;
    let owner = disk.lock(&lock).err().map(|refusal| refusal.to_string());
    assert_eq!(owner, Some(std::process::id().to_string()));
    Ok(())
}

#[test]
fn the_system_reports_its_memory_and_the_space_of_a_disk() -> io::Result<()> {
    assert!(system::memory_bytes().is_some_and(|bytes| bytes > 64 << 20));

    let directory = tempfile::tempdir()?;
    let disk = RealDisk::new();
    let file = directory.path().join("file");
    assert_eq!(disk.space(&file).unwrap_err().kind(), io::ErrorKind::NotFound);
    disk.open(&file, OpenMode::Create)?;
    for path in [directory.path(), &file] {
        let space = disk.space(path)?;
        assert!(0 < space.free_bytes && space.free_bytes <= space.total_bytes, "{space:?}");
    }
    Ok(())
}

#[test]
fn a_name_is_durable_only_after_its_directory_was_synced() {
    let mut lost = 0;
    let mut kept = 0;
    for seed in 0..50 {
        let disk = SimDisk::new();
        disk.open(Path::new("/old"), OpenMode::Create).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.rename(Path::new("/old"), Path::new("/new")).unwrap();
        disk.power_loss(seed);
        match disk.list(Path::new("/")).unwrap()[..] {
            [ref name] if name == "old" => lost += 1,
            [ref name] if name == "new" => kept += 1,
            ref names => panic!("{names:?}"),
        }
    }
    assert!(lost > 5 && kept > 5, "{lost} lost, {kept} kept");
}

#[test]
fn the_planned_sync_loses_power_and_the_disk_stays_off() {
    let disk = SimDisk::with_seed(3);
    let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
    file.sync().unwrap();
    disk.sync_dir(Path::new("/")).unwrap();

    disk.fail_at_sync(2);
    file.write_at(b"one", 0).unwrap();
    file.sync().unwrap();
    file.write_at(b"two", 3).unwrap();
    file.sync().unwrap_err();
    assert!(disk.is_off());

    disk.open(Path::new("/f"), OpenMode::Read).unwrap_err();
    disk.power_on();
    file.len().unwrap_err();
    let again = disk.open(Path::new("/f"), OpenMode::Read).unwrap();
    let mut bytes = [0; 3];
    again.read_exact_at(&mut bytes, 0).unwrap();
    assert_eq!(&bytes, b"one");
}

#[test]
fn errors_happen_at_the_planned_operation_of_their_kind() {
    let disk = SimDisk::new();
    let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
    disk.fail_at(2, Fault::NoSpace);
    disk.fail_at(1, Fault::SyncError);
    file.write_at(b"x", 0).unwrap();
    file.sync().unwrap_err();
    file.sync().unwrap();
    assert_eq!(file.write_at(b"x", 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
    file.write_at(b"x", 1).unwrap();
    disk.fail_at(1, Fault::IoError);
    disk.remove(Path::new("/f")).unwrap_err();
    disk.remove(Path::new("/f")).unwrap();
}

/// Uses the clock, the randomness and the ids of a simulation, and returns its trace.
async fn trace_of_a_run(seed: u64) -> Vec<String> {
    let env = Env::simulated(seed, SimDisk::new());
    env.sleep(Duration::from_millis(1_500)).await;
    env.trace(|| format!("{} {}", env.now(), env.document_id()));
    let timed_out = env.timeout(Duration::from_secs(1), std::future::pending::<()>()).await;
    assert!(timed_out.is_err());
    let random = (env.random_u64(), env.random_below(10), env.random_unit());
    env.trace(|| format!("{random:?} {}", env.blocks_inline()));
    env.take_trace()
}

#[tokio::test(start_paused = true)]
async fn one_seed_gives_one_run() {
    let first = trace_of_a_run(1).await;
    assert!(first[0].starts_with("1.500000 2026-01-01T00:00:01.500Z"), "{first:?}");
    assert!(first[1].starts_with("2.5"), "{first:?}");
    assert_eq!(first, trace_of_a_run(1).await);
    assert_ne!(first, trace_of_a_run(2).await);

    let real = Env::memory();
    real.trace(|| unreachable!("tracing is off"));
    assert!(real.take_trace().is_empty());
}

#[tokio::test]
async fn a_task_ends_with_its_owner_unless_detached() {
    let env = Env::real();
    let (ended, mut on_end) = tokio::sync::mpsc::unbounded_channel::<()>();
    let owned = env.spawn(async move {
        let _ended = ended;
        std::future::pending::<()>().await;
    });
    drop(owned);
    assert_eq!(on_end.recv().await, None, "the task must be dropped");

    let (done, on_done) = tokio::sync::oneshot::channel();
    env.spawn(async move { done.send(7) }).detach();
    assert_eq!(on_done.await, Ok(7));
    assert_eq!(env.spawn(async { 8 }).await.unwrap(), 8);
    assert!(env.spawn(async { panic!("on purpose") }).await.unwrap_err().is_panic());

    let thread = std::thread::current().id();
    assert_ne!(env.blocking(|| std::thread::current().id()).await, thread);
    assert_eq!(Env::memory().blocking(|| std::thread::current().id()).await, thread);
}

#[tokio::test(start_paused = true)]
async fn a_panic_is_caught_where_it_is_waited_for() {
    let env = Env::memory();
    let late = |panics: bool| {
        Box::pin(async move {
            sleep(Duration::from_secs(1)).await;
            assert!(!panics, "on purpose");
            7
        })
    };
    let begun = env.instant();
    assert_eq!(task::caught(late(false)).await.ok(), Some(7));
    assert!(task::caught(late(true)).await.is_err());
    assert_eq!(env.instant().elapsed_since(begun), Duration::from_secs(2));
}

/// A damaged read returns one wrong byte, once. A power loss cancels it.
#[test]
fn a_read_is_damaged_once() {
    let disk = SimDisk::new();
    let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
    file.write_at(b"content", 0).unwrap();
    let read = || {
        let mut buffer = [0; 7];
        file.read_exact_at(&mut buffer, 0).unwrap();
        buffer.iter().zip(b"content").filter(|(read, written)| read != written).count()
    };

    disk.damage_read(2);
    assert!(disk.has_planned_faults());
    assert_eq!([read(), read(), read()], [0, 1, 0]);
    assert!(!disk.has_planned_faults());

    disk.damage_read(1);
    disk.power_loss(1);
    assert!(!disk.has_planned_faults());
}

/// Work on a slow disk takes longer.
#[tokio::test(start_paused = true)]
async fn a_slow_disk_delays_blocking_work() {
    let disk = SimDisk::new();
    let env = Env::memory().with_disk(Arc::new(disk.clone()));
    let begun = env.instant();
    env.blocking(|| ()).await;
    assert_eq!(env.instant(), begun);

    disk.set_latency(Duration::from_millis(30));
    env.blocking(|| ()).await;
    assert_eq!(env.instant().elapsed_since(begun), Duration::from_millis(30));
}
