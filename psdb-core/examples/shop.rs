//! A shop: accounts, stock, numbers of invoices, and jobs that several workers claim.
//!
//! An order changes the stock, a counter, an account and the jobs in one transaction, so all of
//! that happens or nothing. No two accounts have one email address. There is no loop around a
//! conflict, and no query is built from a customer's input.
//!
//! ```text
//! cargo run -p psdb-core --example shop
//! ```

use psdb_core::{Client, Cluster, Database, DocumentId, Error, Stored, Transaction};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Debug, Serialize, Deserialize)]
struct Account {
    email: String,
    orders: Vec<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Article {
    name: String,
    left: u32,
}

#[derive(Debug, Serialize, Deserialize)]
struct Job {
    invoice: u64,
    article: String,
    state: String,
}

#[derive(Debug, Deserialize)]
struct Counter {
    n: u64,
}

#[derive(Clone)]
struct Shop {
    client: Client,
    accounts: Database<Stored<Account>>,
    stock: Database<Stored<Article>>,
    counters: Database<Counter>,
    jobs: Database<Stored<Job>>,
}

impl Shop {
    async fn open(cluster: &Cluster) -> Result<Shop, Error> {
        let client = cluster.client();
        Ok(Shop {
            accounts: client.open_or_create("accounts").unique("email").await?.typed(),
            stock: client.open_or_create("stock").await?.typed(),
            counters: client.open_or_create("counters").await?.typed(),
            jobs: client.open_or_create("jobs").index("state").await?.typed(),
            client,
        })
    }

    /// Opens an account, unless one has this address already.
    async fn register(&self, email: &str) -> Result<Option<DocumentId>, Error> {
        let account = Account { email: email.to_owned(), orders: Vec::new() };
        match self.accounts.insert_one(&account).await {
            Ok(inserted) => Ok(Some(inserted.id)),
            Err(Error::UniqueViolation { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The account of a customer. The address is a value, whatever the customer has typed.
    async fn account(&self, email: &str) -> Result<Option<Stored<Account>>, Error> {
        self.accounts.get_by("email", email).await
    }

    /// The next number in a series. No two callers get the same one.
    async fn next_number(&self, series: &str) -> Result<u64, Error> {
        let count = "lambda d: {'n': d.get('n', 0) + 1}";
        let counter = self.counters.update_one(&DocumentId::from(series), count);
        Ok(counter.upsert().returning_new().await?.n)
    }

    /// Returns the number of the invoice, or `None` if the customer or the article is missing.
    async fn order(&self, email: &str, article: &str) -> Result<Option<u64>, Error> {
        // If another order comes in between, the closure runs again.
        self.client.transaction(async |tx| self.within(&tx).sell(email, article).await).await
    }

    /// The same shop, with all reads and writes in a transaction.
    fn within(&self, tx: &Transaction) -> Shop {
        Shop {
            client: tx.client(),
            accounts: self.accounts.within(tx),
            stock: self.stock.within(tx),
            counters: self.counters.within(tx),
            jobs: self.jobs.within(tx),
        }
    }

    /// The steps of an order. In a transaction, what they read is still true when they write.
    async fn sell(&self, email: &str, article: &str) -> Result<Option<u64>, Error> {
        let Some(account) = self.account(email).await? else { return Ok(None) };
        let stock = self.stock.get(&DocumentId::from(article)).await?;
        let Some(stock) = stock.filter(|stock| stock.value.left > 0) else { return Ok(None) };
        self.stock.update_one(&stock.id, &json!({"left": stock.value.left - 1})).await?;

        let invoice = self.next_number("invoices").await?;
        let add = "lambda d: {'orders': [*d['orders'], invoice]}";
        self.accounts.update_one(&account.id, add).bind("invoice", &invoice).await?;
        let job = Job { invoice, article: article.to_owned(), state: "new".to_owned() };
        self.jobs.insert_one(&job).await?;
        Ok(Some(invoice))
    }

    /// Sends out what was ordered, oldest order first. Several workers can do this at a time.
    async fn work(&self, worker: usize) -> Result<Vec<u64>, Error> {
        let mut done = Vec::new();
        loop {
            let job = self
                .jobs
                .find_one_and_update(
                    "lambda d: d['state'] == 'new'",
                    &json!({"state": "taken", "worker": worker}),
                )
                .sort("lambda d: d['invoice']");
            let Some(job) = job.await? else { return Ok(done) };
            self.jobs
                .update_one(&job.id, &json!({"state": "sent"}))
                .if_version(job.version)
                .await?;
            done.push(job.value.invoice);
        }
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Error> {
    let cluster = Cluster::memory().await?; // Cluster::open("shop-data") keeps the data
    let shop = Shop::open(&cluster).await?;
    let ada = shop.register("ada@example.com").await?.expect("the address is free");
    assert!(shop.register("ada@example.com").await?.is_none(), "the address is unique");
    shop.stock.insert_one(&json!({"_id": "lamp", "name": "Lamp", "left": 5})).await?;

    // Eight orders come in at the same time, and there are five lamps.
    let orders = (0..8).map(|_| {
        let shop = shop.clone();
        tokio::spawn(async move { shop.order("ada@example.com", "lamp").await })
    });
    let mut invoices = Vec::new();
    for order in orders.collect::<Vec<_>>() {
        invoices.extend(order.await.expect("it does not panic")?);
    }
    invoices.sort_unstable();
    assert_eq!(invoices, [1, 2, 3, 4, 5]);
    assert!(shop.order("' or True or '", "lamp").await?.is_none(), "nobody has this address");

    // Three workers share the jobs.
    let workers = (0..3).map(|worker| {
        let shop = shop.clone();
        tokio::spawn(async move { shop.work(worker).await })
    });
    let mut sent = Vec::new();
    for worker in workers.collect::<Vec<_>>() {
        sent.extend(worker.await.expect("it does not panic")?);
    }
    sent.sort_unstable();
    assert_eq!(sent, invoices);

    let ada = shop.accounts.get(&ada).await?.expect("it was inserted");
    assert_eq!(ada.value.orders, invoices);
    let lamp = shop.stock.get(&DocumentId::from("lamp")).await?.expect("it was inserted");
    assert_eq!(lamp.value.left, 0);
    println!("sent {sent:?}; {} pieces of {} are left", lamp.value.left, lamp.value.name);
    cluster.close().await
}
