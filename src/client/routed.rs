//! The transport of a client: translates the peer addresses that the core uses into the addresses
//! at which nodes serve clients.
//!
//! Every node has an address book of all nodes. The client copies the books of all nodes that it
//! can reach: at the start, and again when it does not find a node in its copy or cannot reach the
//! node there (it may have moved). It does so at most once in [`REFRESH_INTERVAL`].
//!
//! Invariants:
//! 1. Only the node with the message's peer address accepts a message. Other nodes refuse it, and
//!    this counts as not sent.
//! 2. The *seeds* are the addresses that the user gave. A node that answered at a seed is always
//!    reached at this seed, even if it advertises another address: that one may not be reachable
//!    from here.
//! 3. After a refresh the client knows exactly the nodes in the copied books, so it forgets removed
//!    nodes.
//!
//! **See also:** `psdb_core::client` selects the replica for each request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use psdb_core::env::Env;
use psdb_core::internal::env::Instant;
use psdb_core::internal::transport::{BoxFuture, Message, Transport, TransportError};
use psdb_core::{Address, Error, Outcome};

use crate::access::Credentials;
use crate::proto::internal as proto;
use crate::tls::TlsDialer;
use crate::transport::{Acquaintance, AddressBook, DialFailure, Dialer, Hello, Lanes, NodeEntry};
use crate::wire::node_entry;
use psdb_core::internal::env::lock::{Mutex, rank};

/// The shortest time between two refreshes of the address book.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);
/// The pause before all seeds are asked again.
const SEED_PAUSE: Duration = Duration::from_millis(100);

/// The nodes that this client knows, with their addresses.
#[derive(Debug, Default)]
struct KnownNodes {
    book: AddressBook,
}

impl Acquaintance for KnownNodes {
    fn node(&self) -> Option<NodeEntry> {
        None
    }

    fn cluster(&self) -> Option<u64> {
        None
    }

    fn met(&self, hello: &Hello) {
        self.book.meet(hello.node.clone());
        self.book.learn_masters(hello.masters.iter().cloned());
    }
}

/// The peer addresses in one node's address book.
struct CopiedBook {
    nodes: Vec<Address>,
    masters: Vec<Address>,
}

/// A transport that translates peer addresses into client addresses.
pub(super) struct Routed {
    env: Env,
    seeds: Vec<Address>,
    known: Arc<KnownNodes>,
    dialer: Dialer,
    /// Peer addresses of the nodes that answered under a seed.
    by_seed: Mutex<BTreeMap<Address, Address>, rank::SeedNodes>,
    failures: Mutex<BTreeMap<Address, DialFailure>, rank::SeedFailures>,
    refreshed: tokio::sync::Mutex<Option<Instant>>,
}

impl Routed {
    pub(super) fn new(
        env: Env,
        seeds: Vec<Address>,
        protection: (Option<TlsDialer>, Option<Credentials>),
    ) -> Routed {
        let (tls, credentials) = protection;
        let known = Arc::new(KnownNodes::default());
        let dialer = Dialer::new(env.clone(), known.clone(), Lanes::One);
        let dialer = dialer.with_tls(tls).with_login(credentials);
        Routed {
            env,
            seeds,
            known,
            dialer,
            by_seed: Mutex::default(),
            failures: Mutex::default(),
            refreshed: tokio::sync::Mutex::default(),
        }
    }

    /// Asks the seeds until one of them knows masters.
    ///
    /// # Errors
    ///
    /// The refusal, if no seed answers and another attempt cannot help.
    pub(super) async fn find_masters(&self) -> Result<Vec<Address>, Error> {
        loop {
            self.refresh().await;
            let masters = self.known.book.masters();
            if !masters.is_empty() {
                return Ok(masters);
            }
            if let Some(refusal) = self.refusal() {
                return Err(refusal);
            }
            self.env.sleep(SEED_PAUSE).await;
        }
    }

    /// The error if other attempts would end in the same way: one seed has refused the user, or all
    /// have refused the connection. Repeating a wrong password would lock its user out.
    fn refusal(&self) -> Option<Error> {
        let failures = self.failures.lock().clone();
        let failures = self.seeds.iter().map(|seed| failures.get(seed));
        let refusal = failures.clone().flatten().find_map(|failure| failure.refusal.clone());
        let is_final = failures.into_iter().all(|failure| failure.is_some_and(|it| it.is_final));
        refusal.or_else(|| is_final.then(|| self.unavailable()))
    }

