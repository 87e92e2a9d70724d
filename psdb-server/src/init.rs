//! `psdb-server init DIR`: prepares a new cluster with TLS and users.
//!
//! ```text
//! DIR/authority/   the CA, which signs the certificates of further nodes
//! DIR/m1/ ...      all that a node needs: psdb.toml, its certificate and key, ca.pem; for masters
//!                  also first-user
//! DIR/client/      psdb.toml and ca.pem for the shell
//! ```
//! Each directory can be copied to its machine. Its `psdb.toml` names files relative to itself, so
//! the node can be started from anywhere.
//!
//! For Kubernetes there are `DIR/masters/` and `DIR/workers/` instead of the nodes' directories.
//! Each becomes a secret, since all pods of a role mount the same files.
//!
//! Invariant: the nodes refuse clients without a user from their first start on, so no stranger can
//! take a new cluster before its administrator.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use psdb::access::hash_password;
use psdb::internal::protocol::Hidden;

use crate::exit::ExitError;
use crate::tls::certs::{self, CertsArguments};

/// The first port for clients, and the first one for nodes.
const FIRST_PORTS: [u16; 2] = [50050, 50150];
/// The directory of the CA.
pub(crate) const CA_DIRECTORY: &str = "authority";
/// The certificate and the key in the directory of a node.
const NODE_FILES: [&str; 2] = ["cert.pem", "key.pem"];
/// The first line of each `psdb.toml`.
const RELATIVE: &str = "relative-to = \"file\"\n";
/// For Kubernetes: the directory of each secret, its stateful set, and how many pods get a
/// certificate.
const SECRETS: [(&str, &str, u32); 2] =
    [("masters", "psdb-master", 3), ("workers", "psdb-worker", 64)];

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
    /// Writes the secrets of deploy/kubernetes/psdb.yaml for this namespace, instead of a directory
    /// for each node.
    #[arg(long, value_name = "NAMESPACE", conflicts_with_all = ["masters", "workers", "ports"])]
    pub(crate) kubernetes: Option<String>,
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
pub(crate) fn make(arguments: &InitArguments) -> Result<String, ExitError> {
    let directory = &arguments.directory;
    if directory.exists() {
        let directory = directory.display();
        return Err(ExitError::usage(format!(
            "{directory} exists already; choose a new directory"
        )));
    }
    let nodes = nodes(arguments)?;
    psdb::internal::types::validate_database_name(&arguments.admin).map_err(|_| {
        ExitError::usage(format!("--admin '{}': use A-Z a-z 0-9 _ -", arguments.admin))
    })?;
    let password = password(arguments.password_file.as_deref(), &arguments.admin)?;
    let hash = hash_password(&password.0).map_err(|error| ExitError::usage(error.to_string()))?;

    let first_user = format!("{}\n{}\n", arguments.admin, hash.0);
    let (seeds, next_steps) = match &arguments.kubernetes {
        Some(namespace) => write_secrets(directory, namespace, &first_user)?,
        None => write_nodes(directory, &nodes, &first_user)?,
    };

    let client = directory.join("client");
    create(&client)?;
    copy(&directory.join(CA_DIRECTORY).join("ca.pem"), &client.join("ca.pem"))?;
    let settings = format!(
        "{RELATIVE}\n[client]\nmasters = [{}]\nca = \"ca.pem\"\nuser = \"{}\"\n",
        quoted(seeds.into_iter()),
        arguments.admin
    );
    write(&client.join("psdb.toml"), &settings)?;
    Ok(next_steps)
}

/// The directory of `init` to which this CA belongs, if its name says so.
pub(crate) fn cluster_of(ca: &Path) -> Option<PathBuf> {
    let ca = ca.canonicalize().ok()?;
    let cluster = ca.parent().filter(|_| ca.ends_with(CA_DIRECTORY))?;
    Some(cluster.to_owned())
}

/// The certificates and keys that `init` has written for a node beside this CA.
pub(crate) fn files_of_node(ca: &Path, name: &str) -> Vec<[PathBuf; 2]> {
    let Some(cluster) = cluster_of(ca) else { return Vec::new() };
    let in_secret = |secret| certs::files_of(name).map(|file| cluster.join(secret).join(file));
    let own = NODE_FILES.map(|file| cluster.join(name).join(file));
    let places = SECRETS.iter().map(|(secret, ..)| in_secret(secret)).chain([own]);
    places.filter(|files| files.iter().all(|file| file.exists())).collect()
}

