//! The parts of the eBPF programs that pass or drop the packets of a cgroup's sockets.
//!
//! A program is a list of steps without loops. It has the packet in r6, and each part may overwrite r0 to r5.
//!
//! The sender's team travels in two kinds of *labels*. On the loopback interface, the label is the packet's priority, which
//! no firewall of the host interprets. The first packet of a TCP connection also has it in an option, which reaches other
//! hosts and passes through bridges and address translation.

use protocol::TeamName;

use super::bpf::Instruction;
use crate::image::Digest;

/// Offsets in `struct __sk_buff` and `struct bpf_sock`. Source: `linux/bpf.h`.
pub(super) const PACKET_PRIORITY: i16 = 32;
pub(super) const PACKET_LOCAL_PORT: i16 = 136;
const PACKET_INTERFACE: i16 = 40;
const PACKET_SOCKET: i16 = 168;
const SOCKET_STATE: i16 = 72;
/// The helper `bpf_skb_load_bytes`.
const LOAD_BYTES: i32 = 26;
/// The states of a socket that accepts new peers: `TCP_LISTEN`, and `TCP_CLOSE` for UDP.
const LISTENING: i32 = 10;
pub(super) const UNCONNECTED: i32 = 7;
/// The state `TCP_SYN_SENT`.
const CONNECTING: i32 = 2;
/// The index of the loopback interface in every network namespace.
const LOOPBACK_INTERFACE: i32 = 1;
const IPV6_HEADER_BYTES: i32 = 40;
/// The offset of the length of a TCP header, which its flags follow.
const TCP_LENGTH: i32 = 12;
const TCP_SYN: i32 = 2;

/// The length of the option with a label, in bytes.
pub(super) const OPTION_BYTES: i32 = 8;
/// The bytes in front of that label: the kind for experiments (RFC 6994), the length, and "Me".
pub(super) const OPTION_START: i32 = i32::from_ne_bytes([254, OPTION_BYTES as u8, b'M', b'e']);

/// Operation codes. The comparisons use the lower 32 bits, except for [`IF_WHOLE_DIFFERS`] and [`IF_WHOLE_EQUALS`].
pub(super) const SET: u8 = 0xb7;
pub(super) const COPY: u8 = 0xbf;
pub(super) const ADD: u8 = 0x07;
pub(super) const ADD_REGISTER: u8 = 0x0f;
pub(super) const AND: u8 = 0x57;
pub(super) const OR: u8 = 0x47;
const SHIFT_LEFT: u8 = 0x67;
const SHIFT_RIGHT: u8 = 0x77;
pub(super) const LOAD_BYTE: u8 = 0x71;
pub(super) const LOAD_WORD: u8 = 0x61;
pub(super) const LOAD_WHOLE: u8 = 0x79;
pub(super) const STORE_WORD: u8 = 0x63;
pub(super) const STORE_NUMBER: u8 = 0x62;
pub(super) const IF_EQUALS: u8 = 0x16;
pub(super) const IF_DIFFERS: u8 = 0x56;
pub(super) const IF_BELOW: u8 = 0xa6;
pub(super) const IF_AT_MOST: u8 = 0xb6;
pub(super) const IF_NOT_NEGATIVE: u8 = 0x76;
const IF_WHOLE_EQUALS: u8 = 0x15;
pub(super) const IF_WHOLE_DIFFERS: u8 = 0x55;
pub(super) const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;
/// The register with the end of the stack.
pub(super) const STACK: u8 = 10;

/// A part of a program.
#[derive(Clone, Copy)]
pub(super) enum PacketStep {
    Run(Instruction),
    /// Ends the program if this comparison of a register with a number holds.
    EndIf {
        verdict: PacketFate,
        code: u8,
        register: u8,
        value: i32,
    },
}

/// The result of a program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PacketFate {
    Drop = 0,
    Pass = 1,
}

pub(super) const fn run(code: u8, target: u8, source: u8, offset: i16, value: i32) -> PacketStep {
    PacketStep::Run(Instruction::new(code, target, source, offset, value))
}

pub(super) const fn pass_if(code: u8, register: u8, value: i32) -> PacketStep {
    PacketStep::EndIf { verdict: PacketFate::Pass, code, register, value }
}

pub(super) const fn drop_if(code: u8, register: u8, value: i32) -> PacketStep {
    PacketStep::EndIf { verdict: PacketFate::Drop, code, register, value }
}

