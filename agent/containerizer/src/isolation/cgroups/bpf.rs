//! Attaches eBPF programs to cgroups, through the system call `bpf`.
#![allow(unsafe_code, reason = "bpf(2) has no safe wrapper; all memory that a call refers to outlives it")]

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixDatagram;

use nix::libc;

/// `enum bpf_cmd` of `linux/bpf.h`.
const MAP_CREATE: libc::c_int = 0;
const MAP_UPDATE_ELEM: libc::c_int = 2;
const PROG_LOAD: libc::c_int = 5;
const PROG_ATTACH: libc::c_int = 8;
const PROG_DETACH: libc::c_int = 9;
const PROG_GET_FD_BY_ID: libc::c_int = 13;
const OBJ_GET_INFO_BY_FD: libc::c_int = 15;
const PROG_QUERY: libc::c_int = 16;
/// `BPF_MAP_TYPE_ARRAY` of `linux/bpf.h`.
const ARRAY: u32 = 2;
/// `BPF_F_ALLOW_MULTI`: child cgroups can attach more programs, which can only restrict access further.
const ALLOW_MULTI: u32 = 2;
/// Maximum number of attached programs that are listed.
const MAX_PROGRAMS: usize = 64;

/// The operation that a program permits or denies, with its `enum bpf_attach_type` of `linux/bpf.h`.
#[derive(Clone, Copy)]
pub(super) enum Hook {
    Receive = 0,
    Send = 1,
    TcpEvent = 3,
    Device = 6,
    BindIpv4 = 8,
    BindIpv6 = 9,
}

impl Hook {
    /// Returns the `enum bpf_prog_type` of `linux/bpf.h`.
    fn program_type(self) -> u32 {
        match self {
            Self::Receive | Self::Send => 8,
            Self::TcpEvent => 13,
            Self::Device => 15,
            Self::BindIpv4 | Self::BindIpv6 => 18,
        }
    }
}

/// An eBPF instruction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Instruction {
    pub(super) code: u8,
    /// Source register in the upper half, destination register in the lower half.
    pub(super) registers: u8,
    pub(super) offset: i16,
    pub(super) value: i32,
}

impl Instruction {
    pub(super) const fn new(code: u8, target: u8, source: u8, offset: i16, value: i32) -> Self {
        Self { code, registers: source << 4 | target, offset, value }
    }
}

#[derive(Default)]
#[repr(C)]
struct Load {
    kind: u32,
    count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
    name: [u8; 16],
    interface: u32,
    hook: u32,
}

#[repr(C)]
struct CreateMap {
    kind: u32,
    key_size: u32,
    value_size: u32,
    entries: u32,
}

#[repr(C)]
struct UpdateMap {
    map: u32,
    padding: u32,
    key: u64,
    value: u64,
    flags: u64,
}

#[derive(Default)]
#[repr(C)]
struct Attach {
    target: u32,
    program: u32,
    kind: u32,
    flags: u32,
}

#[derive(Default)]
#[repr(C)]
struct Query {
    target: u32,
    kind: u32,
    query_flags: u32,
    attach_flags: u32,
    ids: u64,
    count: u32,
    padding: u32,
}

#[derive(Default)]
#[repr(C)]
struct Id {
    id: u32,
    next: u32,
    flags: u32,
}

#[repr(C)]
struct Describe {
    descriptor: u32,
    length: u32,
    info: u64,
}

/// The start of `struct bpf_prog_info`.
#[derive(Default)]
#[repr(C)]
struct ProgramInfo {
    kind: u32,
    id: u32,
    other_fields: [u64; 7],
    name: [u8; 16],
}

/// The kernel's `union bpf_attr` with the fields of one command. Linux 6.17 to 7.1 write a result at its place in the whole
/// union, whatever size the caller states, so the memory always has room for all of it.
#[repr(C, align(8))]
struct Attributes([u8; 256]);

/// Runs a command. `T` must be a `repr(C)` struct of integers without padding.
fn call<T>(command: libc::c_int, attributes: &mut T) -> io::Result<libc::c_int> {
    const { assert!(size_of::<T>() <= size_of::<Attributes>()) };
    let size = size_of::<T>();
    let own = std::ptr::from_mut(attributes).cast::<u8>();
    let mut whole = Attributes([0; _]);
    let whole = whole.0.as_mut_ptr();
    // SAFETY: both places have `size` bytes, and any bytes are valid integers. The callers keep everything that the
    // attributes point to borrowed for longer than the call.
    let done = unsafe {
        whole.copy_from_nonoverlapping(own, size);
        let done = libc::syscall(libc::SYS_bpf, command, whole, size);
        whole.copy_to_nonoverlapping(own, size);
        done
    };
    match done {
        0.. => Ok(done as libc::c_int),
        _ => Err(io::Error::last_os_error()),
    }
}

fn descriptor(number: libc::c_int) -> OwnedFd {
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    unsafe { OwnedFd::from_raw_fd(number) }
}

/// Memory that programs can read, and that lasts as long as they do.
#[derive(Debug)]
pub(super) struct SharedBytes<const LENGTH: usize>(OwnedFd);

impl<const LENGTH: usize> SharedBytes<LENGTH> {
    pub(super) fn new() -> io::Result<Self> {
        let mut attributes = CreateMap { kind: ARRAY, key_size: 4, value_size: LENGTH as u32, entries: 1 };
        call(MAP_CREATE, &mut attributes).map(descriptor).map(Self)
    }

    /// Returns the number by which an instruction refers to the memory.
    pub(super) fn handle(&self) -> i32 {
        self.0.as_raw_fd()
    }

