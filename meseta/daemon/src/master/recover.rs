//! `meseta cluster master recover`: makes a new cluster from a backup, or from the work directory of one master.
//!
//! The command only changes the work directory. `master/registry/src/replication/rebuild.rs` describes what happens
//! when the master starts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use cli::output::{print, units};
use libactor::Clock;
use net_client::http::{self, Encryption};
use protocol::UnixTime;
use protocol::recovery::{HoldCause, RecoveryHold};
use registry::replication::{Identity, Recovered};
use registry::{ClusterId, MemberId, Operation, State, disk};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster_check::resolve;
use super::membership::{format_members, member_id, peers};
use super::staging;
use super::storage::new_disk_id;
use crate::backups::{BackupSource, RegistrySummary, read_keys};
use crate::migrations::{self, StateKind};
use crate::node::security_directory;
use crate::process::work_dir::WorkDir;
use crate::process::{self, journal};
use crate::usage::DATABASE;

/// Time for an old master to report that the cluster still has a leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Rebuild a cluster that has lost most of its masters, from a backup or a stopped local master.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Recovery")]
pub struct RecoverFlags {
    /// Work directory of the stopped master; with --from, it may be empty.
    #[arg(long, value_name = "DIR")]
    work_dir: PathBuf,
    /// A backup file, or a directory or s3:// folder to take the newest backup from (default: the registry in
    /// --work_dir).
    #[arg(long, value_name = "BACKUP")]
    from: Option<BackupSource>,
    /// Key file written by 'meseta cluster backup key' (default: the copy in --work_dir).
    #[arg(long, value_name = "FILE", requires = "from")]
    key: Option<PathBuf>,
    /// ID of this master (default: read from --work_dir, or inferred from this host's address).
    #[arg(long, value_name = "N", value_parser = member_id)]
    id: Option<MemberId>,
    /// All masters of the new cluster, including this one (default: the same as before).
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = peers)]
    peers: Option<BTreeMap<MemberId, String>>,
    /// Restore only the authority and the other keys, and leave the registry as it is.
    #[arg(long, requires = "from", conflicts_with_all = ["id", "peers", "force"])]
    keys_only: bool,
    /// Show what would be recovered, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Continue even if the cluster still has a leader or was already recovered elsewhere.
    #[arg(long)]
    force: bool,
}

/// The registry from which the new cluster starts.
struct OldRegistry {
    state: State,
    /// Time of the backup; `None` for the registry of a survivor.
    saved_at: Option<UnixTime>,
}

impl RecoverFlags {
    /// Prepares the work directory, and prints what may be lost and what to do next.
    ///
    /// # Errors
    /// The master runs, the source cannot be read, or the cluster still has a leader. The old data stays in place then.
    pub fn run(self) -> Result<ExitCode> {
        ensure!(self.from.is_some() || self.work_dir.exists(), self.no_registry());
        let owner = self.work_dir.metadata().ok().map(|metadata| metadata.uid());
        if let Some(owner) = owner.filter(|owner| *owner != nix::unistd::geteuid().as_raw()) {
            bail!(
                "{} belongs to user {owner}; run this command as the user that runs the master",
                self.work_dir.display()
            );
        }
        let _lock = WorkDir::lock(&self.work_dir, StateKind::Master)?;
        let prepared = self.prepare(&staging::begin(&self.work_dir)?);
        if prepared.is_err() || self.dry_run {
            staging::discard(&self.work_dir)?;
        }
        let next_steps = prepared?;
        if self.dry_run {
            print("\nNothing was changed, because of --dry_run.\n");
            return Ok(ExitCode::SUCCESS);
        }
        // The registry of a backup has the current format now. That of a survivor is upgraded when its master starts.
        if self.from.is_some() && !self.keys_only {
            StateKind::Master.record(&self.work_dir)?;
        }
        if let Some(retained) = staging::commit(&self.work_dir)? {
            print(&format!("\nThe previous data was moved to {}.\n", retained.display()));
        }
        print(&format!("\n{next_steps}"));
        Ok(ExitCode::SUCCESS)
    }

