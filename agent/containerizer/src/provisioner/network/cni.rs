//! Runs CNI plugins. Source: the CNI specification, versions 0.3 to 1.1.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use protocol::wire::v1::NetworkInfo;
use protocol::{ContainerId, wire};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::settings::NetworkSettings;
use crate::host::context::{During, StepError};
use crate::host::http::read_document;
use crate::host::process_tree::session;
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
    pub(super) result: Value,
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
            match files::read_json::<Value>(&directory.join(&name)) {
                Ok(config) if config["name"] == request.name() => {
                    return Self::new(&config, settings, request).map(Some);
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(file = name, %error, "skipping an invalid CNI configuration"),
            }
        }
        Ok(None)
    }

    fn new(config: &Value, settings: &NetworkSettings, request: &NetworkInfo) -> Result<Self, CniError> {
        let addresses: Vec<_> =
            request.ip_addresses.iter().filter_map(|one| one.ip_address.as_ref()).collect();
        let ports = request.port_mappings.iter().map(|one| json!({"hostPort": one.host_port, "containerPort": one.container_port, "protocol": crate::provisioner::network::request::protocol_name(one.protocol())}));
        let info: Value = serde_json::from_slice(&wire::encode(wire::Format::Json, request))
            .during("cannot encode the network")?;
        let listed = config["plugins"].as_array().map_or(std::slice::from_ref(config), Vec::as_slice);
        let maps_ports = |plugin: &Value| plugin["capabilities"]["portMappings"] == true;
        if !request.port_mappings.is_empty()
            && !listed.iter().any(|plugin| maps_ports(plugin) || plugin["type"] == "mesos-cni-port-mapper")
        {
            return Err(CniError::NoPortMapper);
        }
        let mut chain =
            Self { plugins: Vec::new(), directories: settings.plugin_dirs.clone(), result: Value::Null };
        for plugin in listed {
            let object = |value: &Value| value.as_object().cloned().unwrap_or_default();
            let (mut input, mut arguments, mut runtime) =
                (object(plugin), object(&plugin["args"]), object(&plugin["runtimeConfig"]));
            // Source: Mesos.
            arguments.insert("org.apache.mesos".into(), json!({"network_info": info}));
            arguments.extend((!addresses.is_empty()).then(|| ("cni".into(), json!({"ips": addresses}))));
            runtime.extend(maps_ports(plugin).then(|| ("portMappings".into(), ports.clone().collect())));
            input.extend(
                ["name", "cniVersion"]
                    .into_iter()
                    .filter_map(|key| Some((key.into(), config.get(key)?.clone()))),
            );
            input.extend([("args".into(), arguments.into()), ("runtimeConfig".into(), runtime.into())]);
            chain.program(&input)?;
            chain.plugins.push(input);
        }
        Ok(chain)
    }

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
        let listed = self.result["ips"].as_array().into_iter().flatten().map(|one| &one["address"]);
        let all = listed.chain([&self.result["ip4"]["ip"], &self.result["ip6"]["ip"]]);
        all.filter_map(|address| address.as_str()?.split('/').next()?.parse().ok()).collect()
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

/// Runs a plugin, whose standard error is that of the agent. Returns its status and output.
fn run(mut command: Command, input: &Value, directory: &Path) -> io::Result<(ExitStatus, Vec<u8>)> {
    let (input_path, output_path) = (directory.join("cni-input"), directory.join("cni-output"));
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
    command.stdin(stdin).stdout(File::create(&output_path)?).process_group(0);
    let mut child = session::start_awaited(|| {
        command.spawn().map(|child| (child.id().cast_signed(), child)).map(|(pid, child)| (child, pid))
    })?;
    let pid = child.id().cast_signed();
    let exited = syscalls::open_process(pid)
        .and_then(|process| syscalls::wait_readable(&[process.as_fd()], Some(PLUGIN_TIMEOUT)));
    if !matches!(exited, Ok(Some(_))) {
        crate::host::os::kill(-pid);
    }
    let status = child.wait();
    session::remove_awaited(pid);
    files::remove(&input_path)?;
    exited?.ok_or(io::ErrorKind::TimedOut)?;
    Ok((status?, read_document(File::open(output_path)?)?))
}
