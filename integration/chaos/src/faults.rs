//! The forms that a fault can take with real processes. No form may change more than the fault for which it stands.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use libactor::Random;
use nix::sys::signal::Signal;

use crate::cluster::LabCluster;
use crate::daemon::LabRole;
use crate::host::PacketLoss;

/// The size of a clock's jump, in seconds.
const CLOCK_JUMP_SECS: Range<u64> = 1200..7200;
/// The duration of a fault that the operator does not repair, in milliseconds.
const BRIEF_FAULT_MS: Range<u64> = 1100..5000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultForm {
    Kill,
    Freeze,
    /// The daemon stops in an orderly way.
    Stop,
    ClockJump,
    FullDisk,
    LockedSandboxes,
    Partition(PacketLoss),
    /// The hosts of two masters cannot reach each other, but all others.
    CutLink,
    ReplaceMaster,
    RemoveAndAddMaster,
    RotateKeys,
    RestoreBackup,
    RestoreSurvivor,
}

/// A fault of the comparison that has several forms.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultFamily {
    AgentRestart,
    BrokenAgent,
    Partition,
    NewLeader,
    Restore,
}

/// A fault that ends by itself.
struct BriefFault {
    form: FaultForm,
    daemon: usize,
    until: Instant,
}

pub(crate) struct FaultInjector {
    random: Random,
    /// A schedule rightly skips its runs when the leader's clock jumps.
    has_schedule: bool,
    /// Other keys or members would need further steps in the runbook of a restore.
    has_backup: bool,
    brief: Vec<BriefFault>,
    forms: Vec<String>,
}

impl FaultInjector {
    pub(crate) fn new(random: Random, has_schedule: bool) -> Self {
        Self { random, has_schedule, has_backup: false, brief: Vec::new(), forms: Vec::new() }
    }

    /// Returns a description of each fault so far.
    pub(crate) fn forms(&self) -> &[String] {
        &self.forms
    }

    pub(crate) fn note_backup(&mut self) {
        self.has_backup = true;
    }

    pub(crate) fn has_brief_faults(&self) -> bool {
        !self.brief.is_empty()
    }

    fn number(&mut self, range: Range<u64>) -> u64 {
        range.start + self.random.below(range.end - range.start)
    }

    /// Returns the leader, or sometimes a standby.
    pub(crate) fn choose_master(&mut self, cluster: &LabCluster) -> Result<usize> {
        let leader = cluster.find_leader()?;
        let standbys =
            Vec::from_iter(cluster.masters().filter(|one| *one != leader && cluster.is_reachable(*one)));
        Ok(if self.random.chance(300) { self.random.pick(&standbys).unwrap_or(leader) } else { leader })
    }

    pub(crate) fn choose(&mut self, family: FaultFamily, cluster: &LabCluster) -> FaultForm {
        use FaultForm::*;
        let partitions =
            [PacketLoss::All, PacketLoss::All, PacketLoss::Inbound, PacketLoss::Outbound].map(Partition);
        let has_peers = cluster.masters().len() > 1;
        // The runbooks start from a whole cluster.
        let is_whole = || self.brief.is_empty() && cluster.check_nodes().is_ok();
        let mut lots = Vec::new();
        match family {
            FaultFamily::AgentRestart => lots.extend([Kill, Kill, Freeze, ClockJump, Stop]),
            FaultFamily::BrokenAgent => lots.extend([LockedSandboxes, FullDisk]),
            FaultFamily::Partition => lots.extend(partitions),
            FaultFamily::NewLeader => {
                lots.extend([Kill, Kill, Kill, Freeze, FullDisk, Stop]);
                lots.extend((!self.has_schedule).then_some(ClockJump));
                lots.extend(self.random.pick(&partitions));
                lots.extend(has_peers.then_some(CutLink));
                if !self.has_backup && is_whole() {
                    lots.push(RotateKeys);
                    lots.extend([ReplaceMaster, RemoveAndAddMaster].repeat(if has_peers { 2 } else { 0 }));
                }
            }
            FaultFamily::Restore => {
                lots.push(RestoreBackup);
                lots.extend((has_peers && is_whole()).then_some(RestoreSurvivor));
            }
        }
        self.random.pick(&lots).expect("each family must have a form")
    }

    pub(crate) fn inject(&mut self, form: FaultForm, target: usize, cluster: &mut LabCluster) -> Result<()> {
        use FaultForm::*;
        let is_standby = cluster.masters().contains(&target)
            && cluster.known_leader().is_ok_and(|leader| leader != target);
        let daemon = &mut cluster.daemons[target];
        let kind = daemon.kind;
        match form {
            Kill => daemon.kill()?,
            Freeze => daemon.signal(Signal::SIGSTOP)?,
            Stop => daemon.stop()?,
            ClockJump => {
                let seconds = self.number(CLOCK_JUMP_SECS) as i64;
                daemon.set_clock(if self.random.chance(500) { seconds } else { -seconds })?;
            }
            FullDisk => daemon.fill_disk()?,
            LockedSandboxes => daemon.lock_sandboxes(true)?,
            Partition(loss) => cluster.hosts[daemon.host].disconnect(loss)?,
            CutLink => {
                let peers = Vec::from_iter(cluster.masters().filter(|master| *master != target));
                let ip = cluster.host_of(self.random.pick(&peers).context("no other master exists")?).ip();
                cluster.hosts[cluster.daemons[target].host].cut_link(&ip)?;
            }
            ReplaceMaster => cluster.replace_master(target)?,
            RemoveAndAddMaster => cluster.remove_and_add_master(target)?,
            RotateKeys => cluster.rotate_keys()?,
            RestoreBackup => cluster.restore_backup()?,
            RestoreSurvivor => cluster.recover_from(target, &[])?,
        }
        let is_brief = match form {
            FullDisk | CutLink => true,
            Kill | Freeze | Stop | ClockJump | Partition(_) => kind == LabRole::Master,
            LockedSandboxes | ReplaceMaster | RemoveAndAddMaster | RotateKeys | RestoreBackup
            | RestoreSurvivor => false,
        };
        if is_brief {
            let until = Instant::now() + Duration::from_millis(self.number(BRIEF_FAULT_MS));
            self.brief.push(BriefFault { form, daemon: target, until });
        }
        self.forms.push(if is_standby {
            format!("Standby: {form:?}")
        } else {
            format!("{kind:?}: {form:?}")
        });
        Ok(())
    }

    /// Ends all brief faults at once, before a step with which their repair would interfere.
    pub(crate) fn repair_all(&mut self, cluster: &mut LabCluster) -> Result<()> {
        self.brief.drain(..).try_for_each(|fault| fault.repair(cluster))
    }

    pub(crate) fn repair_due(&mut self, cluster: &mut LabCluster) -> Result<()> {
        self.brief
            .extract_if(.., |fault| fault.until <= Instant::now())
            .try_for_each(|fault| fault.repair(cluster))
    }
}

impl BriefFault {
    fn repair(self, cluster: &mut LabCluster) -> Result<()> {
        let daemon = &mut cluster.daemons[self.daemon];
        if matches!(self.form, FaultForm::Partition(_) | FaultForm::CutLink) {
            return cluster.hosts[daemon.host].reconnect();
        }
        daemon.repair()?;
        cluster.start(self.daemon)
    }
}
