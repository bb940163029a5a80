//! Network hosts on one machine: network namespaces, connected by a bridge in a further namespace, the hub.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::sched::{CloneFlags, setns};

/// Network hosts with numbers from 1, and the hub with number 0. Dropping this value removes them.
pub(crate) struct NetworkHosts {
    name: String,
    count: u8,
}

impl NetworkHosts {
    /// Creates hosts 1 to `count`.
    pub(crate) fn make(count: u8) -> Self {
        assert!(nix::unistd::geteuid().is_root(), "network namespaces need root");
        static NETWORKS: AtomicU32 = AtomicU32::new(0);
        let number = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let hosts = Self { name: format!("meseta-{}-{number}", std::process::id()), count };
        hosts.build().unwrap();
        hosts
    }

    fn build(&self) -> Result<(), String> {
        let hub = self.hub();
        ip(&format!("netns add {hub}"))?;
        ip(&format!("-n {hub} link set lo up"))?;
        ip(&format!("-n {hub} link add bridge type bridge"))?;
        ip(&format!("-n {hub} link set bridge up"))?;
        ip(&format!("-n {hub} addr add {}/24 dev bridge", self.address(0)))?;
        for host in 1..=self.count {
            let name = self.namespace(host);
            ip(&format!("netns add {name}"))?;
            ip(&format!("-n {hub} link add h{host} type veth peer name eth0 netns {name}"))?;
            ip(&format!("-n {hub} link set h{host} master bridge up"))?;
            ip(&format!("-n {name} link set lo up"))?;
            ip(&format!("-n {name} addr add {}/24 dev eth0", self.address(host)))?;
            ip(&format!("-n {name} link set eth0 up"))?;
        }
        Ok(())
    }

    fn hub(&self) -> String {
        format!("{}-hub", self.name)
    }

    fn namespace(&self, host: u8) -> String {
        match host {
            0 => self.hub(),
            host => format!("{}-{host}", self.name),
        }
    }

    /// Returns the address of a host. The hub can reach all hosts.
    pub(crate) fn address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, if host == 0 { 254 } else { host })
    }

    /// Runs a function on a host, so that its sockets, threads and processes use the network of this host.
    pub(crate) fn on<T: Send>(&self, host: u8, act: impl FnOnce() -> T + Send) -> T {
        let namespace =
            File::open(format!("/run/netns/{}", self.namespace(host))).expect("the host must exist");
        std::thread::scope(|threads| {
            let thread = threads.spawn(|| {
                setns(namespace, CloneFlags::CLONE_NEWNET).expect("root must be able to enter a namespace");
                act()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    /// Disconnects a host from the network, or reconnects it.
    pub(crate) fn connect(&self, host: u8, connected: bool) {
        let state = if connected { "up" } else { "down" };
        ip(&format!("-n {} link set h{host} {state}", self.hub())).expect("the link must exist");
    }
}

impl Drop for NetworkHosts {
    fn drop(&mut self) {
        for host in 0..=self.count {
            // This fails for a host that could not be created.
            let _ = ip(&format!("netns del {}", self.namespace(host)));
        }
    }
}

fn ip(arguments: &str) -> Result<(), String> {
    let output = Command::new("ip").args(arguments.split(' ')).output();
    let output = output.map_err(|error| format!("cannot run ip: {error}"))?;
    let why = || format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim());
    output.status.success().then_some(()).ok_or_else(why)
}
