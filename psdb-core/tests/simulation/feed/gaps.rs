//! The feed drops events while clients read: its retention is tiny, or it is switched off and on.
//! A reader gets every event or an error, and catches up with a new snapshot.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join4;
use psdb_core::Client;
use psdb_core::client::Retention;

use super::{Clients, ITEMS};
use crate::{all_documents, assert_no_mistake, eventually};

pub(super) async fn run(clients: &Clients<'_>) {
    let Clients { stage, writers, readers, start, .. } = clients;
    let items = stage.client().database(ITEMS);
    let retention = match stage.below(3) {
        0 => Retention { age: Duration::from_secs(1), ..Retention::default() },
        1 => Retention { bytes: 1 << (10 + stage.below(6)), ..Retention::default() },
        _ => Retention::default(),
    };
    items.enable_feed(retention).await.expect("sets the retention");

    let was_off = Cell::new(false);
    let switch = async {
        while retention == Retention::default() && stage.next_turn().await {
            stage.setting.pause(200).await;
            if stage.one_in(2) {
                let is_off = items.disable_feed().await.inspect_err(assert_no_mistake).is_ok();
                was_off.set(was_off.get() || is_off);
            }
            let is_on =
                async || items.enable_feed(retention).await.inspect_err(assert_no_mistake).is_ok();
            eventually(&stage.setting, "the feed is on again", is_on).await;
            stage.setting.pause(2_000).await;
        }
    };
    let from_start = |client: Client| client.database(ITEMS).watch().after(start);
    let write_and_read = async {
        clients.write(switch).await;
        readers.read(from_start, None).await
    };
    let (late, early, first, second) =
        join4(write_and_read, readers.read(from_start, None), readers.copy(), readers.copy()).await;

    let stored = all_documents(&stage.setting, ITEMS).await;
    first.judge(&stored);
    second.judge(&stored);
    for reader in [&early, &late] {
        reader.judge_copy(&stored);
        if reader.error.is_none() {
            assert!(!was_off.get(), "a token is valid although the feed was off");
            writers.judge(ITEMS, &reader.received());
        }
    }
    println!("gaps: with {retention:?}, the first token gets {:?}", late.error);
}
