//! Runs the shop of the tutorial: first with its fault, which some seeds find, then repaired.
//! Also runs the larger shop of the examples.

use std::ops::RangeInclusive;

use psdb_core::simulate;
use psdb_core::testing::simulation::each_seed;

const SEEDS: RangeInclusive<u64> = 1..=30;

#[path = "../../examples/shop.rs"]
mod example;

mod with_its_fault {
    use std::time::Duration;

    use psdb_core::{Client, Error, World};
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    const LAMPS: i64 = 50;

    #[derive(Serialize, Deserialize)]
    struct Lamp {
        stock: i64,
    }

    /// Sells a lamp, unless this order has one already.
    async fn sell(client: &Client, order: &str) -> Result<(), Error> {
        let products = client.database("products");
        let orders = client.database("orders");
        if orders.get(&order.into()).await?.is_some() {
            return Ok(());
        }

        let found = products.get(&"lamp".into()).await?.expect("the shop sells lamps");
        let stock = found.deserialize::<Lamp>()?.stock - 1;
        let update = products.update_one(found.id(), &json!({"stock": stock}));
        update.if_version(found.version()).await?;
        orders.insert_one(&json!({"_id": order, "item": "lamp"})).await?;
        Ok(())
    }

    /// Serves one customer after the other. An order that fails is tried again.
    async fn open_shop(world: World, client: Client) {
        for number in 0..LAMPS {
            while sell(&client, &format!("order-{number}")).await.is_err() {
                world.sleep(Duration::from_millis(100)).await;
            }
            world.sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn no_lamp_disappears(world: World) -> Result<(), Error> {
        let cluster = world.cluster().shards(4).start().await?;
        let client = cluster.client().with_timeout(Duration::from_secs(1));
        let products = client.create_database("products").await?;
        let orders = client.create_database("orders").await?;
        products.insert_one(&json!({"_id": "lamp", "stock": LAMPS})).await?;

        world.faults().start();
        let shop = world.application(move |world| open_shop(world, client.clone()));
        shop.await.expect("the shop does not panic");
        world.settle(Duration::from_mins(1)).await?;

        let lamp = products.get(&"lamp".into()).await?.expect("the shop sells lamps");
        let sold = orders.count_all().await?.count as i64;
        assert_eq!(lamp.deserialize::<Lamp>()?.stock + sold, LAMPS, "a lamp has disappeared");
        Ok(())
    }
}

mod repaired {
    use std::time::Duration;

    use psdb_core::{Client, Error, World};
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    const LAMPS: i64 = 50;

    #[derive(Serialize, Deserialize)]
    struct Lamp {
        stock: i64,
    }

    /// Sells a lamp, unless this order has one already.
    async fn sell(client: &Client, order: &str) -> Result<(), Error> {
        let sold = client.transaction(async |tx| {
            let products = tx.database("products");
            let orders = tx.database("orders");
            if orders.get(&order.into()).await?.is_some() {
                return Ok(());
            }

            products.update_one(&"lamp".into(), "lambda d: {'stock': d['stock'] - 1}").await?;
            orders.insert_one(&json!({"_id": order, "item": "lamp"})).await?;
            Ok(())
        });
        sold.await
    }

    async fn open_shop(world: World, client: Client) {
        for number in 0..LAMPS {
            while sell(&client, &format!("order-{number}")).await.is_err() {
                world.sleep(Duration::from_millis(100)).await;
            }
            world.sleep(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn no_lamp_disappears(world: World) -> Result<(), Error> {
        let cluster = world.cluster().shards(4).start().await?;
        let client = cluster.client().with_timeout(Duration::from_secs(1));
        let products = client.create_database("products").await?;
        let orders = client.create_database("orders").await?;
        products.insert_one(&json!({"_id": "lamp", "stock": LAMPS})).await?;

        world.faults().start();
        let shop = world.application(move |world| open_shop(world, client.clone()));
        shop.await.expect("the shop does not panic");
        world.settle(Duration::from_mins(1)).await?;

        let lamp = products.get(&"lamp".into()).await?.expect("the shop sells lamps");
        let sold = orders.count_all().await?.count as i64;
        assert_eq!(lamp.deserialize::<Lamp>()?.stock + sold, LAMPS, "a lamp has disappeared");
        Ok(())
    }
}

/// A seed finds the shop's fault, and the failure says how to run it again.
#[test]
fn a_seed_finds_the_fault() {
    let mut runs = each_seed(SEEDS, with_its_fault::no_lamp_disappears);
    let found = runs.find(|run| run.failure.is_some()).expect("a seed finds it");
    let failure = found.failure.unwrap_or_default();
    assert!(failure.contains("a lamp has disappeared"), "{failure}");
    let command = format!("PSDB_SEED={} cargo test shop::a_seed_finds_the_fault", found.seed);
    assert!(failure.contains(&command), "{failure}");
}

/// The same seeds pass after the repair.
#[test]
fn the_repaired_shop_passes() {
    simulate(SEEDS, repaired::no_lamp_disappears);
}

/// Racing orders sell each lamp once, and an address has one account.
#[test]
fn the_example_runs() {
    example::main().expect("no request fails");
}
