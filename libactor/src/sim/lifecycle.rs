//! Start, end, suspension and restart of processes.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::config::between;
use super::faults::incarnation;
use super::host::UNKNOWN_STATUS;
use super::process::{ActorSlot, Delivery, Direction, Envelope, Parent, Process, shift};
use super::simulation::{Event, SimEvent, Simulation};
use super::{Host, MessageFaults};
use crate::Pid;
use crate::actor::LinkEnd;

impl<M: Clone + Debug + 'static> Simulation<M> {
    pub(super) fn start_incarnation(&mut self, pid: &Pid) {
        let place = self.factories.range(..pid).count() as u64;
        let now = shift(self.now, self.clock_offset(pid.address().ip()));
        let boot = self.reboots.get(&pid.address().ip()).copied().unwrap_or(0);
        let added = self.factories.get_mut(pid).expect("only added hosts can restart");
        let host = (added.factory)(incarnation(self.seed, place, added.incarnations, now, boot));
        added.incarnations += 1;
        self.install(pid, host, None);
    }

    pub(super) fn install(&mut self, pid: &Pid, host: Box<dyn Host<Message = M>>, parent: Option<Parent>) {
        let epoch = self.epoch;
        let ahead = self.clock_offset(pid.address().ip());
        let process =
            self.processes.entry(pid.address()).or_insert_with(|| Process::new(epoch, ahead, parent.clone()));
        if !process.alive {
            *process = Process::new(epoch, ahead, parent);
        }
        self.start_actor(pid, host);
    }

    /// Starts an incarnation of an actor in its running process.
    fn start_actor(&mut self, pid: &Pid, host: Box<dyn Host<Message = M>>) {
        let incarnation = self.next_incarnation;
        self.next_incarnation += 1;
        let process = self.processes.get_mut(&pid.address()).expect("the process is running");
        process.actors.insert(pid.clone(), ActorSlot { incarnation, host, tick_at: None, idle_ticks: 0 });
        self.deliveries.push_back(Delivery { to: pid.clone(), incarnation, envelope: Envelope::Start });
    }

    /// Returns the offset of a machine's clock from the simulated time, for processes that start now.
    fn clock_offset(&self, machine: IpAddr) -> i64 {
        self.clocks.get(&machine).copied().unwrap_or(0)
    }

    /// Makes a host the parent of a process, which may have ended.
    pub(super) fn adopt(&mut self, parent: Parent) {
        match self.processes.get_mut(&parent.child.address()).filter(|process| process.alive) {
            Some(process) => process.parent = Some(parent),
            None => {
                let envelope = Envelope::Child { pid: parent.child, status: UNKNOWN_STATUS };
                let at = self.now + self.network.local_delay.draw(&mut self.random);
                self.at(
                    at,
                    Event::Deliver(Delivery { to: parent.pid, incarnation: parent.incarnation, envelope }),
                );
            }
        }
    }

    /// Stops an actor. Its process ends only if it was the last actor in it.
    pub(super) fn stop(&mut self, me: &Pid) {
        let Some(process) = self.processes.get_mut(&me.address()) else { return };
        if process.actors.remove(me).is_none() {
            return;
        }
        process.links.retain(|(watcher, _)| watcher != me);
        if process.actors.is_empty() {
            self.end_process(me.address(), 0, false);
            return;
        }
        self.notify_watchers(me);
    }

    /// Ends an actor, and starts another incarnation of it in the same process.
    pub(super) fn restart_actor(&mut self, me: &Pid, host: Box<dyn Host<Message = M>>) {
        let Some(process) = self.processes.get_mut(&me.address()) else { return };
        if process.actors.remove(me).is_none() {
            return;
        }
        let links: Vec<Pid> =
            process.links.iter().filter(|(watcher, _)| watcher == me).map(|(_, pid)| pid.clone()).collect();
        for target in links {
            self.unlink(me, &target);
        }
        self.notify_watchers(me);
        self.trace.record(self.now, format_args!("{me} restarts"));
        self.start_actor(me, host);
    }

    /// Notifies actors that a linked actor has exited while its process continues.
    fn notify_watchers(&mut self, me: &Pid) {
        let Some(process) = self.processes.get_mut(&me.address()) else { return };
        let watchers: Vec<(Pid, Pid)> =
            process.watchers.iter().filter(|(target, _)| target == me).cloned().collect();
        process.watchers.retain(|(target, _)| target != me);
        for (target, watcher) in watchers {
            self.notify(watcher, target);
        }
    }

    /// Ends a process. With `harsh`, it was killed, so a part of its last messages is lost.
    pub(super) fn end_process(&mut self, address: SocketAddr, status: i32, killed: bool) {
        let Some(process) = self.processes.get_mut(&address) else { return };
        if !process.alive {
            return;
        }
        process.alive = false;
        process.paused = None;
        process.actors.clear();
        process.inbox.clear();
        process.links.clear();
        process.watchers.clear();
        let parent = process.parent.take();
        let dialed = std::mem::take(&mut process.dialed);
        let accepted = std::mem::take(&mut process.accepted);
        for (peer, epoch) in dialed.into_iter().filter_map(|(peer, end)| Some((peer, end.open?))) {
            self.close_pipe(Direction::forward(address, peer), epoch, killed, LinkEnd::Exited);
        }
        for (peer, epoch) in accepted {
            self.close_pipe(Direction::backward(peer, address), epoch, killed, LinkEnd::Exited);
        }
        self.trace.record(self.now, format_args!("process {address} ends, status {status}"));
        self.notify_observers(&SimEvent::Ended { process: address });
        if let Some(Parent { pid: to, incarnation, child: pid }) = parent {
            self.processes.remove(&address);
            let at = self.now + self.network.local_delay.draw(&mut self.random);
            self.at(
                at,
                Event::Deliver(Delivery { to, incarnation, envelope: Envelope::Child { pid, status } }),
            );
        }
    }

    pub(super) fn restart(&mut self, address: SocketAddr) {
        let alive = self.processes.get(&address).is_some_and(|process| process.alive);
        if alive || self.powered_off.contains_key(&address.ip()) {
            return;
        }
        let pids: Vec<Pid> = self.factories.keys().filter(|pid| pid.address() == address).cloned().collect();
        for pid in pids {
            self.start_incarnation(&pid);
        }
    }

    pub(super) fn pause(&mut self, address: SocketAddr) {
        let now = self.now;
        if let Some(process) = self.processes.get_mut(&address).filter(|process| process.alive)
            && process.paused.is_none()
        {
            process.paused = Some(now);
            self.watch(|_, peer| peer == address);
        }
    }

    pub(super) fn resume(&mut self, address: SocketAddr) {
        let Some(process) = self.processes.get_mut(&address) else { return };
        let Some(since) = process.paused.take() else { return };
        let inbox = std::mem::take(&mut process.inbox);
        let pids: Vec<Pid> = process.actors.keys().cloned().collect();
        self.deliveries.extend(inbox);
        for pid in pids {
            self.plan_tick(&pid);
        }
        let stale = self.now.since(since) >= self.network.silence_timeout;
        for (_, peer, epoch) in self.dialed(|dialer, _| dialer == address) {
            // By its own clock, all peers were silent: it may conclude this before it reads their messages.
            if stale && self.random.chance(500) {
                self.close_dialed(address, peer, epoch, true, LinkEnd::Unresponsive);
            } else {
                self.watch_end(address, peer);
            }
        }
    }

    pub(super) fn power_off(&mut self, machine: IpAddr) {
        if self.powered_off.contains_key(&machine) {
            return;
        }
        let addresses: Vec<SocketAddr> =
            self.processes.keys().filter(|address| address.ip() == machine).copied().collect();
        for address in addresses {
            self.end_process(address, 137, true);
        }
        self.powered_off.insert(machine, self.now);
        *self.reboots.entry(machine).or_default() += 1;
        self.pipes.retain(|direction, _| direction.from().ip() != machine);
        self.watch(|_, peer| peer.ip() == machine);
    }

    pub(super) fn power_on(&mut self, machine: IpAddr) {
        if self.powered_off.remove(&machine).is_none() {
            return;
        }
        let addresses: BTreeSet<SocketAddr> =
            self.factories.keys().map(Pid::address).filter(|address| address.ip() == machine).collect();
        for address in addresses {
            self.restart(address);
        }
        self.flush_stalled();
        // Peers that have not noticed the pause learn of the broken connection by the response to their next
        // heartbeat.
        let silence = self.network.silence_timeout;
        for (at, peer, epoch) in self.dialed(|_, peer| peer.ip() == machine) {
            let due = self.now + between(&mut self.random, Duration::ZERO, silence / 3);
            self.at(due, Event::Reset { at, peer, epoch, end: LinkEnd::Exited });
        }
    }

    pub(super) fn heal_all(&mut self) {
        self.network.message_faults = MessageFaults::default();
        self.blocks.clear();
        for machine in self.powered_off.keys().copied().collect::<Vec<_>>() {
            self.power_on(machine);
        }
        let addresses: BTreeSet<SocketAddr> = self.factories.keys().map(Pid::address).collect();
        let paused: Vec<SocketAddr> = self.processes.keys().copied().collect();
        for address in paused {
            self.resume(address);
        }
        for address in addresses {
            self.restart(address);
        }
        self.flush_stalled();
    }
}
