//! The notations of flags that set a part of a job. Each occurrence of a flag has one value, which may
//! contain commas.

use std::collections::BTreeMap;
use std::str::FromStr;

use api::job_file::{PortSpec, VolumeSpec, Written};
use protocol::notation::Span;

/// The reason why a text is not a value of its flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FlagValueError {
    #[error("expected NAME=VALUE, or a JSON object of strings")]
    Assignment,
    #[error("this variable is not in your environment; export it, or write NAME=VALUE")]
    UnsetVariable,
    #[error(
        "expected NAME:PATH for a volume that keeps its data, /HOST_PATH:PATH or tmpfs:PATH; only :ro or :multi_writer may follow"
    )]
    Volume,
    #[error(
        "the job may run on another host; give an absolute path of that host, copy the files to the sandbox with --file, or mount a copy with 'local' in a job file"
    )]
    RelativeSource,
    #[error(
        "a port takes no address here; to publish it only on 127.0.0.1, give it 'loopback = true' in a job file"
    )]
    PortAddress,
    #[error("expected PORT or PORT:CONTAINER_PORT, which may be followed by /udp")]
    Port,
}

/// The value of `--env` and similar flags: one `NAME=VALUE`, or a JSON object as `mesos-execute` takes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignments {
    values: BTreeMap<String, String>,
    /// Whether the values come from the environment of this process.
    are_private: bool,
}

impl Assignments {
    /// Returns the names and values of all occurrences of a flag. The last value of a name counts.
    pub(crate) fn merge(all: &[Self]) -> BTreeMap<String, String> {
        all.iter().flat_map(|one| one.values.clone()).collect()
    }

    /// As [`Self::merge`], with a mark on each value that the masters must seal.
    pub(crate) fn merge_for_job(all: &[Self]) -> BTreeMap<String, String> {
        let mut merged = BTreeMap::new();
        for Self { values, are_private } in all {
            for (name, value) in values {
                let value =
                    if *are_private { api::job_file::private_variable(name, value) } else { value.clone() };
                merged.insert(name.clone(), value);
            }
        }
        merged
    }
}

impl FromStr for Assignments {
    type Err = FlagValueError;

    fn from_str(text: &str) -> Result<Self, FlagValueError> {
        let values: BTreeMap<String, String> = if text.trim_start().starts_with('{') {
            serde_json::from_slice(text.as_bytes()).map_err(|_| FlagValueError::Assignment)?
        } else {
            let (name, value) = text.split_once('=').ok_or(FlagValueError::Assignment)?;
            BTreeMap::from([(name.to_owned(), value.to_owned())])
        };
        for (name, value) in &values {
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
                return Err(FlagValueError::Assignment);
            }
        }
        Ok(Self { values, are_private: false })
    }
}

/// Parses the value of `--env`. As in Docker, a name alone passes on a variable of this process.
pub(crate) fn parse_variables(text: &str) -> Result<Assignments, FlagValueError> {
    if text.is_empty() || text.contains(['=', '{']) {
        return text.parse();
    }
    let value = std::env::var(text).map_err(|_| FlagValueError::UnsetVariable)?;
    Ok(Assignments { are_private: true, ..format!("{text}={value}").parse()? })
}

/// Parses `SOURCE:PATH[:OPTION]`, where the source is the name of a volume, an absolute path of the host, or `tmpfs`.
pub(super) fn parse_volume(text: &str) -> Result<VolumeSpec, FlagValueError> {
    let parts: Vec<&str> = text.split(':').collect();
    let ([source, path] | [source, path, "rw" | "ro" | "multi_writer"]) = parts[..] else {
        return Err(FlagValueError::Volume);
    };
    if source.is_empty() || ["", "ro", "rw", "multi_writer"].contains(&path) {
        return Err(FlagValueError::Volume);
    }
    let read_only = parts.get(2) == Some(&"ro");
    let multi_writer = parts.get(2) == Some(&"multi_writer");
    let mut volume = VolumeSpec { path: path.to_owned(), read_only, multi_writer, ..VolumeSpec::default() };
    if source == "tmpfs" {
        volume.tmpfs = true;
    } else if source.starts_with('/') {
        volume.host_path = Some(source.to_owned());
    } else if source.starts_with(['.', '~']) || source.contains('/') {
        return Err(FlagValueError::RelativeSource);
    } else {
        volume.name = Some(source.to_owned());
    }
    Ok(volume)
}

