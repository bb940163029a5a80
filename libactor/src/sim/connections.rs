//! Connections of a simulation: order, silence, breaks and links.

use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::config::between;
use super::process::{Body, Delivery, Direction, Envelope};
use super::simulation::{Event, Simulation};
use crate::actor::LinkEnd;
use crate::{Pid, Time};

impl<M: Clone + Debug + 'static> Simulation<M> {
    /// Sends a packet on the connection from one process to another, and dials it if there is none.
    pub(super) fn transmit(&mut self, from: SocketAddr, to: SocketAddr, body: Body<M>) {
        let Some(epoch) = self.connect(from, to) else { return };
        let direction = Direction::forward(from, to);
        let hostile = self.network.message_faults;
        let harmed = matches!(body, Body::Message { .. }) && from.ip() != to.ip();
        if harmed && self.random.chance(hostile.drop_thousandths) {
            return;
        }
        if harmed && self.random.chance(hostile.duplicate_thousandths) {
            self.enqueue(direction, epoch, body.clone());
        }
        if harmed && self.random.chance(hostile.reorder_thousandths) {
            let at = self.now + self.delay(from, to) * 3;
            self.at(at, Event::Stray { direction, epoch, body });
            return;
        }
        self.enqueue(direction, epoch, body);
    }

    /// Reports the exit of a link's target, on the connection on which the link was made.
    pub(super) fn notify(&mut self, watcher: Pid, target: Pid) {
        let dialer = watcher.address();
        let acceptor = target.address();
        if dialer == acceptor {
            return self.enqueue(Direction::backward(dialer, acceptor), 0, Body::Gone { watcher, target });
        }
        let epoch = self.processes.get(&acceptor).and_then(|process| process.accepted.get(&dialer));
        if let Some(epoch) = epoch.copied() {
            self.enqueue(Direction::backward(dialer, acceptor), epoch, Body::Gone { watcher, target });
        }
    }

    fn enqueue(&mut self, direction: Direction, epoch: u64, body: Body<M>) {
        let delayed = self.now + self.delay(direction.from(), direction.to());
        let pipe = self.pipes.entry(direction).or_default();
        pipe.packets.push_back((epoch, body));
        pipe.last = pipe.last.max(delayed);
        let at = pipe.last;
        self.at(at, Event::Arrive { direction });
    }

    fn delay(&mut self, from: SocketAddr, to: SocketAddr) -> Duration {
        let delay = if from.ip() == to.ip() { self.network.local_delay } else { self.network.delay };
        delay.draw(&mut self.random)
    }

    /// Returns the connection on which `from` sends. `None` if the sender has died.
    fn connect(&mut self, from: SocketAddr, to: SocketAddr) -> Option<u64> {
        let process = self.processes.get_mut(&from).filter(|process| process.alive)?;
        if from == to {
            return Some(0);
        }
        if let Some(open) = process.open(to) {
            return Some(open);
        }
        self.epoch += 1;
        let epoch = self.epoch;
        process.dialed.entry(to).or_default().open = Some(epoch);
        if self.silent_since(from, to).is_some() {
            let at = self.now + self.network.connect_timeout;
            self.at(at, Event::Silence { at: from, peer: to, epoch, since: self.now });
        }
        Some(epoch)
    }

    /// Returns the time since which a dialing process gets no responses from a peer, because one direction is
    /// blocked or the peer is stopped.
    fn silent_since(&self, dialer: SocketAddr, acceptor: SocketAddr) -> Option<Time> {
        let question = self.is_blocked(dialer.ip(), acceptor.ip());
        let answer = self.is_blocked(acceptor.ip(), dialer.ip());
        let paused = self.processes.get(&acceptor).and_then(|process| process.paused);
        [question, answer, paused].into_iter().flatten().min()
    }

    fn is_blocked(&self, from: IpAddr, to: IpAddr) -> Option<Time> {
        if from == to {
            return None;
        }
        let block = self.blocks.get(&(from, to)).copied();
        let powered_off = [self.powered_off.get(&from), self.powered_off.get(&to)];
        powered_off.into_iter().flatten().copied().chain(block).min()
    }

    /// Handles a packet that arrives, or lets it wait at a block.
    pub(super) fn arrive(&mut self, direction: Direction) {
        let Some(pipe) = self.pipes.get(&direction) else { return };
        let Some(&(epoch, _)) = pipe.packets.front() else { return };
        let from = direction.from();
        let to = direction.to();
        let accepted = self.processes.get(&to).and_then(|process| process.accepted.get(&from));
        let known = direction.backward || accepted == Some(&epoch);
        let handshake = (!known).then(|| self.is_blocked(to.ip(), from.ip())).flatten();
        let blocked = self.is_blocked(from.ip(), to.ip()).or(handshake).is_some();
        let pipe = self.pipes.get_mut(&direction).expect("every arrival has a pipe");
        if blocked {
            pipe.stalled += 1;
            return;
        }
        let (epoch, body) = pipe.packets.pop_front().expect("every arrival has a packet");
        self.receive(direction, epoch, body);
    }

    /// Continues the delivery of packets that waited at a block.
    pub(super) fn flush_stalled(&mut self) {
        let ways: Vec<Direction> =
            self.pipes.iter().filter(|(_, pipe)| pipe.stalled > 0).map(|(direction, _)| *direction).collect();
        for direction in ways {
            let from = direction.from();
            let to = direction.to();
            if self.is_blocked(from.ip(), to.ip()).is_some() {
                continue;
            }
            let stalled = self.pipes.get_mut(&direction).map_or(0, |pipe| std::mem::take(&mut pipe.stalled));
            for _ in 0..stalled {
                let delayed = self.now + self.delay(from, to);
                self.at(delayed, Event::Arrive { direction });
            }
        }
    }

    pub(super) fn receive(&mut self, direction: Direction, epoch: u64, body: Body<M>) {
        if direction.dialer != direction.acceptor
            && !(if direction.backward {
                self.awaits(direction, epoch)
            } else {
                self.accepts(direction, epoch)
            })
        {
            return;
        }
        match body {
            Body::Message { from, to, message } => self.post(&to, Envelope::Message { from, message }),
            Body::Link { watcher, target } => self.linked(watcher, target),
            Body::Unlink { watcher, target } => {
                if let Some(process) = self.processes.get_mut(&direction.to()) {
                    process.watchers.remove(&(target, watcher));
                }
            }
            Body::Gone { watcher, target } => self.report_exited(&watcher, &target, LinkEnd::Exited),
            Body::Close(end) if direction.backward => {
                self.close_dialed(direction.dialer, direction.acceptor, epoch, false, end)
            }
            Body::Close(end) => {
                if let Some(process) = self.processes.get_mut(&direction.acceptor) {
                    process.accepted.remove(&direction.dialer);
                    process.watchers.retain(|(_, watcher)| watcher.address() != direction.dialer);
                }
                if self.network.shared_fate {
                    self.close_open(direction.acceptor, direction.dialer, end);
                }
            }
        }
    }

    /// Whether the dialing process still considers the connection open on which a response arrives.
    fn awaits(&self, direction: Direction, epoch: u64) -> bool {
        self.processes
            .get(&direction.dialer)
            .is_some_and(|process| process.open(direction.acceptor) == Some(epoch))
    }

    /// Whether a process accepts packets of a connection: it must be the newest of its peer, and dialed to
    /// this incarnation. Otherwise, the peer is notified.
    fn accepts(&mut self, direction: Direction, epoch: u64) -> bool {
        let mut end = LinkEnd::Exited;
        let process = self.processes.get_mut(&direction.acceptor).filter(|process| process.alive);
        if let Some(process) = &process
            && epoch > process.first_valid_connection
            && process.closed.get(&direction.dialer).is_some_and(|closed| *closed >= epoch)
        {
            // This process has closed the connection because its peer did not respond.
            end = LinkEnd::Unresponsive;
        }
        if let Some(process) = process
            && epoch > process.first_valid_connection
            && process.closed.get(&direction.dialer).is_none_or(|closed| *closed < epoch)
        {
            let newest = process.accepted.get(&direction.dialer).copied();
            if newest == Some(epoch) {
                return true;
            }
            if newest.is_none_or(|newest| newest < epoch) {
                if self.network.shared_fate {
                    self.close_former(direction, newest.is_some());
                }
                let process = self.processes.get_mut(&direction.acceptor).expect("the process is running");
                process.watchers.retain(|(_, watcher)| watcher.address() != direction.dialer);
                process.accepted.insert(direction.dialer, epoch);
                return true;
            }
        }
        if self.is_blocked(direction.acceptor.ip(), direction.dialer.ip()).is_none() {
            let at = self.now + self.delay(direction.acceptor, direction.dialer);
            self.at(at, Event::Reset { at: direction.dialer, peer: direction.acceptor, epoch, end });
        }
        false
    }

    /// Handles a new connection from a peer: what was dialed to the peer before the former connection broke,
    /// or to a former incarnation, is closed.
    fn close_former(&mut self, direction: Direction, dialed_before: bool) {
        let floor = self.processes.get(&direction.dialer).map_or(0, |process| process.first_valid_connection);
        let open = self.processes.get(&direction.acceptor).and_then(|process| process.open(direction.dialer));
        if open.is_some_and(|open| dialed_before || open <= floor) {
            self.close_open(direction.acceptor, direction.dialer, LinkEnd::Exited);
        }
    }

    /// Closes the connection to a peer, if there is one.
    fn close_open(&mut self, at: SocketAddr, peer: SocketAddr, end: LinkEnd) {
        let open = self.processes.get(&at).and_then(|process| process.open(peer));
        if let Some(epoch) = open {
            self.close_dialed(at, peer, epoch, true, end);
        }
    }

    /// Closes a dialed connection and reports the exits of all targets that were linked on it. With `tell`,
    /// the other side is notified after the packets in transit, some of which are lost.
    pub(super) fn close_dialed(
        &mut self,
        at: SocketAddr,
        peer: SocketAddr,
        epoch: u64,
        tell: bool,
        end: LinkEnd,
    ) {
        let Some(process) = self.processes.get_mut(&at) else { return };
        let Some(dialed) = process.dialed.get_mut(&peer).filter(|dialed| dialed.open == Some(epoch)) else {
            return;
        };
        dialed.open = None;
        let accepted = self.network.shared_fate.then(|| process.accepted.remove(&peer)).flatten();
        if let Some(accepted) = accepted {
            process.closed.insert(peer, accepted);
            process.watchers.retain(|(_, watcher)| watcher.address() != peer);
        }
        let lost: Vec<(Pid, Pid)> =
            process.links.iter().filter(|(_, target)| target.address() == peer).cloned().collect();
        self.trace.record(self.now, format_args!("{at} closes connection {epoch} to {peer}"));
        if tell {
            self.close_pipe(Direction::forward(at, peer), epoch, true, end);
        }
        if let Some(accepted) = accepted {
            self.close_pipe(Direction::backward(peer, at), accepted, false, end);
        }
        for (watcher, target) in lost {
            self.report_exited(&watcher, &target, end);
        }
    }

    /// Ends the packets that one side sends on a connection. With `harsh`, a random part at the end is lost.
    pub(super) fn close_pipe(&mut self, direction: Direction, epoch: u64, killed: bool, end: LinkEnd) {
        if killed && let Some(pipe) = self.pipes.get_mut(&direction) {
            let waiting = pipe.packets.iter().filter(|(number, _)| *number == epoch).count();
            let mut kept = self.random.below(waiting as u64 + 1);
            for (number, body) in &mut pipe.packets {
                if *number == epoch {
                    // The first lost packet is replaced by the end of the connection, so that each arrival
                    // still has a packet.
                    if kept == 0 {
                        *body = Body::Close(end);
                    }
                    kept = kept.saturating_sub(1);
                }
            }
        }
        self.enqueue(direction, epoch, Body::Close(end));
    }

    pub(super) fn check_silence(&mut self, at: SocketAddr, peer: SocketAddr, epoch: u64, since: Time) {
        let Some(process) = self.processes.get(&at) else { return };
        if process.open(peer) != Some(epoch) || process.paused.is_some() {
            return;
        }
        if self.silent_since(at, peer).is_some_and(|from| from <= since) {
            self.close_dialed(at, peer, epoch, true, LinkEnd::Unresponsive);
        }
    }

    /// Starts the silence timeouts of all connections that a new block affects.
    pub(super) fn block(&mut self, from: IpAddr, to: IpAddr) {
        if self.blocks.contains_key(&(from, to)) {
            return;
        }
        self.blocks.insert((from, to), self.now);
        let parted = |a: IpAddr, b: IpAddr| (a, b) == (from, to) || (b, a) == (from, to);
        self.watch(|dialer, peer| parted(dialer.ip(), peer.ip()));
    }

    /// Schedules the silence timeouts of the dialing processes that `wanted` selects.
    pub(super) fn watch(&mut self, wanted: impl Fn(SocketAddr, SocketAddr) -> bool) {
        for (at, peer, _) in self.dialed(wanted) {
            self.watch_end(at, peer);
        }
    }

    /// Returns the open connections as dialing process, accepting process and number.
    pub(super) fn dialed(
        &self,
        wanted: impl Fn(SocketAddr, SocketAddr) -> bool,
    ) -> Vec<(SocketAddr, SocketAddr, u64)> {
        let ends = self.processes.iter().flat_map(|(at, process)| {
            process.dialed.iter().filter_map(|(peer, end)| Some((*at, *peer, end.open?)))
        });
        ends.filter(|(at, peer, _)| wanted(*at, *peer)).collect()
    }

    pub(super) fn watch_end(&mut self, at: SocketAddr, peer: SocketAddr) {
        let open = self.processes.get(&at).and_then(|process| process.open(peer));
        if let Some(epoch) = open
            && self.silent_since(at, peer).is_some()
        {
            let silence = self.network.silence_timeout;
            let jitter = between(&mut self.random, Duration::ZERO, silence / 4);
            let due = self.now + silence + jitter;
            self.at(due, Event::Silence { at, peer, epoch, since: self.now });
        }
    }

    /// Puts a delivery into the mailbox of an actor. Has no effect if the actor does not exist.
    fn post(&mut self, to: &Pid, envelope: Envelope<M>) {
        let slot = self.processes.get(&to.address()).and_then(|process| process.actors.get(to));
        if let Some(incarnation) = slot.map(|slot| slot.incarnation) {
            self.deliveries.push_back(Delivery { to: to.clone(), incarnation, envelope });
        }
    }

    pub(super) fn link(&mut self, me: &Pid, target: Pid) {
        let Some(process) = self.processes.get_mut(&me.address()).filter(|process| process.alive) else {
            return;
        };
        if process.links.insert((me.clone(), target.clone())) {
            let to = target.address();
            self.transmit(me.address(), to, Body::Link { watcher: me.clone(), target });
        }
    }

    /// Removes a link, and its notification if that is already in the mailbox.
    pub(super) fn unlink(&mut self, me: &Pid, target: &Pid) {
        let Some(process) = self.processes.get_mut(&me.address()) else { return };
        let stays = |deliveries: &Delivery<M>| {
            deliveries.to != *me
                || !matches!(&deliveries.envelope, Envelope::Exited { pid, .. } if pid == target)
        };
        process.inbox.retain(stays);
        self.deliveries.retain(stays);
        if process.links.remove(&(me.clone(), target.clone())) && process.open(target.address()).is_some() {
            let body = Body::Unlink { watcher: me.clone(), target: target.clone() };
            self.transmit(me.address(), target.address(), body);
        }
    }

    /// Adds a link to an actor of this process, or reports that the actor does not exist.
    fn linked(&mut self, watcher: Pid, target: Pid) {
        let Some(process) = self.processes.get_mut(&target.address()) else { return };
        if process.actors.contains_key(&target) {
            process.watchers.insert((target, watcher));
        } else {
            self.notify(watcher, target);
        }
    }

    /// Reports the exit of a link's target, once.
    fn report_exited(&mut self, watcher: &Pid, target: &Pid, end: LinkEnd) {
        let Some(process) = self.processes.get_mut(&watcher.address()) else { return };
        if process.links.remove(&(watcher.clone(), target.clone())) {
            self.post(watcher, Envelope::Exited { pid: target.clone(), end });
        }
    }
}
