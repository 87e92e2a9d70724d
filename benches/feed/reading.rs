//! One round of writers and readers. Each reader checks that it receives every document once.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::{join_all, try_join_all};
use psdb_benches::TIMEOUT;

use crate::item::{Item, new_numbers};
use crate::source::{Caller, Events, FeedCluster};
use crate::turns::Cost;

const WRITERS: usize = 64;
const PAUSE: Duration = Duration::from_millis(2);

/// How the documents are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Load {
    /// By one writer, with pauses.
    Quiet,
    /// By many writers, while the readers read.
    Live,
    /// By many writers, before the readers start.
    Backlog,
}

/// What a round does.
#[derive(Clone, Copy)]
pub struct Row {
    pub load: Load,
    pub readers: usize,
    /// How many clients the readers share.
    pub clients: usize,
    pub writes: u64,
}

/// The delay of one event at one reader.
pub struct Delay {
    /// Negative if the event arrived first.
    pub from_acknowledgement_millis: f64,
    pub from_start_millis: f64,
}

/// An engine that is prepared for the rounds of one row.
pub struct Reading<'a> {
    source: &'a dyn FeedCluster,
    row: Row,
    writer: Arc<dyn Caller>,
    readers: Vec<Arc<dyn Caller>>,
    /// The position before the backlog, and the numbers of its documents.
    backlog: Option<(String, Range<u64>)>,
}

struct Write {
    number: u64,
    begun: Instant,
    acknowledged: Instant,
}

impl<'a> Reading<'a> {
    pub async fn prepare(source: &'a dyn FeedCluster, row: Row) -> Reading<'a> {
        let writer = source.connect(0).await;
        let mut clients = Vec::new();
        for number in 0..row.clients {
            clients.push(source.connect(number).await);
        }
        let readers = clients.into_iter().cycle().take(row.readers).collect();

        let mut reading = Reading { source, row, writer, readers, backlog: None };
        if row.load == Load::Backlog {
            let position = source.position().await;
            let numbers = new_numbers(row.writes);
            reading.write(&numbers).await;
            reading.backlog = Some((position, numbers));
        }
        reading
    }

    /// A backlog has no delays.
    pub async fn round(&self) -> (Cost, Vec<Delay>) {
        match &self.backlog {
            Some((position, numbers)) => (self.catch_up(position, numbers).await, Vec::new()),
            None => self.follow().await,
        }
    }

    /// The start of a reader is timed too, because the first answer may contain events.
    async fn catch_up(&self, position: &str, numbers: &Range<u64>) -> Cost {
        let readers = self.readers.iter().cloned().map(|client| {
            let position = position.to_owned();
            let numbers = numbers.clone();
            async move { read(client.watch(Some(position)).await, numbers).await }
        });
        Cost::of(|| self.source.cpu_time(), as_tasks(readers)).await.0
    }

    async fn follow(&self) -> (Cost, Vec<Delay>) {
        let numbers = new_numbers(self.row.writes);
        let streams = join_all(self.readers.iter().map(|client| client.watch(None))).await;
        let readers = streams.into_iter().map(|events| read(events, numbers.clone()));

        let both = async { tokio::join!(as_tasks(readers), self.write(&numbers)) };
        let (cost, (arrivals, writes)) = Cost::of(|| self.source.cpu_time(), both).await;

        let delay = |(arrived, write): (&Instant, &Write)| {
            let millis = |time: Instant| (time - write.begun).as_secs_f64() * 1e3;
            Delay {
                from_acknowledgement_millis: millis(*arrived) - millis(write.acknowledged),
                from_start_millis: millis(*arrived),
            }
        };
        (cost, arrivals.iter().flat_map(|times| times.iter().zip(&writes)).map(delay).collect())
    }

    /// Returns the writes in the order of their numbers.
    async fn write(&self, numbers: &Range<u64>) -> Vec<Write> {
        let is_quiet = self.row.load == Load::Quiet;
        let count = if is_quiet { 1 } else { WRITERS };

        let writers = (0..count).map(|first| {
            let client = self.writer.clone();
            let numbers = numbers.clone().skip(first).step_by(count);
            async move {
                let mut writes = Vec::new();
                for number in numbers {
                    if is_quiet {
                        tokio::time::sleep(PAUSE).await;
                    }
                    let item = Item::new(number);
                    let begun = Instant::now();
                    client.insert(item).await;
                    writes.push(Write { number, begun, acknowledged: Instant::now() });
                }
                writes
            }
        });

        let mut writes: Vec<Write> = as_tasks(writers).await.into_iter().flatten().collect();
        writes.sort_unstable_by_key(|write| write.number);
        writes
    }
}

/// Returns when each of these documents arrived, in the order of their numbers.
async fn read(mut events: Events, numbers: Range<u64>) -> Vec<Instant> {
    let mut arrivals = vec![None; numbers.clone().count()];
    let all = async {
        for _ in numbers.clone() {
            let item = events.next().await.expect("the feed continues");
            let number = item.number;
            assert!(numbers.contains(&number), "document {number} is not among {numbers:?}");
            let earlier = arrivals[(number - numbers.start) as usize].replace(Instant::now());
            assert!(earlier.is_none(), "document {number} arrived twice");
            assert!(item.is_intact(), "document {number} has a wrong text");
        }
    };
    let is_complete = tokio::time::timeout(TIMEOUT, all).await.is_ok();

    let arrivals: Vec<Instant> = arrivals.into_iter().flatten().collect();
    assert!(is_complete, "only {} of {numbers:?} arrived within {TIMEOUT:?}", arrivals.len());
    arrivals
}

async fn as_tasks<T: Send + 'static>(
    work: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Vec<T> {
    try_join_all(work.map(tokio::spawn)).await.expect("no task fails")
}
