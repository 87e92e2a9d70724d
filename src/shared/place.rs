//! The files by which processes agree on the owner of a directory, and find it.
//!
//! | `lock` | `socket.lock` | meaning |
//! |---|---|---|
//! | free | free | no process has the directory |
//! | any | held | an owner starts, serves or closes |
//! | held | free | a process has the directory that does not share it |
//!
//! Invariant: only the holder of `socket.lock` creates or removes `socket`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use psdb_core::env::Env;
use psdb_core::storage::Identity;
use psdb_core::{Error, Result};
use tokio::net::{UnixListener, UnixStream};

/// The lock that [`psdb_core::Cluster::open`] takes.
const LOCK: &str = "lock";
const SOCKET_LOCK: &str = "socket.lock";
const SOCKET: &str = "socket";
const SOCKET_MODE: u32 = 0o600;
/// The longest address of a socket that all systems accept.
const MAX_ADDRESS_BYTES: usize = 103;
/// Where Linux has a name for each descriptor.
const DESCRIPTORS: &str = "/proc/self/fd";
const ROOT: u32 = 0;

type Lock = Box<dyn Send + Sync>;

/// A data directory.
#[derive(Clone)]
pub(super) struct Place {
    env: Env,
    path: PathBuf,
}

/// The result of an attempt to become the owner.
pub(super) enum Claim {
    /// This process may open the directory, and has `socket.lock`.
    Won(Lock),
    /// Another process has `socket.lock`.
    Shared,
    /// A process that does not share has the directory. The error names it.
    Exclusive(Error),
    /// `socket.lock` cannot be used.
    Unusable(io::Error),
}

/// The socket's file, and the lock for it. Dropping this removes the file, and then unlocks.
pub(super) struct SocketFile {
    place: Place,
    /// It shows whether the file is still this one: the whole directory may have been replaced.
    number: u64,
    _lock: Lock,
}

/// A path of the socket that fits into an address, as long as this exists.
enum Address {
    Direct(PathBuf),
    /// Through a descriptor of the directory.
    Descriptor(File),
    /// Through a temporary symbolic link to the directory.
    Link(PathBuf),
}

impl Place {
    /// Creates the directory if necessary. From now on, the current directory and symbolic links
    /// may change.
    pub(super) async fn create(env: &Env, path: &Path) -> Result<Place> {
        let (disk, named) = (env.disk().clone(), path.to_owned());
        let create = move || {
            disk.create_dir_all(&named)?;
            Path::new(".").join(named).canonicalize()
        };
        let path = env.blocking(create).await.map_err(|error| Error::Storage {
            reason: format!("could not create {}: {error}", path.display()),
        })?;
        Ok(Place { env: env.clone(), path })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the directory or its lock belongs to a user whose files this one may not use.
    pub(super) fn is_of_another_user(&self) -> bool {
        let owner = fs::metadata(self.path.join(LOCK)).or_else(|_| fs::metadata(&self.path));
        owner.is_ok_and(|file| !may_join(own_user(), file.uid()))
    }

    /// The random number of the database that is in the directory now.
    pub(super) async fn number(&self) -> Result<Option<u64>> {
        let Place { env, path } = self.clone();
        let identity = self.env.blocking(move || Identity::read(&env, &path)).await?;
        Ok(identity.map(|identity| identity.directory))
    }

    /// Tries to become the owner. It does not wait.
    pub(super) async fn claim(&self) -> Claim {
        let place = self.clone();
        self.env.blocking(move || place.claim_now()).await
    }

    fn claim_now(&self) -> Claim {
        let (disk, path) = (self.env.disk(), self.path.join(SOCKET_LOCK));
        // The directory of a running server gets no file.
        if !disk.exists(&path)
            && let Some(error) = self.holder()
        {
            return Claim::Exclusive(error);
        }
        match disk.lock(&path) {
            Ok(lock) => self.holder().map_or(Claim::Won(lock), Claim::Exclusive),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Claim::Shared,
            Err(error) => Claim::Unusable(error),
        }
    }

    /// The error that names the holder of `lock`, if it has one.
    fn holder(&self) -> Option<Error> {
        let refusal = self.env.disk().lock(&self.path.join(LOCK)).err();
        let refusal = refusal.filter(|error| error.kind() == io::ErrorKind::WouldBlock)?;
        let process = match refusal.to_string().parse::<u32>() {
            Ok(process) if process == std::process::id() => "this process".to_owned(),
            Ok(process) => format!("process {process}"),
            Err(_) => "a process".to_owned(),
        };
        let path = format!("{} (open in {process}, which does not share it)", self.path.display());
        Some(Error::DirectoryInUse { path })
    }

    /// Creates the socket, in place of one that a killed owner has left.
    pub(super) fn listen(&self, lock: Lock) -> io::Result<(UnixListener, SocketFile)> {
        let path = self.path.join(SOCKET);
        let _missing = fs::remove_file(&path);
        let listener = UnixListener::bind(self.address()?.path())?;
        let file = SocketFile { place: self.clone(), number: self.socket_number()?, _lock: lock };
        // A process of another user that connects before this is refused by the server.
        fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE))?;
        Ok((listener, file))
    }

    pub(super) async fn connect(&self) -> io::Result<UnixStream> {
        let address = self.address()?;
        UnixStream::connect(address.path()).await
    }

    /// A number that differs for the socket of the next owner, while the old socket is open.
    pub(super) fn socket_number(&self) -> io::Result<u64> {
        Ok(fs::symlink_metadata(self.path.join(SOCKET))?.ino())
    }

    fn address(&self) -> io::Result<Address> {
        let direct = self.path.join(SOCKET);
        if direct.as_os_str().len() <= MAX_ADDRESS_BYTES {
            Ok(Address::Direct(direct))
        } else if Path::new(DESCRIPTORS).is_dir() {
            File::open(&self.path).map(Address::Descriptor)
        } else {
            self.link()
        }
    }

    fn link(&self) -> io::Result<Address> {
        // `TMPDIR` may be too long itself.
        let link = PathBuf::from(format!("/tmp/psdb-{:016x}", self.env.random_u64()));
        symlink(&self.path, &link)?;
        Ok(Address::Link(link))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.place.socket_number().is_ok_and(|number| number == self.number) {
            let _next_owner_does_it = fs::remove_file(self.place.path.join(SOCKET));
        }
    }
}

impl Address {
    fn path(&self) -> PathBuf {
        match self {
            Address::Direct(path) => path.clone(),
            Address::Descriptor(file) => {
                format!("{DESCRIPTORS}/{}/{SOCKET}", file.as_raw_fd()).into()
            }
            Address::Link(link) => link.join(SOCKET),
        }
    }
}

impl Drop for Address {
    fn drop(&mut self) {
        if let Address::Link(link) = self {
            let _harmless = fs::remove_file(link);
        }
    }
}

/// The user of this process.
pub(super) fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Whether a process of `user` may use an owner that `owner` runs. Root can read the files anyway.
pub(super) fn may_join(user: u32, owner: u32) -> bool {
    user == owner || user == ROOT
}

#[cfg(test)]
mod tests {
    //! Proves that a system without names for descriptors reaches a socket with a long path.

    use super::*;

    #[tokio::test]
    async fn a_link_reaches_a_long_path_and_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("long".repeat(50));
        let place = Place::create(&Env::real(), &path).await.unwrap();
        let link = place.link().unwrap().path();
        assert!(fs::symlink_metadata(link.parent().unwrap()).is_err());

        let _listener = UnixListener::bind(place.link().unwrap().path()).unwrap();
        place.connect().await.unwrap();
    }
}
