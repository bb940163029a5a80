//! The owners of files. The users of images have other IDs in each team and on each host, so an archive has their IDs
//! within the image.

use std::io;

use linux::task_dir::TaskDir;
use nix::unistd::User;
use protocol::volumes::{ACCOUNT_IN_ARCHIVE, IMAGE_USER_IN_ARCHIVE};
use serde::{Deserialize, Serialize};
use tar::Header;

use super::{ImportTerms, invalid};
use crate::host::account::{Account, NO_ID};
use crate::host::namespace::ID_COUNT;
use crate::host::volumes::{ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, RANGE_ATTRIBUTE, UNASSIGNED, recorded_id};
use crate::host::{os, rootless};

/// A user and a group of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileOwner {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// The IDs that the tasks of a volume can give to files.
#[derive(Clone, Copy, Debug)]
pub(super) struct VolumeOwners {
    /// The account that has used the volume last.
    pub(super) account: FileOwner,
    /// The start of the range with the users of images.
    pub(super) first_id: u32,
    /// Whether the agent has recorded the account, which may have other numbers on another host.
    is_recorded: bool,
}

/// The owners of a volume on the host that has exported it. Backups store this type as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ArchiveOrigin {
    account: FileOwner,
    /// Absent if the agent has not recorded the account, or the host does not know it.
    account_name: Option<String>,
    first_id: u32,
}

/// The owners and the privileges that one import may give to files.
pub(super) struct ImportOwners {
    pub(super) volume: VolumeOwners,
    /// Absent for an archive of another program or of an earlier release, whose owners are replaced if necessary.
    origin: Option<ArchiveOrigin>,
    acts_as_root: bool,
    is_administrator: bool,
    /// Whether the files get all numbers that the archive has for users of the host.
    keeps_host_ids: bool,
    /// The groups of the account, if the client may run tasks as that account.
    account_groups: Option<Vec<u32>>,
}

impl FileOwner {
    /// Rejects the numbers with which a new file would remain the agent's.
    pub(super) fn checked(self) -> io::Result<Self> {
        if self.uid == NO_ID || self.gid == NO_ID {
            return Err(invalid("the ID of its owner is too large"));
        }
        Ok(self)
    }
}

impl VolumeOwners {
    pub(super) fn of(volume: &TaskDir, base: u32) -> io::Result<Self> {
        let first_id = recorded_id(volume, RANGE_ATTRIBUTE).unwrap_or(base);
        let status = volume.status()?;
        let of_account = |attribute, id| {
            recorded_id(volume, attribute).unwrap_or(if id_in_image(first_id, id).is_some() { 0 } else { id })
        };
        let mut account = FileOwner {
            uid: of_account(ACCOUNT_ATTRIBUTE, status.uid),
            gid: of_account(GROUP_ATTRIBUTE, status.gid),
        };
        let recorded = recorded_id(volume, ACCOUNT_ATTRIBUTE);
        let has_accounts = os::is_root() && !rootless::is_active();
        if has_accounts && recorded.is_none() && status.uid == 0 && volume.names()?.next().is_none() {
            account = FileOwner { uid: UNASSIGNED, gid: UNASSIGNED };
        }
        let is_recorded = recorded.is_some_and(|uid| uid != 0);
        Ok(Self { account, first_id, is_recorded })
    }

    /// Reports whether a user is the account, or a user of an image.
    pub(super) fn includes(self, uid: u32) -> bool {
        uid == self.account.uid || id_in_image(self.first_id, uid).is_some()
    }

    pub(super) fn origin(self) -> io::Result<ArchiveOrigin> {
        let user = if self.is_recorded { User::from_uid(self.account.uid.into())? } else { None };
        let account_name = user.map(|user| user.name);
        Ok(ArchiveOrigin { account: self.account, account_name, first_id: self.first_id })
    }

    pub(super) fn write(self, owner: FileOwner, header: &mut Header) -> io::Result<()> {
        let user = id_in_image(self.first_id, owner.uid);
        let group = id_in_image(self.first_id, owner.gid);
        header.set_uid(user.unwrap_or(owner.uid).into());
        header.set_gid(group.unwrap_or(owner.gid).into());
        let on_host = |is_account: bool| if is_account && self.is_recorded { ACCOUNT_IN_ARCHIVE } else { "" };
        header
            .set_username(user.map_or(on_host(owner.uid == self.account.uid), |_| IMAGE_USER_IN_ARCHIVE))?;
        header.set_groupname(group.map_or(on_host(owner.gid == self.account.gid), |_| IMAGE_USER_IN_ARCHIVE))
    }
}

