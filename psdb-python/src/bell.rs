//! `Bell`: runs calls as tasks, and wakes an event loop when they have ended.
//!
//! A task puts its answer into a list and writes a byte to a socket, which the loop watches. So no
//! task needs the GIL, and one wake-up serves all answers that are ready.

use std::collections::HashMap;
use std::io::{Read as _, Write as _};
#[cfg(not(unix))]
use std::net::TcpStream as Socket;
#[cfg(unix)]
use std::os::unix::net::UnixStream as Socket;
use std::sync::Arc;

use pyo3::prelude::*;
use tokio::task::AbortHandle;

use crate::call::{Answer, Call, returned};
use crate::mutex::Mutex;
use crate::process::{Local, Process};

/// The calls of one event loop, by the numbers that Python gives them.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Bell(Local<Arc<BellCore>>);

struct BellCore {
    reader: Socket,
    writer: Socket,
    running: Mutex<HashMap<u64, AbortHandle>>,
    ended: Mutex<Vec<(u64, Answer)>>,
}

#[pymethods]
impl Bell {
    #[new]
    fn new(py: Python<'_>) -> PyResult<Bell> {
        let (reader, writer) = socket_pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        let shared =
            BellCore { reader, writer, running: Mutex::default(), ended: Mutex::default() };
        Ok(Bell(Process::current(py)?.local(Arc::new(shared))))
    }

    /// The descriptor that is readable when `ended` has something to return.
    fn fileno(&self, py: Python<'_>) -> PyResult<u64> {
        let reader = &self.shared(py)?.reader;
        #[cfg(unix)]
        return Ok(std::os::fd::AsRawFd::as_raw_fd(reader) as u64);
        #[cfg(not(unix))]
        return Ok(std::os::windows::io::AsRawSocket::as_raw_socket(reader));
    }

    fn start(&self, py: Python<'_>, number: u64, call: &Call) -> PyResult<()> {
        let shared = self.shared(py)?;
        let (process, work) = call.take(py)?;
        let bell = shared.clone();
        let task = process.spawn(async move { bell.ring(number, work.await) });
        shared.running.lock().insert(number, task.abort_handle());
        Ok(())
    }

    fn cancel(&self, number: u64) {
        let task = self.0.here().and_then(|(_, shared)| shared.running.lock().remove(&number));
        task.inspect(AbortHandle::abort);
    }

    /// The calls that have ended: each with its number, whether it has succeeded, and its result
    /// or exception.
    fn ended<'py>(&self, py: Python<'py>) -> PyResult<Vec<(u64, bool, Bound<'py, PyAny>)>> {
        let shared = self.shared(py)?;
        // Read first: a byte that is written afterwards may be for an answer that is not taken.
        let _nothing_there = (&shared.reader).read(&mut [0; 64]);
        let ended = std::mem::take(&mut *shared.ended.lock());

        let converted = |(number, answer)| {
            shared.running.lock().remove(&number);
            match returned(py, answer) {
                Ok(result) => (number, true, result),
                Err(error) => (number, false, error.into_value(py).into_bound(py).into_any()),
            }
        };
        Ok(ended.into_iter().map(converted).collect())
    }
}

impl Bell {
    fn shared(&self, py: Python<'_>) -> PyResult<&Arc<BellCore>> {
        Ok(self.0.get(py, "this event loop")?.1)
    }
}

impl BellCore {
    fn ring(&self, number: u64, answer: Answer) {
        let mut ended = self.ended.lock();
        ended.push((number, answer));
        let is_first = ended.len() == 1;
        drop(ended);
        if is_first {
            let _readable_if_full = (&self.writer).write(&[0]);
        }
    }
}

#[cfg(unix)]
fn socket_pair() -> std::io::Result<(Socket, Socket)> {
    Socket::pair()
}

#[cfg(not(unix))]
fn socket_pair() -> std::io::Result<(Socket, Socket)> {
    let listener = std::net::TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0))?;
    let writer = Socket::connect(listener.local_addr()?)?;
    writer.set_nodelay(true)?;
    loop {
        // Another process may have connected first.
        let (reader, from) = listener.accept()?;
        if from == writer.local_addr()? {
            return Ok((reader, writer));
        }
    }
}
