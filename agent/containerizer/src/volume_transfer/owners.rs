//! The owners of files. The users of images have other IDs in each team and on each host, so an archive has their IDs
//! within the image.

use std::io;

use linux::task_dir::{FileStatus, TaskDir};
use protocol::volumes::{ACCOUNT_IN_ARCHIVE, IMAGE_USER_IN_ARCHIVE};
use tar::Header;

use super::invalid;
use crate::host::namespace::ID_COUNT;
use crate::host::volumes::{ACCOUNT_ATTRIBUTE, GROUP_ATTRIBUTE, RANGE_ATTRIBUTE, UNASSIGNED, recorded_id};
use crate::host::{os, rootless};

/// A user and a group of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// Whether imported files get the numbers that the archive has for users of the host.
    pub(super) keeps_host_ids: bool,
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
        Ok(Self { account, first_id, is_recorded, keeps_host_ids: account.uid == 0 })
    }

    /// Reports whether a user is the account, or a user of an image.
    pub(super) fn includes(self, uid: u32) -> bool {
        uid == self.account.uid || id_in_image(self.first_id, uid).is_some()
    }

    pub(super) fn write(self, status: &FileStatus, header: &mut Header) -> io::Result<()> {
        let user = id_in_image(self.first_id, status.uid);
        let group = id_in_image(self.first_id, status.gid);
        header.set_uid(user.unwrap_or(status.uid).into());
        header.set_gid(group.unwrap_or(status.gid).into());
        let on_host = |is_account: bool| if is_account && self.is_recorded { ACCOUNT_IN_ARCHIVE } else { "" };
        header
            .set_username(user.map_or(on_host(status.uid == self.account.uid), |_| IMAGE_USER_IN_ARCHIVE))?;
        header.set_groupname(group.map_or(on_host(status.gid == self.account.gid), |_| IMAGE_USER_IN_ARCHIVE))
    }

    /// Returns the owner of an imported file.
    pub(super) fn read(self, header: &Header) -> io::Result<FileOwner> {
        let translate = |name: Option<&[u8]>, id: u64, of_account: u32| {
            let id = u32::try_from(id).ok();
            let on_host = if name == Some(IMAGE_USER_IN_ARCHIVE.as_bytes()) {
                id.filter(|id| *id < ID_COUNT).and_then(|id| self.first_id.checked_add(id))
            } else if self.keeps_host_ids && name != Some(ACCOUNT_IN_ARCHIVE.as_bytes()) {
                id.filter(|id| *id != u32::MAX)
            } else {
                Some(of_account)
            };
            on_host.ok_or_else(|| invalid("the ID of its owner is too large"))
        };
        Ok(FileOwner {
            uid: translate(header.username_bytes(), header.uid()?, self.account.uid)?,
            gid: translate(header.groupname_bytes(), header.gid()?, self.account.gid)?,
        })
    }
}

fn id_in_image(first_id: u32, id: u32) -> Option<u32> {
    id.checked_sub(first_id).filter(|offset| *offset < ID_COUNT)
}
