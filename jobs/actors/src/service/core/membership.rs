//! Keeps this task in the layout, and removes the members that have died.
//!
//! Members probe one another. A member that misses a peer marks it as suspected in the layout, and removes it if it does not
//! object in time (as in SWIM, Das and others 2002). Objections pass through the masters, so a broken link between two tasks
//! removes neither. An idle service writes nothing, and no shard moves while the masters are away.
//!
//! The tasks probe one another every second. After five seconds of silence, a task marks its peer as suspected. A
//! living peer sees that mark within a second, and removes it. Otherwise, it loses its shards after three more
//! seconds. A new owner waits until the others have released a shard, or for six seconds. That wait only keeps two
//! copies of an actor from running at once.
//!
//! A task that reaches the masters but not PostgreSQL keeps its shards, and their calls wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::{Random, Time};

use super::layout::{Layout, Member};
use super::{LayoutResponse, Output, VersionedLayout};
use crate::service::limits::{
    CONTACT_GAP, EVICT_AFTER, HANDOVER_INTERVAL, HANDOVER_TIMEOUT, POLL_INTERVAL, STORE_PAUSE, SUSPECT_AFTER,
};
use crate::service::messages::{MemberId, PeerProbe, ProbeAnswer};
use crate::service::records::{ClusterTime, ShardId};

/// Minimum time between two lines of the log about the masters.
const NOTE_INTERVAL: Duration = Duration::from_secs(60);

/// A reading of the masters' clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockReading {
    cluster: ClusterTime,
    own: Time,
}

impl ClockReading {
    pub(super) fn at(self, now: Time) -> ClusterTime {
        self.cluster.after(now.since(self.own))
    }
}

/// The shards that this task may run now.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) shards: BTreeSet<ShardId>,
    pub(super) clock: ClockReading,
    /// Whether a later version of the program is replacing this task.
    pub(super) is_outdated: bool,
    pub(super) last_loss: ClusterTime,
}

#[derive(Debug)]
struct ProbedPeer {
    /// The time of the last good answer, or of the last objection.
    alive_at: Time,
    answer: Option<ProbeAnswer>,
    is_probed: bool,
    suspicion: Option<Suspicion>,
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    version: u64,
    /// The time from which on this task has seen the suspicion without a gap.
    seen_since: Time,
}

/// A shard that another member may still run.
#[derive(Clone, Copy, Debug)]
struct Handover {
    version: u64,
    deadline: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Serving,
    Releasing,
    Released,
    Left,
}

#[derive(Debug)]
pub(super) struct Membership {
    id: MemberId,
    own: Member,
    stage: Stage,
    known: VersionedLayout,
    /// The highest version that a peer has shown.
    announced_version: u64,
    /// The start of the open request to the masters.
    requested_at: Option<Time>,
    next_read: Time,
    next_probe: Time,
    last_contact: Option<Time>,
    clock: Option<ClockReading>,
    peers: BTreeMap<MemberId, ProbedPeer>,
    handovers: BTreeMap<ShardId, Handover>,
    has_new_assignment: bool,
    /// The time at which the task has last logged a failure of the masters.
    noted_failure: Option<Time>,
    random: Random,
}

impl Membership {
    pub(super) fn new(id: MemberId, own: Member, now: Time) -> Self {
        Self {
            id,
            own,
            stage: Stage::Serving,
            known: VersionedLayout::default(),
            announced_version: 0,
            requested_at: None,
            next_read: now,
            next_probe: now,
            last_contact: None,
            clock: None,
            peers: BTreeMap::new(),
            handovers: BTreeMap::new(),
            has_new_assignment: false,
            noted_failure: None,
            random: Random::new(id.0),
        }
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.known.layout
    }

    pub(super) fn answer_probe(&self, held: Vec<ShardId>, now: Time) -> ProbeAnswer {
        let reaches_masters = self.last_contact.is_some_and(|contact| now.since(contact) < CONTACT_GAP);
        ProbeAnswer { member: self.id, layout_version: self.known.version, held, reaches_masters }
    }

