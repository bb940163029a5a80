//! Users and groups of an image. Its files are parsed here, because the C library would load code from the image.

use std::io::{self, Read};
use std::path::Path;

use linux::task_dir::TaskDir;

use super::layered_files::LayeredFiles;
use crate::host::namespace::{ID_COUNT, NOBODY};
use crate::plan::UserIds;

/// Maximum size of a file such as `/etc/passwd`, in bytes: enough for more than 10,000 users.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Reason why a container cannot run as a user of its image.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImageUserError {
    #[error("the image has no user '{name:.100}'")]
    Unknown { name: String },
    /// Unlike [`Self::Unknown`], this cannot be caused by an outage of the host's directory server.
    #[error("the image has no user '{name:.100}', which its USER names")]
    UnknownDefault { name: String },
    #[error("the IDs of the user '{name:.100}' must be below {ID_COUNT}; give the task another 'user'")]
    OutOfRange { name: String },
}

/// Reads a regular file of an image. Returns nothing if the image has no such file.
pub(crate) fn read_file(store: &Path, layers: &[String], path: &str) -> io::Result<String> {
    let files = LayeredFiles { store: TaskDir::open_trusted(store)?, layers };
    files.open(Path::new(path))?.map_or_else(|| Ok(String::new()), read_text)
}

fn read_text(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!(
            "the file is larger than {MAX_FILE_BYTES} bytes; remove entries from it"
        )));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Finds `USER[:GROUP]`, as names or numbers. Also returns the home directory, if the user has one.
pub(crate) fn find(wanted: &str, passwd: &str, groups: &str) -> Option<(UserIds, Option<String>)> {
    let (user, group) = wanted.split_once(':').map_or((wanted, None), |(user, group)| (user, Some(group)));
    let number = |text: &str| if ["", "root"].contains(&text) { Some(0) } else { text.parse::<u32>().ok() };
    // A number is never taken as a name, which could have the ID 0.
    let entry = rows(passwd).find(|row| number(user).map_or(row[0] == user, |uid| row[2].parse() == Ok(uid)));
    let uid = number(user).or_else(|| entry.as_ref()?[2].parse().ok())?;
    let gid = match (group, &entry) {
        (Some(group), _) => {
            number(group).or_else(|| rows(groups).find(|row| row[0] == group)?[2].parse().ok())?
        }
        (None, Some(entry)) => entry[3].parse().ok()?,
        (None, None) => 0,
    };
    let name = entry.as_ref().map(|entry| entry[0]).filter(|_| group.is_none());
    let further = rows(groups).filter(|row| row[3].split(',').any(|member| Some(member) == name));
    let groups = [gid]
        .into_iter()
        .chain(further.filter_map(|row| row[2].parse().ok()).filter(|id| *id != gid))
        .collect();
    Some((UserIds { uid, gid, groups }, entry.and_then(|entry| entry.get(5).map(|home| (*home).to_owned()))))
}

fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.splitn(7, ':').collect::<Vec<_>>()).filter(|row| row.len() >= 4)
}

/// Replaces the IDs that a user namespace lacks by `nobody`, who also gets their files when a layer is unpacked.
pub(crate) fn replace_high_ids(user: &mut UserIds) {
    for id in [&mut user.uid, &mut user.gid].into_iter().chain(&mut user.groups) {
        if *id >= ID_COUNT {
            *id = NOBODY;
        }
    }
}

/// Accepts the result of [`find`] if a user namespace has its IDs, and drops the groups that it lacks.
pub(crate) fn within_range(
    name: &str,
    found: Option<(UserIds, Option<String>)>,
) -> Result<(UserIds, Option<String>), ImageUserError> {
    let (mut user, home) = found.ok_or_else(|| ImageUserError::Unknown { name: name.to_string() })?;
    user.groups.retain(|group| *group < ID_COUNT);
    if user.uid.max(user.gid) < ID_COUNT {
        Ok((user, home))
    } else {
        Err(ImageUserError::OutOfRange { name: name.to_string() })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn huge_list_of_users_is_rejected() {
        let image = tempfile::tempdir().unwrap();
        let file = super::TaskDir::open(image.path()).unwrap().create_file("passwd", 0o600).unwrap();
        let is_accepted = |bytes| {
            file.set_len(bytes).unwrap();
            super::read_file(image.path(), &[String::new()], "passwd").is_ok()
        };
        assert!(is_accepted(1 << 20));
        assert!(!is_accepted(2 << 20));
    }

    #[test]
    fn high_ids_of_an_image_become_nobody() {
        let (mut user, _) = super::find("100001:7", "", "").unwrap();
        super::replace_high_ids(&mut user);
        assert_eq!([user.uid, user.gid], [super::NOBODY, 7]);
    }

    #[test]
    fn users_of_images_are_found_by_name_and_number() {
        let passwd = "broken\n7:x:0:0::/:\napp:x:5:6::/app:/bin/sh";
        let groups = "staff:x:9:other,app";
        let find = |user| {
            crate::provisioner::image::users::find(user, passwd, groups).map(|(ids, _)| (ids.uid, ids.groups))
        };
        assert_eq!(find(""), Some((0, vec![0])));
        assert_eq!(find("app"), Some((5, vec![6, 9])));
        assert_eq!(find("5:staff"), Some((5, vec![9])));
        assert_eq!(find("7"), Some((7, vec![0])));
        assert_eq!((find("nobody"), find("app:none")), (None, None));
    }
}
