//! Models of the masters and of the store for the state.

use std::time::Duration;

use libactor::codec::named;
use libactor::sim::{Context, Host, START_TIME};
use libactor::{Pid, Random, Time};
use protocol::actor_store::{KeyRange, RangePage, read_ranges};
use protocol::store::StoreEntry;

use super::{FAULTY_PERIOD, Packet, PacketContent, RECOVERY, Scenario, SharedWorld, World};
use crate::service::core::{
    Commit, CommitOutcome, LayoutResponse, StoreFailure, StoreRequest, StoreResponse, VersionedLayout,
};
use crate::service::records::{ClusterTime, Epoch, MESSAGE_PREFIX, StoredMessage};

/// The size of a jump of the masters' clock, in milliseconds. It exceeds the lifetime of a receipt.
const CLOCK_JUMP_MS: i64 = 900_000;

pub(super) struct ModelMasters {
    world: SharedWorld,
    random: Random,
}

impl ModelMasters {
    pub(super) fn new(world: SharedWorld, seed: u64) -> Self {
        Self { world, random: Random::new(seed) }
    }
}

impl Host for ModelMasters {
    type Message = Packet;

    fn message(&mut self, now: Time, from: Pid, Packet(number, content): Packet, cx: &mut Context<Packet>) {
        let world = &mut *self.world.borrow_mut();
        let Scenario { has_faults, has_clock_jumps, .. } = world.scenario;
        if has_faults && world.now > START_TIME + FAULTY_PERIOD + RECOVERY - Duration::from_secs(5) {
            // Faults can make an innocent message look guilty, which is then set aside for a while.
            world.clock_jump_ms = 200 * CLOCK_JUMP_MS;
        } else if has_clock_jumps && !world.is_faulty() {
            // Reminders wait for a clock that has gone back, so the clock ends ahead of all its readings.
            world.clock_jump_ms = 100 * CLOCK_JUMP_MS;
        } else if has_clock_jumps && self.random.chance(4) {
            world.clock_jump_ms += if self.random.chance(500) { CLOCK_JUMP_MS } else { -CLOCK_JUMP_MS };
        }
        let response = match &*content {
            PacketContent::ReadLayout => {
                let time =
                    ClusterTime((now.as_nanos() / 1_000_000).saturating_add_signed(world.clock_jump_ms));
                LayoutResponse::Read(world.layout.clone(), time)
            }
            PacketContent::WriteLayout(new) if new.version == world.layout.version => {
                world.layout = VersionedLayout { version: new.version + 1, layout: new.layout.clone() };
                LayoutResponse::Written(world.layout.clone())
            }
            _ => LayoutResponse::Conflict,
        };
        cx.send(&from, Packet::new(number, PacketContent::Layout(response)));
    }
}

/// A request that takes effect long after its sender has given up.
struct DelayedRequest {
    due: Time,
    from: Pid,
    packet: Packet,
}

pub(super) struct ModelStore {
    world: SharedWorld,
    random: Random,
    delayed: Vec<DelayedRequest>,
}

impl ModelStore {
    pub(super) fn new(world: SharedWorld, seed: u64) -> Self {
        Self { world, random: Random::new(seed), delayed: Vec::new() }
    }

    fn serve(&mut self, from: &Pid, Packet(number, content): Packet, cx: &mut Context<Packet>) {
        let PacketContent::Store(request) = &*content else { unreachable!("only requests reach the store") };
        let world = &mut *self.world.borrow_mut();
        let is_faulty = world.is_faulty();
        let mut happens = |thousandths| is_faulty && self.random.chance(thousandths);
        let mut response = match request {
            StoreRequest::Claim(shards) => {
                for shard in shards {
                    world.epochs.entry(*shard).or_insert(Epoch(0)).0 += 1;
                }
                StoreResponse::Claimed(Ok(shards.iter().map(|shard| (*shard, world.epochs[shard])).collect()))
            }
            StoreRequest::Load(ranges) => StoreResponse::Loaded(Ok(read(world, ranges, happens(100)))),
            StoreRequest::Scan(ranges) => StoreResponse::Scanned(Ok(read(world, ranges, happens(300)))),
            StoreRequest::Commit(commit) => StoreResponse::Committed(Ok(apply(world, commit, happens(20)))),
        };
        if happens(10) {
            response = failure_of(request, "the connection has ended after the request");
        }
        cx.send(from, Packet::new(number, PacketContent::Stored(response)));
    }
}

pub(super) fn failure_of(request: &StoreRequest, reason: &str) -> StoreResponse {
    let failure = StoreFailure(reason.to_owned());
    match request {
        StoreRequest::Claim(_) => StoreResponse::Claimed(Err(failure)),
        StoreRequest::Load(_) => StoreResponse::Loaded(Err(failure)),
        StoreRequest::Scan(_) => StoreResponse::Scanned(Err(failure)),
        StoreRequest::Commit(_) => StoreResponse::Committed(Err(failure)),
    }
}

/// A response that `is_cut` ends after its first entry, as if that entry were large.
pub(super) fn read(world: &World, ranges: &[KeyRange], is_cut: bool) -> Vec<RangePage> {
    let entry = |(key, value): (&String, &bytes::Bytes)| StoreEntry {
        key: key.clone(),
        value: value.clone(),
        version: 0,
    };
    let mut pages =
        read_ranges(ranges, |range| world.keys.range(range.first.clone()..=range.last.clone()).map(entry));
    if let Some(first) = pages.iter().position(|page| is_cut && !page.entries.is_empty()) {
        pages.truncate(first + 1);
        pages[first].entries.truncate(1);
        pages[first].may_continue = true;
    }
    pages
}

pub(super) fn apply(world: &mut World, commit: &Commit, is_full: bool) -> CommitOutcome {
    let stale = commit.epochs.iter().filter(|(shard, epoch)| world.epochs[shard] != **epoch);
    let stale: Vec<_> = stale.map(|(shard, _)| *shard).collect();
    if !stale.is_empty() && !world.scenario.ignores_epochs {
        return CommitOutcome::Fenced(stale);
    }
    if is_full && !commit.writes.is_empty() {
        return CommitOutcome::Full("the store is full".to_owned());
    }
    for (key, value) in &commit.writes {
        if let Some(value) = value.as_ref().filter(|_| key.starts_with(MESSAGE_PREFIX)) {
            observe(world, &named::decode(value).unwrap());
        }
        match value {
            Some(value) => world.keys.insert(key.clone(), value.clone()),
            None => world.keys.remove(key),
        };
    }
    CommitOutcome::Stored
}

fn observe(world: &mut World, stored: &StoredMessage) {
    world.marks += u32::from(stored.trial.is_some() && stored.fault().is_none());
    if let Some(message) = stored.message().filter(|_| stored.fault().is_some()) {
        let message = named::decode(&message.body).unwrap();
        if !world.set_aside.contains(&message) {
            world.set_aside.push(message);
        }
    }
}

impl Host for ModelStore {
    type Message = Packet;

    fn message(&mut self, now: Time, from: Pid, packet: Packet, cx: &mut Context<Packet>) {
        if self.world.borrow().is_faulty() && self.random.chance(10) {
            let due = now + Duration::from_secs(1) + self.random.delay(12_000);
            return self.delayed.push(DelayedRequest { due, from, packet });
        }
        self.serve(&from, packet, cx);
    }

    fn deadline(&self) -> Option<Time> {
        self.delayed.iter().map(|request| request.due).min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Packet>) {
        for request in Vec::from_iter(self.delayed.extract_if(.., |request| request.due <= now)) {
            self.serve(&request.from, request.packet, cx);
        }
    }
}
