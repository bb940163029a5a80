//! Reports of panics and fatal signals: one log line, followed by a backtrace.
//!
//! A crashed thread may hold any lock, so a report bypasses `tracing`. The handler of a signal first writes
//! its line without locks and allocations. The backtrace needs both, so an alarm ends the process if it hangs.
//!
//! The handler starts on the alternative stack of the thread, which survives an overflow but is too small for a
//! backtrace, and moves to a static stack of 1 MiB. The crashed thread may hold the lock of `malloc`, so the
//! `CrashSafeAllocator` of a release then serves memory without it. Finally the original signal ends the process, so
//! core dumps still work. A jump to an invalid address leaves only the line.
//!
//! All builds unwind, but the panic hook aborts the process before any unwinding starts. `meseta::main` installs the
//! hook first, so it also applies to commands, helpers and forked children. libmesos aborts too. The only exception
//! is code within `libactor::panics::contain`: the scheduler of jobs, and custom allocators and sorters. Their panics
//! are logged as `contained panic` with a backtrace, and leave no crash file.
//!
//! Launchers, executors and other helpers report panics, but handle no fatal signals, because tasks can send those to
//! them.
#![allow(unsafe_code, reason = "handlers of fatal signals have no safe interface")]

use std::backtrace::Backtrace;
use std::collections::BTreeSet;
use std::ffi::{CStr, c_int, c_void};
use std::fmt;
use std::fs::OpenOptions;
use std::io::{self, Cursor, Write as _};
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, raise, sigaction};

/// Size of the stack on which a signal is reported, in bytes. It occupies memory only after a crash.
const STACK_BYTES: usize = 1 << 20;
/// Time for the report of a signal, in seconds. It usually needs a fraction of one.
const REPORT_TIMEOUT_SECS: u32 = 20;
/// Number of lines after which a backtrace is cut. That of a stack overflow has many thousands.
const MAX_BACKTRACE_LINES: usize = 200;
/// Maximum length of the first line of a report, in bytes.
const MAX_LINE_BYTES: usize = 4096;
/// Distance from the stack pointer within which an invalid access is a stack overflow, in bytes.
const GUARD_BYTES: usize = 64 << 10;

/// The signals by which the kernel or the C library ends a faulty process.
const FAULTS: [Signal; 6] =
    [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE, Signal::SIGABRT, Signal::SIGSYS];

static DESTINATIONS: OnceLock<CrashDestinations> = OnceLock::new();
/// Whether a thread has begun to report a signal, and thus owns [`STACK`].
static IS_REPORTING: AtomicBool = AtomicBool::new(false);
/// Whether a panic was reported, so that the abort that follows it needs no second report.
static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
/// The places in the code whose contained panics have been logged with a backtrace.
static TRACED_LOCATIONS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
static mut STACK: ReportStack = ReportStack([0; STACK_BYTES]);

#[repr(C, align(4096))]
struct ReportStack([u8; STACK_BYTES]);

/// The places that receive a report besides standard error.
#[derive(Debug)]
pub struct CrashDestinations {
    /// The file in `--log_dir`.
    pub log_file: Option<PathBuf>,
    /// A file that holds only the last report.
    pub crash_file: Option<PathBuf>,
    /// Adds a whole report to the stored log.
    pub store: fn(&str),
}

/// Sets the destinations of reports. Only the first call has an effect.
pub fn set_destinations(destinations: CrashDestinations) {
    DESTINATIONS.get_or_init(|| destinations);
}

/// Lets every panic of this process leave a backtrace, whatever `RUST_BACKTRACE` is. The process then aborts, unless
/// the panic is [contained](libactor::panics::contain). Forked children inherit this behavior.
pub fn report_panics() {
    std::panic::set_hook(Box::new(on_panic));
    libactor::panics::abort_unless_contained();
    journal::abort_on_panic();
}

/// Lets the faults of this process leave a backtrace. They still end it, with a core dump if that is enabled.
pub fn report_faults() {
    FAULTS.into_iter().for_each(report_signal);
}

/// Lets a signal that ends this process leave a backtrace. The signal must have no other handler.
pub fn report_signal(signal: Signal) {
    // The standard library gives each thread an alternative stack, which is usable after an overflow.
    let action = SigAction::new(SigHandler::SigAction(on_signal), SaFlags::SA_ONSTACK, SigSet::empty());
    // SAFETY: the handler never returns to code that it may have disturbed.
    unsafe { sigaction(signal, &action) }.expect("the signal must be one that can be handled");
}

