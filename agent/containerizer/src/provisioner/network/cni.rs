//! Runs CNI plugins. Source: the CNI specification, versions 0.3 to 1.1.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use protocol::wire::v1::NetworkInfo;
use protocol::{ContainerId, wire};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, to_value};

use super::dns::Resolver;
use super::request::protocol_name;
use super::settings::NetworkSettings;
use crate::downloads::http::read_document;
use crate::host::child::{self, Stragglers};
use crate::host::context::{During, StepError};
use crate::host::{files, syscalls};
use crate::plan::DEFAULT_PATH;

/// Time for one call of a plugin. Not in Mesos.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The plugins of a network, configured for one container. Recorded, so that DEL does not depend on later settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PluginChain {
    plugins: Vec<Map<String, Value>>,
    directories: Vec<PathBuf>,
    /// Result of ADD, or null.
    result: Value,
}

/// The fields of a configuration file that the agent reads.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NetworkConfig {
    name: Option<String>,
    plugins: Option<Vec<Map<String, Value>>>,
}

/// The fields of one plugin's configuration that the agent reads or extends.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PluginConfig {
    #[serde(rename = "type")]
    program: String,
    capabilities: Option<PluginCapabilities>,
    args: Option<Map<String, Value>>,
    runtime_config: Option<Map<String, Value>>,
}

/// The kinds of `runtimeConfig` that a plugin accepts.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PluginCapabilities {
    port_mappings: bool,
}

/// An entry of the capability `portMappings`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CniPortMapping {
    host_port: u32,
    container_port: u32,
    protocol: &'static str,
    #[serde(rename = "hostIP", skip_serializing_if = "Option::is_none")]
    host_ip: Option<Ipv4Addr>,
}

/// The argument `org.apache.mesos`. Source: Mesos.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
struct MesosArguments {
    network_info: Value,
}

/// The argument `cni`.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
struct RequestedAddresses {
    ips: Vec<String>,
}

/// The fields of the result of ADD that the agent reads. Versions before 0.3 have `ip4` and `ip6`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "snake_case")]
struct AddResult {
    ips: Option<Vec<AssignedAddress>>,
    ip4: Option<AssignedAddress>,
    ip6: Option<AssignedAddress>,
}

/// An address with its prefix.
#[derive(Deserialize)]
struct AssignedAddress {
    #[serde(alias = "ip")]
    address: Option<String>,
}

/// The output of a plugin that has failed.
#[derive(Deserialize)]
struct PluginFailure {
    msg: String,
}

/// The interface that plugins add or delete.
pub(super) struct Interface<'a> {
    pub(super) container_id: &'a ContainerId,
    pub(super) name: &'a str,
    /// Empty if the namespace no longer exists.
    pub(super) namespace: &'a Path,
    /// Holds the input and output of plugins.
    pub(super) directory: &'a Path,
}

/// Reason why the CNI plugins of a network cannot be used, or have failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CniError {
    #[error("none of its plugins has the capability 'portMappings'; add the plugin 'portmap'")]
    NoPortMapper,
    #[error("the plugin '{name}' is not in --network_cni_plugins_dir")]
    MissingPlugin { name: String },
    #[error("{call}: {message:.500}")]
    Failed { call: String, message: String },
    #[error(transparent)]
    Step(#[from] StepError),
}

