//! Makes a container's node run as the user who owns its data, so that Kafka can still write to all of it afterwards.
//!
//! A process that runs as root switches to that user. If the process runs as neither root nor a suitable user, the node
//! exits and prints the line to add to the compose file. File ownership is never changed. The node's user can modify
//! the data directory, so only files and links that root owns are trusted when deciding whether to stay root.

use std::fmt;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Error, Result, anyhow};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::data::{META, METADATA_LOG, OWN};

const ROOT: u32 = 0;

#[derive(Clone, Copy)]
pub(super) struct User {
    id: u32,
    group: u32,
}

impl User {
    /// The user of Apache's image, and of Confluent's.
    pub(super) const APACHE: User = User { id: 1000, group: 1000 };
    pub(super) const BITNAMI: User = User { id: 1001, group: 0 };

    fn owner_of(file: &Metadata) -> User {
        User { id: file.uid(), group: file.gid() }
    }

    fn may_write(self, dir: &Metadata) -> bool {
        dir.uid() == self.id || dir.mode() & if dir.gid() == self.group { 0o020 } else { 0o002 } != 0
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.id, self.group)
    }
}

/// Makes sure that this process runs as the right user for `dir`. If it does not, root re-executes the program as that
/// user, and any other user gets an error. `for_new` is the user that root prefers to become if `dir` has no data yet;
/// with `None` it stays root.
pub(super) fn become_owner(dir: &Path, for_new: Option<User>) -> Result<()> {
    // `quorum-state` is replaced at each election, so its owner is the user who last ran the node.
    let written = [dir.join(METADATA_LOG).join("quorum-state"), dir.join(META)];
    let writer =
        written.iter().find_map(|file| file.symlink_metadata().ok()).map(|file| User::owner_of(&file));
    let Some((nearest, found)) = nearest(dir) else { return Ok(()) };
    let own = geteuid().as_raw();
    if own != ROOT {
        let owner = writer.unwrap_or(User::owner_of(&found));
        // Files written by this user could lock Kafka's user out. That cannot happen in Chronik's own directory:
        // Kafka's images never use it, and on Kubernetes different users share it through group permissions.
        let locks_out = writer.is_some() && owner.id != ROOT && !dir.starts_with(OWN);
        let is_denied = access(nearest, Access::WRITE_OK) == Err(Errno::ACCESS);
        return if owner.id != own && (locks_out || is_denied) {
            Err(refusal(nearest, owner))
        } else {
            Ok(())
        };
    }
    let for_new = for_new.map(|usual| if usual.may_write(&found) { usual } else { User::owner_of(&found) });
    let Some(user) = writer.or(for_new).filter(|user| user.id != ROOT) else {
        return check_owned_by_root(dir);
    };
    let error =
        Command::new("/chronik").args(std::env::args_os().skip(1)).uid(user.id).gid(user.group).exec();
    Err(refusal(nearest, user).context(format!("cannot change the user ({error})")))
}

/// Checks that root owns the files and symlinks by which `dir` was judged to be root's. Otherwise another user could
/// have planted them to make the node run as root.
fn check_owned_by_root(dir: &Path) -> Result<()> {
    let is_foreign = |path: &&Path| path.symlink_metadata().is_ok_and(|it| it.uid() != ROOT);
    let written = [dir.join(METADATA_LOG), dir.join(META)];
    let links = dir.ancestors().filter(|path| path.is_symlink());
    let Some(foreign) = links.chain(written.iter().map(PathBuf::as_path)).find(is_foreign) else {
        return Ok(());
    };
    Err(anyhow!(
        "the node would run as root, but {} belongs to another user. Give all of {} to the user who is to run the \
         node, with `chown -R`",
        foreign.display(),
        dir.display()
    ))
}

/// Returns whether `path` exists.
///
/// # Errors
/// This user lacks the permission to check, which must not be mistaken for a missing file.
pub(super) fn exists(path: &Path) -> Result<bool> {
    let result = path.metadata();
    if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        && let Some((closed, found)) = nearest(path)
    {
        return Err(refusal(closed, User::owner_of(&found)));
    }
    Ok(result.is_ok())
}

/// Returns `path` or its nearest ancestor whose metadata can be read, along with that metadata.
fn nearest(path: &Path) -> Option<(&Path, Metadata)> {
    path.ancestors().find_map(|path| Some((path, path.metadata().ok()?)))
}

fn refusal(path: &Path, owner: User) -> Error {
    let own = geteuid().as_raw();
    anyhow!(
        "{} belongs to user {}, but this container runs as user {own}. Set in the service:\n  user: '{owner}'",
        path.display(),
        owner.id
    )
}
