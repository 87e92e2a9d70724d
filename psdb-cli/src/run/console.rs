//! `console`: serves the console in the browser, for what this process has open.
//!
//! The shell goes on beside it. A single command or a script ends only with Ctrl-C then.

use psdb_server::{Console, Shown};

use super::{Done, Runner};
use crate::failure::Failure;
use crate::output::Json;
use crate::shell::interrupt::or_interrupted;

impl Runner {
    pub(super) async fn console(&mut self, port: Option<u16>) -> Done {
        if port.is_some() {
            self.close_console(false).await;
        }
        let console = match self.console.take() {
            Some(running) => running,
            None => {
                let place = self.location.as_deref().and_then(|option| option.split_once(' '));
                let dev = self.connection.dev_cluster().cloned();
                let unnamed = if dev.is_some() { "dev" } else { "memory" };
                let name = place.map_or(unnamed, |(_, place)| place).to_owned();
                let is_remote = self.connection.is_remote();
                let shown = Shown { client: self.client(), name, is_remote, dev };
                let port = port.unwrap_or(0);
                let failed = |error| Failure::file("listen on", &format!("port {port}"), error);
                Console::start(shown, port).await.map_err(failed)?
            }
        };

        let link = self.console.insert(console).link();
        let text = format!("The console is at {link}");
        self.output.text("console", &text, vec![("link", Json::text(link))])
    }

    /// Stops the console, if there is one. With `waits`, it is served until Ctrl-C first.
    pub(crate) async fn close_console(&mut self, waits: bool) {
        let Some(console) = self.console.take() else { return };
        if waits {
            self.output.note("Ctrl-C ends it.");
            let _interrupted: Done = or_interrupted(std::future::pending()).await;
        }
        console.close().await;
    }
}
