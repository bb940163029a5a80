//! The network that replaces Docker's bridge for the containers of teams. No container in it can reach another one.
//!
//! A network for each team would need one of the daemon's address pools, of which it has about thirty.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use libactor::sync::lock;
use protocol::container::{BRIDGE_NETWORK, HOST_NETWORK, NO_NETWORK};
use serde::{Deserialize, Serialize};

use super::api;
use super::daemon::DockerDaemon;
use super::error::DockerError;
use crate::downloads::http::escape;
use crate::host::context::During;

const NAME: &str = "meseta-teams";
/// The option that lets the containers of a network communicate. Source: Docker.
const COMMUNICATION_OPTION: &str = "com.docker.network.bridge.enable_icc";

/// A network in requests and responses of the daemon.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerNetwork {
    name: String,
    options: Option<BTreeMap<String, String>>,
    #[serde(default)]
    check_duplicate: bool,
}

/// Returns the network that a team gets in place of the requested one, and creates it. May block.
pub(super) fn replacement(
    daemon: &DockerDaemon,
    requested: &str,
) -> Result<Option<&'static str>, DockerError> {
    match requested {
        HOST_NETWORK | NO_NETWORK => Ok(None),
        BRIDGE_NETWORK => {
            let network = find_or_create(daemon).during("cannot create the Docker network for teams")?;
            let is_closed = network
                .options
                .unwrap_or_default()
                .get(COMMUNICATION_OPTION)
                .is_some_and(|value| value == "false");
            if is_closed { Ok(Some(NAME)) } else { Err(DockerError::SharedBridge) }
        }
        name => {
            // The daemon also finds its default bridge by an ID.
            let network =
                inspect(daemon, name).during(format_args!("cannot find the Docker network '{name}'"))?;
            if network.name == name {
                Ok(None)
            } else {
                Err(DockerError::NetworkName { name: name.to_owned() })
            }
        }
    }
}

fn inspect(daemon: &DockerDaemon, name: &str) -> io::Result<DockerNetwork> {
    api::decode(daemon.client.get(&format!("/networks/{}", escape(name)))?)
}

fn find_or_create(daemon: &DockerDaemon) -> io::Result<DockerNetwork> {
    // Concurrent requests make Docker create several networks with one name.
    static CREATING: Mutex<()> = Mutex::new(());
    let _exclusive = lock(&CREATING);
    match inspect(daemon, NAME) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        found => return found,
    }
    let options = Some(BTreeMap::from([(COMMUNICATION_OPTION.to_owned(), "false".to_owned())]));
    let request = DockerNetwork { name: NAME.to_owned(), options, check_duplicate: true };
    daemon.client.post("/networks/create", &api::encode(&request)?)?;
    inspect(daemon, NAME)
}
