//! `network/reserved_ports`: keeps the tasks of teams from binding the ports of daemons and services on their host.
//!
//! An eBPF program on the cgroup of each container decides about `bind`, for all protocols. It stays attached while no
//! agent runs. Landlock cannot replace it: its rules omit UDP and MPTCP, and cannot change while a task runs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use nix::libc;
use protocol::directory::{DNS_PORTS, NODE_PORTS, VXLAN_PORT, wireguard_port};
use protocol::{ContainerId, Ranges};
use serde_json::Value;

use super::bpf::{self, Hook, Instruction, SharedBytes};
use crate::host::context::During;
use crate::host::files;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, Prepared, RecoveredContainer, encode_state,
};
use crate::plan::LaunchPlan;

/// Number of ports, each of which has a byte in the kernel's table.
const PORT_COUNT: usize = 1 << 16;
/// The file in the runtime directory with the last ports from the leader, which apply until a new agent receives others.
const RECORD: &str = "reserved_ports.json";

/// The reserved ports of a host. The agent and the isolator share the value.
#[derive(Clone, Debug, Default)]
pub struct ReservedPorts(Arc<Mutex<PortTable>>);

#[derive(Debug, Default)]
struct PortTable {
    /// The ports of this agent and of its masters.
    of_nodes: BTreeSet<u16>,
    of_leader: BTreeSet<u16>,
    /// Absent unless the isolator is enabled.
    kernel: Option<KernelTable>,
}

#[derive(Debug)]
struct KernelTable {
    bytes: SharedBytes<PORT_COUNT>,
    /// The ports that the operator has assigned to tasks.
    offered: Ranges,
    record: PathBuf,
}

impl ReservedPorts {
    /// Reserves the ports of an agent and of its masters.
    pub fn new(agent_port: u16, master_ports: impl IntoIterator<Item = u16>) -> Self {
        let of_agent = [agent_port, wireguard_port(agent_port), VXLAN_PORT];
        let of_nodes = of_agent.into_iter().chain(master_ports).collect();
        Self(Arc::new(Mutex::new(PortTable { of_nodes, ..PortTable::default() })))
    }

    /// Applies the ports in the leader's directory to all containers.
    ///
    /// # Errors
    /// The ports may not be in effect, or a new agent process may start with earlier ones.
    pub fn follow(&self, ports: &BTreeSet<u16>) -> io::Result<()> {
        let mut table = lock(&self.0);
        if table.of_leader == *ports {
            return Ok(());
        }
        table.of_leader.clone_from(ports);
        let Some(kernel) = &table.kernel else { return Ok(()) };
        table.write_to(kernel)?;
        let temporary = kernel.record.with_extension("new");
        // The file need not survive a reboot, so the agent does not wait for the disk.
        std::fs::write(&temporary, serde_json::to_vec(ports)?)?;
        std::fs::rename(temporary, &kernel.record)
    }
}

impl PortTable {
    fn write_to(&self, kernel: &KernelTable) -> io::Result<()> {
        let mut bytes = [0; PORT_COUNT];
        for port in self.of_leader.iter().chain(&NODE_PORTS).chain(&DNS_PORTS) {
            let own = Ranges::from_iter([(u64::from(*port), u64::from(*port))]);
            bytes[usize::from(*port)] = u8::from(!kernel.offered.contains(&own));
        }
        for port in &self.of_nodes {
            bytes[usize::from(*port)] = 1;
        }
        // This number stands for any free port.
        bytes[0] = 0;
        kernel.bytes.write(&bytes)
    }
}

