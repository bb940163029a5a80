//! The cgroups, the network and the view of the host that the fetcher process shares with the container of a team.
//!
//! The container has no process yet, and its root file system may depend on the fetched files. So the fetcher process
//! joins what exists, and reads no file of the host that the container could not see.

use std::fs::{self, File};
use std::io;
use std::path::{Component, Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use serde::{Deserialize, Serialize};

use super::uri::Source;
use crate::host::context::{During, StepError};
use crate::host::namespace::unshare_mounts;
use crate::plan::layout::NAME_FILES;

/// The surroundings of the fetcher process. The default is those of the agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FetchConfinement {
    /// Directories of the container's cgroups.
    pub(crate) cgroups: Vec<PathBuf>,
    /// The container's network namespace. The same directory has the container's [`NAME_FILES`].
    pub(crate) network: Option<PathBuf>,
    /// Whether the container has an image instead of the host's files.
    pub(crate) has_image: bool,
    /// Directories of the host in whose place the container has its own.
    pub(crate) hidden: Vec<PathBuf>,
}

impl FetchConfinement {
    /// Reports whether a file of the host may be fetched. The operator offers those in `--frameworks_home` to all tasks.
    pub(super) fn permits(&self, file: &Path, frameworks_home: Option<&Path>) -> bool {
        !self.has_image || frameworks_home.is_some_and(|home| is_below(file, home))
    }

    /// Returns the surroundings for one source. A file in `--frameworks_home` is not hidden with a directory above that.
    pub(super) fn for_source(&self, source: Option<&Source>, frameworks_home: Option<&Path>) -> Self {
        let mut confinement = self.clone();
        if let Some(Source::File(file)) = source
            && let Some(home) = frameworks_home.filter(|home| is_below(file, home))
        {
            confinement.hidden.retain(|directory| !home.starts_with(directory));
        }
        confinement
    }

    /// Moves this process into the cgroups.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub(super) fn join_cgroups(&self) -> Result<(), StepError> {
        let join = |path: &PathBuf| fs::write(path.join("cgroup.procs"), "0");
        self.cgroups.iter().try_for_each(join).during("cannot join the container's cgroups")
    }

    /// Moves this thread into the network, with the container's host names and name servers.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(super) fn enter_network(&self) -> Result<(), StepError> {
        let Some(network) = &self.network else { return Ok(()) };
        let enter = || -> io::Result<()> {
            setns(File::open(network)?, CloneFlags::CLONE_NEWNET)?;
            unshare_mounts()?;
            for (own, of_host) in
                NAME_FILES.map(|name| (network.with_file_name(name), Path::new("/etc").join(name)))
            {
                if own.exists() && of_host.exists() {
                    mount(Some(&own), &of_host, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
                }
            }
            Ok(())
        };
        enter().during("cannot join the container's network")
    }

    /// Covers the hidden directories for this thread.
    #[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
    pub(super) fn hide_directories(&self) -> Result<(), StepError> {
        if self.hidden.is_empty() {
            return Ok(());
        }
        unshare_mounts().during("cannot create a mount namespace")?;
        for path in self.hidden.iter().filter(|path| path.is_dir()) {
            mount(Some("empty"), path, Some("tmpfs"), MsFlags::MS_RDONLY, Some("mode=555"))
                .during(format_args!("cannot hide {}", path.display()))?;
        }
        Ok(())
    }
}

fn is_below(file: &Path, directory: &Path) -> bool {
    file.strip_prefix(directory)
        .is_ok_and(|path| path.components().all(|part| matches!(part, Component::Normal(_))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_tmp_does_not_hide_the_frameworks_home() {
        let confinement =
            FetchConfinement { hidden: vec!["/tmp".into(), "/proc".into()], ..FetchConfinement::default() };
        let hidden = |file: &str| {
            confinement.for_source(Some(&Source::File(file.into())), Some(Path::new("/tmp/home"))).hidden
        };
        assert_eq!(hidden("/tmp/home/file"), [Path::new("/proc")]);
        assert_eq!(hidden("/tmp/home/../file"), confinement.hidden);
        assert_eq!(hidden("/tmp/file"), confinement.hidden);
    }
}
