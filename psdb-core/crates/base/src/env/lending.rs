//! Lets a caller run the tasks that work for it on its own thread.
//!
//! A write passes through several tasks: proposer, engine, log, applier. Each step wakes the next
//! task, and often a thread for it, which takes longer than the step. So a caller may *lend* its
//! thread: the *borrowing* tasks that it wakes, and those that they wake, run at once.
//!
//! ```text
//! otherwise   caller ─► runtime ─► task ─► runtime ─► task ─► runtime ─► caller
//! lent        caller ─► task ─► task ─► caller
//! ```
//! A borrowing task is an ordinary task of the runtime as well, its *home*. It runs there whenever
//! something else wakes it. So nothing depends on the caller, which may give up at any time.
//!
//! Invariants:
//! 1. One thread at a time polls a task, and every wake-up is followed by a poll.
//! 2. A task runs only on threads of its own runtime.
//! 3. A panic of a task ends that task, and not the caller.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::lock::{Mutex, rank};
use super::task::{self, Packed, RuntimeId, Task};

/// How many polls a caller makes for other tasks at most. Then they go on at home.
const MAX_POLLS: usize = 32;

thread_local! {
    /// What this thread has to do for other tasks; `None` if it is not lent.
    static LOAN: RefCell<Option<Loan>> = const { RefCell::new(None) };
}

struct Loan {
    runtime: RuntimeId,
    woken: VecDeque<Arc<Borrower>>,
    /// Tasks that began during the loan. They get a home only if they outlast it.
    begun: Vec<Home>,
}

/// A borrowing task. It is its own waker.
struct Borrower {
    runtime: RuntimeId,
    /// Wakes its home. Before this is set, the first poll there is still to come.
    home: OnceLock<Waker>,
    state: Mutex<LendingPhase, rank::BorrowingTask>,
}

enum LendingPhase {
    Waiting(BoxFuture<'static, Packed>),
    /// A thread polls it. `is_due` says that another poll has to follow.
    Running {
        is_due: bool,
    },
    /// It has a result or a panic for its home.
    Ended(std::thread::Result<Packed>),
    /// Its home has ended.
    Gone,
}

/// The future that the runtime polls. Dropping it stops the task.
struct Home(Arc<Borrower>);

/// Ends the loan of this thread when it is dropped.
struct Lender;

/// Starts a task that runs on the thread of a caller that wakes it within [`lend_thread`].
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    Task::of_packed(Box::pin(Home::new(Box::pin(future.map(task::pack)))))
}

/// As [`spawn`], for a task without an owner. On a lent thread it begins there.
pub fn detach(future: impl Future<Output = ()> + Send + 'static) {
    let home = Home::new(Box::pin(future.map(task::pack)));
    let unborrowed = LOAN.with_borrow_mut(|loan| {
        let Some(loan) = loan else { return Some(home) };
        loan.woken.push_back(home.0.clone());
        loan.begun.push(home);
        None
    });
    if let Some(home) = unborrowed {
        home.detach();
    }
}

/// Awaits `future`. The borrowing tasks that its first step wakes run on this thread.
pub async fn lend_thread<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    if let Some(lender) = Lender::begin() {
        // The future is polled again in any case, so the tasks need not wake the caller.
        let first = future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        lender.run_woken();
        if let Poll::Ready(output) = first {
            return output;
        }
    }
    future.await
}

/// Whether this code runs on a thread that a caller has lent.
pub fn is_thread_lent() -> bool {
    LOAN.with_borrow(Option::is_some)
}

impl Lender {
    /// Lends this thread; `None` if it is lent already.
    fn begin() -> Option<Lender> {
        if is_thread_lent() {
            return None;
        }
        let runtime = task::runtime_id();
        LOAN.set(Some(Loan { runtime, woken: VecDeque::new(), begun: Vec::new() }));
        Some(Lender)
    }

    fn run_woken(self) {
        let next = || LOAN.with_borrow_mut(|loan| loan.as_mut()?.woken.pop_front());
        for borrower in std::iter::from_fn(next).take(MAX_POLLS) {
            // The runtime limits the work in one poll of the caller. `MAX_POLLS` does that here.
            let step = tokio::task::coop::unconstrained(async { borrower.step() });
            if step.now_or_never() == Some(true) {
                borrower.wake_home();
            }
        }
        drop(self);
    }
}

impl Drop for Lender {
    fn drop(&mut self) {
        let Some(Loan { woken, begun, .. }) = LOAN.take() else { return };
        for borrower in woken {
            borrower.wake_home();
        }
        for home in begun {
            let has_ended = matches!(*home.0.state.lock(), LendingPhase::Ended(_));
            if !has_ended {
                home.detach();
            }
        }
    }
}

