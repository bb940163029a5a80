//! The calls into OpenPMIx. The types and numbers are those of the PMIx standard's ABI.
//!
//! A supervisor starts the library once, and exits with its step. The library and the data for it are therefore never
//! freed, which keeps every pointer valid.
#![allow(unsafe_code, reason = "the library has a C interface, and is loaded at run time")]

use std::ffi::{CStr, OsStr, c_char, c_int, c_void};
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::ptr::{null, null_mut};
use std::sync::{Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use libloading::os::unix::{Library, RTLD_GLOBAL, RTLD_NOW};
use nix::errno::Errno;
use nix::libc;
use nix::unistd::{getegid, geteuid};
use tokio::sync::mpsc;

use crate::StepError;
use crate::messages::{Event, Fence, FenceKind, StepProgress};

const SUCCESS: c_int = 0;
const ERROR: c_int = -1;
/// The operation is complete, so no callback follows.
const COMPLETED: c_int = -157;
const ALL_RANKS: u32 = u32::MAX - 1;

static EVENTS: OnceLock<mpsc::Sender<Event>> = OnceLock::new();
static FENCES: Mutex<Vec<OpenFence>> = Mutex::new(Vec::new());

type Opaque = *mut c_void;
type ReleaseCallback = unsafe extern "C" fn(Opaque);
type OperationDone = Option<unsafe extern "C" fn(c_int, Opaque)>;
type FenceDone = unsafe extern "C" fn(c_int, *const u8, usize, Opaque, ReleaseCallback, Opaque);

struct OpenFence {
    kind: FenceKind,
    done: FenceDone,
    context: Opaque,
}

// SAFETY: the library accepts the completion of a fence from any thread.
unsafe impl Send for OpenFence {}

#[repr(C)]
struct Process {
    namespace: [u8; 256],
    rank: u32,
}

#[repr(u16)]
enum DataType {
    Text = 3,
    Short = 13,
    Count = 14,
    Attribute = 24,
    Array = 39,
    Rank = 40,
}

#[repr(C)]
struct DataArray {
    kind: DataType,
    length: usize,
    items: *const Attribute,
}

#[repr(C)]
union Data {
    short: u16,
    count: u32,
    text: *const u8,
    array: *const DataArray,
    largest: [usize; 3],
}

#[repr(C)]
struct TypedData {
    kind: DataType,
    data: Data,
}

/// A named value: `pmix_info_t`.
#[repr(C)]
pub(super) struct Attribute {
    key: [u8; 512],
    flags: u32,
    value: TypedData,
}

/// Returns a text in a field that ends with at least one NUL.
fn padded<const N: usize>(text: &str) -> [u8; N] {
    let mut field = [0; N];
    let length = text.len().min(N - 1);
    field[..length].copy_from_slice(&text.as_bytes()[..length]);
    field
}

impl Attribute {
    fn new(key: &str, kind: DataType, data: Data) -> Self {
        Self { key: padded(key), flags: 0, value: TypedData { kind, data } }
    }

    pub(super) fn text(key: &str, text: &str) -> Self {
        Self::new(key, DataType::Text, Data { text: format!("{text}\0").leak().as_ptr() })
    }

    pub(super) fn short(key: &str, short: u16) -> Self {
        Self::new(key, DataType::Short, Data { short })
    }

    pub(super) fn count(key: &str, count: u32) -> Self {
        Self::new(key, DataType::Count, Data { count })
    }

    pub(super) fn rank(key: &str, rank: u32) -> Self {
        Self::new(key, DataType::Rank, Data { count: rank })
    }

    pub(super) fn list(key: &str, items: Vec<Self>) -> Self {
        let array =
            DataArray { kind: DataType::Attribute, length: items.len(), items: items.leak().as_ptr() };
        Self::new(key, DataType::Array, Data { array: Box::into_raw(Box::new(array)) })
    }
}

pub(super) struct PmixLibrary(&'static Library);

fn check(function: &'static str, status: c_int) -> Result<(), StepError> {
    if status == SUCCESS || status == COMPLETED { Ok(()) } else { Err(StepError::Pmix { function, status }) }
}

impl PmixLibrary {
    pub(super) fn load(path: &OsStr) -> Result<Self, StepError> {
        // SAFETY: the library's initializers have no preconditions. Its plug-ins need its symbols to be global.
        let library = unsafe { Library::open(Some(path), RTLD_NOW | RTLD_GLOBAL) };
        Ok(Self(Box::leak(Box::new(library.map_err(|error| StepError::NoPmix(error.to_string()))?))))
    }

    /// Looks up a function, calls it, and checks its status.
    ///
    /// # Safety
    /// `F` must be the type of the function.
    unsafe fn call<F: Copy>(
        &self,
        name: &'static str,
        call: impl FnOnce(F) -> c_int,
    ) -> Result<(), StepError> {
        // SAFETY: guaranteed by the caller.
        let function = unsafe { self.0.get::<F>(name.as_bytes()) };
        check(name, call(*function.map_err(|error| StepError::NoPmix(error.to_string()))?))
    }

    /// Starts the threads of the server.
    pub(super) fn start(&self, settings: &[Attribute], events: mpsc::Sender<Event>) -> Result<(), StepError> {
        type Init = unsafe extern "C" fn(*mut *const (), *const Attribute, usize) -> c_int;
        EVENTS.get_or_init(|| events);
        // `pmix_server_module_t` is a list of optional functions that grows with each version.
        let mut module =
            vec![connected as *const (), finalized as *const (), aborted as *const (), fenced as *const ()];
        module.resize(128, null());
        let module = module.leak().as_mut_ptr();
        // SAFETY: the types are those of the standard, and the library copies the settings.
        unsafe { self.call("PMIx_server_init", |init: Init| init(module, settings.as_ptr(), settings.len())) }
    }

    /// Describes the step, and admits its local ranks.
    pub(super) fn register(
        &self,
        namespace: &str,
        ranks: &[u32],
        facts: &[Attribute],
    ) -> Result<(), StepError> {
        type AddStep =
            unsafe extern "C" fn(*const u8, c_int, *const Attribute, usize, OperationDone, Opaque) -> c_int;
        type AddRank = unsafe extern "C" fn(&Process, u32, u32, Opaque, OperationDone, Opaque) -> c_int;
        let namespace: [u8; 256] = padded(namespace);
        // SAFETY: the types are those of the standard. Without a callback, each call blocks until it has copied its data.
        unsafe {
            self.call("PMIx_server_register_nspace", |add: AddStep| {
                add(namespace.as_ptr(), ranks.len() as c_int, facts.as_ptr(), facts.len(), None, null_mut())
            })?;
            for rank in ranks {
                let process = Process { namespace, rank: *rank };
                self.call("PMIx_server_register_client", |add: AddRank| {
                    add(&process, geteuid().as_raw(), getegid().as_raw(), null_mut(), None, null_mut())
                })?;
            }
        }
        Ok(())
    }

    /// Returns the address on which the library listens, from the variables that it would give to a task.
    pub(super) fn address(&self, namespace: &str) -> Result<SocketAddr, StepError> {
        type Describe = unsafe extern "C" fn(&Process, *mut *const *const c_char) -> c_int;
        let function = "PMIx_server_setup_fork";
        let process = Process { namespace: padded(namespace), rank: 0 };
        let mut next: *const *const c_char = null();
        // SAFETY: the type is that of the standard. The result is a list of C strings that ends with a null pointer.
        unsafe {
            self.call(function, |describe: Describe| describe(&process, &raw mut next))?;
            while !next.is_null() && !(*next).is_null() {
                let variable = CStr::from_ptr(*next).to_string_lossy();
                if let Some(address) = variable.split_once(";tcp4://").and_then(|(_, text)| text.parse().ok())
                {
                    return Ok(address);
                }
                next = next.add(1);
            }
        }
        Err(StepError::Pmix { function, status: ERROR })
    }
}

/// The secret with which the kernel signs and verifies the segments of a TCP connection.
pub(super) type SignatureKey = [u8; 32];

/// Makes an IPv4 socket sign its segments, and drop those of any address that have no valid signature.
pub(super) fn sign_segments(socket: RawFd, key: &SignatureKey) -> nix::Result<()> {
    /// Source: `struct tcp_md5sig` in `linux/tcp.h`.
    #[repr(C, align(8))]
    struct Setting {
        family: libc::sa_family_t,
        address: [u8; 126],
        flags: u8,
        prefix_bits: u8,
        key_bytes: u16,
        interface: c_int,
        key: [u8; 80],
    }
    const _: () = assert!(size_of::<Setting>() == size_of::<libc::sockaddr_storage>() + 8 + 80);
    const HAS_PREFIX: u8 = 1;
    let mut setting = Setting {
        family: libc::AF_INET as libc::sa_family_t,
        address: [0; 126],
        flags: HAS_PREFIX,
        prefix_bits: 0,
        key_bytes: key.len() as u16,
        interface: 0,
        key: [0; 80],
    };
    setting.key[..key.len()].copy_from_slice(key);
    let length = size_of::<Setting>() as libc::socklen_t;
    let setting = (&raw const setting).cast();
    // SAFETY: the kernel only reads the setting, which has this length, and it checks the descriptor.
    let result =
        unsafe { libc::setsockopt(socket, libc::IPPROTO_TCP, libc::TCP_MD5SIG_EXT, setting, length) };
    Errno::result(result).map(drop)
}

/// Releases the local ranks from a fence, if they take part in it.
pub(super) fn complete(fence: &Fence) {
    unsafe extern "C" fn release(data: Opaque) {
        // SAFETY: the library returns the pointer from below once.
        drop(unsafe { Box::from_raw(data.cast::<Vec<u8>>()) });
    }
    let mut fences = FENCES.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(position) = fences.iter().position(|open| open.kind == fence.kind) else { return };
    let open = fences.remove(position);
    drop(fences);
    let data: Vec<u8> = fence.data.concat();
    let start = if data.is_empty() { null() } else { data.as_ptr() };
    // SAFETY: this is the only call of the callback, and the data lives until `release`.
    unsafe {
        (open.done)(SUCCESS, start, data.len(), open.context, release, Box::into_raw(Box::new(data)).cast())
    };
}

/// Passes an event on from a thread of the library, and returns `status` unless the step is over.
fn report(progress: StepProgress, status: c_int) -> c_int {
    let is_sent = EVENTS.get().is_some_and(|events| events.blocking_send(Event::Progress(progress)).is_ok());
    if is_sent { status } else { ERROR }
}

extern "C" fn connected(process: &Process, _object: Opaque, _done: OperationDone, _context: Opaque) -> c_int {
    report(StepProgress::Joined(process.rank), COMPLETED)
}

extern "C" fn finalized(process: &Process, _object: Opaque, _done: OperationDone, _context: Opaque) -> c_int {
    report(StepProgress::Left(process.rank), COMPLETED)
}

extern "C" fn aborted(
    process: &Process,
    _object: Opaque,
    status: c_int,
    _message: *const c_char,
    _targets: *const Process,
    _count: usize,
    _done: OperationDone,
    _context: Opaque,
) -> c_int {
    report(StepProgress::Aborted { rank: process.rank, status }, COMPLETED)
}

unsafe extern "C" fn fenced(
    processes: *const Process,
    count: usize,
    _attributes: *const Attribute,
    _attribute_count: usize,
    data: *const u8,
    length: usize,
    done: FenceDone,
    context: Opaque,
) -> c_int {
    // SAFETY: the library passes each array with its length.
    let processes =
        if processes.is_null() { &[] } else { unsafe { std::slice::from_raw_parts(processes, count) } };
    // SAFETY: the same.
    let data = if data.is_null() { &[] } else { unsafe { std::slice::from_raw_parts(data, length) } };
    let mut ranks: Vec<u32> = processes.iter().map(|process| process.rank).collect();
    ranks.sort_unstable();
    let is_partial = !ranks.is_empty() && !ranks.contains(&ALL_RANKS);
    let kind = FenceKind::Pmix(is_partial.then_some(ranks));
    FENCES.lock().unwrap_or_else(PoisonError::into_inner).push(OpenFence {
        kind: kind.clone(),
        done,
        context,
    });
    report(
        StepProgress::Fence(Fence { kind, data: vec![Bytes::copy_from_slice(data)], ..Fence::default() }),
        SUCCESS,
    )
}
