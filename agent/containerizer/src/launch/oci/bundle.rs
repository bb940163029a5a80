//! Turns a prepared image into a bundle, and the command of its container into a call of the proxy.
#![expect(
    clippy::disallowed_methods,
    reason = "the image confines these paths, or they are in the new bundle"
)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use linux::task_dir::TaskFile;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use protocol::Command;
use protocol::container::{MARK_VARIABLE, ProxyRequest, TaskRuntime};
use protocol::wire::v1::capability_info::Capability;

use super::config::{
    BUNDLE, BundleConfig, CONFIG, OciAnnotations, OciCapabilities, OciLimit, OciMount, OciProcess, OciRoot,
    OciTarget, OciUser, ROOT,
};
use crate::host::{files, syscalls};
use crate::launch::{credentials, mounts};
use crate::plan::{ENUM_OFFSET, LaunchPlan, LaunchSpec, Mount, UserIds};

/// The command line of the proxy. The path works even if the program's directory is private, or an upgrade has replaced it.
const PROXY: [&str; 3] = ["/proc/self/exe", "launch", "oci"];
/// File systems that the runtime provides itself.
const KERNEL_MOUNTS: [&str; 2] = ["/proc", "/sys"];

/// The container's copy of the host's mounts, in which the runtime will run.
pub(in crate::launch) struct OuterMounts(File);

/// A copy of a mount in the image.
struct DetachedVolume {
    destination: PathBuf,
    mount: OwnedFd,
}

impl OuterMounts {
    /// Moves this process into a temporary mount namespace, in which it can enter the image.
    pub(in crate::launch) fn leave() -> io::Result<Self> {
        let outer = File::open("/proc/self/ns/mnt")?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        Ok(Self(outer))
    }

    /// Returns from the image, and creates the bundle from its mounts.
    pub(in crate::launch) fn return_with_bundle(self, spec: &LaunchSpec) -> io::Result<()> {
        KERNEL_MOUNTS.into_iter().try_for_each(|path| umount2(path, MntFlags::MNT_DETACH))?;
        let root = syscalls::clone_mount(files::locate(Path::new("/"))?.as_fd())?;
        let volumes = detach_volumes(&spec.plan)?;
        setns(self.0, CloneFlags::CLONE_NEWNS)?;

        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>)?;
        mount(Some("bundle"), BUNDLE, Some("tmpfs"), flags, Some("mode=700"))?;
        attach(&root, Path::new(ROOT))?;
        let mut mounts = Vec::new();
        for (index, DetachedVolume { destination, mount }) in volumes.into_iter().enumerate() {
            let source = volume_path(index);
            attach(&mount, &source)?;
            // The host's kernel still enforces the options of the original, such as read-only.
            mounts.push(OciMount {
                r#type: "bind".into(),
                source,
                destination,
                options: vec!["rbind".into()],
            });
        }
        let config = BundleConfig {
            oci_version: "1.0.2".into(),
            root: OciRoot { path: ROOT.into() },
            hostname: nix::unistd::gethostname()?.to_string_lossy().into_owned(),
            mounts,
            process: None,
            annotations: OciAnnotations {
                name: format!("meseta-{}", fs::metadata("/proc/self/ns/pid")?.ino()),
            },
        };
        fs::write(CONFIG, serde_json::to_vec(&config)?)?;
        [CONFIG, BUNDLE]
            .into_iter()
            .try_for_each(|path| chown(path, Some(spec.first_id), Some(spec.first_id)))
    }
}

/// Returns the mounts that become the volumes of the bundle.
fn volume_mounts(plan: &LaunchPlan) -> impl Iterator<Item = &Mount> {
    plan.mounts.iter().filter(|request| KERNEL_MOUNTS.iter().all(|path| !request.target.starts_with(path)))
}

fn volume_path(index: usize) -> PathBuf {
    Path::new(BUNDLE).join(format!("volume-{index}"))
}

/// Returns the volumes for configuration files, by their paths in the container. Unlike a path below [`ROOT`], that of a
/// volume passes no symbolic link of the image.
fn configuration_files(plan: &LaunchPlan) -> BTreeMap<PathBuf, PathBuf> {
    volume_mounts(plan)
        .enumerate()
        .filter(|(_, request)| request.content.is_some() && !request.read_only)
        .map(|(index, request)| (request.target.clone(), volume_path(index)))
        .collect()
}

