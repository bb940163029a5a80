//! `network/localhost`: gives each team its own `localhost` in the network of the host.
//!
//! Two eBPF programs on the cgroup of a container do that, and stay attached while no agent runs. The first one labels
//! each packet for a loopback address with the sender's team. The second one drops the packets with another team's label.
//! Packets without a label pass, so daemons, people on the host and their SSH tunnels reach every task.
//!
//! The label is the packet's priority, which no firewall of the host interprets, and which the loopback retains.
//!
//! The team `default` belongs to the administrators, and sends no labels. Its servers that listen on all addresses, such
//! as the ingress, also serve all teams on `localhost`.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;

use nix::libc;
use protocol::TeamName;
use serde_json::Value;

use super::bpf::{self, Hook, Instruction};
use crate::host::context::During;
use crate::image::Digest;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::LaunchPlan;

/// Offsets in `struct __sk_buff` and `struct bpf_sock`. Source: `linux/bpf.h`.
const PACKET_PROTOCOL: i16 = 16;
const PACKET_PRIORITY: i16 = 32;
const PACKET_INTERFACE: i16 = 40;
const PACKET_SOCKET: i16 = 168;
const SOCKET_ADDRESS: i16 = 24;
const SOCKET_STATE: i16 = 72;
/// The helper `bpf_skb_load_bytes`.
const LOAD_BYTES: i32 = 26;
/// The states of a socket that accepts new peers: `TCP_LISTEN`, and `TCP_CLOSE` for UDP.
const LISTENING: i32 = 10;
const UNCONNECTED: i32 = 7;
/// The index of the loopback interface in every network namespace.
const LOOPBACK_INTERFACE: i32 = 1;
/// Debian resolves the host's own name to this address, so clients use it for the ports that are open to everybody.
const ADDRESS_OF_HOST_NAME: [u8; 4] = [127, 0, 1, 1];
/// Offsets of the destination in the headers of IPv4 and IPv6.
const IPV4_DESTINATION: i32 = 16;
const IPV6_DESTINATION: i32 = 24;

/// Operation codes. The comparisons use the lower 32 bits, except for [`IF_WHOLE_DIFFERS`] and [`IF_WHOLE_EQUALS`].
const SET: u8 = 0xb7;
const COPY: u8 = 0xbf;
const ADD: u8 = 0x07;
const LOAD_BYTE: u8 = 0x71;
const LOAD_WORD: u8 = 0x61;
const LOAD_WHOLE: u8 = 0x79;
const STORE_WORD: u8 = 0x63;
const IF_EQUALS: u8 = 0x16;
const IF_DIFFERS: u8 = 0x56;
const IF_NOT_NEGATIVE: u8 = 0x76;
const IF_WHOLE_EQUALS: u8 = 0x15;
const IF_WHOLE_DIFFERS: u8 = 0x55;
const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;
/// The register with the end of the stack.
const STACK: u8 = 10;

/// A part of a program, which can end early by letting the packet pass.
#[derive(Clone, Copy)]
enum PacketStep {
    Run(Instruction),
    /// Lets the packet pass if this comparison of a register with a number holds.
    PassIf {
        code: u8,
        register: u8,
        value: i32,
    },
}

const fn run(code: u8, target: u8, source: u8, offset: i16, value: i32) -> PacketStep {
    PacketStep::Run(Instruction::new(code, target, source, offset, value))
}

const fn pass_if(code: u8, register: u8, value: i32) -> PacketStep {
    PacketStep::PassIf { code, register, value }
}

const DROP: [PacketStep; 2] = [run(SET, 0, 0, 0, 0), run(EXIT, 0, 0, 0, 0)];

/// Returns a program that has the packet in r6, and runs the steps if the packet is on the loopback interface.
fn assemble(steps: &[PacketStep]) -> Vec<Instruction> {
    let start = [
        run(COPY, 6, 1, 0, 0),
        run(LOAD_WORD, 2, 6, PACKET_INTERFACE, 0),
        pass_if(IF_DIFFERS, 2, LOOPBACK_INTERFACE),
    ];
    let all = [&start, steps].concat();
    let encode = |(index, step): (usize, &PacketStep)| match *step {
        PacketStep::Run(instruction) => instruction,
        PacketStep::PassIf { code, register, value } => {
            Instruction::new(code, register, 0, (all.len() - index - 1) as i16, value)
        }
    };
    let pass = [Instruction::new(SET, 0, 0, 0, 1), Instruction::new(EXIT, 0, 0, 0, 0)];
    all.iter().enumerate().map(encode).chain(pass).collect()
}