    pub(super) fn leave(&mut self, now: Time) {
        if self.stage == Stage::Serving {
            self.stage = Stage::Releasing;
            self.has_new_assignment = true;
            self.next_read = now;
        }
    }

    /// Records that this task runs no shard.
    pub(super) fn confirm_release(&mut self, now: Time) {
        if self.stage == Stage::Releasing {
            self.stage = Stage::Released;
            self.next_read = now;
        }
    }

    pub(super) fn learn_version(&mut self, version: u64, now: Time) {
        if version > self.known.version.max(self.announced_version) {
            self.announced_version = version;
            self.next_read = now;
        }
    }

    pub(super) fn deadline(&self) -> Time {
        if self.requested_at.is_some() { self.next_probe } else { self.next_probe.min(self.next_read) }
    }

    pub(super) fn tick<R>(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        if self.requested_at.is_none() && self.next_read <= now {
            self.requested_at = Some(now);
            self.next_read = now + POLL_INTERVAL;
            out.push(Output::ReadLayout);
        }
        if self.next_probe > now {
            return;
        }
        self.finish_handovers(now);
        self.next_probe = now + if self.handovers.is_empty() { POLL_INTERVAL } else { HANDOVER_INTERVAL };
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| !peer.is_probed) {
            peer.is_probed = true;
            let address = self.known.layout.members[id].address;
            out.push(Output::Probe {
                peer: *id,
                address,
                probe: PeerProbe { layout_version: self.known.version },
            });
        }
    }

    pub(super) fn probe_ended(&mut self, id: MemberId, answer: Option<ProbeAnswer>, now: Time) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.is_probed = false;
        // Another process may have got the peer's port.
        let Some(answer) = answer.filter(|answer| answer.member == id) else { return };
        if answer.reaches_masters {
            peer.alive_at = now;
        }
        let version = answer.layout_version;
        peer.answer = Some(answer);
        self.learn_version(version, now);
        self.finish_handovers(now);
    }

    fn finish_handovers(&mut self, now: Time) {
        let before = self.handovers.len();
        let peers = || self.peers.values().filter(|peer| peer.suspicion.is_none());
        self.handovers.retain(|shard, handover| {
            let has_released = |answer: &ProbeAnswer| {
                answer.layout_version >= handover.version && !answer.held.contains(shard)
            };
            now < handover.deadline && !peers().all(|peer| peer.answer.as_ref().is_some_and(has_released))
        });
        self.has_new_assignment |= self.handovers.len() < before;
    }

    /// Returns the assignment after each reading of the layout, and after each handover.
    pub(super) fn take_assignment(&mut self) -> Option<Assignment> {
        if !std::mem::take(&mut self.has_new_assignment) {
            return None;
        }
        let own = self.known.layout.members.get(&self.id).filter(|_| self.stage == Stage::Serving);
        let assigned = own.into_iter().flat_map(|member| &member.shards);
        Some(Assignment {
            shards: assigned.filter(|shard| !self.handovers.contains_key(shard)).copied().collect(),
            clock: self.clock?,
            is_outdated: self.known.layout.newest_generation() > Some(self.own.generation),
            last_loss: self.known.layout.last_loss,
        })
    }

    pub(super) fn layout_responded<R>(
        &mut self,
        response: LayoutResponse,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        let requested_at = self.requested_at.take().expect("a response must have a request");
        match response {
            LayoutResponse::Read(layout, cluster) => {
                // A late response shows a time that has passed.
                if self.clock.is_none() || now.since(requested_at) < CONTACT_GAP {
                    self.clock = Some(ClockReading { cluster, own: now });
                }
                self.adopt(layout, now);
            }
            LayoutResponse::Written(layout) => self.adopt(layout, now),
            LayoutResponse::Conflict => {
                // Tasks that start together would otherwise collide again.
                self.next_read = now + HANDOVER_INTERVAL + self.random.delay(50);
                return;
            }
            LayoutResponse::Failed(failure) => {
                if self.noted_failure.is_none_or(|noted| now.since(noted) >= NOTE_INTERVAL) {
                    self.noted_failure = Some(now);
                    out.push(Output::Note(failure.0));
                }
                self.next_read = now + STORE_PAUSE;
                return;
            }
        }
        let wanted = self.wanted_layout(now);
        if wanted != self.known.layout {
            self.requested_at = Some(now);
            out.push(Output::WriteLayout(VersionedLayout { version: self.known.version, layout: wanted }));
        } else if self.stage == Stage::Released {
            self.stage = Stage::Left;
            out.push(Output::Left);
        }
    }

    fn adopt(&mut self, new: VersionedLayout, now: Time) {
        let gap = self.last_contact.replace(now).map_or(Duration::MAX, |contact| now.since(contact));
        self.peers.retain(|id, _| new.layout.members.contains_key(id));
        for (id, member) in new.layout.members.iter().filter(|(id, _)| **id != self.id) {
            let unknown = ProbedPeer { alive_at: now, answer: None, is_probed: false, suspicion: None };
            let peer = self.peers.entry(*id).or_insert(unknown);
            let earlier = peer.suspicion.take();
            if let Some(version) = member.suspected_in {
                // The peer could not object while the masters were away.
                let continued = earlier.filter(|earlier| earlier.version == version && gap < CONTACT_GAP);
                peer.suspicion = continued.or(Some(Suspicion { version, seen_since: now }));
            } else if earlier.is_some() {
                peer.alive_at = now;
            }
        }
        let shards_in = |layout: &Layout| layout.members.get(&self.id).map(|own| own.shards.clone());
        let before = shards_in(&self.known.layout).unwrap_or_default();
        let after = shards_in(&new.layout).unwrap_or_default();
        self.handovers.retain(|shard, _| after.contains(shard));
        for shard in after.difference(&before) {
            self.handovers
                .insert(*shard, Handover { version: new.version, deadline: now + HANDOVER_TIMEOUT });
        }
        if new.version != self.known.version {
            // The probes announce the new version.
            self.next_probe = now;
        }
        self.known = new;
        self.has_new_assignment = true;
        self.finish_handovers(now);
    }

    fn wanted_layout(&self, now: Time) -> Layout {
        let mut layout = self.known.layout.clone();
        match self.stage {
            Stage::Serving | Stage::Releasing => {
                // An earlier process at this address has ended.
                layout.members.retain(|id, member| *id == self.id || member.address != self.own.address);
                let own = layout.members.entry(self.id).or_insert_with(|| self.own.clone());
                own.suspected_in = None;
                own.is_leaving = self.stage == Stage::Releasing;
            }
            Stage::Released | Stage::Left => drop(layout.members.remove(&self.id)),
        }
        for (id, peer) in &self.peers {
            match peer.suspicion {
                Some(suspicion) if now.since(suspicion.seen_since) >= EVICT_AFTER => {
                    drop(layout.members.remove(id))
                }
                None if now.since(peer.alive_at) >= SUSPECT_AFTER => {
                    if let Some(member) = layout.members.get_mut(id) {
                        member.suspected_in = Some(self.known.version);
                    }
                }
                Some(_) | None => {}
            }
        }
        let is_lost = |(id, before): (&MemberId, &Member)| {
            *id != self.id
                && layout.members.get(id).is_none_or(|after| after.suspected_in != before.suspected_in)
        };
        if self.known.layout.members.iter().any(is_lost) {
            layout.last_loss = layout.last_loss.next().max(self.clock.unwrap_or_default().at(now));
        }
        layout.serving_generation = layout.newest_generation().or(layout.serving_generation);
        if layout != self.known.layout {
            layout.rebalance();
        }
        layout
    }
}