/// Writes the directory of each secret. Returns the addresses for clients, and the next steps.
fn write_secrets(
    directory: &Path,
    namespace: &str,
    first_user: &str,
) -> Result<(Vec<String>, String), ExitError> {
    let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !(1..=63).contains(&namespace.len()) || !namespace.bytes().all(is_valid) {
        return Err(ExitError::usage(format!("--kubernetes '{namespace}': 1 to 63 of a-z 0-9 -")));
    }

    let ca = directory.join(CA_DIRECTORY);
    let mut next_steps = "Create the secrets, and then apply the manifest:\n\n".to_owned();
    for (secret, set, pods) in SECRETS {
        let names: Vec<String> = (0..pods).map(|number| format!("{set}-{number}")).collect();
        let qualified = [format!("*.{set}.{namespace}.svc"), format!("psdb.{namespace}.svc")];
        let mut hosts: Vec<String> =
            qualified.iter().map(|host| format!("{host}.cluster.local")).collect();
        hosts.extend(qualified);
        hosts.extend([format!("psdb.{namespace}"), "psdb".into(), "localhost".into()]);
        make_certificates(&ca, names.clone(), hosts)?;

        let place = directory.join(secret);
        create_private(&place)?;
        copy(&ca.join("ca.pem"), &place.join("ca.pem"))?;
        for file in names.iter().flat_map(|name| certs::files_of(name)) {
            rename(&ca.join(&file), &place.join(&file))?;
        }
        // Writing to a String cannot fail.
        let _ = writeln!(
            next_steps,
            "  kubectl -n {namespace} create secret generic {set} --from-file={}",
            place.display()
        );
    }
    write_secret(&directory.join("masters/first-user"), first_user)?;
    write_master_pods(directory, namespace)?;
    Ok((vec![format!("psdb.{namespace}.svc:50050")], next_steps))
}

/// Writes the settings of each master's pod. A master that has lost its volume needs a new name,
/// and its pod cannot get one.
fn write_master_pods(directory: &Path, namespace: &str) -> Result<(), ExitError> {
    let [(secret, set, pods), _] = SECRETS;
    let names = || (0..pods).map(|number| format!("{set}-{number}"));
    let peers = quoted(names().map(|name| format!("{name}={name}.{set}.{namespace}.svc:50060")));
    names().try_for_each(|name| {
        let [cert, key] = certs::files_of(&name);
        let settings = format!(
            "{RELATIVE}node-id = \"{name}\"\ncert = \"{cert}\"\nkey = \"{key}\"\n\
             peers = [{peers}]\njoin = false\n"
        );
        write(&directory.join(secret).join(format!("{name}.toml")), &settings)
    })
}

fn make_certificates(ca: &Path, nodes: Vec<String>, hosts: Vec<String>) -> Result<(), ExitError> {
    let directory = ca.to_owned();
    let arguments = CertsArguments {
        directory,
        nodes: Some(nodes),
        clients: Some(Vec::new()),
        hosts: Some(hosts),
        days: 365,
    };
    certs::make(&arguments).map(|_report| ())
}

/// Writes the directory of each node. Returns the addresses for clients, and the next steps.
fn write_nodes(
    directory: &Path,
    nodes: &[Node],
    first_user: &str,
) -> Result<(Vec<String>, String), ExitError> {
    let hosts = nodes.iter().filter_map(|node| Some(node.clients.rsplit_once(':')?.0));
    // A certificate has IPv6 addresses without brackets.
    let hosts = hosts.map(|host| host.trim_start_matches('[').trim_end_matches(']').to_owned());
    let mut hosts: Vec<String> = hosts.chain(["localhost".into(), "127.0.0.1".into()]).collect();
    hosts.sort();
    hosts.dedup();
    let ca = directory.join(CA_DIRECTORY);
    make_certificates(&ca, nodes.iter().map(|node| node.name.clone()).collect(), hosts)?;

    for node in nodes {
        let place = directory.join(&node.name);
        create_private(&place)?;
        write(&place.join("psdb.toml"), &settings_of(node, nodes))?;
        copy(&ca.join("ca.pem"), &place.join("ca.pem"))?;
        let [cert, key] = certs::files_of(&node.name).map(|file| ca.join(file));
        let [own_cert, own_key] = NODE_FILES.map(|file| place.join(file));
        copy(&cert, &own_cert)?;
        // The key is needed only on the machine of its node.
        rename(&key, &own_key)?;
        if node.is_master {
            write_secret(&place.join("first-user"), first_user)?;
        }
    }

    let masters = nodes.iter().filter(|node| node.is_master).map(|node| node.clients.clone());
    Ok((masters.collect(), next_steps(directory, nodes)))
}

