//! A directory of Unix, whose files are reached through its descriptor.
//!
//! Data directories and backups have documents and hashes of passwords. So only the owner can use a
//! new directory or file. One that exists keeps its mode, and so does a file that is replaced.
//!
//! In the directory of another user, root acts for that user. The user can change every name there
//! at any moment, so:
//!
//! 1. Root gives the user only what it has just created, and does so through the descriptor.
//! 2. Root follows no symbolic link, and opens no hard link to a file that is not the user's.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, Stat, fchmod, fstat, mkdirat, openat, renameat,
    statat, unlinkat,
};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::geteuid;

use super::inode::Inode;
use super::{space, sync};
use crate::env::disk::{OpenMode, Space, is_full};

/// The mode of a new directory.
const DIRECTORY_MODE: Mode = Mode::RWXU;
/// The mode of a new file.
const FILE_MODE: Mode = Mode::RUSR.union(Mode::WUSR);
const AS_DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY);

/// The directory in which relative paths begin.
pub(in crate::env) struct Directory {
    /// `None` for the current directory of the process.
    descriptor: Option<File>,
    /// The user that root acts for here.
    user: Option<User>,
}

#[derive(Clone, Copy)]
struct User {
    id: u32,
    group: u32,
}

/// A file, and the name that it had in its directory.
#[derive(Debug)]
pub(in crate::env) struct NamedFile {
    name: PathBuf,
    inode: Inode,
    /// While the file is open, no other gets its inode number.
    _open: Option<File>,
}

impl NamedFile {
    /// As [`Directory::named`], for a caller that keeps `file` open.
    pub(in crate::env) fn of_open(name: &Path, file: &File) -> io::Result<NamedFile> {
        Ok(NamedFile { name: name.to_owned(), inode: Inode::of(file)?, _open: None })
    }
}

impl Directory {
    /// The current directory of the process, whichever that is at the time of a call.
    pub(in crate::env) const fn current() -> Directory {
        Directory { descriptor: None, user: None }
    }

    pub(in crate::env) fn of(descriptor: File) -> io::Result<Directory> {
        let found = descriptor.metadata()?;
        let user = User { id: found.uid(), group: found.gid() };
        let user = (geteuid().is_root() && user.id != 0).then_some(user);
        Ok(Directory { descriptor: Some(descriptor), user })
    }

    pub(in crate::env) fn open_dir(&self, path: &Path) -> io::Result<Directory> {
        let inner = Directory::of(self.open_with(path, AS_DIRECTORY)?)?;
        Ok(Directory { user: inner.user.or(self.user), ..inner })
    }

    /// Fails with `NotFound` if there is nothing at `path`.
    pub(in crate::env) fn is_dir(&self, path: &Path) -> io::Result<bool> {
        Ok(kind(&self.status(path)?) == FileType::Directory)
    }

