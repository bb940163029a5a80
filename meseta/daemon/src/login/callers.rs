//! Finds the Unix account behind a connection from this host, unless that comes from a task.
//!
//! A task may run as its submitter's account, but teammates can influence it, so it must not get that person's login.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex};

use libactor::security::RemoteClient;
use libactor::sync::lock;
use linux::procfs::socket_inodes;
use nix::unistd::{Uid, User};

/// Lowest ID of a person. Source: `UID_MIN` of login.defs.
pub(super) const FIRST_PERSONAL_UID: u32 = 1000;
/// Maximum number of connections of one account that wait for their inspection.
const MAX_WAITING: usize = 512;
/// Maximum number of ancestors of a process.
const MAX_ANCESTORS: usize = 256;
/// Length of the name of an agent's cgroup, in hexadecimal digits.
const AGENT_CGROUP_DIGITS: usize = 16;

/// Inspects one connection of each account at a time.
#[derive(Clone, Default)]
pub struct LocalCallers(Arc<Mutex<BTreeMap<u32, Arc<tokio::sync::Mutex<()>>>>>);

impl LocalCallers {
    /// Returns the account of a person on this host.
    pub async fn account_of(&self, client: &RemoteClient) -> Option<String> {
        let uid = client.user.filter(|uid| *uid >= FIRST_PERSONAL_UID)?;
        let socket = client.socket?;
        let turn = self.queue_of(uid)?.lock_owned().await;
        let inspect = move || {
            let _turn = turn;
            let user = User::from_uid(Uid::from_raw(uid)).ok()??;
            belongs_to_person(uid, socket).then_some(user.name)
        };
        tokio::task::spawn_blocking(inspect).await.ok()?
    }

    fn queue_of(&self, uid: u32) -> Option<Arc<tokio::sync::Mutex<()>>> {
        let mut queues = lock(&self.0);
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let queue = queues.entry(uid).or_default();
        (Arc::strong_count(queue) <= MAX_WAITING).then(|| queue.clone())
    }
}

/// Reports whether processes of an account have a socket, and none of them is a task. Only root can see the sockets of
/// others. For another daemon, every process of the account counts.
fn belongs_to_person(uid: u32, socket: u32) -> bool {
    let entries = fs::read_dir("/proc").and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let Ok(entries) = entries else { return false };
    // A process that cannot be inspected counts as a task with the socket, unless it has ended.
    let holders = entries.iter().map(fs::DirEntry::path).filter(|process| {
        owner(process) == Some(uid)
            && has_socket(process, socket).unwrap_or_else(|error| error.kind() != ErrorKind::NotFound)
    });
    // The first attempt fails if an ancestor ends meanwhile.
    let inspect =
        |process: &Path| is_task(process).or_else(|| is_task(process)).or(process.exists().then_some(true));
    let are_tasks: Vec<bool> = holders.filter_map(|process| inspect(&process)).collect();
    !are_tasks.is_empty() && !are_tasks.contains(&true)
}

fn owner(process: &Path) -> Option<u32> {
    Some(process.metadata().ok()?.uid())
}

fn has_socket(process: &Path, inode: u32) -> io::Result<bool> {
    for found in socket_inodes(process)? {
        if found? == Some(inode.into()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Reports whether a process has one of the marks that a task cannot remove: a PID namespace, a cgroup of an agent, or
/// an agent or launcher among its ancestors. Returns `None` if a file of the process or of an ancestor cannot be read.
fn is_task(process: &Path) -> Option<bool> {
    let namespaces = |process: &Path| Some(status_field(process, "NSpid:")?.split_whitespace().count());
    let is_of_agent =
        |name: &str| name.len() == AGENT_CGROUP_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if namespaces(process)? > namespaces(Path::new("/proc/self"))?
        || read(process, "cgroup")?.split('/').any(is_of_agent)
    {
        return Some(true);
    }
    let mut ancestor = process.to_owned();
    for _ in 0..MAX_ANCESTORS {
        let parent = status_field(&ancestor, "PPid:")?;
        if parent == "0" {
            return Some(false);
        }
        ancestor = Path::new("/proc").join(parent);
        if matches!(read(&ancestor, "cmdline")?.split('\0').nth(1), Some("launch" | "agent")) {
            break;
        }
    }
    Some(true)
}

fn status_field(process: &Path, name: &str) -> Option<String> {
    read(process, "status")?.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()))
}

/// Reads a file of a process, whose name and arguments can be any bytes.
fn read(process: &Path, file: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(process.join(file)).ok()?).into_owned())
}
