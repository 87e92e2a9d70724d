//! The files by which processes agree on the owner of a directory, and find it.
//!
//! | `lock` | `socket.lock` | meaning |
//! |---|---|---|
//! | free | free | no process has the directory |
//! | any | held | an owner starts, serves or closes |
//! | held | free | a process has the directory that does not share it |
//!
//! Invariants:
//! 1. Only the holder of `socket.lock` creates or removes `socket`.
//! 2. These files are reached through the descriptor of the directory. Only a system that has no
//!    paths for descriptors needs the directory's own path, for the address of the socket.
//! 3. `socket` has its mode and its owner before it has its name.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use psdb_core::env::Env;
use psdb_core::internal::env::encryption::Keyring;
use psdb_core::internal::env::{Disk as _, RealDisk};
use psdb_core::internal::storage::{Identity, keyring_of};
use psdb_core::{EncryptionKey, Error, Result};
use rustix::fs::{AtFlags, FileType, Mode, chmodat, statat};
use tokio::net::{UnixListener, UnixStream};

/// The lock that [`psdb_core::Cluster::open`] takes.
const LOCK: &str = "lock";
const SOCKET_LOCK: &str = "socket.lock";
const SOCKET: &str = "socket";
const UNFINISHED_SOCKET: &str = "socket.part";
const SOCKET_MODE: Mode = Mode::RUSR.union(Mode::WUSR);
/// The longest address of a socket that all systems accept.
const MAX_ADDRESS_BYTES: usize = 103;
/// Where Linux has a name for each descriptor.
const DESCRIPTORS: &str = "/proc/self/fd";
pub(super) const ROOT: u32 = 0;

type Lock = Box<dyn Send + Sync>;

/// A data directory.
#[derive(Clone)]
pub(super) struct SharedDirectory {
    /// Its disk holds the directory.
    env: Env,
    path: PathBuf,
    handle: Arc<File>,
    /// The user that owns the directory.
    user: u32,
}

/// The result of an attempt to become the owner.
pub(super) enum LockAttempt {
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
    directory: SharedDirectory,
    /// It shows whether the file is still this one.
    number: u64,
    _lock: Lock,
}

/// A path of a socket that fits into an address, as long as this exists.
struct Address {
    path: PathBuf,
    /// A temporary symbolic link to the directory, which the path goes through.
    link: Option<PathBuf>,
}

impl SharedDirectory {
    /// Opens the directory, and creates it if necessary. From now on, the current directory and
    /// symbolic links may change.
    pub(super) async fn create(path: &Path) -> Result<SharedDirectory> {
        let named = path.to_owned();
        let created = Env::real().blocking(move || SharedDirectory::create_now(&named)).await;
        created.map_err(|error| {
            let is_foreign = fs::metadata(path).is_ok_and(|it| !may_join(own_user(), it.uid()));
            if is_foreign && error.kind() == io::ErrorKind::PermissionDenied {
                return refusal(path);
            }
            Error::Storage { reason: format!("could not create {}: {error}", path.display()) }
        })
    }

    fn create_now(path: &Path) -> io::Result<SharedDirectory> {
        let disk = RealDisk::new();
        disk.create_dir_all(path)?;
        let path = Path::new(".").join(path).canonicalize()?;
        let directory = File::open(&path)?;

        let disk = disk.hold_open_dir(&path, directory.try_clone()?)?;
        let env = Env::real().with_disk(Arc::new(disk));
        let user = directory.metadata()?.uid();
        Ok(SharedDirectory { env, path, handle: Arc::new(directory), user })
    }

    pub(super) fn with_key(self, key: Option<EncryptionKey>) -> SharedDirectory {
        SharedDirectory { env: key.into_iter().fold(self.env, Env::with_key), ..self }
    }

    /// Checks the key, and returns the data keys of an encrypted database.
    pub(super) async fn keyring(&self) -> Result<Option<Arc<Keyring>>> {
        let SharedDirectory { env, path, .. } = self.clone();
        Ok(self.env.blocking(move || keyring_of(&env, &path)).await?)
    }