impl PluginChain {
    /// Finds a network. The directory is read each time, so that networks can be added while the agent runs.
    pub(super) fn find(settings: &NetworkSettings, request: &NetworkInfo) -> Result<Option<Self>, CniError> {
        let Some(directory) = &settings.config_dir else { return Ok(None) };
        for name in files::names(directory).during("cannot read --network_cni_config_dir")? {
            match read_config(&directory.join(&name)) {
                Ok((known, config)) if known.name.as_deref() == Some(request.name()) => {
                    let plugins = known.plugins.unwrap_or_else(|| vec![config.clone()]);
                    return Self::new(&config, plugins, settings, request).map(Some);
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(file = name, %error, "skipping an invalid CNI configuration"),
            }
        }
        Ok(None)
    }

    fn new(
        config: &Map<String, Value>,
        plugins: Vec<Map<String, Value>>,
        settings: &NetworkSettings,
        request: &NetworkInfo,
    ) -> Result<Self, CniError> {
        const INVALID: &str = "the configuration of a plugin is invalid";
        let known: Result<Vec<_>, _> = plugins.iter().map(PluginConfig::deserialize).collect();
        let known = known.during(INVALID)?;
        let can_map_ports =
            |plugin: &PluginConfig| plugin.maps_ports() || plugin.program == "mesos-cni-port-mapper";
        if !request.port_mappings.is_empty() && !known.iter().any(can_map_ports) {
            return Err(CniError::NoPortMapper);
        }
        let mut chain =
            Self { plugins: Vec::new(), directories: settings.plugin_dirs.clone(), result: Value::Null };
        for (mut input, plugin) in plugins.into_iter().zip(known) {
            for key in ["name", "cniVersion"] {
                input.extend(config.get(key).map(|value| (key.to_owned(), value.clone())));
            }
            plugin.add_request(settings, request, &mut input).during("cannot encode the network")?;
            chain.program(&input)?;
            chain.plugins.push(input);
        }
        Ok(chain)
    }

    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    fn program(&self, plugin: &Map<String, Value>) -> Result<PathBuf, CniError> {
        let name = plugin.get("type").and_then(Value::as_str).unwrap_or_default();
        let found = self.directories.iter().map(|directory| directory.join(name)).find(|path| path.is_file());
        found.ok_or_else(|| CniError::MissingPlugin { name: name.to_string() })
    }

    pub(super) fn add(&mut self, interface: &Interface<'_>) -> Result<(), CniError> {
        for plugin in &self.plugins {
            self.result = self.call("ADD", plugin, interface)?;
        }
        Ok(())
    }

    /// Calls all plugins, even if one fails.
    pub(super) fn delete(&self, interface: &Interface<'_>) -> Result<(), CniError> {
        let results: Vec<_> =
            self.plugins.iter().rev().map(|plugin| self.call("DEL", plugin, interface).map(drop)).collect();
        results.into_iter().collect()
    }

    /// Returns the addresses in the result, without their prefixes.
    pub(super) fn addresses(&self) -> Vec<std::net::IpAddr> {
        let AddResult { ips, ip4, ip6 } = AddResult::deserialize(&self.result).unwrap_or_default();
        let all = ips.into_iter().flatten().chain(ip4).chain(ip6);
        all.filter_map(|assigned| assigned.address?.split('/').next()?.parse().ok()).collect()
    }

    /// Returns the name servers in the result, if it has a valid list.
    pub(super) fn resolver(&self) -> Option<Resolver> {
        Resolver::deserialize(self.result.get("dns")?).ok()
    }

    fn call(
        &self,
        verb: &str,
        plugin: &Map<String, Value>,
        interface: &Interface<'_>,
    ) -> Result<Value, CniError> {
        let program = self.program(plugin)?;
        let mut input = plugin.clone();
        input.extend((!self.result.is_null()).then(|| ("prevResult".into(), self.result.clone())));
        let mut command = Command::new(&program);
        command
            .env_clear()
            .env("PATH", DEFAULT_PATH)
            .env("CNI_COMMAND", verb)
            .env("CNI_IFNAME", interface.name);
        command.env("CNI_CONTAINERID", interface.container_id.as_str()).env("CNI_NETNS", interface.namespace);
        command.env("CNI_PATH", std::env::join_paths(&self.directories).unwrap_or_default());
        let failed = format!("{verb} of the plugin {} failed", program.display());
        let (status, output) = run(command, &input.into(), interface.directory).during(&failed)?;

        if !status.success() {
            let reply = serde_json::from_slice::<PluginFailure>(&output);
            let message = reply.map_or_else(|_| status.to_string(), |reply| reply.msg);
            return Err(CniError::Failed { call: failed, message });
        }
        if verb != "ADD" {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_slice(&output).during(format_args!("{failed}: its result is invalid"))?)
    }
}

impl PluginConfig {
    fn maps_ports(&self) -> bool {
        self.capabilities.as_ref().is_some_and(|capabilities| capabilities.port_mappings)
    }

    /// Adds the arguments and the mapped ports of a container to the input of this plugin.
    fn add_request(
        self,
        settings: &NetworkSettings,
        request: &NetworkInfo,
        input: &mut Map<String, Value>,
    ) -> serde_json::Result<()> {
        let maps_ports = self.maps_ports();
        let mut arguments = self.args.unwrap_or_default();
        let network_info = serde_json::from_slice(&wire::encode(wire::Format::Json, request))?;
        arguments.insert("org.apache.mesos".into(), to_value(MesosArguments { network_info })?);
        let ips: Vec<String> = request.ip_addresses.iter().filter_map(|one| one.ip_address.clone()).collect();
        if !ips.is_empty() {
            arguments.insert("cni".into(), to_value(RequestedAddresses { ips })?);
        }
        let mut runtime = self.runtime_config.unwrap_or_default();
        if maps_ports {
            let ports = request.port_mappings.iter().map(|one| CniPortMapping {
                host_port: one.host_port,
                container_port: one.container_port,
                protocol: protocol_name(one.protocol()),
                host_ip: Some(settings.published_on.listen_ip()).filter(|ip| !ip.is_unspecified()),
            });
            runtime.insert("portMappings".into(), to_value(Vec::from_iter(ports))?);
        }
        input.insert("args".into(), arguments.into());
        input.insert("runtimeConfig".into(), runtime.into());
        Ok(())
    }
}

/// Returns the known fields of a configuration file, and all of it, because plugins have fields of their own.
fn read_config(path: &Path) -> io::Result<(NetworkConfig, Map<String, Value>)> {
    let config: Map<String, Value> = files::read_json(path)?;
    Ok((NetworkConfig::deserialize(&config)?, config))
}

/// Runs a plugin, whose standard error is that of the agent. Returns its status and output.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn run(mut command: Command, input: &Value, directory: &Path) -> io::Result<(ExitStatus, Vec<u8>)> {
    let input_path = directory.join("cni-input");
    let output_path = directory.join("cni-output");
    // A plugin outlives a killed agent, and DEL must not overtake its ADD. It holds this lock as its standard input.
    if let Ok(earlier) = File::open(&input_path)
        && earlier.try_lock().is_err()
        && earlier.metadata()?.modified()?.elapsed().unwrap_or_default() < PLUGIN_TIMEOUT
    {
        return Err(io::Error::other("a plugin of the previous agent process is still running"));
    }
    files::remove(&input_path)?;
    fs::write(&input_path, input.to_string())?;
    let stdin = File::open(&input_path)?;
    stdin.lock()?;
    command.stdin(stdin).stdout(File::create(&output_path)?);
    let status = child::run(&mut command, Stragglers::Spare, |process| {
        syscalls::wait_readable(&[process], Some(PLUGIN_TIMEOUT))?.ok_or(io::ErrorKind::TimedOut)?;
        io::Result::Ok(())
    });
    files::remove(&input_path)?;
    Ok((status?, read_document(File::open(output_path)?)?))
}