/// Returns a backtrace only once for each location, because it is slow, and a client can repeat a panic.
fn first_backtrace(location: String) -> String {
    if !libactor::sync::lock(&TRACED_LOCATIONS).insert(location) {
        return String::new();
    }
    format!("\n{}", shorten(&Backtrace::force_capture().to_string()))
}

fn on_panic(info: &PanicHookInfo<'_>) {
    if libactor::panics::is_contained() {
        // The process continues, so it must neither leave a crash file nor wait for the disk.
        let backtrace = first_backtrace(info.location().map(ToString::to_string).unwrap_or_default());
        let event = info.to_string().replace('\n', " ");
        tracing::error!("contained panic: thread '{ThreadName}' {event:.MAX_LINE_BYTES$}{backtrace}");
        return;
    }
    report(format_args!("thread '{}' {}", ThreadName, info.to_string().replace('\n', " ")));
    HAS_PANICKED.store(true, Ordering::SeqCst);
}

extern "C" fn on_signal(number: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    let signal = Signal::try_from(number).unwrap_or(Signal::SIGABRT);
    let ends_panic = std::thread::panicking() && HAS_PANICKED.load(Ordering::SeqCst);
    if !ends_panic {
        while IS_REPORTING.swap(true, Ordering::SeqCst) {
            // SAFETY: the call has no arguments. The first report, or its alarm, ends the process.
            unsafe { libc::pause() };
        }
        restore_default(Signal::SIGALRM);
        super::crash_allocator::leave_system_allocator();
        // SAFETY: the kernel passes valid pointers. Only this thread uses the stack, which is aligned to a
        // page. The alternative stack has just a few kilobytes, and a backtrace needs far more.
        unsafe {
            libc::alarm(REPORT_TIMEOUT_SECS);
            let cause = SignalCause::of(&*info, &*context.cast());
            psm::on_stack((&raw mut STACK).cast(), STACK_BYTES, || {
                report(format_args!("fatal signal {signal} in thread '{ThreadName}': {cause}"));
            });
        }
    }
    restore_default(signal);
    // The first process of a PID namespace survives its own signal, and exits instead.
    let _ = raise(signal);
    // SAFETY: the call only ends the process.
    unsafe { libc::_exit(128 + number) }
}

fn restore_default(signal: Signal) {
    // SAFETY: the default action runs no code in this process. Both calls fail only for invalid signals.
    unsafe { libc::signal(signal as c_int, libc::SIG_DFL) };
    let _ = SigSet::from(signal).thread_unblock();
}

enum SignalCause {
    OwnRequest,
    Sender { pid: i32, uid: u32 },
    Kernel,
    StackOverflow,
    Fault { address: usize },
}

impl SignalCause {
    fn of(info: &libc::siginfo_t, context: &libc::ucontext_t) -> Self {
        if info.si_code == libc::SI_KERNEL {
            return Self::Kernel;
        }
        // SAFETY: the code selects the valid fields of the union, which are all plain numbers.
        unsafe {
            if info.si_code > 0 {
                let address = info.si_addr().addr();
                let is_overflow =
                    stack_pointer(context).is_some_and(|top| top.abs_diff(address) < GUARD_BYTES);
                if is_overflow { Self::StackOverflow } else { Self::Fault { address } }
            } else if info.si_pid() == libc::getpid() {
                Self::OwnRequest
            } else {
                Self::Sender { pid: info.si_pid(), uid: info.si_uid() }
            }
        }
    }
}

#[cfg(target_arch = "x86_64")]
fn stack_pointer(context: &libc::ucontext_t) -> Option<usize> {
    context.uc_mcontext.gregs[libc::REG_RSP as usize].try_into().ok()
}

#[cfg(target_arch = "aarch64")]
fn stack_pointer(context: &libc::ucontext_t) -> Option<usize> {
    context.uc_mcontext.sp.try_into().ok()
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn stack_pointer(_context: &libc::ucontext_t) -> Option<usize> {
    None
}

impl fmt::Display for SignalCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OwnRequest => f.write_str("raised by this process"),
            Self::Sender { pid, uid } => {
                write!(f, "sent by another process sender_pid={pid} sender_uid={uid}")
            }
            Self::Kernel => f.write_str("sent by the kernel"),
            Self::StackOverflow => f.write_str("stack overflow"),
            Self::Fault { address } => write!(f, "fault at address {address:#x}"),
        }
    }
}

/// Displays the kernel's name of the current thread, which needs no allocation.
struct ThreadName;

impl fmt::Display for ThreadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut name = [0_u8; 16];
        // SAFETY: the kernel writes at most 16 bytes.
        unsafe { libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr()) };
        f.write_str(CStr::from_bytes_until_nul(&name).ok().and_then(|name| name.to_str().ok()).unwrap_or("?"))
    }
}

