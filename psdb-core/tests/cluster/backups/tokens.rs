//! Proves that fencing tokens after a restore exceed all that earlier clusters have granted, and
//! stay exact as JSON numbers.

use std::time::Duration;

use psdb_core::env::SimDisk;
use psdb_core::internal::protocol::TokenMark;
use psdb_core::{Cluster, Timestamp};

use super::{backup, restore};
use crate::three_and_three;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// A new cluster whose clocks are ahead by this time.
async fn cluster_at(seed: u64, ahead: Duration) -> Cluster {
    let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
    for node in cluster.nodes().await {
        cluster.set_clock_ahead(&node.name, ahead).await.expect("exists");
    }
    cluster
}

/// Takes some tokens that are all above `earlier`, and returns the last one.
async fn tokens_above(cluster: &Cluster, earlier: u64) -> u64 {
    let mut last = earlier;
    for _ in 0..5 {
        let guard = cluster.client().lock("nightly").acquire().await.expect("it is free");
        assert!((last + 1..1 << 53).contains(&guard.token()), "{} after {last}", guard.token());
        last = guard.token();
        guard.release().await.expect("it is held");
    }
    last
}

/// Each cluster grants tokens before and after its backup. The next one restores a chosen backup.
async fn check_generations(restores: &[(usize, Duration)]) {
    let mut backups: Vec<SimDisk> = Vec::new();
    let mut last = 0;
    let first = (None, Duration::ZERO);
    let later = restores.iter().map(|(from, ahead)| (Some(*from), *ahead));
    for (seed, (from, ahead)) in (940..).zip([first].into_iter().chain(later)) {
        let cluster = cluster_at(seed, ahead).await;
        if let Some(from) = from {
            let restored = restore(&cluster, &backups[from]).await.expect("restores");
            assert!(restored.continues_lock_tokens);
        }
        last = tokens_above(&cluster, last).await;
        let disk = SimDisk::new();
        backup(&cluster, &disk).await.expect("writes");
        backups.push(disk);
        last = tokens_above(&cluster, last).await;
    }
}

/// A restore, a restore of that one, and then each of their backups again, a minute apart.
#[tokio::test(start_paused = true)]
async fn tokens_grow_over_all_restores() {
    let at = Duration::from_mins;
    check_generations(&[(0, at(1)), (1, at(2)), (0, at(3)), (1, at(4))]).await;
}

/// The first restore has a clock that is years ahead, so the next clocks are behind the tokens.
#[tokio::test(start_paused = true)]
async fn tokens_grow_after_a_wrong_clock() {
    check_generations(&[(0, 10 * YEAR), (1, YEAR), (2, 2 * YEAR), (2, 3 * YEAR)]).await;
    check_generations(&[(0, 500 * YEAR), (1, 500 * YEAR), (2, YEAR)]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_into_the_same_cluster_skips_no_token() {
    let cluster = cluster_at(950, Duration::ZERO).await;
    let disk = SimDisk::new();
    backup(&cluster, &disk).await.expect("writes");
    let last = tokens_above(&cluster, 0).await;
    restore(&cluster, &disk).await.expect("restores");
    assert_eq!(tokens_above(&cluster, last).await, last + 5);
}

#[test]
fn a_floor_is_above_its_mark_and_exact_as_a_float_whatever_the_clocks_show() {
    let times = [0, 1, 1_800_000_000_000, 7_000_000_000_000, 9_000_000_000_000, u64::MAX];
    for token in [0, 1 << 40, 1_800_000_000_000_000, 7_000_000_000_000_000] {
        for (then, now) in times.iter().flat_map(|then| times.map(|now| (*then, now))) {
            let floor = TokenMark { token, time: Timestamp(then) }.floor(Timestamp(now));
            assert!(floor > token && floor < 8_000_000_000_000_000, "{token} {then} {now}");
        }
    }
}
