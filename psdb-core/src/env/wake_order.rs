//! Wakes the tasks of a simulation in the same order in each run.
//!
//! Tokio wakes the receivers of a `watch` channel in a random order, which no seed reaches. So
//! while a task runs, the tasks that it wakes are only collected. When it stops, they are woken in
//! the order in which they were started.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

thread_local! {
    /// How many tasks this thread has started in its simulation; 0 without a simulation.
    static STARTED: Cell<u64> = const { Cell::new(0) };
    /// The tasks that the running task has woken; `None` between two tasks.
    static WOKEN: RefCell<Option<Vec<Arc<Numbered>>>> = const { RefCell::new(None) };
}

/// The future of a task in a simulation.
pub(super) struct Ordered<F: ?Sized> {
    /// `None` only while it is dropped.
    future: Option<Pin<Box<F>>>,
    number: u64,
    waker: Option<Waker>,
}

/// Whether this thread has begun a simulation, with its first [`Ordered`].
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
        if WOKEN.with_borrow(Option::is_none) {
            return self.waker.wake_by_ref();
        }
        WOKEN.with_borrow_mut(|woken| woken.get_or_insert_default().push(self));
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
        let mut woken = WOKEN.replace(self.0.take()).unwrap_or_default();
        woken.sort_unstable_by_key(|task| task.number);
        woken.into_iter().for_each(Wake::wake);
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the receivers of one channel run in the order of their starts.

    use std::time::Duration;

    use tokio::sync::{mpsc, watch};

    use crate::env::{sleep, task, virtual_time};

    #[test]
    fn receivers_of_a_watch_have_one_order() {
        let run = virtual_time::run(Duration::from_mins(1), || async {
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
        });
        run.expect("it ends");
    }
}