    pub(super) fn write(&self, bytes: &[u8; LENGTH]) -> io::Result<()> {
        let index = 0_u32;
        let mut attributes = UpdateMap {
            map: self.handle() as u32,
            padding: 0,
            key: std::ptr::from_ref(&index) as u64,
            value: bytes.as_ptr() as u64,
            flags: 0,
        };
        call(MAP_UPDATE_ELEM, &mut attributes).map(drop)
    }
}

/// Returns the number by which programs identify the network namespace of this thread. Needs Linux 5.14.
pub(super) fn network_cookie() -> io::Result<u64> {
    /// The option that reads the number. Source: `asm-generic/socket.h`.
    const SO_NETNS_COOKIE: libc::c_int = 71;
    let socket = UnixDatagram::unbound()?;
    let mut cookie = 0_u64;
    let mut length = size_of::<u64>() as libc::socklen_t;
    let value = std::ptr::from_mut(&mut cookie).cast();
    // SAFETY: `value` points to `length` writable bytes.
    let done = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, SO_NETNS_COOKIE, value, &mut length)
    };
    if done == 0 { Ok(cookie) } else { Err(io::Error::last_os_error()) }
}

pub(super) fn load(hook: Hook, program: &[Instruction]) -> io::Result<OwnedFd> {
    load_as("", hook, program)
}

/// Loads one of several programs for a hook, which differ in the first 15 bytes of their names.
pub(super) fn load_as(name: &str, hook: Hook, program: &[Instruction]) -> io::Result<OwnedFd> {
    let mut attributes = Load {
        kind: hook.program_type(),
        hook: hook as u32,
        count: u32::try_from(program.len()).map_err(io::Error::other)?,
        instructions: program.as_ptr() as u64,
        license: c"GPL".as_ptr() as u64,
        ..Load::default()
    };
    for (target, byte) in attributes.name[..15].iter_mut().zip(name.bytes()) {
        *target = byte;
    }
    call(PROG_LOAD, &mut attributes).map(descriptor)
}

fn describe(program: BorrowedFd<'_>) -> io::Result<ProgramInfo> {
    let mut info = ProgramInfo::default();
    let mut attributes = Describe {
        descriptor: program.as_raw_fd() as u32,
        length: size_of::<ProgramInfo>() as u32,
        info: std::ptr::from_mut(&mut info) as u64,
    };
    call(OBJ_GET_INFO_BY_FD, &mut attributes)?;
    Ok(info)
}

/// Replaces the programs with the same name in a cgroup, given by its directory. While both are attached, both must permit an operation.
pub(super) fn replace(cgroup: BorrowedFd<'_>, hook: Hook, program: BorrowedFd<'_>) -> io::Result<()> {
    let change = |command, program: BorrowedFd<'_>, flags| {
        let target = cgroup.as_raw_fd() as u32;
        let program = program.as_raw_fd() as u32;
        call(command, &mut Attach { target, program, kind: hook as u32, flags }).map(drop)
    };
    let new = describe(program)?;
    let mut previous = Vec::new();
    for old in attached(cgroup, hook)? {
        let info = describe(old.as_fd())?;
        if info.id == new.id {
            return Ok(());
        }
        if info.name == new.name {
            previous.push(old);
        }
    }
    change(PROG_ATTACH, program, ALLOW_MULTI)?;
    previous.iter().try_for_each(|old| change(PROG_DETACH, old.as_fd(), 0))
}

/// Returns the programs that are attached to a cgroup itself, not to its ancestors.
pub(super) fn attached(cgroup: BorrowedFd<'_>, hook: Hook) -> io::Result<Vec<OwnedFd>> {
    let mut ids = [0_u32; MAX_PROGRAMS];
    let mut query = Query {
        target: cgroup.as_raw_fd() as u32,
        kind: hook as u32,
        ids: ids.as_mut_ptr() as u64,
        count: MAX_PROGRAMS as u32,
        ..Query::default()
    };
    call(PROG_QUERY, &mut query)?;
    let found = &ids[..(query.count as usize).min(MAX_PROGRAMS)];
    found
        .iter()
        .map(|id| call(PROG_GET_FD_BY_ID, &mut Id { id: *id, ..Id::default() }).map(descriptor))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel_layout::{check, has_value, same_offsets};

    #[test]
    fn structs_are_those_of_the_kernel() {
        check(
            &["linux/bpf.h"],
            &[
                has_value(&format!("sizeof(union bpf_attr) <= {}", size_of::<Attributes>()), 1),
                has_value("sizeof(struct bpf_insn)", size_of::<Instruction>()),
                same_offsets!(Instruction = "struct bpf_insn" { offset: "off", value: "imm" }),
                same_offsets!(Load = "union bpf_attr" {
                    count: "insn_cnt", instructions: "insns", license: "license", name: "prog_name",
                    hook: "expected_attach_type"
                }),
                same_offsets!(CreateMap = "union bpf_attr" {
                    key_size: "key_size", value_size: "value_size", entries: "max_entries"
                }),
                same_offsets!(UpdateMap = "union bpf_attr" { key: "key", value: "value", flags: "flags" }),
                same_offsets!(Attach = "union bpf_attr" {
                    program: "attach_bpf_fd", kind: "attach_type", flags: "attach_flags"
                }),
                same_offsets!(Query = "union bpf_attr" {
                    kind: "query.attach_type", ids: "query.prog_ids", count: "query.prog_cnt"
                }),
                same_offsets!(Id = "union bpf_attr" { id: "prog_id", flags: "open_flags" }),
                same_offsets!(Describe = "union bpf_attr" { length: "info.info_len", info: "info.info" }),
                same_offsets!(ProgramInfo = "struct bpf_prog_info" { name: "name" }),
            ],
        );
    }
}
