//! Filters of system calls: the default profile, and profiles in Docker's JSON format.
//!
//! The compiler of filters is our own, because seccompiler cannot express Docker's profiles.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use nix::libc::{self, sock_filter};
use protocol::wire::v1::capability_info::Capability;
use serde::Deserialize;
use syscall_names::Sysno;

use crate::host::os::{self, architecture};

/// Calls that the default profile denies, unless the container has the capability.
const DENIED: [(Option<Capability>, &str); 7] = [
    (
        None,
        "add_key request_key keyctl io_uring_setup io_uring_enter io_uring_register userfaultfd kexec_load kexec_file_load uselib ustat sysfs _sysctl nfsservctl swapon swapoff acct reboot vhangup lookup_dcookie open_by_handle_at",
    ),
    (
        Some(Capability::SysAdmin),
        "mount umount2 pivot_root open_tree move_mount fsopen fsconfig fsmount fspick mount_setattr setns unshare bpf perf_event_open fanotify_init quotactl quotactl_fd sethostname setdomainname",
    ),
    (Some(Capability::SysModule), "init_module finit_module delete_module"),
    (Some(Capability::SysPtrace), "kcmp pidfd_getfd process_madvise"),
    (Some(Capability::SysRawio), "iopl ioperm"),
    (Some(Capability::SysTime), "settimeofday clock_settime"),
    (Some(Capability::Syslog), "syslog"),
];
/// Number of the newest call that was reviewed for the default profile, `mseal`. Newer ones appear to be missing.
const LAST_REVIEWED: u32 = 462;
/// Highest number of a call that does not belong to the x32 ABI.
const LAST_NATIVE: u32 = 0x3fff_ffff;
/// All `CLONE_NEW*` flags of `clone`.
const NEW_NAMESPACES: u32 = 0x7e02_0000;

/// The default filter of containers that have none of the capabilities in [`DENIED`].
static USUAL_FILTER: LazyLock<Result<Vec<sock_filter>, SeccompError>> =
    LazyLock::new(|| compile_default(&|_| false));

// Instructions of classic BPF. Source: `linux/bpf_common.h`.
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const ALWAYS: u16 = 0x05;
const IF_EQUAL: u16 = 0x15;
const IF_GREATER: u16 = 0x25;
const IF_AT_LEAST: u16 = 0x35;
const IF_ANY_BIT: u16 = 0x45;
const RETURN: u16 = 0x06;

// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

/// Jump distance that stands for the end of the current rule.
const NEXT_RULE: u8 = u8::MAX;

const fn step(code: u16, k: u32) -> sock_filter {
    jump(code, k, 0, 0)
}

const fn jump(code: u16, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code, jt, jf, k }
}

const fn fail(error: i32) -> sock_filter {
    step(RETURN, libc::SECCOMP_RET_ERRNO | error as u32)
}

/// Reason why a filter of system calls cannot be compiled.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SeccompError {
    #[error("the architecture {name} is not supported")]
    Architecture { name: &'static str },
    #[error("unknown comparison '{name}'")]
    Comparison { name: String },
    #[error("the action '{name}' is not supported")]
    Action { name: String },
    #[error("a call has too many rules")]
    TooManyRules,
    /// The message of the parser.
    #[error("{0}")]
    Syntax(String),
}

fn number(name: &str) -> Option<u32> {
    name.parse::<Sysno>().ok().map(|call| call.id() as u32)
}

/// Rejects calls of other architectures, whose numbers differ, and those above `last`. Loads the number of the call.
fn prologue(last: u32) -> Result<Vec<sock_filter>, SeccompError> {
    // Source: `AUDIT_ARCH_*` of `linux/audit.h`.
    let native = match architecture() {
        "amd64" => 0xc000_003e,
        "arm64" => 0xc000_00b7,
        "riscv64" => 0xc000_00f3,
        name => return Err(SeccompError::Architecture { name }),
    };
    Ok(vec![
        step(LOAD, ARCHITECTURE),
        jump(IF_EQUAL, native, 0, 2),
        step(LOAD, NUMBER),
        jump(IF_GREATER, last, 0, 1),
        fail(libc::ENOSYS),
    ])
}

/// Instructions by the number of their system call. Each list ends with a verdict.
type Verdicts = BTreeMap<u32, Vec<sock_filter>>;