impl ImportOwners {
    /// An unused volume gets the account of the archive, if the client may run tasks as that account.
    pub(super) fn new(
        mut volume: VolumeOwners,
        origin: Option<ArchiveOrigin>,
        terms: &ImportTerms<'_>,
    ) -> io::Result<Self> {
        let is_unused = volume.account.uid == UNASSIGNED;
        let keeps_host_ids = volume.account.uid == 0 || (is_unused && terms.acts_as_root);
        let mut account_groups = None;
        if let Some(origin) = origin.as_ref().filter(|_| os::is_root() && !rootless::is_active()) {
            let name = if is_unused {
                origin.account_name.clone()
            } else {
                User::from_uid(volume.account.uid.into())?.map(|user| user.name)
            };
            let permitted = name.filter(|name| terms.acts_as_root || (terms.may_run_as)(name));
            // A host without this account leaves the files to the first user of the volume.
            let account = permitted.and_then(|name| Account::find_named(&name).ok().flatten());
            let ids = account.map(|account| account.with_primary_group(Some(origin.account.gid)).numbers());
            if let Some(ids) = ids.filter(|ids| ids.uid != 0 || terms.acts_as_root) {
                if is_unused {
                    volume.account = FileOwner { uid: ids.uid, gid: ids.gid };
                }
                account_groups = Some(ids.groups);
            }
        }
        let ImportTerms { acts_as_root, is_administrator, .. } = *terms;
        Ok(Self { volume, origin, acts_as_root, is_administrator, keeps_host_ids, account_groups })
    }

    /// Reports whether the import must fail if it cannot reproduce a file exactly.
    pub(super) fn is_exact(&self) -> bool {
        self.origin.is_some()
    }

    /// Returns the owner of an imported file.
    pub(super) fn read(&self, header: &Header) -> io::Result<FileOwner> {
        let account = self.volume.account;
        let former = self.origin.as_ref().map(|origin| origin.account);
        let translate = |name: Option<&[u8]>, id: u64, of: fn(FileOwner) -> u32, permitted: &[u32]| {
            let too_large = || invalid("the ID of its owner is too large");
            let id = u32::try_from(id).ok().filter(|id| *id != NO_ID).ok_or_else(too_large);
            if name == Some(IMAGE_USER_IN_ARCHIVE.as_bytes()) {
                let offset = id.ok().filter(|id| *id < ID_COUNT);
                return offset.and_then(|id| self.volume.first_id.checked_add(id)).ok_or_else(too_large);
            }
            if name == Some(ACCOUNT_IN_ARCHIVE.as_bytes()) {
                return Ok(of(account));
            }
            if self.keeps_host_ids {
                return id;
            }
            // An agent without root has only one user.
            let Some(former) = former.filter(|_| os::is_root()) else { return Ok(of(account)) };
            match id? {
                id if id == of(former) => Ok(of(account)),
                id if self.acts_as_root || self.is_administrator || permitted.contains(&id) => Ok(id),
                _ => Err(invalid("it has a foreign user or group, which only an administrator can import")),
            }
        };
        let groups = self.account_groups.as_deref().unwrap_or_default();
        let owner = FileOwner {
            uid: translate(header.username_bytes(), header.uid()?, |owner| owner.uid, &[])?,
            gid: translate(header.groupname_bytes(), header.gid()?, |owner| owner.gid, groups)?,
        };
        owner.checked()
    }

    /// Returns the ID on this host of a user or a group that an extended attribute of the archive names.
    pub(super) fn translate_id(&self, id: u32) -> u32 {
        let offset = self.origin.as_ref().and_then(|origin| id_in_image(origin.first_id, id));
        offset.and_then(|offset| self.volume.first_id.checked_add(offset)).unwrap_or(id)
    }

    /// Reports whether a program may get the rights of a user, because the client's tasks can have them anyway.
    pub(super) fn may_act_as_user(&self, uid: u32) -> bool {
        self.may_act_as(uid, self.account_groups.is_some() && uid == self.volume.account.uid)
    }

    /// Reports the same for a group.
    pub(super) fn may_act_as_group(&self, gid: u32) -> bool {
        self.may_act_as(gid, self.account_groups.as_ref().is_some_and(|groups| groups.contains(&gid)))
    }

    fn may_act_as(&self, id: u32, is_of_account: bool) -> bool {
        let is_of_image = id_in_image(self.volume.first_id, id).is_some();
        self.is_exact() && (self.acts_as_root || is_of_account || is_of_image)
    }
}

fn id_in_image(first_id: u32, id: u32) -> Option<u32> {
    id.checked_sub(first_id).filter(|offset| *offset < ID_COUNT)
}
