//! `meseta volume move` and `restore`. Both fill new volumes, which the scheduler then gives to the jobs in one step.

use std::io::{self, IsTerminal, Read};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use api::backups::StoredBackup;
use api::job_file::Written;
use api::volumes::{
    ExportOptions, ReplacementRequest, ReplacementStage, ReplacementStep, VolumeDestination, VolumePair,
    VolumeReplacement, VolumeState, VolumeSummary, to_bytes,
};
use clap::Args;
use client::{Client, ClientError};
use protocol::notation::ByteSize;

use super::transfer::{MeteredReader, when_unmounted};
use super::{CHANGE_TIMEOUT, VolumeScope, amount, connect};
use crate::exit::{not_found, usage};
use crate::output::{print, print_progress, single_line, units};

/// Interval in which the scheduler is told that the copy continues.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// Time for the tasks to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(900);

/// The arguments of `meseta volume move`.
#[derive(Debug, Args)]
pub struct VolumeMoveArgs {
    /// The ID or the name of a volume, or a job with one volume
    volume: String,
    #[command(flatten)]
    target: NewVolumeFlags,
    #[command(flatten)]
    scope: VolumeScope,
}

/// The arguments of `meseta volume restore`.
#[derive(Debug, Args)]
pub struct VolumeRestoreArgs {
    /// The ID or the name of a volume, or a job with one volume
    volume: String,
    /// The name of the backup (default: the newest)
    backup: Option<String>,
    #[command(flatten)]
    target: NewVolumeFlags,
    /// Only list the backups of the volume
    #[arg(long, conflicts_with_all = ["backup", "to", "yes", "replace_lost_volumes"])]
    list: bool,
    /// Give up the changes since the backup without asking
    #[arg(long)]
    yes: bool,
    /// If the jobs have lost further volumes that have no backups, give them empty ones
    #[arg(long)]
    replace_lost_volumes: bool,
    #[command(flatten)]
    scope: VolumeScope,
}

/// The flags that describe the new volumes.
#[derive(Debug, Args)]
struct NewVolumeFlags {
    /// The name or the ID of the host for the volume; by default, Meseta chooses a suitable one
    #[arg(long, value_name = "HOST")]
    to: Option<String>,
    /// Add this much space to each volume, if the files have outgrown its size
    #[arg(long, value_name = "SIZE")]
    grow: Option<Written<ByteSize>>,
}

impl NewVolumeFlags {
    fn request(
        &self,
        volume: &VolumeSummary,
        default: VolumeDestination,
    ) -> anyhow::Result<ReplacementRequest> {
        Ok(ReplacementRequest {
            volume: volume.address.clone(),
            id: libactor::entropy().context("the operating system provides no random numbers")? as u32,
            destination: self.to.clone().map_or(default, VolumeDestination::Agent),
            growth_bytes: self.grow.as_ref().map_or(0, |size| to_bytes(size.amount())),
            step: ReplacementStep::Plan,
        })
    }
}

/// The files that a new volume gets.
enum NewContent {
    Copy(Box<VolumeSummary>),
    Backup(StoredBackup),
    Nothing,
}

fn say(line: &str) {
    print(&format!("{}\n", single_line(line)));
}

/// Returns the present files of a volume. A host that was marked gone may have returned with them, as a new agent.
fn present_content(client: &Client, volume: &VolumeSummary) -> Result<Option<NewContent>, ClientError> {
    if !matches!(volume.state, VolumeState::Unreachable | VolumeState::Missing) {
        return Ok(Some(NewContent::Copy(Box::new(volume.clone()))));
    }
    let mut twins = client.clone().with_team(None).volumes(Some(&volume.address.volume_id))?.into_iter();
    let twin = twins.find(|one| {
        one.state == VolumeState::Unclaimed
            && one.host == volume.host
            && one.address.role == volume.address.role
    });
    Ok(twin.map(Box::new).map(NewContent::Copy))
}

impl VolumeMoveArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let client = self.scope.scheduler.connect()?;
        let volume = self.scope.find(&client, &self.volume)?;
        let request = self.target.request(&volume, VolumeDestination::Elsewhere)?;
        let replacer = Replacer::plan(client.clone(), request, |old| {
            present_content(&client, old)?.with_context(|| {
                format!("the volume {} is {}; use 'meseta volume restore'", old.label(), old.state)
            })
        })?;
        replacer.run()
    }
}