fn report(event: fmt::Arguments<'_>) {
    let mut buffer = [b'\n'; MAX_LINE_BYTES + 1];
    let mut cursor = Cursor::new(&mut buffer[..MAX_LINE_BYTES]);
    let version = env!("CARGO_PKG_VERSION");
    // An error means that the line was cut.
    let _ = write!(cursor, "{:.6} ERROR crash: {event} version={version}", jiff::Timestamp::now());
    let length = cursor.position() as usize;
    let line = &buffer[..=length];
    emit(line, OpenOptions::new().create(true).write(true).truncate(true));

    let backtrace = shorten(&Backtrace::force_capture().to_string());
    emit(backtrace.as_bytes(), OpenOptions::new().append(true));
    if let Some(destinations) = DESTINATIONS.get() {
        (destinations.store)(&format!("{}{backtrace}", String::from_utf8_lossy(line)));
    }
}

fn shorten(backtrace: &str) -> String {
    let mut lines = backtrace.split_inclusive('\n');
    let kept: String = lines.by_ref().take(MAX_BACKTRACE_LINES).collect();
    match lines.count() {
        0 => kept,
        omitted => format!("{kept}      ... and {omitted} more lines\n"),
    }
}

/// Writes to all destinations. A failure cannot be reported anywhere, and must not affect the others.
fn emit(text: &[u8], crash_file: &OpenOptions) {
    let write = |path: Option<&Path>, options: &OpenOptions| {
        if let Some(Ok(mut file)) = path.map(|path| options.open(path)) {
            let _ = file.write_all(text);
        }
    };
    if let Some(destinations) = DESTINATIONS.get() {
        write(destinations.crash_file.as_deref(), crash_file);
        write(destinations.log_file.as_deref(), OpenOptions::new().create(true).append(true));
    }
    let _ = nix::unistd::write(io::stderr(), text);
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    use super::*;
    use crate::CrashSafeAllocator;

    #[global_allocator]
    static ALLOCATOR: CrashSafeAllocator = CrashSafeAllocator;

    const FAULT_VARIABLE: &str = "MESETA_TEST_FAULT";

    #[inline(never)]
    fn faulty_function(fault: &str) {
        match black_box(fault) {
            "panic" => panic!("planted\nfault"),
            "second panic" => {
                libactor::panics::contain(|| panic!("harmless")).unwrap_err();
                faulty_function("panic");
            }
            "abort" => std::process::abort(),
            // SAFETY: none; the process must crash.
            "pointer" => unsafe { (black_box(16_usize) as *mut u8).write_volatile(1) },
            // SAFETY: none; the C library must abort while it holds the lock of its allocator.
            "double free" => unsafe {
                let blocks = black_box([libc::malloc(5000), libc::malloc(5000)]);
                libc::free(black_box(blocks[0]));
                libc::free(black_box(blocks[0]));
            },
            _ => faulty_function(fault),
        }
        black_box([0_u8; 512]);
    }

    #[test]
    #[ignore = "helper: crashes in the way that a variable names"]
    fn crashing_process() {
        nix::sys::resource::setrlimit(nix::sys::resource::Resource::RLIMIT_CORE, 0, 0).unwrap();
        report_panics();
        report_faults();
        faulty_function(&std::env::var(FAULT_VARIABLE).unwrap());
    }

    #[test]
    fn repeated_panic_gets_no_second_backtrace() {
        assert!(!super::first_backtrace("here".to_owned()).is_empty());
        assert!(super::first_backtrace("here".to_owned()).is_empty());
    }

    #[test]
    fn crashes_leave_one_line_and_name_the_faulty_function() {
        for (fault, signal, cause) in [
            ("panic", Some(libc::SIGABRT), "planted fault"),
            ("second panic", Some(libc::SIGABRT), "planted fault"),
            ("abort", Some(libc::SIGABRT), "raised by this process"),
            ("double free", Some(libc::SIGABRT), "raised by this process"),
            ("pointer", Some(libc::SIGSEGV), "fault at address 0x10"),
            ("recursion", Some(libc::SIGSEGV), "stack overflow"),
        ] {
            let mut helper = Command::new(std::env::current_exe().unwrap());
            helper.args(["--ignored", "crashing_process"]).env(FAULT_VARIABLE, fault);
            let output = helper.output().unwrap();
            let report = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.status.signal(), signal, "{report}");
            assert!(report.lines().any(|line| line.contains("ERROR") && line.contains(cause)), "{report}");
            assert!(report.contains("faulty_function"), "{report}");
            assert!(report.lines().count() <= MAX_BACKTRACE_LINES + 2, "{report}");
        }
    }
}
