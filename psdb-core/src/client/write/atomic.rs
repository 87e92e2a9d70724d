//! Calls that need a transaction, also if their caller has none.
//!
//! Invariant: under an idempotency key such a call is applied once, and a retry gets the first
//! answer. The answer is the note that the transaction keeps with its name.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::database::Database;
use crate::client::route::idempotency::NamedRequest;
use crate::client::route::shard_write::WriteCall;
use crate::client::transaction::{Name, Transaction};
use crate::client::{Client, scope::Scope};
use crate::codec::frame;
use crate::transport::BoxFuture;
use crate::types::{Error, Limits, Outcome, Result, TOO_LONG};

/// The name of a transaction, and what makes its note from its result.
type Naming<'a, T> = (NamedRequest, &'a (dyn Fn(&T) -> Bytes + Sync));

impl Database {
    /// Runs `work` in the transaction of this database, or else in one of its own.
    pub(crate) async fn atomically<T, F: Future<Output = Result<T>>>(
        &self,
        naming: Option<Naming<'_, T>>,
        work: impl Fn(Database, Transaction) -> F,
    ) -> Result<T> {
        if let Scope::Transaction(transaction) = self.scope() {
            let (transaction, _turn) = transaction.long_turn().await?;
            return work(self.within(&transaction), transaction).await;
        }
        let client = Client { named: naming.map(|(name, _)| name), ..self.client() };
        let mut attempt = client.first_attempt()?;
        loop {
            let result = work(self.within(&attempt.transaction()), attempt.transaction()).await;
            let note = naming.zip(result.as_ref().ok()).map(|((_, note), result)| note(result));
            let counts = attempt.conclude_noting(Some(result.is_ok()), note.unwrap_or_default());
            if counts.await.map_err(|error| self.without_transaction(error))? {
                return result.map_err(|error| self.without_transaction(error));
            }
        }
    }

    /// The error of a transaction, for a caller that has begun none. Its time limit is the call's.
    fn without_transaction(&self, error: Error) -> Error {
        match error {
            Error::TransactionLimit { limit } if limit.starts_with(TOO_LONG) => {
                let what = format!("database '{}'", self.name());
                let after = self.timeout().min(Limits::TRANSACTION_TIME);
                Error::DeadlineExceeded { what, after, outcome: Outcome::NotApplied }
            }
            error => error,
        }
    }

    /// Makes a change of constraints, which takes several requests, unless an earlier call with the
    /// same idempotency key has completed it.
    #[inline(never)]
    pub(crate) fn once<'a>(
        &'a self,
        change: BoxFuture<'a, Result<()>>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            const NUMBER: [u64; 2] = [u64::MAX; 2];
            let Some(key) = self.named() else { return change.await };
            let call = self.begin_call(&|_| {});
            let name = Name { key: key.derived(self.name(), NUMBER) };
            if name
                .outcome(self.router(), false, call.deadline)
                .await
                .map_err(|it| call.unsent(it))?
                .is_some()
            {
                return Ok(());
            }
            change.await?;
            let noted =
                self.write_atomically(call, Some(NUMBER), |_, _| std::future::ready(Ok(())));
            noted.await.map_err(Error::unsettled)
        })
    }

    /// As [`Database::atomically`], for a write. `number` tells the transactions of one call apart.
    /// Without one, the key of the call is the name of the transaction.
    pub(crate) async fn write_atomically<T, F>(
        &self,
        call: WriteCall,
        number: Option<[u64; 2]>,
        work: impl Fn(Database, Transaction) -> F,
    ) -> Result<T>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T>>,
    {
        if self.transaction().is_none() {
            self.check_alone("writing")?;
        }
        let Some(key) = call.named.filter(|_| self.transaction().is_none()) else {
            return self.atomically(None, work).await;
        };

        let key = number.map_or(key, |number| key.derived(self.name(), number));
        let note = move |result: &T| frame::encode(&(call.content, result));
        let error = match self.atomically(Some((key, &note)), work).await {
            Ok(result) => return Ok(result),
            Err(error) if error.is_retryable() => return Err(call.unsent(error)),
            Err(error) => error,
        };

        // An earlier attempt may be the cause of the error.
        let deadline = self.router().deadline(self.timeout());
        let first = Name { key }.outcome(self.router(), false, deadline).await;
        let Some(first) = first.map_err(Error::unsettled)? else { return Err(error) };
        match frame::decode::<(Option<u64>, T)>(&first) {
            Ok((content, result)) if content == call.content => Ok(result),
            _ => Err(Error::key_of_another_write()),
        }
    }
}
