//! A record of the change feed, as it is stored and sent: what one write or one transaction has
//! done to a database on one shard.
//!
//! ```text
//! | length u32 | time u64 | cause u8 | clear: token u64;  part: count u32, shards u32 ... |
//! for each document: | flags u8 | length u32 | before | length u32 | after |     little-endian
//! ```
//! A length of 0 means no document. A filter sets bit 0 of the flags if it does not match before,
//! and bit 1 if it does not match after. Bit 2 is set on disk if the transaction has also written
//! to other databases.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::codec::EncodedDocument;
use crate::query::{Meter, Program, Skipped, id_of};
use crate::types::{Error, Outcome, Result, ShardId, Timestamp};

const CROSSES_DATABASES: u8 = 1 << 2;

/// What has made a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A write, or a transaction with no other part in this feed.
    Write,
    Expiry,
    /// The clearing with this token.
    Clear(u64),
    /// A transaction with a part on each of these shards.
    Part(Vec<ShardId>),
}

/// The change of one document.
pub(crate) struct Delta {
    /// The document before and after.
    pub(crate) documents: [Option<EncodedDocument>; 2],
    /// Whether a filter has rejected each of them.
    pub(crate) misses: [bool; 2],
}

/// A record, or its first piece.
#[derive(Clone)]
pub(crate) struct FeedRecord {
    pub(crate) time: Timestamp,
    pub(crate) cause: Cause,
    /// How many bytes the other pieces have.
    pub(crate) missing_bytes: usize,
    deltas: Bytes,
}

impl Delta {
    /// Runs a filter on both documents. Returns whether it matches one of them. If it raises, the
    /// change is `skipped`, unless the document matches now.
    pub(crate) fn test(
        &mut self,
        filter: &Program,
        skipped: &mut Skipped,
        meter: &Meter,
    ) -> Result<bool> {
        let mut raised = Skipped::default();
        for (document, misses) in self.documents.iter().zip(&mut self.misses) {
            *misses = match document {
                Some(document) => !raised
                    .matches(Some(filter), document, meter)
                    .map_err(|it| naming(it, document))?,
                None => true,
            };
        }
        if raised.count > 0 && self.misses[1] {
            skipped.count += 1;
            skipped.first = skipped.first.take().into_iter().chain(raised.first).min();
        }
        Ok(self.misses != [true; 2])
    }
}

impl FeedRecord {
    /// Appends a record to `out`.
    pub(crate) fn write<'d>(
        out: &mut Vec<u8>,
        (time, cause, crosses_databases): (Timestamp, &Cause, bool),
        deltas: impl Iterator<Item = ([&'d Option<EncodedDocument>; 2], [bool; 2])>,
    ) {
        let begin = out.len();
        out.put_u32_le(0);
        out.put_u64_le(time.0);
        match cause {
            Cause::Write => out.push(0),
            Cause::Expiry => out.push(1),
            Cause::Clear(token) => {
                out.push(2);
                out.put_u64_le(*token);
            }
            Cause::Part(shards) => {
                out.push(3);
                out.put_u32_le(shards.len() as u32);
                out.extend(shards.iter().flat_map(|shard| shard.0.to_le_bytes()));
            }
        }

        let flags = if crosses_databases { CROSSES_DATABASES } else { 0 };
        for (documents, [before, after]) in deltas {
            out.push(flags | u8::from(before) | u8::from(after) << 1);
            for document in documents {
                let bytes = document.as_ref().map_or(&[][..], |document| document.bytes());
                out.put_u32_le(bytes.len() as u32);
                out.extend_from_slice(bytes);
            }
        }
        let length = (out.len() - begin) as u32;
        out[begin..begin + 4].copy_from_slice(&length.to_le_bytes());
    }

    /// The length of the record that begins with these bytes.
    pub(crate) fn length(mut bytes: &[u8]) -> Result<usize> {
        Ok(bytes.try_get_u32_le().map_err(invalid)? as usize)
    }

    /// Reads the header.
    pub(crate) fn read(mut bytes: Bytes) -> Result<FeedRecord> {
        let missing_bytes = FeedRecord::length(&bytes)?.saturating_sub(bytes.len());
        bytes.advance(4);
        let time = Timestamp(bytes.try_get_u64_le().map_err(invalid)?);
        let cause = match bytes.try_get_u8().map_err(invalid)? {
            0 => Cause::Write,
            1 => Cause::Expiry,
            2 => Cause::Clear(bytes.try_get_u64_le().map_err(invalid)?),
            3 => {
                let count = bytes.try_get_u32_le().map_err(invalid)?;
                let shards = (0..count).map(|_| bytes.try_get_u32_le().map(ShardId));
                Cause::Part(shards.collect::<Result<_, _>>().map_err(invalid)?)
            }
            other => return Err(invalid(format!("it has the cause {other}"))),
        };
        Ok(FeedRecord { time, cause, missing_bytes, deltas: bytes })
    }

    /// Whether its transaction has also written to other databases.
    pub(crate) fn crosses_databases(&self) -> bool {
        self.deltas.first().is_some_and(|flags| flags & CROSSES_DATABASES != 0)
    }

    /// The changes of a whole record. `decode` checks each document.
    pub(crate) fn deltas(
        &self,
        decode: &dyn Fn(Bytes) -> Result<EncodedDocument>,
    ) -> Result<Vec<Delta>> {
        let mut rest = self.deltas.clone();
        let mut deltas = Vec::with_capacity(1);
        while let Ok(misses) = rest.try_get_u8() {
            let mut document = || match rest.try_get_u32_le().map_err(invalid)? as usize {
                0 => Ok(None),
                length if length > rest.len() => Err(invalid("it ends inside a document")),
                length => decode(rest.split_to(length)).map(Some),
            };
            let documents = [document()?, document()?];
            deltas.push(Delta { documents, misses: [misses & 1 != 0, misses & 2 != 0] });
        }
        Ok(deltas)
    }
}

/// The same error, with the id of the document if it is a limit.
fn naming(error: Error, document: &EncodedDocument) -> Error {
    let Error::QueryLimit { limit } = error else { return error };
    Error::QueryLimit { limit: format!("{limit}, at document '{}'", id_of(document)) }
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    let reason = format!("a record of the feed is not valid: {reason}");
    Error::Internal { reason, outcome: Outcome::NotApplied }
}
