//! Finds out whether an expiry fits the documents that are there.
//!
//! It reads the first documents. Only if none of them has the field, it searches the others for a
//! moment. A failure means no note, because a note must not keep the expiry from being set.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use crate::client::Database;
use crate::codec::ValueRef;
use crate::protocol::IndexDefinition;
use crate::query::lambda;
use crate::query::time_field::{TimeUnit, time_in, value_at};
use crate::transport::BoxFuture;
use crate::types::{FieldPath, Result};

/// The most documents that are judged, and their most bytes.
const SAMPLE_DOCUMENTS: u64 = 1_000;
const SAMPLE_BYTES: usize = 16 << 20;
/// How long a request for them may take.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The years 2001 to 2100 in microseconds and in nanoseconds. Other large numbers may mean "never".
const FINER_UNITS: [Range<f64>; 2] = [1e15..4.1e15, 1e18..4.1e18];

/// How many documents of a sample have which kind of value in the field.
#[derive(Default)]
struct Sample {
    documents: u64,
    with_field: u64,
    with_time: u64,
    in_other_unit: u64,
    in_finer_unit: u64,
    without_zone: u64,
}

impl Database {
    /// A sentence about an expiry that does not seem to fit the documents.
    #[inline(never)]
    pub(super) fn expiry_note<'a>(
        &'a self,
        expiry: &'a IndexDefinition,
    ) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let (path, unit) = (FieldPath::new(expiry.expiry()?.0), expiry.time_unit());
            let client = self.client().with_timeout(self.timeout().min(TIMEOUT));
            let database = client.database(self.name());
            let mut sample = database.sample(None, &path, unit).await.ok()?;
            let mut all = "no document has".to_owned();
            if sample.with_field == 0 && sample.documents > 0 {
                match database.sample(Some(&path), &path, unit).await {
                    Ok(found) if found.documents > 0 => sample = found,
                    Ok(_) => {}
                    Err(_) => all = format!("none of the first {} documents has", sample.documents),
                }
            }
            sample.note(&path, unit, &all)
        })
    }

    /// The path of the expiry, as far as this client knows it without a request.
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub fn known_expiry_path(&self) -> Option<Vec<String>> {
        let route = self.router().known_route(self.name())?;
        Some(route.lifetime.as_ref()?.path.names().map(str::to_owned).collect())
    }

    /// Judges the first documents, or the first that have the `required` field.
    async fn sample(
        &self,
        required: Option<&FieldPath>,
        path: &FieldPath,
        unit: TimeUnit,
    ) -> Result<Sample> {
        let find = match required {
            None => self.find_all(),
            Some(required) => {
                let names: Vec<&str> = required.names().collect();
                let mut text = "lambda d: d".to_owned();
                for at in 0..names.len() {
                    let _infallible = write!(text, "[names[{at}]]");
                }
                self.find(lambda(text + " is not None").bind("names", &names))
            }
        };

        let mut documents = find.limit(SAMPLE_DOCUMENTS).await?;
        let (mut sample, mut bytes) = (Sample::default(), 0);
        while bytes < SAMPLE_BYTES
            && let Some(document) = documents.next().await.transpose()?
        {
            bytes += document.encoded().bytes().len();
            sample.add(value_at(path, document.encoded().root()), unit);
        }
        Ok(sample)
    }
}

impl Sample {
    fn add(&mut self, value: Option<ValueRef<'_>>, unit: TimeUnit) {
        self.documents += 1;
        let Some(value) = value.filter(|value| !matches!(value, ValueRef::Null)) else { return };
        self.with_field += 1;
        let [as_seconds, as_millis] =
            [TimeUnit::Seconds, TimeUnit::Milliseconds].map(|unit| time_in(value, unit).is_some());
        let is_finer = |number: f64| FINER_UNITS.iter().any(|years| years.contains(&number));
        match value {
            ValueRef::Int(number) if is_finer(number as f64) => self.in_finer_unit += 1,
            ValueRef::Float(number) if is_finer(number) => self.in_finer_unit += 1,
            ValueRef::Str(text) if as_millis => {
                self.with_time += 1;
                let time_of_day = text.get("2000-01-01".len()..).unwrap_or_default();
                let has_zone = time_of_day.contains(['Z', 'z', '+', '-']);
                self.without_zone += u64::from(time_of_day.contains(':') && !has_zone);
            }
            _ if !as_seconds => {}
            _ if as_millis == (unit == TimeUnit::Milliseconds) => self.with_time += 1,
            _ => self.in_other_unit += 1,
        }
    }

    /// `none_has` begins the sentence about a field that was not found.
    fn note(&self, path: &FieldPath, unit: TimeUnit, none_has: &str) -> Option<String> {
        let Sample { documents, with_field, with_time, in_other_unit, without_zone, .. } = *self;
        let other =
            if unit == TimeUnit::Seconds { TimeUnit::Milliseconds } else { TimeUnit::Seconds };

        // Only the first of these causes is named.
        Some(if documents == 0 {
            return None;
        } else if with_field == 0 {
            format!("{none_has} a value in '{path}', so none expires; is the name right?")
        } else if in_other_unit > 0 {
            format!(
                "'{path}' has numbers that look like {0} since 1970, and these documents never \
                 expire; set the expiry with the unit '{0}'",
                other.as_str()
            )
        } else if self.in_finer_unit > 0 {
            format!(
                "'{path}' has numbers that look like microseconds or nanoseconds since 1970, and \
                 these documents never expire; store {}",
                unit.as_str()
            )
        } else if with_time == 0 {
            format!(
                "none of the first {with_field} values in '{path}' is a time, so these documents \
                 never expire; a time is ISO 8601 text, or a number of {} since 1970",
                unit.as_str()
            )
        } else if without_zone > 0 {
            format!("'{path}' has times without a zone; they count as UTC, not as local times")
        } else {
            return None;
        })
    }
}