/// Returns a program that denies the marked ports in one network namespace, optionally with a chosen error.
fn program(network_cookie: u64, table: &SharedBytes<PORT_COUNT>, error: Option<i32>) -> Vec<Instruction> {
    // Source: `linux/bpf.h`.
    const GET_NETNS_COOKIE: i32 = 122;
    const SET_RETVAL: i32 = 187;
    const MAP_VALUE: u8 = 2;
    const USER_PORT_OFFSET: i16 = 24;
    let step = |code, target: u8, source: u8, offset, value| Instruction {
        code,
        registers: source << 4 | target,
        offset,
        value,
    };
    let set = |register, value| step(0xb7, register, 0, 0, value);
    let call = |helper| step(0x85, 0, 0, 0, helper);
    let exit = step(0x95, 0, 0, 0, 0);
    let mut deny = error.map_or_else(Vec::new, |number| vec![set(1, -number), call(SET_RETVAL)]);
    deny.extend([set(0, 0), exit]);
    let mut check_port = vec![
        // r6 = the port in the byte order of the host
        step(0xdc, 6, 0, 0, 16),
        step(0x57, 6, 0, 0, 0xffff),
        // r1 = table[r6]
        step(0x18, 1, MAP_VALUE, 0, table.handle()),
        step(0, 0, 0, 0, 0),
        step(0x0f, 1, 6, 0, 0),
        step(0x71, 1, 1, 0, 0),
        // Permit if r1 == 0.
        step(0x15, 1, 0, deny.len() as i16, 0),
    ];
    check_port.extend(deny);
    let mut all = vec![
        // r6 = the requested port
        step(0x61, 6, 1, USER_PORT_OFFSET, 0),
        call(GET_NETNS_COOKIE),
        // r1 = network_cookie
        step(0x18, 1, 0, 0, network_cookie as i32),
        step(0, 0, 0, 0, (network_cookie >> 32) as i32),
        // Permit if r0 != r1.
        step(0x5d, 0, 1, check_port.len() as i16, 0),
    ];
    all.extend(check_port);
    all.extend([set(0, 1), exit]);
    all
}

/// Attaches the programs to the containers of all teams but that of the administrators.
pub struct ReservedPortsIsolator {
    cgroups: PathBuf,
    programs: Vec<(Hook, OwnedFd)>,
}

impl ReservedPortsIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The containers have no cgroups of version 2, or the kernel rejects the programs.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = context.process_cgroups.clone().ok_or(UnsupportedError::NoProcessCgroups)?;
        let settings = &context.settings.ports;
        let programs = load(&settings.reserved, &settings.offered, &context.runtime_dir)
            .during("the kernel rejects eBPF programs for ports")?;
        Ok(Arc::new(Self { cgroups, programs }))
    }

    fn attach(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        let attach = |cgroup: File| {
            self.programs
                .iter()
                .try_for_each(|(hook, program)| bpf::replace(cgroup.as_fd(), *hook, program.as_fd()))
        };
        let attached = File::open(self.cgroups.join(container_id.as_str())).and_then(attach);
        Ok(attached.during("cannot reserve the ports of the cluster")?)
    }
}

fn load(ports: &ReservedPorts, offered: &Ranges, runtime_dir: &Path) -> io::Result<Vec<(Hook, OwnedFd)>> {
    let mut table = lock(&ports.0);
    // An agent that has recovered containers also creates the isolators of their `--isolation`.
    let kernel = if let Some(kernel) = table.kernel.take() {
        kernel
    } else {
        let record = runtime_dir.join(RECORD);
        table.of_leader = files::read_optional(&record)
            .inspect_err(
                |error| tracing::warn!(%error, "cannot read the reserved ports; waiting for the leader's"),
            )
            .unwrap_or_default()
            .unwrap_or_default();
        KernelTable { bytes: SharedBytes::new()?, offered: offered.clone(), record }
    };
    table.write_to(&kernel)?;
    let kernel = table.kernel.insert(kernel);
    let cookie = bpf::network_cookie()?;
    let mut programs = Vec::new();
    for hook in [Hook::BindIpv4, Hook::BindIpv6] {
        // After this error, programs such as Jupyter try the next port. Older kernels can only report `EPERM`.
        let loaded = bpf::load(hook, &program(cookie, &kernel.bytes, Some(libc::EADDRINUSE)))
            .or_else(|_| bpf::load(hook, &program(cookie, &kernel.bytes, None)))?;
        programs.push((hook, loaded));
    }
    Ok(programs)
}

impl Isolator for ReservedPortsIsolator {
    fn prepare(&self, container: &NewContainer<'_>, _plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        if container.spec.team.is_default() {
            return Ok(Value::Null);
        }
        self.attach(&container.spec.container_id)?;
        encode_state(&Prepared {})
    }

    /// The programs of the previous agent process read a table that no longer changes.
    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() { Ok(()) } else { self.attach(container.container_id) }
    }
}