/// Returns a program that lets a packet pass unless a step drops it.
pub(super) fn assemble(parts: &[&[PacketStep]]) -> Vec<Instruction> {
    let steps = [vec![run(COPY, 6, 1, 0, 0)], parts.concat()].concat();
    let end = |verdict: PacketFate| {
        [Instruction::new(SET, 0, 0, 0, verdict as i32), Instruction::new(EXIT, 0, 0, 0, 0)]
    };
    let mut program = Vec::new();
    let mut can_drop = false;
    for (index, step) in steps.iter().enumerate() {
        program.push(match *step {
            PacketStep::Run(instruction) => instruction,
            PacketStep::EndIf { verdict, code, register, value } => {
                can_drop |= verdict == PacketFate::Drop;
                let skipped = steps.len() - index - 1 + if verdict == PacketFate::Drop { 2 } else { 0 };
                Instruction::new(code, register, 0, skipped as i16, value)
            }
        });
    }
    program.extend(end(PacketFate::Pass));
    // The kernel rejects instructions that nothing leads to.
    if can_drop {
        program.extend(end(PacketFate::Drop));
    }
    program
}

/// Returns the number that stands for a team. Labels are negative, and no process can set such a priority without a
/// capability.
pub(super) fn label(team: &TeamName) -> i32 {
    (Digest::of(team.as_str()).number() as u32).cast_signed() | i32::MIN
}

/// Continues only on the loopback interface, which also carries the packets for the host's other addresses.
pub(super) const ONLY_LOOPBACK: [PacketStep; 2] =
    [run(LOAD_WORD, 2, 6, PACKET_INTERFACE, 0), pass_if(IF_DIFFERS, 2, LOOPBACK_INTERFACE)];

/// Continues only if the packet's socket accepts new peers. That socket is then in r8, and its state in r7.
pub(super) const ONLY_SERVERS: [PacketStep; 5] = [
    run(LOAD_WHOLE, 8, 6, PACKET_SOCKET, 0),
    pass_if(IF_WHOLE_EQUALS, 8, 0),
    run(LOAD_WORD, 7, 8, SOCKET_STATE, 0),
    run(IF_EQUALS, 7, 0, 1, LISTENING),
    pass_if(IF_DIFFERS, 7, UNCONNECTED),
];

/// Continues only if the packet's socket is opening a TCP connection.
pub(super) const ONLY_CONNECTING: [PacketStep; 4] = [
    run(LOAD_WHOLE, 8, 6, PACKET_SOCKET, 0),
    pass_if(IF_WHOLE_EQUALS, 8, 0),
    run(LOAD_WORD, 7, 8, SOCKET_STATE, 0),
    pass_if(IF_DIFFERS, 7, CONNECTING),
];

/// Copies the eight bytes at the offset in r2 from the packet to the end of the stack. A shorter packet gives zeros.
pub(super) const READ_PACKET: [PacketStep; 5] = [
    run(COPY, 1, 6, 0, 0),
    run(COPY, 3, STACK, 0, 0),
    run(ADD, 3, 0, 0, -8),
    run(SET, 4, 0, 0, 8),
    run(CALL, 0, 0, 0, LOAD_BYTES),
];

/// Continues only if a packet of TCP opens a connection. The last eight bytes of its header are then in r2 and r3. The kernel
/// writes the option with a label behind all others.
pub(super) fn read_last_option() -> Vec<PacketStep> {
    let find_tcp = [
        // r9 = the length of the IP header, which a packet of IPv4 has in the lower half of its first byte
        run(LOAD_BYTE, 2, STACK, -8, 0),
        run(COPY, 9, 2, 0, 0),
        run(AND, 9, 0, 0, 0x0f),
        run(SHIFT_LEFT, 9, 0, 0, 2),
        run(SHIFT_RIGHT, 2, 0, 0, 4),
        run(IF_EQUALS, 2, 0, 1, 4),
        run(SET, 9, 0, 0, IPV6_HEADER_BYTES),
        run(COPY, 2, 9, 0, 0),
        run(ADD, 2, 0, 0, TCP_LENGTH),
    ];
    let find_option = [
        run(LOAD_BYTE, 2, STACK, -7, 0),
        run(AND, 2, 0, 0, TCP_SYN),
        pass_if(IF_EQUALS, 2, 0),
        run(LOAD_BYTE, 2, STACK, -8, 0),
        run(SHIFT_RIGHT, 2, 0, 0, 4),
        run(SHIFT_LEFT, 2, 0, 0, 2),
        run(ADD_REGISTER, 2, 9, 0, 0),
        run(ADD, 2, 0, 0, -OPTION_BYTES),
    ];
    let load = [run(LOAD_WORD, 2, STACK, -8, 0), run(LOAD_WORD, 3, STACK, -4, 0)];
    [&[run(SET, 2, 0, 0, 0)][..], &READ_PACKET, &find_tcp, &READ_PACKET, &find_option, &READ_PACKET, &load]
        .concat()
}
