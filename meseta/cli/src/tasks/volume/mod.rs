//! `meseta volume`: lists and changes persistent volumes. The modules `transfer` and `replace` copy their files.

pub(super) mod replace;
mod transfer;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{bail, ensure};
use api::job_file::{JobId, Written};
use api::jobs::JobAction;
use api::volumes::{VolumeAction, VolumeState, VolumeSummary, VolumeUsage, to_bytes};
use clap::{Args, Subcommand};
use client::{Client, VolumeFiles, if_found};
use protocol::TeamName;
use protocol::notation::{ByteSize, counted};
use serde::Serialize;

use super::scheduler::SchedulerArgs;
use crate::exit::{not_found, usage};
use crate::output::{ListArgs, Listing, print, print_progress, single_line, units};

/// Time for the result of a change to appear in the list.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
const COLUMNS: [&str; 8] = ["ID", "TEAM", "JOB", "INSTANCE", "PATH", "SIZE", "STATE", "HOST"];
const WIDE_COLUMNS: [&str; 6] = ["HOST_ID", "ROLE", "CREATOR", "USED_BY", "PROFILE", "BACKUP"];

/// The verbs of `meseta volume`.
#[derive(Debug, Subcommand)]
pub enum VolumeVerb {
    /// List all volumes, including unclaimed ones; this is the default
    List {
        /// Only the volumes of this job or application
        job: Option<String>,
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        scope: VolumeScope,
    },
    /// Describe a volume, including its disk usage
    Show {
        /// The ID or the name of a volume, or a job with one volume
        volume: String,
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        scope: VolumeScope,
    },
    /// Reserve more space for a volume; its job keeps running
    Grow {
        /// The ID or the name of a volume, or a job with one volume
        volume: String,
        /// The new size, such as 40GB
        size: Written<ByteSize>,
        #[command(flatten)]
        scope: VolumeScope,
    },
    /// Write the files of a volume to a tar archive
    Export(transfer::VolumeExportArgs),
    /// Replace an unused volume's contents with a tar archive
    Import(transfer::VolumeImportArgs),
    /// Move a volume to another host; its tasks pause meanwhile
    Move(replace::VolumeMoveArgs),
    /// Replace a volume by its backup, on another host if its own is lost
    Restore(replace::VolumeRestoreArgs),
    /// Destroy unused volumes and their files
    Rm {
        /// The IDs of the volumes
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        #[command(flatten)]
        scope: VolumeScope,
    },
}

