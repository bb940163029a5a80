//! Provides Meseta's program, and the links for Slurm's commands, to the containers that request them.
//!
//! ```text
//! programs/VERSION/bin/      the program and its links
//!                  lib/      the loader and the C library of the host
//!                  scripts/  for images: scripts that start the program with that loader
//! ```
//! The source is the running agent itself, whose file may be private or replaced by now. A container retains its
//! version through upgrades of the agent.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to these directories")]

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use libactor::sync::lock;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, access, linkat};
use protocol::job_access::{PROGRAM_VARIABLE, SLURM_COMMANDS};

use super::error::StartError;
use super::shared::ContainerParts;
use crate::isolation::isolator::NewContainer;
use crate::plan::{LaunchSpec, Mount};

const OWN_PROGRAM: &str = "/proc/self/exe";
/// Mount point of a version in an image.
const DIRECTORY_IN_IMAGE: &str = "/run/meseta-program";
/// The libraries that the program may need. Older versions of glibc consist of more files.
const LIBRARIES: [&str; 9] = [
    "libc.so.6",
    "libm.so.6",
    "libgcc_s.so.1",
    "libdl.so.2",
    "libpthread.so.0",
    "librt.so.1",
    "libresolv.so.2",
    "libnss_dns.so.2",
    "libnss_files.so.2",
];

/// Held while a version is installed.
static INSTALLATION: Mutex<()> = Mutex::new(());

/// Makes the program available to a container, if its task requests that. May block.
pub(super) fn expose(
    parts: &ContainerParts,
    container: &NewContainer<'_>,
    launch: &mut LaunchSpec,
) -> Result<(), StartError> {
    if !container.spec.needs.has_program || container.spec.executor.is_default() {
        return Ok(());
    }
    let directory = install(&parts.config.work_dir.join("programs"), || versions_in_use(parts))
        .map_err(StartError::Program)?;
    let mut target = directory.clone();
    let mut program = directory.join("bin/meseta");
    if access(&program, AccessFlags::X_OK).is_err() {
        return Err(StartError::ProgramNotExecutable);
    }
    if container.has_image() {
        target = Path::new(DIRECTORY_IN_IMAGE).join(directory.file_name().unwrap_or_default());
        program = target.join("scripts/meseta");
    }
    // A private /tmp can hide the work directory.
    if container.has_image() || launch.plan.mounts.iter().any(|mount| target.starts_with(&mount.target)) {
        launch.plan.mounts.push(Mount {
            source: Some(directory),
            target,
            read_only: true,
            ..Mount::default()
        });
    }
    launch.environment.push((PROGRAM_VARIABLE.to_owned(), program.to_string_lossy().into_owned()));
    Ok(())
}

fn versions_in_use(parts: &ContainerParts) -> BTreeSet<String> {
    let heritages = parts.records.all().into_iter().map(|record| record.heritage);
    let variables = heritages.flat_map(|heritage| heritage.environment);
    let programs = variables.filter(|(name, _)| name == PROGRAM_VARIABLE);
    programs.filter_map(|(_, path)| Some(path.rsplit('/').nth(2)?.to_owned())).collect()
}

/// Returns the directory of the running version. If that is new, it replaces the versions that are not in use.
fn install(parent: &Path, in_use: impl FnOnce() -> BTreeSet<String>) -> io::Result<PathBuf> {
    let own = fs::metadata(OWN_PROGRAM)?;
    let version = format!("{:x}-{:x}-{:x}", own.ino(), own.mtime(), own.size());
    let directory = parent.join(&version);
    let _turn = lock(&INSTALLATION);
    if directory.exists() {
        return Ok(directory);
    }
    create_directory(parent)?;
    let in_use = in_use();
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        if !in_use.contains(&*entry.file_name().to_string_lossy()) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    let incomplete = parent.join("incomplete");
    fill(&incomplete, &format!("{DIRECTORY_IN_IMAGE}/{version}"))?;
    fs::rename(incomplete, &directory)?;
    Ok(directory)
}

/// Creates the files of a version, which an image sees at `inside`.
fn fill(directory: &Path, inside: &str) -> io::Result<()> {
    for name in ["", "bin", "lib", "scripts"] {
        create_directory(&directory.join(name))?;
    }
    let program = directory.join("bin/meseta");
    // A hard link needs neither time nor space, but has the permissions of the original.
    let is_public = fs::metadata(OWN_PROGRAM)?.mode() & 0o7777 == 0o755;
    if !is_public || linkat(AT_FDCWD, OWN_PROGRAM, AT_FDCWD, &program, AtFlags::AT_SYMLINK_FOLLOW).is_err() {
        write_executable(&program, File::open(OWN_PROGRAM)?)?;
    }
    let mut command = format!("{inside}/bin/meseta");
    if copy_libraries(&directory.join("lib"))? {
        command = format!("{inside}/lib/loader --library-path {inside}/lib {command}");
    }
    let write_script = |name: &str, argument: &str| {
        let text = format!("#!/bin/sh\nexec {command} {argument} \"$@\"\n");
        write_executable(&directory.join("scripts").join(name), text.as_bytes())
    };
    write_script("meseta", "")?;
    for name in SLURM_COMMANDS {
        symlink("meseta", directory.join("bin").join(name))?;
        write_script(name, name)?;
    }
    Ok(())
}

/// Copies the loader and the libraries of this process. Returns `false` if the program is linked statically.
fn copy_libraries(target: &Path) -> io::Result<bool> {
    let maps = fs::read("/proc/self/maps")?;
    let maps = String::from_utf8_lossy(&maps);
    // After an update of the host, the same paths have the new files, which match each other too.
    let paths = maps.lines().filter_map(|line| Some(line[line.find('/')?..].trim_end_matches(" (deleted)")));
    let mapped: BTreeSet<&Path> = paths.map(Path::new).collect();
    let starts_with = |path: &Path, prefix: &str| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
    };
    let Some(loader) = mapped.iter().find(|path| starts_with(path, "ld-")) else { return Ok(false) };
    write_executable(&target.join("loader"), File::open(loader)?)?;
    for name in LIBRARIES {
        let neighbors = mapped.iter().filter(|path| starts_with(path, "lib"));
        if let Some(source) = neighbors.map(|path| path.with_file_name(name)).find(|path| path.exists()) {
            write_executable(&target.join(name), File::open(source)?)?;
        }
    }
    Ok(true)
}

fn create_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

fn write_executable(path: &Path, mut content: impl io::Read) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    io::copy(&mut content, &mut file)?;
    file.set_permissions(Permissions::from_mode(0o755))?;
    // After a loss of power, a complete directory must not have empty files.
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_version_replaces_only_those_that_no_container_uses() {
        let parent = tempfile::tempdir().unwrap();
        for name in ["used", "unused", "incomplete/bin/meseta"] {
            create_directory(&parent.path().join(name)).unwrap();
        }
        let directory = install(parent.path(), || ["used".to_owned()].into()).unwrap();
        assert!(directory.join("bin/srun").is_file());
        assert!(parent.path().join("used").exists());
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 2);
    }
}