impl Borrower {
    /// Polls the task, or has it polled again if another thread does that now. Returns whether
    /// this poll has ended it.
    fn step(self: &Arc<Self>) -> bool {
        let Some(mut future) = self.take_future() else { return false };
        let waker = Waker::from(self.clone());
        let poll = || future.as_mut().poll(&mut Context::from_waker(&waker));
        let ended = match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Pending) => None,
            Ok(Poll::Ready(result)) => Some(Ok(result)),
            Err(panic) => Some(Err(panic)),
        };
        let has_ended = ended.is_some();
        let next = ended.map_or(LendingPhase::Waiting(future), LendingPhase::Ended);

        // If its home has ended meanwhile, the future is dropped here, after the lock.
        let mut state = self.state.lock();
        let LendingPhase::Running { is_due } = *state else { return false };
        *state = next;
        drop(state);
        if is_due {
            self.wake_home();
        }
        has_ended
    }

    fn take_future(&self) -> Option<BoxFuture<'static, Packed>> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, LendingPhase::Running { is_due: false }) {
            LendingPhase::Waiting(future) => return Some(future),
            LendingPhase::Running { .. } => *state = LendingPhase::Running { is_due: true },
            over @ (LendingPhase::Ended(_) | LendingPhase::Gone) => *state = over,
        }
        None
    }

    fn wake_home(&self) {
        if let Some(home) = self.home.get() {
            home.wake_by_ref();
        }
    }
}

impl Wake for Borrower {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let borrow = |loan: &RefCell<Option<Loan>>| {
            let mut loan = loan.borrow_mut();
            let loan = loan.as_mut().filter(|loan| loan.runtime == self.runtime);
            loan.map(|loan| loan.woken.push_back(self.clone()))
        };
        // A thread that is ending has no loan any more.
        if !matches!(LOAN.try_with(borrow), Ok(Some(()))) {
            self.wake_home();
        }
    }
}

impl Home {
    fn new(future: BoxFuture<'static, Packed>) -> Home {
        let state = Mutex::new(LendingPhase::Waiting(future));
        Home(Arc::new(Borrower { runtime: task::runtime_id(), home: OnceLock::new(), state }))
    }

    fn detach(self) {
        Task::<()>::of_packed(Box::pin(self)).detach();
    }
}

impl Future for Home {
    type Output = Packed;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Packed> {
        // The first waker of a task stays valid.
        self.0.home.get_or_init(|| context.waker().clone());
        self.0.step();

        let mut state = self.0.state.lock();
        match std::mem::replace(&mut *state, LendingPhase::Gone) {
            LendingPhase::Ended(ended) => {
                drop(state);
                Poll::Ready(ended.unwrap_or_else(|panic| resume_unwind(panic)))
            }
            other => {
                *state = other;
                Poll::Pending
            }
        }
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let last = std::mem::replace(&mut *self.0.state.lock(), LendingPhase::Gone);
        drop(last);
    }
}

#[cfg(test)]
mod tests {
    //! Proves on which thread a borrowing task runs, and that it loses no wake-up and no panic.

    use std::thread::{self, ThreadId};

    use tokio::runtime::{Builder, Runtime};
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    type Questions = mpsc::UnboundedSender<oneshot::Sender<ThreadId>>;

    fn runtime() -> Runtime {
        Builder::new_multi_thread().worker_threads(2).build().unwrap()
    }

    /// A task that answers each question with its thread.
    fn answerer() -> (Questions, Task<()>) {
        let (questions, mut asked) = mpsc::unbounded_channel::<oneshot::Sender<ThreadId>>();
        let task = spawn(async move {
            while let Some(answer) = asked.recv().await {
                answer.send(thread::current().id()).unwrap();
            }
        });
        (questions, task)
    }

    async fn ask(questions: &Questions) -> ThreadId {
        let (answer, answered) = oneshot::channel();
        questions.send(answer).unwrap();
        answered.await.unwrap()
    }

    #[test]
    fn a_task_borrows_only_a_lent_thread_of_its_runtime() {
        let caller = thread::current().id();
        let own = runtime();
        let (questions, _task) = own.block_on(async { answerer() });

        assert_ne!(own.block_on(ask(&questions)), caller);
        assert_ne!(runtime().block_on(lend_thread(ask(&questions))), caller);
        // The task may still be running at home, after its last answer.
        let borrows = |_| own.block_on(lend_thread(ask(&questions))) == caller;
        assert!((0..100_000).any(borrows));
    }

    #[test]
    fn callers_on_many_threads_all_get_their_answers() {
        let runtime = runtime();
        let (questions, task) = runtime.block_on(async { answerer() });
        thread::scope(|threads| {
            for _ in 0..4 {
                threads.spawn(|| {
                    for _ in 0..2_000 {
                        runtime.block_on(lend_thread(ask(&questions)));
                    }
                });
            }
        });

        runtime.block_on(lend_thread(async { drop(questions) }));
        runtime.block_on(task).unwrap();
    }

    #[tokio::test]
    async fn a_task_that_outlasts_the_loan_goes_on_at_home() {
        let (go_on, may_go_on) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let work = async move {
            let began_lent = is_thread_lent();
            may_go_on.await.unwrap();
            end.send((began_lent, is_thread_lent())).unwrap();
        };
        lend_thread(async { detach(work) }).await;
        go_on.send(()).unwrap();
        assert_eq!(ended.await.unwrap(), (true, false));
    }

    #[tokio::test]
    async fn a_panic_on_a_lent_thread_ends_only_its_task() {
        let (wake, woken) = oneshot::channel();
        let task = spawn(async move {
            woken.await.unwrap();
            assert!(!is_thread_lent(), "this panic is expected");
        });
        task::yield_now().await;
        lend_thread(async { wake.send(()).unwrap() }).await;
        assert!(task.await.unwrap_err().is_panic());
    }
}