    /// Writes the new parts of the work directory into `staged`. Returns the instructions for the operator.
    fn prepare(&self, staged: &Path) -> Result<String> {
        let OldRegistry { mut state, saved_at } = match &self.from {
            Some(source) => self.extract(source, staged)?,
            None => self.read_survivor()?,
        };
        let directory = disk::directory(&self.work_dir);
        let identity = disk::identity(&directory);
        let own_cluster = identity.as_ref().and_then(|identity| identity.cluster);
        let old_cluster = state.cluster.with_context(|| self.no_registry())?;
        let is_related = |other: &ClusterId| other.lineage().origin == old_cluster.lineage().origin;
        if self.keys_only {
            ensure!(
                own_cluster.is_some_and(|own| is_related(&own)),
                "--work_dir has no registry of this backup's cluster"
            );
            return Ok("The keys are restored. Start the master.\n".to_owned());
        }
        let old_masters: BTreeMap<_, _> =
            state.masters.iter().map(|(id, member)| (*id, member.address.clone())).collect();
        let masters = self.peers.as_ref().unwrap_or(&old_masters);
        let id = choose_id(self.id.or(identity.map(|identity| identity.id)), masters)?;
        let successor = disk::successor(&directory)?;
        if !self.force {
            ensure!(
                successor.is_none() || self.from.is_some(),
                "the cluster was already recovered without this master; use 'meseta cluster master repair' to join it, or --force to \
                 replace it by this older registry"
            );
            reject_leader(old_masters.values().chain(masters.values()).cloned().collect())?;
        }
        print(&losses(saved_at, own_cluster.is_some_and(|own| is_related(&own))));

        let now = UnixTime(Clock::real().now().as_nanos());
        let known = own_cluster.into_iter().chain(successor);
        let newest =
            known.fold(old_cluster, |newest, other| if other.supersedes(newest) { other } else { newest });
        let cause = if saved_at.is_some() { HoldCause::Backup } else { HoldCause::Survivor };
        let hold = RecoveryHold { cause, restored_at: now, state_at: saved_at };
        state.apply(&Operation::set_recovery_hold(Some(&hold)));
        let identity = Identity { id, disk: new_disk_id()?, cluster: Some(newest.successor(now)) };
        migrations::seal_restored(&mut state, &migrations::stored_keys(staged)?)?;
        disk::create(&disk::directory(staged), Recovered::rebuilt(state, identity, masters))?;
        Ok(self.next_steps(id, masters))
    }