/// Returns a filter that runs the instructions of a call, and returns `default` for all other calls up to `last`.
///
/// The kernel runs each new filter once for every call, to cache the verdicts. So the filter is a binary search among
/// ranges of calls with the same instructions: a list of comparisons would delay each start of a container.
fn filter(calls: &Verdicts, default: sock_filter, last: u32) -> Result<Vec<sock_filter>, SeccompError> {
    let default = [default];
    let mut starts = BTreeMap::from([(0, &default[..])]);
    for (call, steps) in calls {
        starts.extend([(*call, &steps[..]), (call + 1, &default[..])]);
    }
    let mut ranges = Vec::from_iter(starts);
    ranges.dedup_by_key(|(_, steps)| *steps);
    let mut reversed = Vec::new();
    search(&ranges, &mut reversed);
    Ok(prologue(last)?.into_iter().chain(reversed.into_iter().rev()).collect())
}

/// Adds instructions that continue with those of the range that contains the loaded number. The ranges are sorted by their
/// first numbers, and there is at least one. Jumps only lead forward, so the filter grows from its end. Returns the index of
/// the instruction that runs first.
fn search(ranges: &[(u32, &[sock_filter])], reversed: &mut Vec<sock_filter>) -> usize {
    let (lower, upper) = ranges.split_at(ranges.len() / 2);
    let (middle, steps) = upper[0];
    if lower.is_empty() {
        // Ranges share their verdicts, which halves the work of the kernel's compiler.
        return reversed.iter().rposition(|known| steps == [*known]).unwrap_or_else(|| {
            reversed.extend(steps.iter().rev());
            reversed.len() - 1
        });
    }
    // Only unconditional jumps reach further than 255 instructions. That for the other target may come in between.
    let targets = [upper, lower].map(|ranges| search(ranges, reversed)).map(|target| {
        let distance = reversed.len() - target - 1;
        if distance < usize::from(u8::MAX) {
            return target;
        }
        reversed.push(step(ALWAYS, distance as u32));
        reversed.len() - 1
    });
    let [if_true, if_false] = targets.map(|target| (reversed.len() - target - 1) as u8);
    reversed.push(jump(IF_AT_LEAST, middle, if_true, if_false));
    reversed.len() - 1
}

/// Returns the default filter for a container with these capabilities.
pub(super) fn default_filter(has: &dyn Fn(Capability) -> bool) -> Result<Vec<sock_filter>, SeccompError> {
    if DENIED.iter().any(|(capability, _)| capability.is_some_and(has)) {
        compile_default(has)
    } else {
        USUAL_FILTER.clone()
    }
}

/// Compiles the usual filter, so that the processes that are forked afterwards need not.
pub(super) fn prepare() {
    LazyLock::force(&USUAL_FILTER);
}

