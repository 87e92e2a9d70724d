//! Nodes as processes. Each has its own address, and is killed at the latest when its owner is
//! dropped.
//!
//! Their output is discarded. To find out why a node does not answer, start its command by hand.

use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::cpu::{cpu_time_of, cpu_time_with_children};

/// A command, and its process while it runs.
pub struct Process {
    command: Command,
    child: Option<Child>,
}

impl Process {
    /// Starts `command`.
    pub fn start(mut command: Command) -> Process {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = Process { command, child: None };
        process.restart();
        process
    }

    /// Starts the process again. If it still runs, it is killed first.
    pub fn restart(&mut self) {
        self.kill();
        self.child = Some(self.command.spawn().expect("the program starts"));
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("it can be killed");
            child.wait().expect("it ends");
        }
    }

    /// Returns a future that sends the signal with this name, such as `TERM`, to the process.
    pub fn signal(&self, name: &str) -> impl Future<Output = ()> + use<> {
        let mut kill = Command::new("kill");
        kill.args(["-s", name, &self.child.as_ref().expect("it runs").id().to_string()]);
        async move {
            let sent = tokio::task::spawn_blocking(move || kill.status()).await.expect("no panic");
            assert!(sent.expect("kill runs").success(), "the signal is sent");
        }
    }

    /// The processor time that the process has used so far.
    pub fn cpu_time(&self) -> Duration {
        cpu_time_of(&self.child.as_ref().expect("it runs").id().to_string())
    }

    /// As [`Process::cpu_time`], together with the processes that it has started.
    pub fn cpu_time_with_children(&self) -> Duration {
        cpu_time_with_children(self.child.as_ref().expect("it runs").id())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns a loopback address that only one node uses. So its port is still free when the node is
/// started again. On Linux all of 127.0.0.0/8 is loopback.
pub fn own_host() -> String {
    static NODES: AtomicU32 = AtomicU32::new(1);
    let process = std::process::id();
    let node = NODES.fetch_add(1, Ordering::Relaxed);
    assert!(node < 255, "there are addresses for 254 nodes");
    format!("127.{}.{}.{node}", 1 + process / 256 % 254, process % 256)
}
