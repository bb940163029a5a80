//! Anonymous volumes for the official images of databases.
//!
//! The scheduler mounts the `VOLUME`s of all images. These databases have a fixed mount only because existing volumes have
//! their data there, and nothing else records that place after `meseta down`.

use std::path::Path;

use api::job_file::VolumeSpec;

use super::ComposeService;
use super::mounts::{ComposeMount, ComposeMountSource};

struct DatabaseImage {
    name: &'static str,
    directory: &'static str,
}

const DATABASES: [DatabaseImage; 4] = [
    DatabaseImage { name: "mariadb", directory: "/var/lib/mysql" },
    DatabaseImage { name: "mongo", directory: "/data/db" },
    DatabaseImage { name: "mysql", directory: "/var/lib/mysql" },
    // The subdirectory with the data depends on the version.
    DatabaseImage { name: "postgres", directory: "/var/lib/postgresql" },
];
/// The servers in these images. Other commands, such as a client for backups, store no data.
const SERVERS: [&str; 4] = ["mariadbd", "mongod", "mysqld", "postgres"];
/// Fields of `x-meseta` that provide the storage, or that exclude named volumes.
const STORAGE_FIELDS: [&str; 3] = ["docker", "sidecars", "volumes"];

/// Returns the directory with the data, if an image with these arguments runs a database server that has no volume there.
fn unmounted_database(image: &str, arguments: &[String], volumes: &[VolumeSpec]) -> Option<&'static str> {
    let image = image.trim_start_matches("docker.io/").trim_start_matches("library/");
    let name = image.split([':', '@']).next()?;
    let directory = DATABASES.iter().find(|database| database.name == name)?.directory;
    let is_mounted = volumes.iter().any(|volume| {
        Path::new(&volume.path).starts_with(directory) || Path::new(directory).starts_with(&volume.path)
    });
    let is_server =
        arguments.first().is_none_or(|word| word.starts_with('-') || SERVERS.contains(&word.as_str()));
    (is_server && !is_mounted).then_some(directory)
}

impl ComposeService<'_> {
    /// Returns a mount for the data of a database server, unless its volumes have one.
    pub(super) fn database_mount(&self, volumes: &[VolumeSpec]) -> Option<ComposeMount<'_>> {
        let key = self.key.get("image");
        let directory = unmounted_database(key.text()?, &self.job.task.args, volumes)?;
        let has_storage = STORAGE_FIELDS.iter().any(|field| self.overrides(field));
        let is_spread = self.is_replicated() && self.is_placed();
        if has_storage || is_spread || !self.is_service() || self.key.get("entrypoint").is_used() {
            return None;
        }
        let volume = VolumeSpec { path: directory.to_owned(), ..VolumeSpec::default() };
        Some(ComposeMount { key, source: ComposeMountSource::Anonymous, volume })
    }
}