    pub(in crate::env) fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.in_parent(path, |parent, name| Ok(mkdirat(parent, name, DIRECTORY_MODE)?))?;
        let Some(user) = self.user else { return Ok(()) };
        user.give(&self.open_with(path, AS_DIRECTORY)?).inspect_err(|_| {
            let _stays = self.unlink(path, AtFlags::REMOVEDIR);
        })
    }

    /// The names that are UTF-8, in any order.
    pub(in crate::env) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::new(self.open_with(path, AS_DIRECTORY)?)? {
            match entry?.file_name().to_str() {
                Ok("." | "..") | Err(_) => {}
                Ok(name) => names.push(name.to_owned()),
            }
        }
        Ok(names)
    }

    pub(in crate::env) fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let flags = match mode {
            OpenMode::Read => OFlags::RDONLY,
            OpenMode::Write => OFlags::RDWR,
            OpenMode::Create => OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC,
        };
        self.open_file(path, flags)
    }

    /// Opens or creates a file, and locks it. Fails with `WouldBlock` if it is locked already.
    pub(in crate::env) fn lock(&self, path: &Path) -> io::Result<File> {
        let file = self.open_file(path, OFlags::RDWR | OFlags::CREATE)?;
        file.try_lock()?;
        Ok(file)
    }

    pub(in crate::env) fn rename(
        &self,
        from: &Path,
        target: &Directory,
        to: &Path,
    ) -> io::Result<()> {
        if let Ok(replaced) = target.status(to)
            && kind(&replaced) == FileType::RegularFile
            && let Ok(file) = self.open(from, OpenMode::Read)
        {
            let rights = Mode::RWXU | Mode::RWXG | Mode::RWXO;
            // Some file systems refuse this. The file is then only closed to others.
            let _unchanged = fchmod(file, Mode::from_raw_mode(replaced.st_mode) & rights);
        }
        self.in_parent(from, |parent, name| {
            target.in_parent(to, |new_parent, new_name| {
                Ok(renameat(parent, name, new_parent, new_name)?)
            })
        })
    }

    pub(in crate::env) fn remove(&self, path: &Path) -> io::Result<()> {
        self.unlink(path, AtFlags::empty())
    }

    pub(in crate::env) fn sync_dir(&self, path: &Path) -> io::Result<()> {
        sync(&self.open_with(path, AS_DIRECTORY)?, File::sync_all)
    }

    /// With a descriptor, this is the space of the directory's own disk.
    pub(in crate::env) fn space(&self, path: &Path) -> io::Result<Space> {
        self.status(path)?;
        space(self.descriptor.as_ref(), path)
    }

    /// Notes that `file` has this name.
    pub(in crate::env) fn named(&self, name: &Path, file: &File) -> io::Result<NamedFile> {
        // A duplicate of the descriptor would keep the lock of the file.
        let open = self.open(name, OpenMode::Read)?;
        Ok(NamedFile { _open: Some(open), ..NamedFile::of_open(name, file)? })
    }

    /// Whether the file has lost its name, as far as the system says.
    pub(in crate::env) fn has_lost(&self, file: &NamedFile) -> bool {
        use io::ErrorKind::{NotFound, StaleNetworkFileHandle};

        let NamedFile { name, inode, .. } = file;
        match self.in_parent(name, |parent, name| Ok(Inode::at(parent, name, self.at_links())?)) {
            Ok(found) => found != *inode,
            Err(error) => matches!(error.kind(), NotFound | StaleNetworkFileHandle),
        }
    }

    fn open_file(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        let Some(user) = self.user else { return self.open_with(path, flags) };

        if flags.contains(OFlags::CREATE) {
            match self.open_with(path, flags | OFlags::EXCL) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
                Ok(file) => {
                    return user.give(&file).map(|()| file).inspect_err(|_| {
                        let _stays = self.remove(path);
                    });
                }
            }
        }

        // An existing file is emptied only after it is known not to be a link.
        let file = self.open_with(path, flags - OFlags::CREATE - OFlags::TRUNC)?;
        let opened = fstat(&file)?;
        if opened.st_uid != user.id && kind(&opened) != FileType::Directory {
            // The count of the open file would miss a link that was removed after the opening.
            let named = self.status(path)?;
            if named.st_nlink > 1 || Inode::from(&named) != Inode::from(&opened) {
                return Err(refused_link(path));
            }
        }
        if flags.contains(OFlags::TRUNC) {
            file.set_len(0)?;
        }
        Ok(file)
    }

    fn open_with(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        self.in_parent(path, |parent, name| self.open_in(parent, name, flags))
    }

    fn status(&self, path: &Path) -> io::Result<Stat> {
        self.in_parent(path, |parent, name| self.status_in(parent, name))
    }

    fn unlink(&self, path: &Path, flags: AtFlags) -> io::Result<()> {
        self.in_parent(path, |parent, name| Ok(unlinkat(parent, name, flags)?))
    }

    /// Calls `call` with a directory, and the rest of `path` from there. For a user that is only
    /// the last name, since the system follows links in all others.
    fn in_parent<T>(
        &self,
        path: &Path,
        call: impl FnOnce(BorrowedFd<'_>, &Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let own = self.descriptor.as_ref().map_or(CWD, AsFd::as_fd);
        let mut names = path.iter().map(Path::new);
        let Some(last) = names.next_back().filter(|_| self.user.is_some()) else {
            return call(own, path);
        };

        let mut parent: Option<File> = None;
        for name in names {
            let outer = parent.as_ref().map_or(own, AsFd::as_fd);
            parent = Some(self.open_in(outer, name, AS_DIRECTORY)?);
        }
        call(parent.as_ref().map_or(own, AsFd::as_fd), last)
    }

    fn open_in(&self, parent: BorrowedFd<'_>, name: &Path, flags: OFlags) -> io::Result<File> {
        let mut flags = flags | OFlags::CLOEXEC;
        // Opening a named pipe would wait for its other end.
        flags.set(OFlags::NOFOLLOW | OFlags::NONBLOCK, self.user.is_some());
        match retry_on_intr(|| openat(parent, name, flags, FILE_MODE)) {
            Ok(descriptor) => Ok(descriptor.into()),
            // If a link is the cause, the status has the better message.
            Err(error @ (Errno::LOOP | Errno::NOTDIR)) => {
                self.status_in(parent, name).and(Err(error.into()))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn status_in(&self, parent: BorrowedFd<'_>, name: &Path) -> io::Result<Stat> {
        let status = statat(parent, name, self.at_links())?;
        if kind(&status) == FileType::Symlink { Err(refused_link(name)) } else { Ok(status) }
    }

    /// Whether a name that is a symbolic link means the link or its target.
    fn at_links(&self) -> AtFlags {
        if self.user.is_some() { AtFlags::SYMLINK_NOFOLLOW } else { AtFlags::empty() }
    }
}

impl User {
    /// Makes the user the owner of a new file or directory.
    fn give(self, file: &File) -> io::Result<()> {
        match fchown(file, Some(self.id), Some(self.group)) {
            Err(error) if is_full(&error) => Err(error),
            // Some file systems have no owners, and root in a container may lack the right.
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

fn kind(status: &Stat) -> FileType {
    FileType::from_raw_mode(status.st_mode)
}

fn refused_link(name: &Path) -> io::Error {
    let text = format!(
        "'{}' is a link, and root follows none in the directory of another user; run this as that \
         user",
        name.display()
    );
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}
