//! Any file of settings is accepted or refused, for each kind of node.
#![no_main]

#[path = "../../psdb-server/src"]
#[allow(dead_code, unused_imports, unexpected_cfgs, reason = "only the settings are used")]
mod server {
    pub(crate) mod access;
    pub(crate) mod answer_end;
    pub(crate) mod api;
    pub(crate) mod args;
    pub(crate) mod exit;
    pub(crate) mod guard;
    pub(crate) mod init;
    pub(crate) mod metrics;
    pub(crate) mod rescue;
    pub(crate) mod serve;
    pub(crate) mod settings;
    pub(crate) mod signals;
    pub(crate) mod tls;
}

use libfuzzer_sys::fuzz_target;
use server::*;

fuzz_target!(|text: &str| {
    let Ok(values) = toml::from_str::<args::Values>(text) else { return };
    for kind in ["master", "worker", "dev"] {
        let values = values.clone();
        let arguments = args::NodeArguments { config: None, print_config: true, values };
        drop(settings::Settings::resolve(kind, arguments));
    }
});