/// Returns the priority that stands for a team. Labels are negative, and no process can set such a priority without a
/// capability.
fn label(team: &TeamName) -> i32 {
    (Digest::of(team.as_str()).number() as u32).cast_signed() | i32::MIN
}

/// Returns the program that labels the packets for 127.0.0.0/8 and `::1`.
fn labeler(team: &TeamName) -> Vec<Instruction> {
    let ipv4 = i32::from((libc::ETH_P_IP as u16).to_be());
    assemble(&[
        run(LOAD_WORD, 7, 6, PACKET_PROTOCOL, 0),
        // Copy eight bytes of the destination to the stack. A packet of IPv4 has at least four more after it.
        run(SET, 2, 0, 0, IPV4_DESTINATION),
        run(IF_EQUALS, 7, 0, 1, ipv4),
        run(SET, 2, 0, 0, IPV6_DESTINATION),
        run(COPY, 1, 6, 0, 0),
        run(COPY, 3, STACK, 0, 0),
        run(ADD, 3, 0, 0, -8),
        run(SET, 4, 0, 0, 8),
        run(CALL, 0, 0, 0, LOAD_BYTES),
        // r2 is zero for a loopback address. No other address of IPv6 starts with eight zeros.
        run(LOAD_WHOLE, 2, STACK, -8, 0),
        run(IF_DIFFERS, 7, 0, 4, ipv4),
        run(LOAD_WORD, 2, STACK, -8, 0),
        pass_if(IF_EQUALS, 2, i32::from_ne_bytes(ADDRESS_OF_HOST_NAME)),
        run(LOAD_BYTE, 2, STACK, -8, 0),
        run(ADD, 2, 0, 0, -127),
        pass_if(IF_WHOLE_DIFFERS, 2, 0),
        run(SET, 2, 0, 0, label(team)),
        run(STORE_WORD, 6, 2, PACKET_PRIORITY, 0),
    ])
}

/// Returns the program that drops the packets with which other teams would start to talk to a socket.
fn filter(team: &TeamName) -> Vec<Instruction> {
    let mut steps = vec![
        run(LOAD_WORD, 2, 6, PACKET_PRIORITY, 0),
        pass_if(IF_NOT_NEGATIVE, 2, 0),
        pass_if(IF_EQUALS, 2, label(team)),
        run(LOAD_WHOLE, 1, 6, PACKET_SOCKET, 0),
        pass_if(IF_WHOLE_EQUALS, 1, 0),
        // The replies on a permitted connection go to 127.0.0.1, and have a label too.
        run(LOAD_WORD, 2, 1, SOCKET_STATE, 0),
        run(IF_EQUALS, 2, 0, 1, LISTENING),
        pass_if(IF_DIFFERS, 2, UNCONNECTED),
    ];
    if team.is_default() {
        // This field is zero only for a socket on all addresses, also with IPv6.
        steps.extend([run(LOAD_WORD, 2, 1, SOCKET_ADDRESS, 0), pass_if(IF_EQUALS, 2, 0)]);
    }
    steps.extend(DROP);
    assemble(&steps)
}

fn programs(team: &TeamName) -> impl Iterator<Item = (Hook, Vec<Instruction>)> {
    let labeler = (!team.is_default()).then(|| (Hook::Send, labeler(team)));
    labeler.into_iter().chain([(Hook::Receive, filter(team))])
}

/// Attaches the programs to each container.
pub struct LocalhostIsolator {
    cgroups: PathBuf,
}

impl LocalhostIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The containers have no cgroups of version 2, or the kernel rejects the programs.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = context.process_cgroups.clone().ok_or(UnsupportedError::NoProcessCgroups)?;
        let team = TeamName::default();
        bpf::load(Hook::Send, &labeler(&team))
            .and_then(|_| bpf::load(Hook::Receive, &filter(&team)))
            .during("the kernel rejects eBPF programs for packets")?;
        Ok(Arc::new(Self { cgroups }))
    }

    fn attach(&self, container: &NewContainer<'_>) -> io::Result<()> {
        let cgroup = File::open(self.cgroups.join(container.spec.container_id.as_str()))?;
        programs(&container.spec.team).try_for_each(|(hook, program)| {
            bpf::replace(cgroup.as_fd(), hook, bpf::load(hook, &program)?.as_fd())
        })
    }
}

impl Isolator for LocalhostIsolator {
    fn prepare(&self, container: &NewContainer<'_>, _plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        self.attach(container)
            .during("cannot separate the container's localhost from that of other teams")?;
        Ok(Value::Null)
    }
}