fn compile_default(has: &dyn Fn(Capability) -> bool) -> Result<Vec<sock_filter>, SeccompError> {
    let denied = DENIED.iter().filter(|(capability, _)| !capability.is_some_and(has));
    let denied = denied.flat_map(|(_, names)| names.split(' ')).filter_map(number);
    let mut calls: Verdicts = denied.map(|call| (call, vec![fail(libc::EPERM)])).collect();
    let allow = step(RETURN, libc::SECCOMP_RET_ALLOW);
    let by_first_argument = |test| vec![step(LOAD, ARGUMENTS), test, fail(libc::EPERM), allow];
    // Sockets to the hypervisor belong to no namespace.
    calls.insert(libc::SYS_socket as u32, by_first_argument(jump(IF_EQUAL, libc::AF_VSOCK as u32, 0, 1)));
    if !has(Capability::SysAdmin) {
        calls.insert(libc::SYS_clone as u32, by_first_argument(jump(IF_ANY_BIT, NEW_NAMESPACES, 0, 1)));
        // A filter cannot read the flags of `clone3`. With this error, C libraries use `clone`.
        calls.insert(libc::SYS_clone3 as u32, vec![fail(libc::ENOSYS)]);
    }
    filter(&calls, allow, LAST_REVIEWED)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DockerProfile {
    default_action: String,
    default_errno_ret: Option<u16>,
    syscalls: Option<Vec<CallRule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CallRule {
    name: Option<String>,
    #[serde(default)]
    names: Vec<String>,
    action: String,
    errno_ret: Option<u16>,
    args: Option<Vec<ArgumentTest>>,
    #[serde(default)]
    includes: RuleScope,
    #[serde(default)]
    excludes: RuleScope,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RuleScope {
    arches: Vec<String>,
    caps: Vec<String>,
    min_kernel: Option<String>,
}

impl RuleScope {
    /// Returns for each condition whether it holds.
    fn conditions(&self, has: &dyn Fn(Capability) -> bool) -> Vec<bool> {
        let capabilities = self
            .caps
            .iter()
            .map(|name| Capability::from_str_name(name.trim_start_matches("CAP_")).is_some_and(has));
        capabilities
            .chain((!self.arches.is_empty()).then(|| self.arches.iter().any(|name| name == architecture())))
            .chain(self.min_kernel.as_ref().map(|minimum| os::kernel_version() >= os::parse_version(minimum)))
            .collect()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ArgumentTest {
    index: u8,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

impl ArgumentTest {
    /// Returns instructions that continue if the test holds, and else jump to the next rule. BPF compares 32 bits at a time.
    fn compile(&self) -> Result<Vec<sock_filter>, SeccompError> {
        let offset = ARGUMENTS + 8 * u32::from(self.index);
        let load_high = step(LOAD, offset + 4);
        let load_low = step(LOAD, offset);
        let halves = |value: u64| ((value >> 32) as u32, value as u32);
        let (high, low) = halves(self.value);
        let (masked_high, masked_low) = halves(self.value_two);
        let equal = |value| jump(IF_EQUAL, value, 0, NEXT_RULE);
        let above = |code| {
            vec![
                load_high,
                jump(IF_GREATER, high, 3, 0),
                equal(high),
                load_low,
                jump(code, low, 0, NEXT_RULE),
            ]
        };
        let below = |code| {
            vec![
                load_high,
                jump(IF_AT_LEAST, high, 0, 3),
                equal(high),
                load_low,
                jump(code, low, NEXT_RULE, 0),
            ]
        };
        Ok(match self.op.as_str() {
            "SCMP_CMP_EQ" => vec![load_high, equal(high), load_low, equal(low)],
            "SCMP_CMP_NE" => {
                vec![load_high, jump(IF_EQUAL, high, 0, 2), load_low, jump(IF_EQUAL, low, NEXT_RULE, 0)]
            }
            "SCMP_CMP_MASKED_EQ" => vec![
                load_high,
                step(AND, high),
                equal(masked_high),
                load_low,
                step(AND, low),
                equal(masked_low),
            ],
            "SCMP_CMP_GT" => above(IF_GREATER),
            "SCMP_CMP_GE" => above(IF_AT_LEAST),
            "SCMP_CMP_LT" => below(IF_AT_LEAST),
            "SCMP_CMP_LE" => below(IF_GREATER),
            name => return Err(SeccompError::Comparison { name: name.to_owned() }),
        })
    }
}

fn action(name: &str, error: Option<u16>) -> Result<sock_filter, SeccompError> {
    let value = match name {
        "SCMP_ACT_ERRNO" => return Ok(fail(error.map_or(libc::EPERM, i32::from))),
        "SCMP_ACT_ALLOW" => libc::SECCOMP_RET_ALLOW,
        "SCMP_ACT_LOG" => libc::SECCOMP_RET_LOG,
        "SCMP_ACT_TRAP" => libc::SECCOMP_RET_TRAP,
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => libc::SECCOMP_RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => libc::SECCOMP_RET_KILL_PROCESS,
        name => return Err(SeccompError::Action { name: name.to_owned() }),
    };
    Ok(step(RETURN, value))
}

/// Compiles a profile for a container with these capabilities. The first matching rule applies. Names of calls that this
/// architecture lacks are skipped, as in Docker.
pub(crate) fn compile(
    json: &[u8],
    has: &dyn Fn(Capability) -> bool,
) -> Result<Vec<sock_filter>, SeccompError> {
    let profile: DockerProfile =
        serde_json::from_slice(json).map_err(|error| SeccompError::Syntax(error.to_string()))?;
    let default = action(&profile.default_action, profile.default_errno_ret)?;
    let distance = |steps: usize| u8::try_from(steps).map_err(|_| SeccompError::TooManyRules);
    let mut calls = Verdicts::new();
    for rule in profile.syscalls.iter().flatten() {
        let mut steps =
            rule.args.iter().flatten().map(ArgumentTest::compile).collect::<Result<Vec<_>, _>>()?.concat();
        steps.push(action(&rule.action, rule.errno_ret)?);
        for (remaining, step) in steps.iter_mut().rev().enumerate() {
            for target in [&mut step.jt, &mut step.jf].into_iter().filter(|target| **target == NEXT_RULE) {
                *target = distance(remaining)?;
            }
        }
        if !rule.includes.conditions(has).contains(&false) && !rule.excludes.conditions(has).contains(&true) {
            for call in rule.names.iter().chain(&rule.name).filter_map(|name| number(name)) {
                calls.entry(call).or_default().extend(&steps);
            }
        }
    }
    // Calls that are newer than a list of allowed calls appear to be missing, so that C libraries use older ones.
    let denies = profile.default_action == "SCMP_ACT_ERRNO";
    let last = calls.keys().copied().max().filter(|_| denies).unwrap_or(LAST_NATIVE);
    calls.values_mut().for_each(|steps| steps.push(default));
    filter(&calls, default, last)
}

#[cfg(test)]
mod tests {
    use std::io::{Seek, SeekFrom};

    use nix::unistd;
    use serde_json::json;

    use super::*;
    use crate::host::namespace;
    use crate::host::syscalls;

    #[test]
    fn kernel_compares_arguments_as_the_profile_says() {
        const VALUE: u64 = (2 << 32) + 5;
        let offsets = [(1 << 32) + 9, VALUE - 1, VALUE, VALUE + 1, 3 << 32];
        for (op, expected) in [
            ("EQ", "..x.."),
            ("NE", "xx.xx"),
            ("LT", "xx..."),
            ("LE", "xxx.."),
            ("GT", "...xx"),
            ("GE", "..xxx"),
            ("MASKED_EQ", ".x.x."),
        ] {
            let test =
                json!({"index": 1, "value": VALUE, "valueTwo": VALUE - 1, "op": format!("SCMP_CMP_{op}")});
            let profile = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                {"names": ["lseek"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_SYS_ADMIN"]}},
                {"names": ["lseek", "unknown"], "action": "SCMP_ACT_ERRNO", "args": [test]},
            ]});
            let program = compile(profile.to_string().as_bytes(), &|_| false).unwrap();
            let denied = namespace::on_own_thread(|| {
                let mut file = tempfile::tempfile()?;
                nix::sys::prctl::set_no_new_privs()?;
                syscalls::set_seccomp_filter(&program)?;
                Ok(String::from_iter(
                    offsets.map(|offset| if file.seek(SeekFrom::Start(offset)).is_err() { 'x' } else { '.' }),
                ))
            });
            assert_eq!(denied.unwrap(), expected, "{op}");
        }
    }

    #[test]
    fn each_call_gets_its_own_verdict() {
        // Calls that cannot fail, with their own error numbers, among enough others for long jumps.
        let probes = [Sysno::getpid, Sysno::getuid, Sysno::getgid, Sysno::geteuid, Sysno::getppid];
        let allowed = Sysno::iter().filter(|call| !probes.contains(call)).map(|call| {
            let test = json!({"index": 5, "value": call.id(), "op": "SCMP_CMP_EQ"});
            json!({"name": call.name(), "action": "SCMP_ACT_ALLOW", "args": [test]})
        });
        let deny =
            |call: &Sysno| json!({"name": call.name(), "action": "SCMP_ACT_ERRNO", "errnoRet": call.id()});
        let rules = Vec::from_iter(allowed.step_by(2).chain(probes[1..].iter().map(deny)));
        let profile = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": rules});
        let program = compile(profile.to_string().as_bytes(), &|_| false).unwrap();
        assert!(program.iter().any(|one| one.code == ALWAYS));
        let results = namespace::on_own_thread(|| {
            nix::sys::prctl::set_no_new_privs()?;
            syscalls::set_seccomp_filter(&program)?;
            // The C library returns the results of these calls as they are.
            let ids = [unistd::getuid().as_raw(), unistd::getgid().as_raw(), unistd::geteuid().as_raw()];
            let [user, group, effective] = ids.map(u32::cast_signed);
            Ok([unistd::getpid().as_raw(), user, group, effective, unistd::getppid().as_raw()])
        });
        let mut expected = probes.map(|call| -call.id());
        expected[0] = unistd::getpid().as_raw();
        assert_eq!(results.unwrap(), expected);
    }

    #[test]
    fn launcher_forks_under_a_profile_that_hides_clone3() {
        let status = namespace::on_own_thread(|| {
            nix::sys::prctl::set_no_new_privs()?;
            syscalls::set_seccomp_filter(&default_filter(&|_| false).unwrap())?;
            let Some(pid) = syscalls::clone_process(0, None)? else { syscalls::exit(7) };
            Ok(nix::sys::wait::waitpid(nix::unistd::Pid::from_raw(pid), None)?)
        });
        assert!(matches!(status, Ok(nix::sys::wait::WaitStatus::Exited(_, 7))), "{status:?}");
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn default_profile_names_only_existing_calls() {
        for name in DENIED.iter().flat_map(|(_, names)| names.split(' ')) {
            assert!(number(name).is_some(), "{name}");
        }
    }
}
