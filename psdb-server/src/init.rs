//! `psdb-server init DIR`: prepares a new cluster with TLS and users.
//!
//! ```text
//! DIR/authority/   the authority, which signs the certificates of further nodes
//! DIR/m1/ ...      all that a node needs: psdb.toml, its certificate and key, ca.pem; for masters
//!                  also first-user
//! DIR/client/      psdb.toml and ca.pem for the shell
//! ```
//! Each directory can be copied to its machine. Files are named relative to it, so the node is
//! started there.
//!
//! Invariant: the nodes refuse clients without a user from their first start on, so no stranger can
//! take a new cluster before its administrator.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use psdb::access::hash_password;
use psdb::protocol::Hidden;

use crate::exit::Failure;
use crate::tls::certs::{self, CertsArguments};

/// The first port for clients, and the first one for nodes.
const FIRST_PORTS: [u16; 2] = [50050, 50150];

/// The nodes of the new cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct InitArguments {
    /// The new directory for the files.
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// The masters with their hosts.
    #[arg(
        long,
        value_name = "ID=HOST,...",
        value_delimiter = ',',
        default_value = "m1=127.0.0.1,m2=127.0.0.1,m3=127.0.0.1"
    )]
    pub(crate) masters: Vec<String>,
    /// The workers with their hosts.
    #[arg(
        long,
        value_name = "ID=HOST,...",
        value_delimiter = ',',
        default_value = "w1=127.0.0.1,w2=127.0.0.1,w3=127.0.0.1"
    )]
    pub(crate) workers: Vec<String>,
    /// The first port for clients and the first one for nodes; nodes of one host get the next ones.
    #[arg(long, value_name = "PORT,PORT", value_delimiter = ',', num_args = 1)]
    pub(crate) ports: Option<Vec<u16>>,
    /// The first user, who may do everything.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    pub(crate) admin: String,
    /// Reads the password of the first user from the first line of FILE. Without this option it is
    /// in PSDB_PASSWORD, or it is asked for.
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
}

/// A node of the new cluster.
struct Node {
    name: String,
    is_master: bool,
    clients: String,
    peers: String,
}

/// Writes all directories, and returns how to start the cluster.
pub(crate) fn make(arguments: &InitArguments) -> Result<String, Failure> {
    let directory = &arguments.directory;
    if directory.exists() {
        let directory = directory.display();
        return Err(Failure::usage(format!("{directory} exists already; choose a new directory")));
    }
    let nodes = nodes(arguments)?;
    psdb::validate_database_name(&arguments.admin).map_err(|_| {
        Failure::usage(format!("--admin '{}': use A-Z a-z 0-9 _ -", arguments.admin))
    })?;
    let password = password(arguments.password_file.as_deref(), &arguments.admin)?;
    let hash = hash_password(&password.0).map_err(|error| Failure::usage(error.to_string()))?;

    let hosts = nodes.iter().filter_map(|node| Some(node.clients.rsplit_once(':')?.0));
    // A certificate has IPv6 addresses without brackets.
    let hosts = hosts.map(|host| host.trim_start_matches('[').trim_end_matches(']').to_owned());
    let mut hosts: Vec<String> = hosts.chain(["localhost".into(), "127.0.0.1".into()]).collect();
    hosts.sort();
    hosts.dedup();
    let authority = directory.join("authority");
    certs::make(&CertsArguments {
        directory: authority.clone(),
        nodes: nodes.iter().map(|node| node.name.clone()).collect(),
        clients: Vec::new(),
        hosts,
        days: 365,
    })?;

    for node in &nodes {
        let place = directory.join(&node.name);
        create_private(&place)?;
        write(&place.join("psdb.toml"), &settings_of(node, &nodes))?;
        copy(&authority.join("ca.pem"), &place.join("ca.pem"))?;
        copy(&authority.join(format!("{}.pem", node.name)), &place.join("cert.pem"))?;
        // The key is needed only on the machine of its node.
        let key = authority.join(format!("{}-key.pem", node.name));
        std::fs::rename(&key, place.join("key.pem")).map_err(|error| failed(&key, &error))?;
        if node.is_master {
            write_secret(&place.join("first-user"), &format!("{}\n{}\n", arguments.admin, hash.0))?;
        }
    }

    let client = directory.join("client");
    create(&client)?;
    copy(&authority.join("ca.pem"), &client.join("ca.pem"))?;
    let masters = nodes.iter().filter(|node| node.is_master).map(|node| node.clients.clone());
    let masters = quoted(masters);
    let settings = format!(
        "[client]\nmasters = [{masters}]\nca = \"ca.pem\"\nuser = \"{}\"\n",
        arguments.admin
    );
    write(&client.join("psdb.toml"), &settings)?;
    Ok(next_steps(directory, &nodes))
}

