//! The bank in MongoDB: the driver's helper runs a transaction, and repeats it after a conflict.

use futures_util::{FutureExt as _, TryStreamExt as _};
use mongodb::bson::doc;
use mongodb::error::Result;
use mongodb::options::{ReadConcern, WriteConcern};
use mongodb::{Client, ClientSession, Collection};

use crate::ledger::{Account, Transfer, opening_batches};

pub struct MongoBank(Collection<Account>);

impl MongoBank {
    pub async fn load(client: &Client, count: u64) -> Result<MongoBank> {
        let accounts = client.database("bank").collection::<Account>("accounts");
        for batch in opening_batches(count) {
            accounts.insert_many(batch).await?;
        }
        Ok(MongoBank(accounts))
    }

    /// Returns whether the amount was moved.
    pub async fn transfer(&self, transfer: Transfer) -> Result<bool> {
        let mut session = self.0.client().start_session().await?;
        session
            .start_transaction()
            .read_concern(ReadConcern::majority())
            .write_concern(WriteConcern::majority())
            .and_run(&self.0, move |session, accounts| attempt(session, accounts, transfer).boxed())
            .await
    }

    pub async fn accounts(&self) -> Result<Vec<Account>> {
        self.0.find(doc! {}).await?.try_collect().await
    }
}

async fn attempt(
    session: &mut ClientSession,
    accounts: &Collection<Account>,
    transfer: Transfer,
) -> Result<bool> {
    let both = doc! {"_id": {"$in": transfer.ids().to_vec()}};
    let mut cursor = accounts.find(both).session(&mut *session).await?;
    let found = cursor.stream(session).try_collect().await?;
    let Some(changed) = transfer.apply(found) else { return Ok(false) };

    for Account { id, balance, .. } in changed {
        let update = accounts.update_one(doc! {"_id": id}, doc! {"$set": {"balance": balance}});
        update.session(&mut *session).await?;
    }
    Ok(true)
}
