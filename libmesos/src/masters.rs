//! The masters that take the place of ZooKeeper.

use crate::java::{Throws, invalid};

/// The variable that lists the masters as `host:port,host:port`.
const VARIABLE: &str = "MESETA_MASTERS";

/// Returns the masters for the address that a framework gives its driver.
pub(crate) fn of_driver(address: &str) -> Throws<String> {
    let read = |path| {
        std::fs::read_to_string(path).map_err(|error| invalid(format!("cannot read {address}: {error}")))
    };
    let address = address.strip_prefix("file://").map_or_else(|| Ok(address.to_owned()), read)?;
    address.trim().strip_prefix("zk://").map_or_else(|| Ok(address.trim().to_owned()), of_zookeeper)
}

/// Returns the masters for servers of ZooKeeper: those of the variable, or else those at the default port of the same hosts.
pub(crate) fn of_zookeeper(servers: &str) -> Throws<String> {
    let masters = std::env::var(VARIABLE)
        .ok()
        .filter(|masters| !masters.is_empty())
        .unwrap_or_else(|| same_hosts(servers));
    if masters.is_empty() {
        Err(invalid(format!("set {VARIABLE} to the addresses of the masters")))
    } else {
        Ok(masters)
    }
}

fn same_hosts(servers: &str) -> String {
    let servers = servers.rsplit('@').next().and_then(|rest| rest.split('/').next()).unwrap_or_default();
    let hosts = servers
        .split(',')
        .filter(|server| !server.is_empty())
        .map(|server| server.rsplit_once(':').map_or(server, |(host, _)| host));
    hosts.map(|host| format!("{host}:5050")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    #[test]
    fn masters_are_expected_on_the_hosts_of_zookeeper() {
        assert_eq!(super::same_hosts("user:secret@a:2181,b,[::1]:2181/mesos"), "a:5050,b:5050,[::1]:5050");
    }
}