    pub(super) fn env(&self) -> &Env {
        &self.env
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The user whose processes may join an owner in this process, besides those of root.
    pub(super) fn served_user(&self) -> u32 {
        if own_user() == ROOT { self.user } else { own_user() }
    }

    /// Whether the directory still has its path.
    pub(super) fn is_at_its_path(&self) -> bool {
        self.is_at(&self.path)
    }

    fn is_at(&self, path: &Path) -> bool {
        match (fs::metadata(path), self.handle.metadata()) {
            (Ok(named), Ok(own)) => (named.dev(), named.ino()) == (own.dev(), own.ino()),
            _ => false,
        }
    }

    /// Whether the directory or its lock belongs to a user whose files this one may not use.
    pub(super) fn is_of_another_user(&self) -> bool {
        let lock = statat(&self.handle, LOCK, AtFlags::empty());
        !may_join(own_user(), lock.map_or(self.user, |lock| lock.st_uid))
    }

    /// The random number of the database that is in the directory now.
    pub(super) async fn number(&self) -> Result<Option<u64>> {
        let SharedDirectory { env, path, .. } = self.clone();
        let identity = self.env.blocking(move || Identity::read(&env, &path)).await?;
        Ok(identity.map(|identity| identity.directory))
    }

    /// Tries to become the owner. It does not wait.
    pub(super) async fn try_lock(&self) -> LockAttempt {
        let directory = self.clone();
        self.env.blocking(move || directory.try_lock_now()).await
    }

    fn try_lock_now(&self) -> LockAttempt {
        let (disk, path) = (self.env.disk(), self.path.join(SOCKET_LOCK));
        // The directory of a running server gets no file.
        if !disk.exists(&path)
            && let Some(error) = self.holder()
        {
            return LockAttempt::Exclusive(error);
        }
        match disk.lock(&path) {
            Ok(lock) => self.holder().map_or(LockAttempt::Won(lock), LockAttempt::Exclusive),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => LockAttempt::Shared,
            Err(error) => LockAttempt::Unusable(error),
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

    /// Creates the socket, in place of one that a killed owner has left. It replaces no other file.
    pub(super) fn listen(&self, lock: Lock) -> io::Result<(UnixListener, SocketFile)> {
        for name in [SOCKET, UNFINISHED_SOCKET] {
            let found = statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW);
            if found.is_ok_and(|it| FileType::from_raw_mode(it.st_mode) != FileType::Socket) {
                return Err(no_socket(name));
            }
        }
        let disk = self.env.disk();
        let unfinished = self.path.join(UNFINISHED_SOCKET);
        let _missing = disk.remove(&unfinished);
        let listener = UnixListener::bind(&self.address(UNFINISHED_SOCKET)?.path)?;

        // A process of another user that connects before this is refused by the server.
        let finished = if self.acts_for_user() {
            self.give_socket()
        } else {
            chmodat(&self.handle, UNFINISHED_SOCKET, SOCKET_MODE, AtFlags::empty())
                .map_err(io::Error::from)
        };
        if let Err(error) =
            finished.and_then(|()| disk.rename(&unfinished, &self.path.join(SOCKET)))
        {
            let _next_owner_does_it = disk.remove(&unfinished);
            return Err(error);
        }

        let file =
            SocketFile { directory: self.clone(), number: self.socket_number()?, _lock: lock };
        Ok((listener, file))
    }

    pub(super) async fn connect(&self) -> io::Result<UnixStream> {
        // The user could put a link to another socket there.
        #[cfg(target_os = "linux")]
        if self.acts_for_user() && Path::new(DESCRIPTORS).is_dir() {
            let socket = self.open_socket(SOCKET)?;
            return UnixStream::connect(path_of(&socket)).await;
        }
        let address = self.address(SOCKET)?;
        UnixStream::connect(&address.path).await
    }

    /// A number that differs for the socket of the next owner, while the old socket is open.
    pub(super) fn socket_number(&self) -> io::Result<u64> {
        let found = statat(&self.handle, SOCKET, AtFlags::SYMLINK_NOFOLLOW)?;
        if FileType::from_raw_mode(found.st_mode) != FileType::Socket {
            return Err(no_socket(SOCKET));
        }
        Ok(found.st_ino)
    }

    /// Whether this is root in the directory of another user.
    fn acts_for_user(&self) -> bool {
        self.served_user() != own_user()
    }

    /// Gives the unfinished socket its mode, and the owner of the directory.
    #[cfg(target_os = "linux")]
    fn give_socket(&self) -> io::Result<()> {
        let socket = self.open_socket(UNFINISHED_SOCKET)?;
        rustix::fs::chmod(path_of(&socket), SOCKET_MODE)?;
        let group = self.handle.metadata()?.gid();
        // Root in a container may lack the permission. Its own processes can still join.
        let _stays = std::os::unix::fs::chown(path_of(&socket), Some(self.user), Some(group));
        Ok(())
    }

    /// Without a descriptor of the socket, the user could make root give away another file.
    #[cfg(not(target_os = "linux"))]
    #[expect(clippy::unused_self, reason = "Linux needs it")]
    fn give_socket(&self) -> io::Result<()> {
        Err(io::Error::other("root cannot give a socket to another user on this system"))
    }

    /// Returns a descriptor of a socket's file. Refuses a link.
    #[cfg(target_os = "linux")]
    fn open_socket(&self, name: &str) -> io::Result<File> {
        use rustix::fs::{OFlags, openat};

        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let socket = File::from(openat(&self.handle, name, flags, Mode::empty())?);
        let opened = rustix::fs::fstat(&socket)?;
        // The count of the open file would miss a link that was removed after the opening.
        let named = statat(&self.handle, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let is_only_name = named.st_ino == opened.st_ino && named.st_nlink == 1;
        let is_socket = FileType::from_raw_mode(opened.st_mode) == FileType::Socket;
        if is_only_name && is_socket { Ok(socket) } else { Err(no_socket(name)) }
    }

    fn address(&self, name: &str) -> io::Result<Address> {
        let held = path_of(&self.handle);
        let direct = self.path.join(name);
        if self.is_at(&held) {
            Ok(Address { path: held.join(name), link: None })
        } else if !self.is_at_its_path() {
            Err(io::Error::other("the directory was moved or removed"))
        } else if direct.as_os_str().len() <= MAX_ADDRESS_BYTES {
            Ok(Address { path: direct, link: None })
        } else {
            self.link(name)
        }
    }

    fn link(&self, name: &str) -> io::Result<Address> {
        // `TMPDIR` may be too long itself.
        let link = PathBuf::from(format!("/tmp/psdb-{:016x}", self.env.random_u64()));
        symlink(&self.path, &link)?;
        Ok(Address { path: link.join(name), link: Some(link) })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.directory.socket_number().is_ok_and(|number| number == self.number) {
            let _next_owner_does_it =
                self.directory.env.disk().remove(&self.directory.path.join(SOCKET));
        }
    }
}

impl Drop for Address {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            let _harmless = fs::remove_file(link);
        }
    }
}

/// The path of a descriptor, on a system that has such paths.
fn path_of(file: &File) -> PathBuf {
    Path::new(DESCRIPTORS).join(file.as_raw_fd().to_string())
}

fn no_socket(name: &str) -> io::Error {
    io::Error::other(format!("'{name}' is a link, or not a socket"))
}

/// The error for a directory that this user must not use.
pub(super) fn refusal(path: &Path) -> Error {
    Error::PermissionDenied {
        user: format!("user {}", own_user()),
        action: format!("use {}, which belongs to another user", path.display()),
    }
}

/// The user of this process.
pub(super) fn own_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Whether a process of `user` may use the database of `owner`. Root can read the files anyway.
pub(super) fn may_join(user: u32, owner: u32) -> bool {
    user == owner || user == ROOT
}

#[cfg(test)]
mod tests {
    //! Proves that a system without names for descriptors reaches a socket with a long path.

    use super::*;

    #[tokio::test]
    async fn a_link_reaches_a_long_path_and_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("long".repeat(50));
        let directory = SharedDirectory::create(&path).await.unwrap();
        let link = directory.link(SOCKET).unwrap().path.clone();
        assert!(fs::symlink_metadata(link.parent().unwrap()).is_err());

        let _listener = UnixListener::bind(&directory.link(SOCKET).unwrap().path).unwrap();
        directory.connect().await.unwrap();
    }
}