/// The flags that say where to look for volumes. Other frameworks may use one ID on many agents and in many roles.
#[derive(Debug, Args)]
pub struct VolumeScope {
    /// Only the volumes on the host with this name or ID
    #[arg(long)]
    host: Option<String>,
    /// Only the volumes of this role
    #[arg(long)]
    role: Option<String>,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl VolumeScope {
    fn list(&self, client: &Client, name: Option<&str>) -> anyhow::Result<Vec<VolumeSummary>> {
        let mut volumes = client.volumes(name)?;
        volumes.retain(|VolumeSummary { address, host, .. }| {
            self.host.as_deref().is_none_or(|name| name == host || address.agent_id.is_named(name))
                && self.role.as_deref().is_none_or(|role| role == address.role.as_str())
        });
        volumes.sort_by(|one, other| {
            (&one.team, &one.job, one.instance).cmp(&(&other.team, &other.job, other.instance))
        });
        Ok(volumes)
    }

    fn find(&self, client: &Client, name: &str) -> anyhow::Result<VolumeSummary> {
        let mut volumes = self.list(client, Some(name))?;
        if volumes.len() > 1 {
            let advice =
                format!("give an ID from 'meseta volume list {name}', or add --team, --host or --role");
            return Err(usage(format!("'{name}' stands for {} volumes; {advice}", volumes.len())));
        }
        volumes
            .pop()
            .ok_or_else(|| not_found(format!("there is no volume '{name}'; 'meseta volume list' shows all")))
    }
}

impl VolumeVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { job, list, scope } => {
                let client = scope.scheduler.connect()?;
                return list.show(|| Ok(listing(&scope.list(&client, job.as_deref())?)));
            }
            Self::Show { volume, list, scope } => {
                let client = scope.scheduler.connect()?;
                return list.show(|| Ok(description(&client, &scope.find(&client, &volume)?)));
            }
            Self::Grow { volume, size, scope } => grow(&scope, &volume, to_bytes(size.amount()))?,
            Self::Export(arguments) => arguments.run()?,
            Self::Import(arguments) => arguments.run()?,
            Self::Move(arguments) => arguments.run()?,
            Self::Restore(arguments) => arguments.run()?,
            Self::Rm { ids, scope } => remove(&scope, &ids)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn cells(volume: &VolumeSummary) -> [String; 14] {
    [
        volume.address.volume_id.clone(),
        volume.team.to_string(),
        units::optional(volume.job.as_ref().or(volume.used_by.first())),
        units::optional(volume.instance),
        volume.name.as_ref().map_or_else(|| volume.path.clone(), |name| format!("name:{}", name.base())),
        if volume.unlimited { "unlimited".to_owned() } else { units::size(volume.size_bytes) },
        volume.state.to_string(),
        volume.host.clone(),
        units::short_agent_id(volume.address.agent_id.as_str()),
        volume.address.role.to_string(),
        units::optional(volume.creator.as_ref()),
        volume.used_by.join(","),
        units::optional(volume.profile.as_ref()),
        units::date(volume.backed_up_at.map(|at| at as f64)),
    ]
}

fn listing(volumes: &[VolumeSummary]) -> Listing {
    let mut listing = Listing::new(&COLUMNS, &WIDE_COLUMNS);
    for volume in volumes {
        listing.push(cells(volume), volume);
    }
    listing
}

#[derive(Serialize)]
struct MeasuredVolume<'a> {
    #[serde(flatten)]
    volume: &'a VolumeSummary,
    usage: Option<VolumeUsage>,
}

fn description(client: &Client, volume: &VolumeSummary) -> Listing {
    let measured = connect(client, volume).and_then(|files| Ok(files.usage()?));
    let usage = measured
        .inspect_err(|error| print_progress("volume", &format!("cannot measure the files: {error}")))
        .ok();
    let used =
        usage.map(|usage| format!("{}{}", if usage.incomplete { "at least " } else { "" }, amount(usage)));
    let mut listing = Listing::new(&COLUMNS, &[&WIDE_COLUMNS[..], &["USED"]].concat());
    listing.push(cells(volume).into_iter().chain([units::optional(used)]), &MeasuredVolume { volume, usage });
    listing.only(&volume.address.volume_id)
}

fn amount(usage: VolumeUsage) -> String {
    format!("{} in {}", units::size(usage.used_bytes), counted(usage.files as usize, "file"))
}

fn connect(client: &Client, volume: &VolumeSummary) -> anyhow::Result<VolumeFiles> {
    ensure!(volume.profile.is_none(), "only its task can read a network disk; use 'meseta exec'");
    ensure!(volume.state != VolumeState::Unreachable, "the agent on {} is not connected", volume.host);
    Ok(VolumeFiles::connect(client, volume)?)
}