/// Reads the names and hosts, and gives each node its ports.
fn nodes(arguments: &InitArguments) -> Result<Vec<Node>, ExitError> {
    let [clients, peers] = match arguments.ports.as_deref() {
        None => FIRST_PORTS,
        Some([clients, peers]) => [*clients, *peers],
        Some(_) => return Err(ExitError::usage("--ports needs two ports, such as 50050,50150")),
    };
    let masters = arguments.masters.iter().map(|text| (text, true));
    let workers = arguments.workers.iter().map(|text| (text, false));
    let mut nodes: Vec<Node> = Vec::new();
    for (text, is_master) in masters.chain(workers) {
        let wrong = |what: &str| ExitError::usage(format!("'{text}': {what}"));
        let (name, host) = text.split_once('=').ok_or_else(|| wrong("write ID=HOST"))?;
        psdb::internal::types::validate_database_name(name)
            .map_err(|_| wrong("an ID has A-Z a-z 0-9 _ -"))?;
        if nodes.iter().any(|node| node.name == name) || [CA_DIRECTORY, "client"].contains(&name) {
            return Err(wrong("this ID is taken"));
        }

        let begins = format!("{host}:");
        let taken = nodes.iter().filter(|node| node.clients.starts_with(&begins)).count();
        let port = |first: u16| {
            let port = u16::try_from(taken).ok().and_then(|taken| first.checked_add(taken));
            port.ok_or_else(|| wrong("there are too few ports for this host"))
        };
        let clients = format!("{host}:{}", port(clients)?);
        psdb::internal::client::parse_url(&clients).map_err(|error| wrong(&error.to_string()))?;
        let peers = format!("{host}:{}", port(peers)?);
        nodes.push(Node { name: name.to_owned(), is_master, clients, peers });
    }
    if !nodes.iter().any(|node| node.is_master) {
        return Err(ExitError::usage("a cluster needs at least one master"));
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
    // A node would advertise the address to which it is bound, but its certificate has the name.
    let advertised = if clients.parse::<std::net::SocketAddr>().is_ok() {
        String::new()
    } else {
        format!("advertise = \"{clients}\"\npeer-advertise = \"{peers}\"\n")
    };
    format!(
        "{RELATIVE}node-id = \"{name}\"\nlisten = \"{clients}\"\npeer-listen = \"{peers}\"\n{own}\
         {advertised}data-dir = \"data\"\ncert = \"cert.pem\"\nkey = \"key.pem\"\n\
         ca = \"ca.pem\"\nusers = \"required\"\n"
    )
}

fn quoted(texts: impl Iterator<Item = String>) -> String {
    texts.map(|text| format!("\"{text}\"")).collect::<Vec<_>>().join(", ")
}

fn next_steps(directory: &Path, nodes: &[Node]) -> String {
    let directory = directory.display();
    let mut text = format!("{directory} has a directory for each node. Start them:\n\n");
    for node in nodes {
        let role = if node.is_master { "master" } else { "worker" };
        let name = &node.name;
        // Writing to a String cannot fail.
        let _ = writeln!(text, "  psdb-server {role} --config {directory}/{name}/psdb.toml &");
    }
    let _ = write!(text, "\nThen log in:\n\n  psdb --config {directory}/client/psdb.toml status\n");
    text
}

/// Reads the new password of `user`: from the file, the environment or the terminal.
pub(crate) fn password(file: Option<&Path>, user: &str) -> Result<Hidden<String>, ExitError> {
    if let Some(file) = file {
        let Hidden(text) = psdb::access::read_secret(file).map_err(|error| failed(file, &error))?;
        return Ok(Hidden(text.lines().next().unwrap_or_default().to_owned()));
    }
    if let Ok(password) = std::env::var("PSDB_PASSWORD") {
        return Ok(Hidden(password));
    }
    let ask = |question: String| {
        rpassword::prompt_password(question).map(Hidden).map_err(|_| {
            ExitError::usage("there is no terminal to ask for a password; use --password-file")
        })
    };
    let password = ask(format!("New password of {user}: "))?;
    if ask("The same again: ".into())? != password {
        return Err(ExitError::usage("the two passwords differ"));
    }
    Ok(password)
}

fn create(path: &Path) -> Result<(), ExitError> {
    std::fs::create_dir_all(path).map_err(|error| failed(path, &error))
}

/// Makes a directory that only its owner can open. A master keeps the hashes of passwords and the
/// secret of all logins below it.
fn create_private(path: &Path) -> Result<(), ExitError> {
    create(path)?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let only_owner = std::fs::Permissions::from_mode(0o700);
        std::fs::set_permissions(path, only_owner).map_err(|error| failed(path, &error))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<(), ExitError> {
    std::fs::copy(from, to).map(|_| ()).map_err(|error| failed(to, &error))
}

fn rename(from: &Path, to: &Path) -> Result<(), ExitError> {
    std::fs::rename(from, to).map_err(|error| failed(from, &error))
}

fn write(path: &Path, text: &str) -> Result<(), ExitError> {
    std::fs::write(path, text).map_err(|error| failed(path, &error))
}

/// Writes a file that only its owner can read.
fn write_secret(path: &Path, text: &str) -> Result<(), ExitError> {
    write(path, "")?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let only_owner = std::fs::Permissions::from_mode(0o600);
        std::fs::set_permissions(path, only_owner).map_err(|error| failed(path, &error))?;
    }
    write(path, text)
}

fn failed(path: &Path, error: &std::io::Error) -> ExitError {
    ExitError::io(format!("{}: {error}", path.display()))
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
            kubernetes: None,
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
