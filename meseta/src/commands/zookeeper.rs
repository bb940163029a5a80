//! Advice for addresses of ZooKeeper, which Mesos uses to find its masters.

use crate::flags::Flags;

/// Returns `--id` and `--peers` of a master, if the masters run on the hosts of ZooKeeper. An unknown ID is `N`.
pub fn members(flags: &Flags, url: &str) -> (String, String) {
    let port = flags.text("port").unwrap_or("5050");
    let hosts = hosts(url).filter(|hosts| !hosts.is_empty());
    let mut hosts = hosts.unwrap_or_else(|| vec!["HOST1", "HOST2", "HOST3"]);
    let own_names = ["advertise_ip", "ip", "hostname"].map(|name| flags.text(name));
    // A master rejects a loopback address in --peers if it uses another one.
    if let Some(local) = hosts.iter().position(|host| ["localhost", "127.0.0.1"].contains(host))
        && let Some(name) =
            own_names.into_iter().flatten().find(|name| *name != "0.0.0.0" && !name.contains(':'))
    {
        hosts[local] = name;
    }
    let peers: Vec<String> =
        hosts.iter().enumerate().map(|(index, host)| format!("{}={host}:{port}", index + 1)).collect();
    let own = hosts.iter().position(|host| own_names.contains(&Some(host)));
    let id = match own {
        Some(index) => (index + 1).to_string(),
        None if hosts.len() == 1 => "1".to_owned(),
        None => "N".to_owned(),
    };
    (id, peers.join(","))
}

/// Returns an argument as a shell needs it.
pub fn quoted(argument: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_=./:,@%+".contains(letter);
    match argument.chars().all(is_plain) {
        true => argument.to_owned(),
        false => format!("'{}'", argument.replace('\'', r"'\''")),
    }
}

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
