//! A network for nodes as processes that can be cut.
//!
//! Every node runs in its own network namespace. A bridge connects the namespaces with each other
//! and with this process. To cut a node off, rules of its own firewall drop the packets that it
//! sends, the packets that it receives, or both. That needs root, `ip` and `nft`.

use std::collections::BTreeMap;
use std::process::Command;

use super::processes::Place;

/// The packets of a node that are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    Incoming,
    Outgoing,
    BothWays,
}

/// Runs a command, and returns what it printed when it fails.
pub(super) fn run(line: &str) -> Result<(), String> {
    let mut words = line.split_whitespace();
    let program = words.next().expect("a program is named");
    let output = Command::new(program).args(words).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{line}: {said}")) }
}

/// A bridge and a namespace for each node. Both are removed on drop.
pub(crate) struct Namespaces {
    tag: String,
    subnet: String,
    nodes: Vec<String>,
}

impl Namespaces {
    /// Creates the network. `number` is different for each network of one process.
    pub(crate) fn new(number: u8, nodes: Vec<String>) -> Result<Namespaces, String> {
        let process = std::process::id();
        let tag = format!("psdb{}{number}", process % 100_000);
        let subnet = format!("10.{}.{}", 200 + number, process % 250);
        let space = Namespaces { tag, subnet, nodes };
        run("nft --version")?;
        run(&format!("ip link add {}b type bridge", space.tag))?;
        run(&format!("ip addr add {}.254/24 dev {}b", space.subnet, space.tag))?;
        run(&format!("ip link set {}b up", space.tag))?;

        for (at, node) in space.nodes.iter().enumerate() {
            space.add(at + 1, node)?;
        }
        Ok(space)
    }

    fn add(&self, at: usize, node: &str) -> Result<(), String> {
        let tag = &self.tag;
        let name = self.name(node);
        let inside = format!("ip netns exec {name}");
        run(&format!("ip netns add {name}"))?;
        run(&format!("ip link add {tag}{at} type veth peer name eth0 netns {name}"))?;
        run(&format!("ip link set {tag}{at} master {tag}b"))?;
        run(&format!("ip link set {tag}{at} up"))?;
        run(&format!("{inside} ip addr add {}/24 dev eth0", self.host(at)))?;
        run(&format!("{inside} ip link set eth0 up"))?;
        run(&format!("{inside} ip link set lo up"))
    }

    fn name(&self, node: &str) -> String {
        format!("{}{node}", self.tag)
    }

    fn host(&self, at: usize) -> String {
        format!("{}.{at}", self.subnet)
    }

    /// Where each node runs.
    pub(crate) fn places(&self) -> BTreeMap<String, Place> {
        let place = |(at, node): (usize, &String)| {
            let host = self.host(at + 1);
            let command = ["ip", "netns", "exec", &self.name(node)].map(str::to_owned).to_vec();
            let clients = format!("{host}:50050");
            let peers = format!("{host}:50060");
            (node.clone(), Place { command, clients, peers })
        };
        self.nodes.iter().enumerate().map(place).collect()
    }

    /// Cuts `node` off from all other nodes. This process can still reach it.
    pub(crate) fn cut(&self, node: &str, cut: Cut) {
        let others = self.nodes.iter().enumerate().filter(|(_, other)| *other != node);
        let others: Vec<String> = others.map(|(at, _)| self.host(at + 1)).collect();
        let others = others.join(",");

        let nft = format!("ip netns exec {} nft", self.name(node));
        let mut rules = vec![format!("{nft} add table ip cut")];
        for (hook, side, when) in
            [("input", "saddr", Cut::Incoming), ("output", "daddr", Cut::Outgoing)]
        {
            if cut == when || cut == Cut::BothWays {
                let chain = format!("{nft} add chain ip cut {hook}");
                rules.push(format!("{chain} {{ type filter hook {hook} priority 0 ; }}"));
                let rule = format!("{nft} add rule ip cut {hook}");
                rules.push(format!("{rule} ip {side} {{ {others} }} drop"));
            }
        }

        for rule in rules {
            run(&rule).expect("the network can be cut");
        }
    }

    /// Connects `node` with the others again.
    pub(crate) fn heal(&self, node: &str) {
        let nft = format!("ip netns exec {} nft", self.name(node));
        run(&format!("{nft} delete table ip cut")).expect("the network can be healed");
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for (at, node) in self.nodes.iter().enumerate() {
            // Without this, a link would stay until the system closes the last socket of its dead
            // process.
            let _never_made = run(&format!("ip link del {}{}", self.tag, at + 1));
            let _never_made = run(&format!("ip netns del {}", self.name(node)));
        }
        let _never_made = run(&format!("ip link del {}b", self.tag));
    }
}
