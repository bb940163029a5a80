//! Faults and their schedule.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::config::between;
use super::{Incarnation, MessageFaults};
use crate::{Random, Time};

/// A fault, or the end of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Kills a process (SIGKILL). Its peers see their connections close and lose a part of its last messages.
    Crash {
        /// Address of the process.
        process: SocketAddr,
    },
    /// Restarts a process that was added to the simulation, with new incarnations of its hosts.
    Restart {
        /// Address of the process.
        process: SocketAddr,
    },
    /// Powers off a machine with all its processes. Its peers see silence.
    PowerOff {
        /// Address of the machine.
        machine: IpAddr,
    },
    /// Powers on a machine and restarts the processes that were added to the simulation.
    PowerOn {
        /// Address of the machine.
        machine: IpAddr,
    },
    /// Blocks all messages from one machine to another. The opposite direction is not affected.
    Block {
        /// Address of the sending machine.
        from: IpAddr,
        /// Address of the receiving machine.
        to: IpAddr,
    },
    /// Removes a block.
    Unblock {
        /// Address of the sending machine.
        from: IpAddr,
        /// Address of the receiving machine.
        to: IpAddr,
    },
    /// Suspends a process (SIGSTOP): its connections stay open, and it reads nothing.
    Pause {
        /// Address of the process.
        process: SocketAddr,
    },
    /// Resumes a process (SIGCONT).
    Resume {
        /// Address of the process.
        process: SocketAddr,
    },
    /// Changes the faults of single messages.
    SetMessageFaults {
        /// The new faults.
        hostile: MessageFaults,
    },
    /// Ends all faults: removes blocks, resumes, powers on and restarts everything, and ends message faults.
    HealAll,
}

/// Kinds and frequency of the faults in a plan.
#[derive(Clone, Debug)]
pub struct FaultProfile {
    /// Processes that may crash and restart, or be suspended.
    pub processes: Vec<SocketAddr>,
    /// Machines that may be disconnected from each other or lose power.
    pub machines: Vec<IpAddr>,
    /// Mean time between two faults.
    pub mean_interval: Duration,
    /// Maximum duration of a fault. Half of them take less than an eighth of it.
    pub max_duration: Duration,
    /// Weights of crashes, suspensions, symmetric blocks, one-way blocks and power failures.
    pub weights: [u64; 5],
    /// Faults of single messages during the plan.
    pub message_faults: MessageFaults,
}

/// Faults in chronological order, followed by [`Fault::HealAll`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultPlan {
    /// The faults with their times.
    pub faults: Vec<(Time, Fault)>,
}

impl FaultPlan {
    /// Creates a plan from a seed: faults from `start` on, all of them ended at `start + lasting`.
    pub fn generate(seed: u64, start: Time, lasting: Duration, ingredients: &FaultProfile) -> Self {
        let mut random = Random::new(seed);
        let end = start + lasting;
        let mut faults = vec![(start, Fault::SetMessageFaults { hostile: ingredients.message_faults })];
        let mut at = start;
        loop {
            at = at + between(&mut random, Duration::ZERO, ingredients.mean_interval * 2);
            if at >= end {
                break;
            }
            let most =
                if random.chance(500) { ingredients.max_duration / 8 } else { ingredients.max_duration };
            let until = at + between(&mut random, Duration::from_millis(1), most);
            for (time, fault) in draw(&mut random, ingredients, at, until) {
                if time < end {
                    faults.push((time, fault));
                }
            }
        }
        faults.sort_by_key(|(time, _)| *time);
        faults.push((end, Fault::HealAll));
        Self { faults }
    }

    /// Returns the time at which all faults have ended.
    pub fn healed_at(&self) -> Option<Time> {
        self.faults.iter().rev().find(|(_, fault)| *fault == Fault::HealAll).map(|(time, _)| *time)
    }
}

fn draw(random: &mut Random, ingredients: &FaultProfile, at: Time, until: Time) -> Vec<(Time, Fault)> {
    let mut kind = random.below(ingredients.weights.iter().sum::<u64>().max(1));
    let chosen = ingredients.weights.iter().position(|weight| {
        let hit = kind < *weight;
        kind = kind.saturating_sub(*weight);
        hit
    });
    let process = random.pick(&ingredients.processes);
    let machine = random.pick(&ingredients.machines);
    let other = random.pick(&ingredients.machines).filter(|other| Some(*other) != machine);
    match (chosen, process, machine, other) {
        (Some(0), Some(process), _, _) => {
            vec![(at, Fault::Crash { process }), (until, Fault::Restart { process })]
        }
        (Some(1), Some(process), _, _) => {
            vec![(at, Fault::Pause { process }), (until, Fault::Resume { process })]
        }
        (Some(2), _, Some(from), Some(to)) => vec![
            (at, Fault::Block { from, to }),
            (at, Fault::Block { from: to, to: from }),
            (until, Fault::Unblock { from, to }),
            (until, Fault::Unblock { from: to, to: from }),
        ],
        (Some(3), _, Some(from), Some(to)) => {
            vec![(at, Fault::Block { from, to }), (until, Fault::Unblock { from, to })]
        }
        (Some(4), _, Some(machine), _) => {
            vec![(at, Fault::PowerOff { machine }), (until, Fault::PowerOn { machine })]
        }
        _ => Vec::new(),
    }
}

/// Returns an incarnation whose seed depends on the seed of the simulation, the host and the number of the
/// incarnation.
pub(super) fn incarnation(world: u64, host: u64, number: u64, began: Time, boot: u64) -> Incarnation {
    let mut random = Random::new(world ^ host.rotate_left(20) ^ number.rotate_left(44));
    Incarnation { number, seed: random.next_u64(), started_at: began, reboots: boot }
}
