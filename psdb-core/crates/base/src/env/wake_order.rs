//! Wakes the tasks of a simulation in the same order in each run.
//!
//! Tokio wakes the receivers of a `watch` channel in a random order, which no seed reaches. So
//! while a task runs, the tasks that it wakes are only collected. When it stops, they are woken in
//! the order in which they were started.
//!
//! The body of a `#[tokio::test]` is not such a task. After [`begin`], a short task sorts what
//! that body wakes.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::task::{RuntimeId, has_runtime, runtime_id};

thread_local! {
    /// How many tasks this thread has started in its simulation; 0 without a simulation.
    static STARTED: Cell<u64> = const { Cell::new(0) };
    /// How often this thread has run one of these tasks.
    static TURNS: Cell<u64> = const { Cell::new(0) };
    /// The tasks that the running task has woken; `None` between two tasks.
    static WOKEN: RefCell<Option<Vec<Arc<Numbered>>>> = const { RefCell::new(None) };
    /// The runtime for which [`begin`] was called.
    static SORTED_RUNTIME: Cell<Option<RuntimeId>> = const { Cell::new(None) };
    /// The way to the last task that was started to sort.
    static SORTER: RefCell<Option<UnboundedSender<Arc<Numbered>>>> = const { RefCell::new(None) };
}

/// Orders the tasks that this thread starts from now on, on a runtime that the caller has built.
pub fn begin() {
    STARTED.set(STARTED.get().max(1));
    SORTED_RUNTIME.set(Some(runtime_id()));
    SORTER.set(None);
}

/// How often this thread has run a task of its simulation: at its start, or after a wake-up.
pub fn turns() -> u64 {
    TURNS.get()
}

/// Wakes a task after the caller has stopped, with the others that it wakes until then.
fn wake_later(task: &Arc<Numbered>) {
    let send = |sorter: &UnboundedSender<_>| sorter.send(task.clone()).is_ok();
    if SORTER.with_borrow(Option::clone).as_ref().is_some_and(send) {
        return;
    }

    let (sorter, mut later) = unbounded_channel();
    SORTER.set(Some(sorter));
    let mut woken = vec![task.clone()];
    tokio::spawn(async move {
        later.close();
        while let Some(task) = later.recv().await {
            woken.push(task);
        }
        wake_in_order(woken);
    });
}

fn wake_in_order(mut tasks: Vec<Arc<Numbered>>) {
    tasks.sort_unstable_by_key(|task| task.number);
    for task in tasks {
        task.waker.wake_by_ref();
    }
}

/// The future of a task in a simulation.
pub(super) struct Ordered<F: ?Sized> {
    /// `None` only while it is dropped.
    future: Option<Pin<Box<F>>>,
    number: u64,
    waker: Option<Waker>,
}

/// Whether this thread has begun a simulation, with [`begin`] or its first [`Ordered`].
pub(super) fn is_simulating() -> bool {
    STARTED.get() > 0
}

impl<F: ?Sized> Ordered<F> {
    pub(super) fn new(future: Pin<Box<F>>) -> Ordered<F> {
        Ordered { future: Some(future), number: STARTED.replace(STARTED.get() + 1), waker: None }
    }
}

impl<F: Future + ?Sized> Future for Ordered<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Ordered { future, number, waker } = &mut *self;
        // The first waker of a task stays valid.
        let numbered =
            || Arc::new(Numbered { number: *number, waker: context.waker().clone() }).into();
        let mut context = Context::from_waker(waker.get_or_insert_with(numbered));

        TURNS.set(TURNS.get() + 1);
        let _turn = Turn::begin();
        future.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(&mut context))
    }
}

impl<F: ?Sized> Drop for Ordered<F> {
    fn drop(&mut self) {
        // A channel that is dropped wakes its receivers, too.
        let _turn = Turn::begin();
        self.future = None;
    }
}

struct Numbered {
    number: u64,
    waker: Waker,
}

impl Wake for Numbered {
    fn wake(self: Arc<Self>) {
        if WOKEN.with_borrow(Option::is_some) {
            WOKEN.with_borrow_mut(|woken| woken.get_or_insert_default().push(self));
        } else if SORTED_RUNTIME.get().is_some_and(|id| has_runtime() && id == runtime_id()) {
            wake_later(&self);
        } else {
            self.waker.wake_by_ref();
        }
    }
}

/// Collects woken tasks until it is dropped. It keeps those of a turn that it has interrupted.
struct Turn(Option<Vec<Arc<Numbered>>>);

impl Turn {
    fn begin() -> Turn {
        Turn(WOKEN.replace(Some(Vec::new())))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut woken = WOKEN.take().unwrap_or_default();
        if let Some(mut interrupted) = self.0.take() {
            interrupted.append(&mut woken);
            WOKEN.set(Some(interrupted));
        }
        wake_in_order(woken);
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the receivers of one channel run in the order of their starts.

    use std::time::Duration;

    use tokio::sync::{mpsc, watch};

    use crate::env::{sleep, task, virtual_time};

    async fn wake_twenty_receivers() {
        let changes = watch::Sender::new(());
        let (sender, mut order) = mpsc::unbounded_channel();
        for number in 0..20 {
            let sender = sender.clone();
            let mut changes = changes.subscribe();
            task::spawn(async move { (changes.changed().await, sender.send(number)) }).detach();
        }
        sleep(Duration::from_secs(1)).await;

        changes.send_replace(());
        for number in 0..20 {
            assert_eq!(order.recv().await, Some(number));
        }
    }

    #[test]
    fn receivers_of_a_watch_have_one_order() {
        virtual_time::run(Duration::from_mins(1), wake_twenty_receivers).expect("it ends");
    }

    #[tokio::test(start_paused = true)]
    async fn the_body_of_a_test_wakes_them_in_that_order_too() {
        super::begin();
        wake_twenty_receivers().await;
    }
}