impl VolumeRestoreArgs {
    pub(super) fn run(self) -> anyhow::Result<()> {
        let client = self.scope.scheduler.connect()?;
        let volume = self.scope.find(&client, &self.volume)?;
        let backups = client.volume_backups(&volume.address)?;
        if backups.is_empty() {
            return Err(not_found(format!(
                "the volume {} has no backups; 'backup' in its job file schedules them",
                volume.label()
            )));
        }
        if self.list {
            for StoredBackup { name, created_at, bytes } in backups {
                say(&format!("{name}  {}  {}", units::date(Some(created_at as f64)), units::size(bytes)));
            }
            return Ok(());
        }
        let chosen =
            backups.into_iter().find(|one| self.backup.as_ref().is_none_or(|name| one.name == *name));
        let chosen = chosen.ok_or_else(|| not_found("the volume has no such backup; --list shows all"))?;
        if volume.state == VolumeState::Unreachable && present_content(&client, &volume)?.is_some() {
            say(&format!(
                "{} has returned with this volume, so 'meseta volume move' would lose nothing",
                volume.host
            ));
        }
        let request = self.target.request(&volume, VolumeDestination::Nearest)?;
        let replacer = Replacer::plan(client.clone(), request, |old| {
            if old.address == volume.address {
                Ok(NewContent::Backup(chosen.clone()))
            } else {
                self.content_of_neighbor(&client, old)
            }
        })?;
        if !self.yes {
            confirm()?;
        }
        replacer.run()
    }

    fn content_of_neighbor(&self, client: &Client, volume: &VolumeSummary) -> anyhow::Result<NewContent> {
        if let Some(content) = present_content(client, volume)? {
            return Ok(content);
        }
        match client.volume_backups(&volume.address)?.into_iter().next() {
            Some(newest) => Ok(NewContent::Backup(newest)),
            None if self.replace_lost_volumes => Ok(NewContent::Nothing),
            None => bail!(
                "the jobs also need the volume {}, which is lost and has no backup; to give it up, add --replace_lost_volumes",
                volume.label()
            ),
        }
    }
}

pub(in crate::tasks) fn confirm() -> anyhow::Result<()> {
    if !io::stdin().is_terminal() {
        return Err(usage("nothing was changed; to accept this loss, add --yes"));
    }
    print("Continue? [y/N]\n");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was changed");
    Ok(())
}

impl NewContent {
    fn announce(&self, VolumePair { old, new }: &VolumePair) {
        let effect = match self {
            Self::Copy(_) => format!("is copied from {} to {}", old.host, new.host),
            Self::Backup(backup) => {
                let at = backup.created_at as f64;
                let span = units::duration(units::now() - at);
                format!(
                    "returns to its backup of {} on {}; its changes of the last {span} are lost",
                    units::date(Some(at)),
                    new.host
                )
            }
            Self::Nothing => format!("starts empty on {}; all its data is lost", new.host),
        };
        say(&format!("the volume {} {effect}", old.label()));
    }
}

/// A replacement that was announced to the user.
struct Replacer {
    client: Client,
    request: ReplacementRequest,
    plan: VolumeReplacement,
    /// The content of each volume of the plan.
    contents: Vec<NewContent>,
}

impl Replacer {
    fn plan(
        client: Client,
        mut request: ReplacementRequest,
        content_of: impl Fn(&VolumeSummary) -> anyhow::Result<NewContent>,
    ) -> anyhow::Result<Self> {
        let plan = client.replace_volume(&request)?;
        let contents: Vec<_> =
            plan.volumes.iter().map(|pair| content_of(&pair.old)).collect::<Result<_, _>>()?;
        for (content, pair) in contents.iter().zip(&plan.volumes) {
            content.announce(pair);
            request.destination = VolumeDestination::Agent(pair.new.address.agent_id.to_string());
        }
        if !plan.jobs.is_empty() {
            say(&format!("meanwhile, these jobs pause: {}", plan.jobs.join(", ")));
        }
        Ok(Self { client, request, plan, contents })
    }

