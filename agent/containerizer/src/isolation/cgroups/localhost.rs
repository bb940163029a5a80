//! `network/localhost`: keeps the tasks of teams from each other's unpublished ports in the network of a host.
//!
//! eBPF programs on the cgroup of a container do that, and stay attached while no agent runs. Some give packets the
//! [label](super::packets) of the sender's team, and the others drop the packets with another team's label. Packets without
//! a label pass, so daemons, people and their SSH tunnels reach every task.
//!
//! | address of the server | open to other teams |
//! |---|---|
//! | 127.0.0.0/8 and `::1` | nothing |
//! | other addresses of the host | the ports that the agent gives to tasks, except that of a gang's coordinator |
//!
//! The team `default` belongs to the administrators, and sends no labels. Its servers are open to all teams on the other
//! addresses. Those that listen on all addresses, such as the ingress, also serve all teams on `localhost`.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;

use nix::libc;
use protocol::{Ranges, TeamName};
use serde_json::Value;

use super::bpf::{self, Hook, Instruction};
use super::packets::{
    ADD, AND, CALL, COPY, IF_AT_MOST, IF_BELOW, IF_DIFFERS, IF_EQUALS, IF_NOT_NEGATIVE, IF_WHOLE_DIFFERS,
    LOAD_BYTE, LOAD_WHOLE, LOAD_WORD, ONLY_LOOPBACK, ONLY_SERVERS, OPTION_BYTES, OPTION_START, OR,
    PACKET_LOCAL_PORT, PACKET_PRIORITY, PacketStep, READ_PACKET, SET, STACK, STORE_NUMBER, STORE_WORD,
    UNCONNECTED, assemble, drop_if, label, pass_if, read_last_option, run,
};
use crate::host::context::During;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::LaunchPlan;

/// Offsets in `struct __sk_buff` and `struct bpf_sock`. Source: `linux/bpf.h`.
const PACKET_PROTOCOL: i16 = 16;
const SOCKET_ADDRESS: i16 = 24;
/// Debian resolves the host's own name to this address, so clients use it for the ports that are open to everybody.
const ADDRESS_OF_HOST_NAME: [u8; 4] = [127, 0, 1, 1];
/// Offsets of the destination in the headers of IPv4 and IPv6.
const IPV4_DESTINATION: i32 = 16;
const IPV6_DESTINATION: i32 = 24;
/// No task of a team can listen on a lower port. Connections to those get no option, so few that leave the cluster have one.
const FIRST_UNPRIVILEGED_PORT: i32 = 1024;

/// Continues only for a packet to 127.0.0.0/8 or `::1`.
fn only_to_localhost() -> Vec<PacketStep> {
    let ipv4 = i32::from((libc::ETH_P_IP as u16).to_be());
    // A packet of IPv4 has at least four more bytes after its destination.
    let find = [
        run(LOAD_WORD, 9, 6, PACKET_PROTOCOL, 0),
        run(SET, 2, 0, 0, IPV4_DESTINATION),
        run(IF_EQUALS, 9, 0, 1, ipv4),
        run(SET, 2, 0, 0, IPV6_DESTINATION),
    ];
    let compare = [
        // r2 is zero for a loopback address. No other address of IPv6 starts with eight zeros.
        run(LOAD_WHOLE, 2, STACK, -8, 0),
        run(IF_DIFFERS, 9, 0, 4, ipv4),
        run(LOAD_WORD, 2, STACK, -8, 0),
        pass_if(IF_EQUALS, 2, i32::from_ne_bytes(ADDRESS_OF_HOST_NAME)),
        run(LOAD_BYTE, 2, STACK, -8, 0),
        run(ADD, 2, 0, 0, -127),
        pass_if(IF_WHOLE_DIFFERS, 2, 0),
    ];
    [&find[..], &READ_PACKET, &compare].concat()
}

/// Continues only if the container's own socket has none of these ports.
fn only_other_ports(ports: &Ranges) -> Vec<PacketStep> {
    let mut steps = vec![run(LOAD_WORD, 2, 6, PACKET_LOCAL_PORT, 0)];
    for (first, last) in ports.intersection(&Ranges::from_iter([(1, u64::from(u16::MAX))])).iter() {
        steps.extend([run(IF_BELOW, 2, 0, 1, first as i32), pass_if(IF_AT_MOST, 2, last as i32)]);
    }
    steps
}

/// Returns the program that adds the option with a label to the first packet of each TCP connection.
fn option_writer(team: &TeamName) -> Vec<Instruction> {
    // Source: `struct bpf_sock_ops`, its operations and its helpers in `linux/bpf.h`.
    const REMOTE_PORT: i16 = 64;
    const CALLBACKS: i16 = 84;
    const WRITES_OPTIONS: i32 = 1 << 6;
    const ON_CONNECT: i32 = 3;
    const ON_ESTABLISHED: i32 = 4;
    const ON_MEASURE: i32 = 14;
    const ON_WRITE: i32 = 15;
    const SET_CALLBACKS: i32 = 59;
    const STORE_OPTION: i32 = 143;
    const RESERVE_OPTION: i32 = 144;
    const FROM_BIG_ENDIAN: u8 = 0xdc;
    let on = |event, arguments: &[PacketStep], helper| {
        let skip = run(IF_DIFFERS, 7, 0, arguments.len() as i16 + 2, event);
        [&[skip], arguments, &[run(COPY, 1, 6, 0, 0), run(CALL, 0, 0, 0, helper)]].concat()
    };
    let callbacks = run(LOAD_WORD, 2, 6, CALLBACKS, 0);
    let option = [
        run(STORE_NUMBER, STACK, 0, -8, OPTION_START),
        run(STORE_NUMBER, STACK, 0, -4, label(team)),
        run(COPY, 2, STACK, 0, 0),
        run(ADD, 2, 0, 0, -8),
        run(SET, 3, 0, 0, OPTION_BYTES),
        run(SET, 4, 0, 0, 0),
    ];
    assemble(&[
        &[
            run(LOAD_WORD, 2, 6, REMOTE_PORT, 0),
            run(FROM_BIG_ENDIAN, 2, 0, 0, 32),
            pass_if(IF_BELOW, 2, FIRST_UNPRIVILEGED_PORT),
            run(LOAD_WORD, 7, 6, 0, 0),
        ],
        &on(ON_CONNECT, &[callbacks, run(OR, 2, 0, 0, WRITES_OPTIONS)], SET_CALLBACKS),
        &on(ON_ESTABLISHED, &[callbacks, run(AND, 2, 0, 0, !WRITES_OPTIONS)], SET_CALLBACKS),
        &on(ON_MEASURE, &[run(SET, 2, 0, 0, OPTION_BYTES), run(SET, 3, 0, 0, 0)], RESERVE_OPTION),
        &on(ON_WRITE, &option, STORE_OPTION),
    ])
}