/// Copies the volumes, which the runtime must know: it caches all other files, as if nobody else could change them.
fn detach_volumes(plan: &LaunchPlan) -> io::Result<Vec<DetachedVolume>> {
    let mut volumes = Vec::new();
    for request in volume_mounts(plan) {
        let destination = fs::canonicalize(&request.target)?;
        let mount = syscalls::clone_mount(TaskFile::locate(&destination)?.as_fd())?;
        volumes.push(DetachedVolume { destination, mount });
    }
    Ok(volumes)
}

fn attach(mount: &OwnedFd, path: &Path) -> io::Result<()> {
    if mounts::is_directory(mount)? {
        fs::create_dir(path)?;
    } else {
        File::create_new(path)?;
    }
    syscalls::attach_mount(mount.as_fd(), files::locate(path)?.as_fd())
}

/// Moves the command, the user and the privileges of a launch to a process in the runtime.
pub(in crate::launch) fn delegate(spec: &mut LaunchSpec, runtime: PathBuf) -> io::Result<()> {
    let process = take_process(spec).ok_or_else(|| io::Error::other("the container has no image"))?;
    let mut target = OciTarget { runtime, process, image: None };
    let proxy = Vec::from(PROXY.map(String::from));
    let Some(command) = spec.command.take() else {
        let TaskRuntime::Image(image) = std::mem::take(&mut spec.task_runtime) else {
            return Err(io::Error::other("the executor has no image"));
        };
        let health_check = image.health_check.clone();
        target.image = Some(image);
        // The executor treats both kinds of proxies alike.
        spec.task_runtime = TaskRuntime::Docker {
            proxy,
            container: serde_json::to_string(&target)?,
            files: configuration_files(&spec.plan),
            health_check,
        };
        return Ok(());
    };
    // Variables such as LD_PRELOAD must not reach the proxy, which runs outside of the image.
    let environment = std::mem::take(&mut spec.environment);
    spec.environment.extend(environment.iter().rfind(|(name, _)| name == MARK_VARIABLE).cloned());
    let joins = spec.session_directory.is_some();
    let request = ProxyRequest { container: serde_json::to_string(&target)?, joins, command, environment };
    spec.environment.push((ProxyRequest::VARIABLE.to_owned(), serde_json::to_string(&request)?));
    spec.command = Some(Command::Argv { path: PROXY[0].to_owned(), arguments: proxy });
    Ok(())
}

/// Describes the process in the image, and leaves a plan for root of the user namespace.
fn take_process(LaunchSpec { plan, session_directory, .. }: &mut LaunchSpec) -> Option<OciProcess> {
    let cwd = session_directory.clone().or_else(|| Some(plan.root.as_ref()?.working_dir.clone()))?;
    let UserIds { uid, gid, groups } =
        plan.confinement.user.replace(UserIds { uid: 0, gid: 0, groups: Vec::new() })?;
    let sets = plan.capabilities.take()?;
    let default = if uid == 0 { sets.bounding.as_slice() } else { &[] };
    let effective = capability_names(sets.effective.as_deref().unwrap_or(default));
    let rlimits = plan.rlimits.drain(..).map(|(number, soft, hard)| OciLimit {
        r#type: credentials::limit_name(number).replace("RLMT_", "RLIMIT_"),
        soft: soft.unwrap_or(u64::MAX),
        hard: hard.unwrap_or(u64::MAX),
    });
    Some(OciProcess {
        args: Vec::new(),
        env: Vec::new(),
        cwd,
        user: OciUser { uid, gid, additional_gids: groups },
        capabilities: OciCapabilities {
            bounding: capability_names(&sets.bounding),
            permitted: effective.clone(),
            effective,
        },
        rlimits: rlimits.collect(),
        no_new_privileges: true,
    })
}

fn capability_names(numbers: &[u8]) -> Vec<String> {
    let known = numbers.iter().flat_map(|number| Capability::try_from(i32::from(*number) + ENUM_OFFSET));
    known.map(|capability| format!("CAP_{}", capability.as_str_name())).collect()
}