/// The values of `--pull`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum PullOccasion {
    Always,
    Missing,
}

/// Reads a duration with a unit, or a time limit in Slurm's notation such as `30:00`.
pub(in crate::tasks) fn parse_time_limit(text: &str) -> anyhow::Result<Written<Span>> {
    // A plain number counts seconds in a job file, and minutes in Slurm.
    anyhow::ensure!(text.parse::<f64>().is_err(), "add a unit: {text}m for minutes, or {text}s for seconds");
    Ok(slurm::parse_duration(text).map_or_else(|| text.parse(), |seconds| format!("{seconds}s").parse())?)
}

/// A port that clients connect to, and the port in the container that it leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PortRoute {
    outer: u16,
    container: Option<u16>,
    protocol: Option<String>,
}

impl PortRoute {
    /// Returns the port of a task for clients that connect to its agent.
    pub(super) fn at_agent(&self) -> PortSpec {
        PortSpec { host_port: Some(self.outer), ..self.inner() }
    }

    /// Returns the port of a task for clients that connect to a load balancer.
    pub(super) fn at_load_balancer(&self) -> PortSpec {
        PortSpec { service_port: Some(self.outer), ..self.inner() }
    }

    fn inner(&self) -> PortSpec {
        PortSpec { container_port: self.container, protocol: self.protocol.clone(), ..PortSpec::default() }
    }
}

impl FromStr for PortRoute {
    type Err = FlagValueError;

    fn from_str(text: &str) -> Result<Self, FlagValueError> {
        let mut parts = text.splitn(2, '/');
        let numbers = parts.next().unwrap_or_default();
        if numbers.contains(['.', '[']) {
            return Err(FlagValueError::PortAddress);
        }
        let mut ports = numbers.splitn(2, ':').map(|number| number.parse().map_err(|_| FlagValueError::Port));
        Ok(Self {
            outer: ports.next().ok_or(FlagValueError::Port)??,
            container: ports.next().transpose()?,
            protocol: parts.next().map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(values: &[&str]) -> Result<Vec<String>, FlagValueError> {
        let all: Vec<Assignments> = values.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        Ok(Assignments::merge(&all).iter().map(|(name, value)| format!("{name} is {value}")).collect())
    }

    #[test]
    fn one_value_sets_one_variable_unless_it_is_json() {
        assert_eq!(variables(&["A=cn=admin,dc=example"]).unwrap(), ["A is cn=admin,dc=example"]);
        assert_eq!(variables(&["A=1", "B=", "A=0,1"]).unwrap(), ["A is 0,1", "B is "]);
        assert_eq!(variables(&[r#"{"B": "", "A": "1=2"}"#]).unwrap(), ["A is 1=2", "B is "]);
        for invalid in
            ["A", "=1", r#"{"A": 1}"#, r#"{"": "1"}"#, r#"{"A=B": "1"}"#, r#"{"A": "\u0000"}"#, "{"]
        {
            assert!(variables(&[invalid]).is_err(), "{invalid}");
        }
    }

    #[test]
    fn name_alone_passes_a_variable_on() {
        let path = std::env::var("PATH").unwrap();
        let flags = ["PATH", "A=1"].map(|text| parse_variables(text).unwrap());
        assert_eq!(Assignments::merge(&flags)["PATH"], path);
        let for_job = Assignments::merge_for_job(&flags);
        assert_eq!(for_job["PATH"], protocol::private_text::mark(&path));
        assert_eq!(for_job["A"], "1");
        assert_eq!(parse_variables("NO_SUCH_VARIABLE"), Err(FlagValueError::UnsetVariable));
    }

    #[test]
    fn volumes_and_ports_have_optional_parts() {
        let volume = parse_volume("/a,b:c:ro").unwrap();
        assert!(volume.read_only && volume.host_path.as_deref() == Some("/a,b") && volume.path == "c");
        assert_eq!(parse_volume("/data:ro"), Err(FlagValueError::Volume));
        assert_eq!(parse_volume("a:b:c"), Err(FlagValueError::Volume));

        let port = "31000:53/udp".parse::<PortRoute>().unwrap().at_agent();
        assert_eq!([port.host_port, port.container_port], [Some(31000), Some(53)]);
        assert_eq!(port.protocol.as_deref(), Some("udp"));
        assert_eq!("80".parse::<PortRoute>().unwrap().at_load_balancer().service_port, Some(80));
        assert_eq!("80:".parse::<PortRoute>(), Err(FlagValueError::Port));
    }
}