    fn extract(&self, source: &BackupSource, staged: &Path) -> Result<OldRegistry> {
        let own_key = security_directory_of(&self.work_dir).join(backup::KEY_FILE);
        let key = self.key.clone().or(own_key.exists().then_some(own_key));
        let keys = read_keys(
            &key.context("--key is missing: name the file that 'meseta cluster backup key' has written")?,
        )?;
        let history = (!self.keys_only).then(|| staged.join(DATABASE));
        let opened = source.open(&keys, staged, history.as_deref())?;
        print(&opened.summary().to_string());
        let archive = opened.archive;
        ensure!(
            !self.keys_only || !archive.security.is_empty(),
            "the backup has no keys: its masters ran with --insecure"
        );
        let security = security_directory(staged)?;
        let key_file = (backup::KEY_FILE.to_owned(), keys.file().text.into_bytes());
        for (name, content) in archive.security.into_iter().chain([key_file]) {
            let path = security.join(name);
            libactor::security::write_private(&path, &content)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        let saved_at = UnixTime(archive.manifest.created_at.saturating_mul(1_000_000_000));
        Ok(OldRegistry { state: Arc::unwrap_or_clone(archive.state), saved_at: Some(saved_at) })
    }

    fn read_survivor(&self) -> Result<OldRegistry> {
        let directory = disk::directory(&self.work_dir);
        let advice = || {
            format!(
                "cannot use this registry; try a backup, such as --from={}",
                self.work_dir.join("backups").display()
            )
        };
        journal::inspect("master", &directory, false).map_err(disk::DiskError::from).with_context(advice)?;
        let recovered = disk::read(&directory).with_context(advice)?.with_context(|| self.no_registry())?;
        let start = &recovered.snapshot.position;
        let last = recovered.entries.last();
        let term = last.map_or(start.term, |entry| entry.term);
        let index = last.map_or(start.index, |entry| entry.index);
        let state = recovered.into_newest_state(migrations::REGISTRY).with_context(advice)?;
        print(&format!(
            "Registry:  {}, up to term {term}, entry {index}\n{}",
            directory.display(),
            RegistrySummary::of(&state)
        ));
        Ok(OldRegistry { state, saved_at: None })
    }

    fn no_registry(&self) -> String {
        format!(
            "{} has no registry of a cluster; correct --work_dir, or name a backup with --from",
            self.work_dir.display()
        )
    }

    fn next_steps(&self, id: MemberId, masters: &BTreeMap<MemberId, String>) -> String {
        let mut text = format!(
            "Master {id} at {} is ready to lead the recovered cluster. Next:\n\
             1. Start this master. Agents return by themselves, and their tasks continue.\n\
             2. Read 'meseta cluster recovery status', and then run 'meseta cluster recovery confirm'.\n",
            masters[&id]
        );
        if masters.len() > 1 {
            text += &format!(
                "3. Bring back the other masters with empty work directories and 'meseta host join --as_master=ID':\n   {}\n   \
                 Their token is in {}.\n",
                format_members(masters.iter().filter(|(other, _)| **other != id)),
                security_directory_of(&self.work_dir).join("master_token").display()
            );
        }
        text
    }
}

/// Returns the path of [`security_directory`], without creating it.
fn security_directory_of(work_dir: &Path) -> PathBuf {
    work_dir.join("security")
}

/// Returns the known ID, or else that of the only master with an address of this host.
fn choose_id(known: Option<MemberId>, masters: &BTreeMap<MemberId, String>) -> Result<MemberId> {
    let list = format_members(masters);
    if let Some(id) = known {
        ensure!(masters.contains_key(&id), "master {id} is not one of {list}; correct --id or --peers");
        return Ok(id);
    }
    // Only addresses of this host can be bound.
    let is_local = |address: &str| {
        address
            .to_socket_addrs()
            .into_iter()
            .flatten()
            .any(|address| libactor::security::is_local(address.ip()))
    };
    let local: Vec<_> = masters.iter().filter(|(_, address)| is_local(address)).map(|(id, _)| *id).collect();
    match local[..] {
        [id] => Ok(id),
        _ => bail!(
            "cannot tell which of the masters {list} this one is; set --id, or --peers if the addresses have changed"
        ),
    }
}

/// Fails if a master at one of these addresses knows a leader.
fn reject_leader(addresses: BTreeSet<String>) -> Result<()> {
    process::block_on_as_client(async {
        let mut probes = JoinSet::new();
        for address in addresses {
            probes.spawn_local(timeout(PROBE_TIMEOUT, leader_known_at(address)));
        }
        while let Some(probe) = probes.join_next().await {
            if let Ok(Some(leader)) = probe? {
                bail!(
                    "the master {leader} still leads, so no recovery is needed: 'meseta cluster master repair' replaces a single \
                     master. To discard that cluster and its newer changes, stop its masters, or use --force"
                );
            }
        }
        Ok(())
    })
}

async fn leader_known_at(address: String) -> Option<String> {
    let address = resolve(&address).await?;
    // A master may have no certificate, or accept only encrypted connections.
    for encryption in [Encryption::None, Encryption::UnverifiedTls] {
        if let Some(location) = http::get(address, encryption, "/redirect", &[]).await.ok()?.location() {
            return Some(location.trim_matches('/').to_owned());
        }
    }
    None
}

/// Describes what the new cluster may lack. `has_registry` states whether the work directory belongs to the same cluster.
fn losses(saved_at: Option<UnixTime>, has_registry: bool) -> String {
    let Some(saved_at) = saved_at else {
        return "\nMay be lost: the changes that this master had not received. If it ran until the others failed, these are\n\
                only their last moments. If several masters survive, use the one with the highest term and entry.\n"
            .to_owned();
    };
    let mut text = format!(
        "\nLost: all changes of the last {} to jobs, teams, secrets, tokens and the store, and their history.\n\
         Tokens, users and nodes that you have revoked in that time are valid again: revoke them once more.\n",
        units::age(Some(saved_at.as_secs_f64()))
    );
    if has_registry {
        text += "The registry in this work directory may be newer than the backup. It would be used without --from.\n";
    }
    text
}