/// A program with its place.
struct TeamProgram {
    name: &'static str,
    hook: Hook,
    code: Vec<Instruction>,
}

impl TeamProgram {
    fn load(&self) -> io::Result<OwnedFd> {
        bpf::load_as(self.name, self.hook, &self.code)
    }
}

/// Returns the programs of a container. `published` is absent if it has a network of its own, whose rules separate the teams.
fn programs(team: &TeamName, published: Option<&Ranges>) -> Vec<TeamProgram> {
    let program = |name, hook, parts: &[&[PacketStep]]| TeamProgram { name, hook, code: assemble(parts) };
    let set_label = [run(SET, 2, 0, 0, label(team)), run(STORE_WORD, 6, 2, PACKET_PRIORITY, 0)];
    // The replies on a permitted connection have a label too, so the filters concern only servers.
    let drop_foreign = [
        run(LOAD_WORD, 2, 6, PACKET_PRIORITY, 0),
        pass_if(IF_NOT_NEGATIVE, 2, 0),
        drop_if(IF_DIFFERS, 2, label(team)),
    ];
    let to_localhost = only_to_localhost();
    if team.is_default() {
        // This field is zero only for a socket on all addresses, also with IPv6.
        let only_bound = [run(LOAD_WORD, 2, 8, SOCKET_ADDRESS, 0), pass_if(IF_EQUALS, 2, 0)];
        let parts: [&[PacketStep]; 5] =
            [&ONLY_LOOPBACK, &ONLY_SERVERS, &only_bound, &to_localhost, &drop_foreign];
        return vec![program("meseta_local", Hook::Receive, &parts)];
    }
    let mut all = vec![
        TeamProgram { name: "meseta_option", hook: Hook::TcpEvent, code: option_writer(team) },
        program("meseta_local", Hook::Send, &[&ONLY_LOOPBACK, &to_localhost, &set_label]),
        program(
            "meseta_local",
            Hook::Receive,
            &[&ONLY_LOOPBACK, &ONLY_SERVERS, &to_localhost, &drop_foreign],
        ),
    ];
    let Some(published) = published else { return all };
    let unpublished = only_other_ports(published);
    let drop_foreign_option = [pass_if(IF_DIFFERS, 2, OPTION_START), drop_if(IF_DIFFERS, 3, label(team))];
    let only_tcp = [pass_if(IF_EQUALS, 7, UNCONNECTED)];
    all.extend([
        // A client of UDP looks like a server, so the replies from a published port must have no label.
        program("meseta_host", Hook::Send, &[&ONLY_LOOPBACK, &unpublished, &set_label]),
        program("meseta_host", Hook::Receive, &[&ONLY_LOOPBACK, &ONLY_SERVERS, &unpublished, &drop_foreign]),
        program(
            "meseta_option",
            Hook::Receive,
            &[&ONLY_SERVERS, &only_tcp, &unpublished, &read_last_option(), &drop_foreign_option],
        ),
    ]);
    all
}

/// Attaches the programs to each container.
pub struct LocalhostIsolator {
    cgroups: PathBuf,
    /// The ports that the agent gives to tasks. A job has published such a port, and no other task can bind it.
    offered: Ranges,
}

impl LocalhostIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The containers have no cgroups of version 2, or the kernel rejects the programs.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = context.process_cgroups.clone().ok_or(UnsupportedError::NoProcessCgroups)?;
        let offered = context.settings.ports.offered.clone();
        let team = "team".parse().expect("the name of a team can have letters");
        for program in programs(&team, Some(&offered)) {
            program.load().during("the kernel rejects eBPF programs for packets")?;
        }
        Ok(Arc::new(Self { cgroups, offered }))
    }

    fn attach(&self, container: &NewContainer<'_>) -> io::Result<()> {
        let spec = container.spec;
        let cgroup = File::open(self.cgroups.join(spec.container_id.as_str()))?;
        let mut published = self.offered.clone();
        published.subtract(
            &spec.needs.coordinator_port.map(|port| (port.into(), port.into())).into_iter().collect(),
        );
        for program in programs(&spec.team, container.shares_network.then_some(&published)) {
            bpf::replace(cgroup.as_fd(), program.hook, program.load()?.as_fd())?;
        }
        Ok(())
    }
}

impl Isolator for LocalhostIsolator {
    fn prepare(&self, container: &NewContainer<'_>, _plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        self.attach(container).during("cannot separate the container's ports from those of other teams")?;
        Ok(Value::Null)
    }
}
