//! User accounts of this host.
//!
//! The first lookup in a process loads the host's name service, which takes up to a millisecond. So the agent looks
//! up the account of a container, and sends it to the main process. A lookup in the launcher would
//! leave its connections to the name service in every container.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Time};
use linux::task_dir::TaskDir;
use nix::unistd::{self, Gid, Uid, User};
use serde::{Deserialize, Serialize};

use super::namespace::{ID_COUNT, on_own_thread};
use super::{rootless, syscalls};
use crate::plan::UserIds;

/// Start of the names that [`Account::unnamed`] returns. No valid user of a command contains it.
const UNNAMED_PREFIX: &str = "::";
/// The number for which `chown` leaves the owner or the group as it is. Source: POSIX.
pub(crate) const NO_ID: u32 = u32::MAX;

/// Why the agent cannot run something as a user.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    #[error("cannot look up the user '{user}': {source}")]
    Lookup { user: String, source: io::Error },
    #[error("there is no user '{user}' on this agent")]
    Unknown { user: String },
    #[error("cannot switch to the user '{user}': {source}")]
    Switch { user: String, source: io::Error },
    #[error("cannot run as the user '{user}', because the agent is not root: use the agent's user")]
    Rootless { user: String },
}

/// A user of this host other than the one that runs this process.
#[derive(Clone)]
pub struct Account {
    name: String,
    uid: Uid,
    gid: Gid,
    /// All groups of the user, looked up together with it: later the container may have mounted its own `/etc/group`.
    groups: Vec<Gid>,
    /// Absent for a user of an image.
    pub home: Option<String>,
}

/// Time for which a user that has disappeared is taken for an outage of the directory server. Not in Mesos.
const USER_MEMORY: Duration = Duration::from_secs(86_400);

/// The users of recent launches.
static PINNED: Mutex<BTreeMap<String, FoundUser>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct FoundUser {
    /// The newest result, while a launch of the user is in progress.
    account: Weak<Mutex<Option<Account>>>,
    at: Time,
}

/// While this value exists, [`Account::find`] answers for its user without the name service, which may hang or fail.
pub struct PinnedAccount {
    account: Arc<Mutex<Option<Account>>>,
}

impl PinnedAccount {
    /// Asks the name service, also if the user is pinned already. May hang.
    pub fn find(name: String) -> Result<Self, AccountError> {
        let found = Account::look_up(&name)?;
        let mut pinned = lock(&PINNED);
        let now = Clock::real().now();
        if !pinned.contains_key(&name) {
            pinned.retain(|_, user| now.since(user.at) < USER_MEMORY);
        }
        let user = pinned.entry(name).or_default();
        let account = user.account.upgrade().unwrap_or_default();
        *lock(&account) = found;
        *user = FoundUser { account: Arc::downgrade(&account), at: now };
        Ok(Self { account })
    }

    /// Returns the account of a user whose launch is in progress. Does not block.
    pub fn current(name: &str) -> Option<Self> {
        Some(Self { account: lock(&PINNED).get(name)?.account.upgrade()? })
    }

    /// Reports whether a recent launch has found this user.
    pub fn was_found(name: &str) -> bool {
        lock(&PINNED).get(name).is_some_and(|user| Clock::real().now().since(user.at) < USER_MEMORY)
    }

    /// Returns `None` if this process already runs as the user.
    pub fn account(&self) -> Option<Account> {
        lock(&self.account).clone()
    }
}

/// An [`Account`] in a message to a process of the launcher.
#[derive(Debug, Serialize, Deserialize)]
pub struct AccountEntry {
    pub name: String,
    ids: UserIds,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    home: Option<String>,
}

impl From<Account> for AccountEntry {
    fn from(account: Account) -> Self {
        Self { ids: account.numbers(), name: account.name, home: account.home }
    }
}

impl From<AccountEntry> for Account {
    fn from(AccountEntry { name, ids, mut home }: AccountEntry) -> Self {
        let groups = ids.groups.into_iter().map(Gid::from_raw).collect();
        Self { name, uid: ids.uid.into(), gid: ids.gid.into(), groups, home: home.take() }
    }
}

impl Account {
    /// Returns the name under which [`Self::find`] finds an ID that has no entry on this host.
    pub fn unnamed(id: u32) -> String {
        format!("{UNNAMED_PREFIX}{id}")
    }

    /// Looks up a user by name. Returns `None` if this process already runs as that user.
    pub fn find(name: &str) -> Result<Option<Self>, AccountError> {
        match PinnedAccount::current(name) {
            Some(pinned) => Ok(pinned.account()),
            None => Self::look_up(name),
        }
    }

    fn look_up(name: &str) -> Result<Option<Self>, AccountError> {
        if let Some(id) = name.strip_prefix(UNNAMED_PREFIX).and_then(|id| id.parse().ok())
            && (ID_COUNT..NO_ID).contains(&id)
        {
            return Ok(Some(Self::from_numbers(&UserIds { uid: id, gid: id, groups: vec![id] }, 0)));
        }
        Self::find_named(name)
    }