    /// The error with the failure of each seed.
    pub(super) fn unavailable(&self) -> Error {
        let failures = self.failures.lock();
        let said = |seed: &Address| {
            let reason = failures.get(seed).map(ToString::to_string);
            format!(
                "{seed}: {}",
                reason.as_deref().unwrap_or("the timeout ended before its answer")
            )
        };
        Error::Unavailable {
            what: "the cluster".into(),
            reason: self.seeds.iter().map(said).collect::<Vec<_>>().join("; "),
            outcome: Outcome::NotApplied,
        }
    }

    /// Copies the address books of all nodes that can be reached.
    async fn refresh(&self) {
        let mut refreshed = self.refreshed.lock().await;
        let now = self.env.instant();
        if refreshed.is_some_and(|at| now.elapsed_since(at) < REFRESH_INTERVAL) {
            return;
        }
        let mut addresses: BTreeSet<Address> = self.seeds.iter().cloned().collect();
        addresses.extend(self.known.book.nodes().into_iter().map(|node| node.client));

        let copied = join_all(addresses.iter().map(|address| self.copy_book(address))).await;
        let mut nodes = BTreeSet::new();
        let mut masters = BTreeSet::new();
        for copied in copied.into_iter().flatten() {
            nodes.extend(copied.nodes);
            masters.extend(copied.masters);
        }

        // Forget nodes that are in none of the books.
        if !nodes.is_empty() && !masters.is_empty() {
            self.known.book.keep(&nodes, &masters);
        }
        *refreshed = Some(self.env.instant());
    }

    async fn copy_book(&self, address: &Address) -> Option<CopiedBook> {
        let listed = async {
            let connection = self.dialer.connection(address).await?;
            connection.list_nodes().await.map_err(DialFailure::from)
        };
        match listed.await {
            Ok(listed) => {
                self.failures.lock().remove(address);
                Some(self.read_book(address, listed))
            }
            Err(failure) => {
                self.by_seed.lock().retain(|_, seed| seed != address);
                self.failures.lock().insert(address.clone(), failure);
                None
            }
        }
    }

    fn read_book(&self, address: &Address, listed: proto::ListNodesResponse) -> CopiedBook {
        if self.seeds.contains(address) && !listed.answering.is_empty() {
            let mut by_seed = self.by_seed.lock();
            by_seed.retain(|_, seed| seed != address);
            for peer in &listed.answering {
                by_seed.insert(Address::from(peer.as_str()), address.clone());
            }
        }

        let masters: Vec<Address> = listed.masters.into_iter().map(Address::from).collect();
        self.known.book.learn_masters(masters.iter().cloned());

        let mut nodes = Vec::with_capacity(listed.nodes.len());
        for node in listed.nodes {
            nodes.push(Address::from(node.peer_address.as_str()));
            match node_entry::from_proto(node) {
                Ok(entry) => self.known.book.learn(entry),
                Err(reason) => tracing::warn!(%address, reason, "a book has a wrong entry"),
            }
        }
        CopiedBook { nodes, masters }
    }

    /// The address at which the node `peer` serves clients, if it is known.
    fn address_of(&self, peer: &Address) -> Option<Address> {
        let seed = self.by_seed.lock().get(peer).cloned();
        seed.or_else(|| self.known.book.entry(peer).map(|node| node.client))
    }

    /// Sends a message. If it was not sent and its receiver has a new address, sends it again.
    ///
    /// Each step has its own timeout, instead of one for the whole function. So if the node could
    /// not be reached in time, the error says that the message was not sent.
    async fn exchange(&self, to: &Address, message: Message) -> Result<Bytes, TransportError> {
        let begin = self.env.instant();
        let known = self.address_of(to);
        let failed = match &known {
            Some(address) => {
                let called = self.dialer.call_over(address, to, message.clone()).await;
                let Err(TransportError::NotSent { .. }) = called else { return called };
                called
            }
            None => Err(TransportError::NotSent {
                to: to.clone(),
                reason: "no node that can be reached knows where it serves clients".into(),
            }),
        };

        // The node may have moved. Look for its new address, and try that.
        let left = || message.timeout.saturating_sub(self.env.instant().elapsed_since(begin));
        let _too_late = self.env.timeout(left(), self.refresh()).await;
        let now = self.address_of(to).filter(|now| Some(now) != known.as_ref());
        match now {
            Some(now) if !left().is_zero() => {
                let message = Message { timeout: left(), ..message.clone() };
                self.dialer.call_over(&now, to, message).await
            }
            _ => failed,
        }
    }
}

impl Transport for Routed {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let to = to.clone();
        Box::pin(async move { self.exchange(&to, message).await })
    }

    fn known_masters(&self) -> Vec<Address> {
        self.known.book.masters()
    }
}

impl fmt::Debug for Routed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Routed").field("seeds", &self.seeds).finish_non_exhaustive()
    }
}
