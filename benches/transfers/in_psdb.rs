//! The bank in PSDB: the public API with default settings, the same embedded and on a cluster.

use psdb::{Client, Database, DocumentId, Error};
use serde_json::json;

use crate::ledger::{Account, Transfer, opening_batches};

const DATABASE: &str = "accounts";

pub struct PsdbBank {
    client: Client,
    accounts: Database<Account>,
}

impl PsdbBank {
    pub async fn load(client: Client, count: u64) -> Result<PsdbBank, Error> {
        let accounts = client.create_database(DATABASE).await?.typed();
        for batch in opening_batches(count) {
            accounts.insert_all(&batch).await?;
        }
        Ok(PsdbBank { client, accounts })
    }

    /// Returns whether the amount was moved.
    pub async fn transfer(&self, transfer: Transfer) -> Result<bool, Error> {
        let ids = transfer.ids().map(DocumentId::from);
        let moved = self.client.transaction(async move |tx| {
            let accounts = tx.database(DATABASE).typed::<Account>();
            let found = accounts.get_many(&ids).await?.into_iter().flatten().collect();
            let Some(changed) = transfer.apply(found) else { return Ok(false) };

            for Account { id, balance, .. } in changed {
                accounts.update_one(&id.into(), &json!({"balance": balance})).await?;
            }
            Ok(true)
        });
        moved.await
    }

    pub async fn accounts(&self) -> Result<Vec<Account>, Error> {
        self.accounts.find("lambda d: True").await?.try_collect().await
    }
}