    /// Like [`Self::find`], but only for the names of the host's name service, and not for those of [`Self::unnamed`].
    pub(crate) fn find_named(name: &str) -> Result<Option<Self>, AccountError> {
        let owned_name = || name.to_owned();
        let user = User::from_name(name)
            .map_err(|error| AccountError::Lookup { user: owned_name(), source: error.into() })?
            .ok_or_else(|| AccountError::Unknown { user: owned_name() })?;
        if unistd::geteuid() == user.uid {
            return Ok(None);
        }
        match rootless::current() {
            Some(own) if own.uid == user.uid.as_raw() => return Ok(None),
            Some(_) => return Err(AccountError::Rootless { user: owned_name() }),
            None => {}
        }
        let lookup = |source: io::Error| AccountError::Lookup { user: owned_name(), source };
        let c_name = CString::new(name).map_err(|source| lookup(source.into()))?;
        let groups = unistd::getgrouplist(&c_name, user.gid).map_err(|source| lookup(source.into()))?;
        let home = Some(user.dir.to_string_lossy().into_owned());
        Ok(Some(Self { name: owned_name(), uid: user.uid, gid: user.gid, groups, home }))
    }

    /// Describes a user of an image, with `offset` added to all IDs.
    pub fn from_numbers(user: &UserIds, offset: u32) -> Self {
        if rootless::has_single_id() {
            return Self {
                name: user.uid.to_string(),
                uid: 0.into(),
                gid: 0.into(),
                groups: Vec::new(),
                home: None,
            };
        }
        let groups = user.groups.iter().map(|group| (group + offset).into()).collect();
        Self {
            name: user.uid.to_string(),
            uid: (user.uid + offset).into(),
            gid: (user.gid + offset).into(),
            groups,
            home: None,
        }
    }

    /// Makes one of the user's groups the primary one, as `newgrp` does. The executor reports any other choice.
    pub fn with_primary_group(mut self, group: Option<u32>) -> Self {
        if let Some(group) = group.map(Gid::from_raw).filter(|group| self.groups.contains(group)) {
            self.gid = group;
        }
        self
    }

    /// Adds supplementary groups.
    pub fn with_groups(mut self, groups: &[u32]) -> Self {
        self.groups.extend(groups.iter().copied().map(Gid::from_raw));
        self
    }

    pub fn numbers(&self) -> UserIds {
        UserIds {
            uid: self.uid.into(),
            gid: self.gid.into(),
            groups: self.groups.iter().map(|group| group.as_raw()).collect(),
        }
    }

    /// Returns the ids of the user and of its primary group.
    pub fn ids(&self) -> (Uid, Gid) {
        (self.uid, self.gid)
    }

    /// Makes the user the owner of a file.
    pub fn chown(&self, file: &File) -> io::Result<()> {
        Ok(unistd::fchown(file, Some(self.uid), Some(self.gid))?)
    }

    /// Makes the user the owner of an open directory.
    pub fn take_over(&self, directory: &TaskDir) -> io::Result<()> {
        directory.set_owner(self.uid.as_raw(), Some(self.gid.as_raw()))
    }

    /// Makes the user the owner of a directory. Fails if the path is a symbolic link.
    pub fn chown_directory(&self, path: &Path) -> io::Result<()> {
        self.take_over(&TaskDir::open(path)?)
    }

    /// Calls a function with the user's access to files. The process must be root and have no other threads.
    pub fn with_access<T>(&self, function: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if rootless::has_single_id() {
            return function();
        }
        // The groups that an ordinary user has on the host have no IDs in its namespace.
        let groups = if rootless::is_active() { Vec::new() } else { unistd::getgroups()? };
        let gid = unistd::getegid();
        let switched = unistd::setgroups(&self.groups)
            .and_then(|()| unistd::setegid(self.gid))
            .and_then(|()| unistd::seteuid(self.uid));
        let result = switched.map_err(io::Error::from).and_then(|()| function());
        // In this order, because only root can change groups.
        unistd::seteuid(Uid::from_raw(0))?;
        unistd::setegid(gid)?;
        unistd::setgroups(&groups)?;
        result
    }

    /// Inspects files as the agent, and as the user if that is denied: a file server may give root no rights. Unlike
    /// [`Self::with_access`], this works in a process with several threads.
    pub fn inspect<T: Send>(
        user: Option<&Self>,
        inspect: impl Fn() -> io::Result<T> + Sync,
    ) -> io::Result<T> {
        match (inspect(), user) {
            (Err(error), Some(user)) if error.kind() == io::ErrorKind::PermissionDenied => {
                user.on_own_thread(&inspect)
            }
            (result, _) => result,
        }
    }

    /// Accesses files with only the rights of the user, on a thread that ends afterwards.
    pub fn on_own_thread<T: Send>(&self, access: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_own_thread(|| self.restrict_thread().and_then(|()| access()))
    }

    /// Gives the calling thread the user's access to files.
    pub fn restrict_thread(&self) -> io::Result<()> {
        if rootless::has_single_id() {
            return Ok(());
        }
        syscalls::set_groups_of_thread(&self.numbers().groups)?;
        unistd::setfsgid(self.gid);
        unistd::setfsuid(self.uid);
        rootless::stay_visible();
        Ok(())
    }

    /// Changes the working directory, as the user if a file server denies that to root. See [`Self::with_access`].
    pub fn enter(&self, directory: &TaskDir) -> io::Result<()> {
        match unistd::fchdir(directory) {
            Err(nix::Error::EACCES) => self.with_access(|| Ok(unistd::fchdir(directory)?)),
            entered => Ok(entered?),
        }
    }

    /// Switches this process to the user and all of its groups. This cannot be undone.
    pub fn switch_to(&self) -> Result<(), AccountError> {
        if rootless::has_single_id() {
            return Ok(());
        }
        let error = |source: io::Error| AccountError::Switch { user: self.name.clone(), source };
        unistd::setgroups(&self.groups).map_err(|source| error(source.into()))?;
        unistd::setgid(self.gid).map_err(|source| error(source.into()))?;
        unistd::setuid(self.uid).map_err(|source| error(source.into()))
    }
}