    fn take(&self, step: ReplacementStep) -> Result<VolumeReplacement, ClientError> {
        self.client.replace_volume(&ReplacementRequest { step, ..self.request.clone() })
    }

    fn run(self) -> anyhow::Result<()> {
        let pairs = self.take(ReplacementStep::Start)?.volumes;
        let result = self.fill_all(&pairs).and_then(|()| Ok(self.take(ReplacementStep::Finish)?));
        if let Err(error) = result {
            if self.take(ReplacementStep::Cancel).is_ok() {
                return Err(error.context("the jobs keep their old volumes"));
            }
            // The response to the last step may have been lost.
            if !self.has_finished(&pairs).unwrap_or(false) {
                let ids: Vec<_> = pairs.iter().map(|pair| pair.new.address.volume_id.as_str()).collect();
                return Err(error.context(format!(
                    "interrupted; if 'meseta volume list' shows {} as unclaimed, remove that copy",
                    ids.join(" and ")
                )));
            }
        }
        say("the jobs continue with the new volumes");
        Ok(())
    }

    fn has_finished(&self, pairs: &[VolumePair]) -> Result<bool, ClientError> {
        let listed = self.client.clone().with_team(None).volumes(None)?;
        let claimed = listed.iter().filter(|one| one.job.is_some() || one.name.is_some());
        Ok(pairs.iter().all(|pair| claimed.clone().any(|one| one.address == pair.new.address)))
    }

    /// Waits while the replacement is in a stage. Returns whether it has left that stage.
    fn await_end_of(&self, stage: ReplacementStage, patience: Duration) -> Result<bool, ClientError> {
        let has_left = || Ok(self.take(ReplacementStep::Continue)?.stage != stage);
        self.client.poll(patience, has_left, |result| matches!(result, Ok(false)))
    }

    fn fill_all(&self, pairs: &[VolumePair]) -> anyhow::Result<()> {
        let announced = self.plan.volumes.iter().map(|pair| &pair.old.address);
        ensure!(
            pairs.iter().map(|pair| &pair.old.address).eq(announced),
            "the jobs have changed; run the command again"
        );
        ensure!(
            self.await_end_of(ReplacementStage::Creating, CHANGE_TIMEOUT)?,
            "the new volumes were not created; the limits of the team must have room for the old and the new ones"
        );
        ensure!(self.await_end_of(ReplacementStage::Stopping, STOP_TIMEOUT)?, "the tasks have not stopped");
        std::thread::scope(|scope| {
            let (_copying, ended) = sync_channel::<()>(0);
            scope.spawn(move || {
                while ended.recv_timeout(RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    if let Err(error) = self.take(ReplacementStep::Continue) {
                        print_progress("volume", &error.to_string());
                    }
                }
            });
            pairs.iter().zip(&self.contents).try_for_each(|(pair, content)| self.fill(pair, content))
        })
    }

    fn fill(&self, VolumePair { old, new }: &VolumePair, content: &NewContent) -> anyhow::Result<()> {
        let client = &self.client;
        let target = connect(client, new)?;
        // The master lists a volume before its agent has created it.
        let check = || target.check_import(false);
        client
            .poll(CHANGE_TIMEOUT, check, |result| result.as_ref().is_err_and(|error| !error.is_denied()))?;
        let mut archive: MeteredReader<Box<dyn Read>> = match content {
            NewContent::Nothing => return Ok(()),
            NewContent::Copy(present) => {
                let source = connect(client, present)?;
                let files = when_unmounted(client, || source.export(ExportOptions::default()))?;
                MeteredReader::new(
                    Box::new(files),
                    0,
                    format!("the export was aborted (see the log of the agent on {})", old.host),
                )
            }
            NewContent::Backup(backup) => {
                let files = client.read_volume_backup(&old.address, &backup.name)?;
                MeteredReader::new(
                    Box::new(files),
                    backup.bytes,
                    "cannot read the backup (see the log of the leading master)".to_owned(),
                )
            }
        };
        let imported = target
            .import(&mut archive, false)
            .with_context(|| format!("cannot fill the volume {}", old.label()))?;
        say(&format!("the volume {} has {} on {}", old.label(), amount(imported), new.host));
        Ok(())
    }
}
