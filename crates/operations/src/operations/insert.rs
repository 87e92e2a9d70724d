//! Insertions, and the ids that they make from an idempotency key.
//!
//! Under a key, a document without an `_id` gets one that is made from the key, since a retry has
//! to insert the same document on the same shard. The key belongs to the user of the client, but
//! this `_id` does not: if another write has taken it, the insertion fails.

use std::time::Duration;

use bytes::Bytes;
use psdb_core::client::{InsertManyError, Inserted, NamedRequest, Updated};
use psdb_core::internal::codec::EncodedDocument;
use psdb_core::{Database, Document, DocumentId, Error, Limits, Outcome, Result};

use super::Documents;

/// A document that is ready to be inserted: its id, if it has one, and its other fields.
type Body = (Option<DocumentId>, EncodedDocument);

/// A [`NamedRequest`] with its text, from which inserted documents get their ids.
#[derive(Clone, Debug)]
pub struct IdempotencyKey {
    text: String,
    name: NamedRequest,
}

impl IdempotencyKey {
    /// The key of a write, as for [`NamedRequest::new`]. A retry should say how long ago the write
    /// was first sent ([`NamedRequest::first_sent_ago`]).
    pub fn new(text: &str, retry: bool, sent_ago: Option<Duration>) -> Result<IdempotencyKey> {
        let name = NamedRequest::new(text, retry)?;
        let name = sent_ago.map_or(name, |age| name.first_sent_ago(age));
        Ok(IdempotencyKey { text: text.to_owned(), name })
    }

    /// The key for [`Client::named`](psdb_core::Client::named).
    pub fn name(&self) -> NamedRequest {
        self.name
    }
}

impl Documents {
    /// Inserts a JSON object. Under a key, one without an `_id` gets the text of the key.
    pub async fn insert(&self, json: &str) -> Result<Inserted> {
        let Some(key) = &self.key else { return self.database.insert_json(json).await };
        let (id, body) = encode(json.as_bytes())?;
        let database = self.inserting(id.is_some());
        let id = id.unwrap_or_else(|| key.text.as_str().into());
        let mut results = database.insert_encoded(vec![(Some(id), body)]).await?;
        results.pop().unwrap_or_else(|| Err(missing()))
    }

    /// As [`Documents::insert`], and also returns the document as it is stored.
    pub async fn insert_returning(&self, json: &str) -> Result<(Inserted, Option<Document>)> {
        let (id, _fields) = encode(json.as_bytes())?;
        let database = self.inserting(id.is_some());
        let id = id.or_else(|| self.key.as_ref().map(|key| key.text.as_str().into()));
        let id = id.unwrap_or_else(|| database.generate_id());
        let write = database.replace_one_json(&id, json).if_missing().returning_new();
        let (Updated { version, shard, term, index, .. }, document) = write.with_receipt().await?;
        Ok((Inserted { id, version, shard, term, index }, document))
    }

    /// Inserts JSON objects. Each succeeds or fails by itself, also one that is not valid. Under a
    /// key, one without an `_id` gets the text of the key, a dash and its position.
    ///
    /// # Errors
    ///
    /// If any document is not inserted. The error has the result of each.
    pub async fn insert_each(&self, documents: &[Bytes]) -> Result<Vec<Inserted>, InsertManyError> {
        let mut mistakes = Vec::with_capacity(documents.len());
        let mut bodies = Vec::new();
        let mut have_ids = false;
        for (position, document) in documents.iter().enumerate() {
            mistakes.push(match encode(document) {
                Ok(body) => {
                    have_ids |= body.0.is_some();
                    bodies.push(self.with_id(body, position));
                    None
                }
                Err(error) => Some(error),
            });
        }

        let mut written = self.inserting(have_ids).insert_encoded(bodies).await?.into_iter();
        let result = |mistake: Option<Error>| match mistake {
            Some(error) => Err(error),
            None => written.next().unwrap_or_else(|| Err(missing())),
        };
        InsertManyError::check(mistakes.into_iter().map(result).collect())
    }

    /// As [`Documents::insert_each`], in one transaction. Fails with the first refusal.
    pub async fn insert_all_or_none(&self, documents: &[Bytes]) -> Result<Vec<Inserted>> {
        let body = |(position, json): (usize, &Bytes)| Ok(self.with_id(encode(json)?, position));
        let bodies = documents.iter().enumerate().map(body).collect::<Result<_>>()?;
        self.database.insert_encoded_all_or_none(bodies).await
    }

    fn with_id(&self, (id, fields): Body, position: usize) -> Body {
        let of_key = |key: &IdempotencyKey| format!("{}-{position}", key.text).into();
        (id.or_else(|| self.key.as_ref().map(of_key)), fields)
    }

    /// The database for an insertion. If all ids come from the key, a retry is safe at any time.
    fn inserting(&self, have_own_ids: bool) -> Database {
        match self.key.as_ref().filter(|_| !have_own_ids) {
            Some(key) => {
                self.client.named(key.name.with_ids_from_name()).database(self.database.name())
            }
            None => self.database.clone(),
        }
    }
}

fn encode(json: &[u8]) -> Result<Body> {
    EncodedDocument::from_json(json, &Limits::DEFAULT)?.split_id()
}

fn missing() -> Error {
    Error::Internal {
        reason: "a document of a write has no result".into(),
        outcome: Outcome::Unknown,
    }
}
