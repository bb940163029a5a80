//! Addresses of ZooKeeper, with which Mesos finds its masters.

/// Returns the masters at the default port of the hosts of ZooKeeper, or `None` if the value is no address of ZooKeeper.
pub fn masters(value: &str) -> Option<String> {
    Some(hosts(value)?.iter().map(|host| format!("{host}:5050")).collect::<Vec<_>>().join(","))
}

/// Returns the hosts in a URL of the form `zk://[USER:PASSWORD@]HOST[:PORT],.../PATH`. `None` for other texts.
pub fn hosts(url: &str) -> Option<Vec<&str>> {
    let rest = url.trim().strip_prefix("zk://")?;
    let rest = rest.split('/').next().unwrap_or_default();
    let servers = rest.rsplit_once('@').map_or(rest, |(_, servers)| servers);
    let servers = servers.split(',').map(str::trim).filter(|server| !server.is_empty());
    Some(servers.map(host).collect())
}

fn host(server: &str) -> &str {
    match server.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        _ => server,
    }
}

/// Explains what to use instead, if the value of `--master` is an address of ZooKeeper.
pub fn master_advice(value: &str) -> Option<String> {
    let masters = masters(value)?;
    Some(format!(
        "Meseta does not use ZooKeeper; list the masters themselves, for example --master={} if they run on the same hosts",
        if masters.is_empty() { "HOST:5050".to_owned() } else { masters }
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_zookeeper_become_addresses_of_masters() {
        assert_eq!(hosts("zk://a:2181,b:2181/mesos"), Some(vec!["a", "b"]));
        assert_eq!(hosts("zk://user:p@ss@[::1]:2181,10.0.0.1/x"), Some(vec!["[::1]", "10.0.0.1"]));
        assert_eq!(hosts("a:5050"), None);
        let advice = master_advice("zk://a:2181,b:2181/mesos").unwrap();
        assert!(advice.contains("--master=a:5050,b:5050 if"), "{advice}");
        assert!(master_advice("zk://").unwrap().contains("--master=HOST:5050"));
    }
}
