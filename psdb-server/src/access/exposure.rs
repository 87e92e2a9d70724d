//! `Exposure`: which ports of this node others could misuse.
//!
//! A port on a loopback address can be reached only from this machine. Any other needs TLS, and
//! that for clients also needs users. Where `--insecure` says that an open port is meant, there is
//! no warning.

use psdb::protocol::{AccessRules, Finding, Symptom};

use crate::serve::Callers;

/// The ports of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exposure {
    /// Who uses each port, and its address.
    pub(crate) ports: Vec<(Callers, String)>,
    /// Whether all ports refuse connections without TLS.
    pub(crate) has_tls: bool,
    /// Whether this node refuses requests without a user, whatever the rules say.
    pub(crate) is_strict: bool,
}

impl Exposure {
    /// A sentence for each port that others can misuse.
    pub(super) fn warnings(&self, rules: &AccessRules) -> Vec<Finding> {
        let has_users = self.is_strict || rules.is_required;
        let open = self.ports.iter().filter(|(_, address)| !is_loopback(address));
        let warning = |(callers, address): &(Callers, String)| {
            let missing = match (self.has_tls, callers) {
                (true, Callers::Clients) if !has_users => "without a user",
                (true, _) => return None,
                (false, Callers::Clients) if !has_users => "without TLS and without a user",
                (false, _) => "without TLS",
            };
            Some(Symptom::OpenPort.finding(format!(
                "{address} {missing}; protect it (docs/security.md), or start the node with \
                 --insecure if this is meant"
            )))
        };
        open.filter_map(warning).collect()
    }
}

fn is_loopback(address: &str) -> bool {
    let parsed = address.parse::<std::net::SocketAddr>();
    parsed.map_or(address.starts_with("localhost:"), |address| {
        address.ip().to_canonical().is_loopback()
    })
}

#[cfg(test)]
mod tests {
    //! Proves which ports cause a warning.

    use super::*;

    #[test]
    fn only_open_ports_that_others_can_reach_cause_warnings() {
        let ports = [
            (Callers::Clients, "127.0.0.1:1"),
            (Callers::Clients, "[::1]:2"),
            (Callers::Clients, "0.0.0.0:3"),
            (Callers::Nodes, "10.0.0.1:4"),
        ];
        let ports = ports.map(|(callers, address)| (callers, address.to_owned())).to_vec();
        for (has_tls, has_users, expected) in [
            (false, false, vec![("3", "without TLS and without a user"), ("4", "without TLS")]),
            (false, true, vec![("3", "without TLS"), ("4", "without TLS")]),
            (true, false, vec![("3", "without a user")]),
            (true, true, vec![]),
        ] {
            let exposure = Exposure { ports: ports.clone(), has_tls, is_strict: false };
            let rules = AccessRules { is_required: has_users, ..AccessRules::default() };
            let warnings = exposure.warnings(&rules);
            assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
            for (warning, (port, missing)) in warnings.iter().zip(expected) {
                assert!(warning.to_string().contains(&format!(":{port} {missing};")), "{warning}");
            }
        }
    }
}