/// Reads the names and hosts, and gives each node its ports.
fn nodes(arguments: &InitArguments) -> Result<Vec<Node>, Failure> {
    let [clients, peers] = match arguments.ports.as_deref() {
        None => FIRST_PORTS,
        Some([clients, peers]) => [*clients, *peers],
        Some(_) => return Err(Failure::usage("--ports needs two ports, such as 50050,50150")),
    };
    let masters = arguments.masters.iter().map(|text| (text, true));
    let workers = arguments.workers.iter().map(|text| (text, false));
    let mut nodes: Vec<Node> = Vec::new();
    for (text, is_master) in masters.chain(workers) {
        let wrong = |what: &str| Failure::usage(format!("'{text}': {what}"));
        let (name, host) = text.split_once('=').ok_or_else(|| wrong("write ID=HOST"))?;
        psdb::validate_database_name(name).map_err(|_| wrong("an ID has A-Z a-z 0-9 _ -"))?;
        if nodes.iter().any(|node| node.name == name) || ["authority", "client"].contains(&name) {
            return Err(wrong("this ID is taken"));
        }

        let begins = format!("{host}:");
        let taken = nodes.iter().filter(|node| node.clients.starts_with(&begins)).count();
        let port = |first: u16| {
            let port = u16::try_from(taken).ok().and_then(|taken| first.checked_add(taken));
            port.ok_or_else(|| wrong("there are too few ports for this host"))
        };
        let clients = format!("{host}:{}", port(clients)?);
        psdb::client::parse_url(&clients).map_err(|error| wrong(&error.to_string()))?;
        let peers = format!("{host}:{}", port(peers)?);
        nodes.push(Node { name: name.to_owned(), is_master, clients, peers });
    }
    if !nodes.iter().any(|node| node.is_master) {
        return Err(Failure::usage("a cluster needs at least one master"));
    }
    Ok(nodes)
}

/// The file `psdb.toml` of a node.
fn settings_of(node: &Node, nodes: &[Node]) -> String {
    let masters = || nodes.iter().filter(|node| node.is_master);
    let own = if node.is_master {
        let peers = quoted(masters().map(|master| format!("{}={}", master.name, master.peers)));
        let workers = nodes.len() - masters().count();
        let replicas = workers.clamp(1, 3);
        format!("peers = [{peers}]\nreplicas = {replicas}\nfirst-user = \"first-user\"\n")
    } else {
        format!("masters = [{}]\n", quoted(masters().map(|master| master.peers.clone())))
    };
    let Node { name, clients, peers, .. } = node;
    format!(
        "node-id = \"{name}\"\nlisten = \"{clients}\"\npeer-listen = \"{peers}\"\n{own}\
         data-dir = \"data\"\ncert = \"cert.pem\"\nkey = \"key.pem\"\nca = \"ca.pem\"\n\
         users = \"required\"\n"
    )
}

fn quoted(texts: impl Iterator<Item = String>) -> String {
    texts.map(|text| format!("\"{text}\"")).collect::<Vec<_>>().join(", ")
}

fn next_steps(directory: &Path, nodes: &[Node]) -> String {
    let directory = directory.display();
    let mut text = format!("{directory} has a directory for each node. Start each one there:\n\n");
    for node in nodes {
        let role = if node.is_master { "master" } else { "worker" };
        let name = &node.name;
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "  (cd {directory}/{name} && exec psdb-server {role} --config psdb.toml) &"
        );
    }
    let _ = write!(text, "\nThen log in:\n\n  cd {directory}/client && psdb status\n");
    text
}

/// Reads the new password of `user`: from the file, the environment or the terminal.
pub(crate) fn password(file: Option<&Path>, user: &str) -> Result<Hidden<String>, Failure> {
    if let Some(file) = file {
        let Hidden(text) = psdb::access::read_secret(file).map_err(|error| failed(file, &error))?;
        return Ok(Hidden(text.lines().next().unwrap_or_default().to_owned()));
    }
    if let Ok(password) = std::env::var("PSDB_PASSWORD") {
        return Ok(Hidden(password));
    }
    let ask = |question: String| {
        rpassword::prompt_password(question).map(Hidden).map_err(|_| {
            Failure::usage("there is no terminal to ask for a password; use --password-file")
        })
    };
    let password = ask(format!("New password of {user}: "))?;
    if ask("The same again: ".into())? != password {
        return Err(Failure::usage("the two passwords differ"));
    }
    Ok(password)
}

fn create(path: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(path).map_err(|error| failed(path, &error))
}

/// Makes a directory that only its owner can open. A master keeps the hashes of passwords and the
/// secret of all logins below it.
fn create_private(path: &Path) -> Result<(), Failure> {
    create(path)?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let only_owner = std::fs::Permissions::from_mode(0o700);
        std::fs::set_permissions(path, only_owner).map_err(|error| failed(path, &error))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    std::fs::copy(from, to).map(|_| ()).map_err(|error| failed(to, &error))
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text).map_err(|error| failed(path, &error))
}

/// Writes a file that only its owner can read.
fn write_secret(path: &Path, text: &str) -> Result<(), Failure> {
    write(path, "")?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let only_owner = std::fs::Permissions::from_mode(0o600);
        std::fs::set_permissions(path, only_owner).map_err(|error| failed(path, &error))?;
    }
    write(path, text)
}

fn failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::io(format!("{}: {error}", path.display()))
}

#[cfg(all(test, unix))]
mod tests {
    //! Proves that other users of a machine cannot open the directory of a node.

    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_directories_of_nodes_are_private() {
        let place = tempfile::tempdir().expect("a directory for the test");
        let password = place.path().join("password");
        std::fs::write(&password, "correct horse\n").expect("it is written");
        let directory = place.path().join("cluster");
        let arguments = InitArguments {
            directory: directory.clone(),
            masters: vec!["m1=127.0.0.1".into()],
            workers: vec!["w1=[::1]".into()],
            ports: None,
            admin: "admin".into(),
            password_file: Some(password),
        };
        make(&arguments).expect("it is made");
        for node in ["m1", "w1"] {
            let found = std::fs::metadata(directory.join(node)).expect("it has a directory");
            assert_eq!(found.permissions().mode() & 0o077, 0, "{node}");
        }
    }
}