fn report(volume: &VolumeSummary, result: &str) {
    print(
        &(single_line(&format!("volume {} {result}", volume.address.volume_id))
            + "
"),
    );
}

/// Waits until a change is done, or the time is over. Returns the volume, unless it is gone.
fn await_change(
    client: &Client,
    volume: &VolumeSummary,
    is_done: impl Fn(&VolumeSummary) -> bool,
) -> anyhow::Result<Option<VolumeSummary>> {
    let client = client.clone().with_team(None);
    let start = client.clock().now();
    loop {
        let listed = client.volumes(Some(&volume.address.volume_id))?;
        let current = listed.into_iter().find(|one| one.address == volume.address);
        if current.as_ref().is_none_or(&is_done) || client.clock().now().since(start) >= CHANGE_TIMEOUT {
            return Ok(current);
        }
        client.pause();
    }
}

fn grow(scope: &VolumeScope, name: &str, size_bytes: u64) -> anyhow::Result<()> {
    let client = scope.scheduler.connect()?;
    let volume = scope.find(&client, name)?;
    client.change_volume(&volume.address, VolumeAction::Grow { size_bytes })?;
    let has_grown = |volume: &VolumeSummary| volume.size_bytes >= size_bytes;
    ensure!(
        await_change(&client, &volume, has_grown)?.as_ref().is_some_and(has_grown),
        "the master has not reserved the space; check the limits with 'meseta cluster quota list' and 'meseta team show {}', and try again",
        volume.team
    );
    report(&volume, &format!("has {}", units::size(size_bytes)));
    Ok(())
}

fn remove(scope: &VolumeScope, ids: &[String]) -> anyhow::Result<()> {
    let client = scope.scheduler.connect()?;
    let mut volumes = Vec::new();
    for id in ids {
        let volume = scope.find(&client, id)?;
        // A repeated command must not continue with the job of another team.
        if volume.address.volume_id != *id {
            return Err(usage(format!(
                "'{id}' is a {}; give the ID of its volume: {}",
                if volume.name.is_some() { "name" } else { "job" },
                volume.address.volume_id
            )));
        }
        volumes.push(volume);
    }
    for volume in &volumes {
        let action = VolumeAction::Remove { together_with: ids.to_vec() };
        // The volume may have gone with another one of its instance.
        if_found(client.change_volume(&volume.address, action))?;
        if volume.state == VolumeState::Unreachable {
            report(volume, &format!("is destroyed when {} returns", volume.host));
            continue;
        }
        match await_change(&client, volume, |_| false)?.map(|current| current.state) {
            None => report(volume, "is removed"),
            Some(VolumeState::Removing) if volume.profile.is_some() => {
                report(volume, "waits for its plugin to delete it")
            }
            Some(VolumeState::Removing) => {
                report(volume, "is destroyed as soon as it is unused and its agent is active")
            }
            Some(state) => {
                bail!("the volume '{}' was not removed, and is {state}; try again", volume.address.volume_id)
            }
        }
    }
    Ok(())
}

/// Names the volumes of a team whose data the next request gives up.
pub(super) fn announce_loss(
    client: &Client,
    team: TeamName,
    is_affected: impl Fn(&VolumeSummary) -> bool,
) -> anyhow::Result<()> {
    for volume in client.clone().with_team(Some(team)).volumes(None)?.into_iter().filter(is_affected) {
        print_progress(
            "volume",
            &format!("this gives up the data of the volume {} on {}", volume.label(), volume.host),
        );
    }
    Ok(())
}

/// Names the volumes whose data an action on jobs gives up.
pub(super) fn announce_loss_by(client: &Client, names: &[JobId], action: JobAction) -> anyhow::Result<()> {
    if !matches!(action, JobAction::ReplaceLostVolumes | JobAction::Remove { volumes: true }) {
        return Ok(());
    }
    let mut jobs = BTreeSet::new();
    let mut named = BTreeSet::new();
    // The change reports the names that stand for no job.
    for (job, volumes) in
        client.describe_jobs(names, |job| (job.summary.name, job.spec.named_volumes()))?.into_iter().flatten()
    {
        jobs.insert(job);
        named.extend(volumes);
    }
    let is_affected = |volume: &VolumeSummary| {
        let is_own = volume.job.as_ref().is_some_and(|job| jobs.contains(job));
        if action != JobAction::ReplaceLostVolumes {
            return is_own;
        }
        let is_mounted = is_own || volume.name.as_ref().is_some_and(|name| named.contains(name));
        is_mounted && volume.agent_address.is_none() && volume.profile.is_none()
    };
    for team in BTreeSet::from_iter(jobs.iter().map(JobId::team)) {
        announce_loss(client, team, is_affected)?;
    }
    Ok(())
}
