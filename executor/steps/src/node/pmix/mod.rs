//! PMIx for Open MPI. It has no fixed wire format, so the library OpenPMIx must be the server.
//!
//! Most steps are no MPI programs, and the library takes long to start. The tasks therefore get the address of a port of
//! the supervisor. Only when a task connects does the supervisor load the library, and relay connections to it.
//!
//! The supervisor loads the copy of the library that the task uses, or else the host's copy. A crash of the library
//! ends only one step. The library's own port accepts only the supervisor, because both ends sign their TCP segments
//! with a random key.
//!
//! Fences always pass through the client. Fetching a rank's data on demand (*direct modex*) and spawning are not
//! implemented.

mod library;
mod private_port;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::rc::{Rc, Weak};

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use self::library::{Attribute, PmixLibrary};
use self::private_port::PrivatePort;
use super::admission::admit;
use super::process;
use super::shared_host::private_directory;
use crate::core::ranks::RankMap;
use crate::core::variables::{NodeView, SANDBOX_VARIABLE, join, set};
use crate::link::post;
use crate::messages::{Event, Fence, StepProgress};
use crate::{StepError, VariableMap};

/// The environment of the library. Its other stores need variables that are unknown until it has started.
pub(super) const SERVER_SETTINGS: [(&str, &str); 2] = [("PMIX_MCA_gds", "hash"), ("PMIX_MCA_psec", "native")];
const SERVER_NAME: &str = "meseta-server";
const LIBRARY: &str = "libpmix.so.2";
/// Maximum number of bytes of a connection that precede the end of its namespace.
const MAX_GREETING_BYTES: u64 = 4096;

/// A connection that has named the step's secret namespace.
struct GreetedClient {
    socket: TcpStream,
    greeting: Vec<u8>,
}

pub(super) struct PmixService {
    /// The files of the library and of Open MPI, which are removed with the service.
    directory: Rc<OnceCell<TempDir>>,
}

/// The description of a step for the library.
struct World {
    namespace: String,
    ranks: RankMap,
    part: usize,
    /// A distinct name for each node, without dots.
    hosts: Vec<String>,
    events: mpsc::Sender<Event>,
    directory: Weak<OnceCell<TempDir>>,
}

impl PmixService {
    /// Opens the port, and adds the variables through which tasks find it.
    pub(super) async fn start(
        view: NodeView<'_>,
        events: mpsc::Sender<Event>,
        variables: &mut VariableMap,
    ) -> io::Result<Self> {
        let launch = view.launch;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let service = Self { directory: Rc::default() };
        let world = World {
            namespace: launch.namespace.clone(),
            ranks: launch.ranks.clone(),
            part: view.share.part,
            hosts: distinct_names(&launch.hosts),
            events,
            directory: Rc::downgrade(&service.directory),
        };
        let names = "PMIX_SERVER_URI2 PMIX_SERVER_URI21 PMIX_SERVER_URI3 PMIX_SERVER_URI4 PMIX_SERVER_URI41";
        set(variables, names, format!("{SERVER_NAME}.{};tcp4://{}", world.part, listener.local_addr()?));
        set(variables, "PMIX_NAMESPACE", &launch.namespace);
        set(variables, "PMIX_HOSTNAME", &world.hosts[world.part]);
        set(variables, "PMIX_SECURITY_MODE", "native");
        set(variables, "PMIX_GDS_MODULE", "hash");
        let namespace = launch.namespace.clone();
        spawn_local(world.serve(admit(listener, move |socket| greet(socket, namespace.clone()))));
        Ok(service)
    }

    pub(super) fn complete(&self, fence: &Fence) {
        library::complete(fence);
    }
}

fn distinct_names(hosts: &[String]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut names = Vec::new();
    for host in hosts {
        let name = host.replace(['.', ':'], "-");
        names.push(if seen.insert(name.clone()) { name } else { format!("{name}_{}", names.len()) });
    }
    names
}

async fn greet(mut socket: TcpStream, namespace: String) -> io::Result<GreetedClient> {
    let mut greeting: Vec<u8> = Vec::new();
    let mut limited = (&mut socket).take(MAX_GREETING_BYTES);
    while !greeting.windows(namespace.len()).any(|window| window == namespace.as_bytes()) {
        if limited.read_buf(&mut greeting).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(GreetedClient { socket, greeting })
}

/// Copies between a task and the library. The task reports a failure.
async fn relay(mut caller: GreetedClient, port: PrivatePort) -> io::Result<()> {
    let mut server = port.connect().await?;
    server.set_nodelay(true)?;
    caller.socket.set_nodelay(true)?;
    server.write_all(&caller.greeting).await?;
    tokio::io::copy_bidirectional(&mut caller.socket, &mut server).await.map(drop)
}

/// Returns the copy of the library that a task uses, such as that of a Conda environment. Its version fits best.
fn library_of_tasks() -> Option<PathBuf> {
    process::descendants(|_| false).into_iter().find_map(|pid| {
        let maps = fs::read_to_string(format!("/proc/{pid}/maps")).ok()?;
        let line = maps.lines().find(|line| line.contains("/libpmix.so"))?;
        Some(PathBuf::from(&line[line.find('/')?..]))
    })
}

impl World {
    async fn serve(self, mut callers: mpsc::Receiver<GreetedClient>) {
        let Some(first) = callers.recv().await else { return };
        let Some(directory) = self.directory.upgrade() else { return };
        let started = self.start_library(&directory);
        drop(directory);
        let port = match started {
            Ok(port) => port,
            Err(error) => {
                post(
                    &self.events,
                    Event::Progress(StepProgress::Failed { message: error.to_string(), status: 1 }),
                )
                .await;
                // A rank whose connection closed would continue as a world of one.
                return std::future::pending().await;
            }
        };
        spawn_local(relay(first, port));
        while let Some(caller) = callers.recv().await {
            spawn_local(relay(caller, port));
        }
    }

    fn start_library(&self, directory: &OnceCell<TempDir>) -> Result<PrivatePort, StepError> {
        let library = match library_of_tasks().map(|path| PmixLibrary::load(path.as_os_str())) {
            Some(Ok(library)) => library,
            Some(Err(_)) | None => PmixLibrary::load(LIBRARY.as_ref())?,
        };
        let created = private_directory(std::env::temp_dir())
            .or_else(|error| private_directory(std::env::var_os(SANDBOX_VARIABLE).ok_or(error)?));
        let created = created.map_err(StepError::system("create a directory for PMIx"))?;
        let path = directory.get_or_init(|| created).path().to_string_lossy();
        let settings = [
            Attribute::text("pmix.srvr.tmpdir", &path),
            Attribute::text("pmix.sys.tmpdir", &path),
            Attribute::text("pmix.srv.nspace", SERVER_NAME),
            Attribute::rank("pmix.srv.rank", self.part as u32),
            Attribute::text("pmix.hname", &self.hosts[self.part]),
        ];
        library.start(&settings, self.events.clone())?;
        let by_part = self.ranks.ranks_by_part();
        library.register(&self.namespace, &by_part[self.part], &self.attributes(&by_part, &path))?;
        let address = library.address(&self.namespace)?;
        PrivatePort::close_to_others(address).map_err(StepError::system("protect the port of PMIx"))
    }

    /// Returns the facts that MPI libraries ask for. Source: the PMIx standard, `PMIx_server_register_nspace`.
    fn attributes(&self, by_part: &[Vec<u32>], directory: &str) -> Vec<Attribute> {
        let size = self.ranks.tasks();
        let local = &by_part[self.part];
        let ranks: Vec<String> = by_part.iter().map(join).collect();
        let mut all = vec![
            Attribute::text("pmix.jobid", &self.namespace),
            Attribute::text("pmix.tmpdir", directory),
            Attribute::text("pmix.nsdir", directory),
            Attribute::count("pmix.univ.size", size),
            Attribute::count("pmix.job.size", size),
            Attribute::count("pmix.max.size", size),
            Attribute::count("pmix.job.napps", 1),
            Attribute::count("pmix.local.size", local.len() as u32),
            Attribute::count("pmix.node.size", local.len() as u32),
            Attribute::text("pmix.nmap", &self.hosts.join(",")),
            Attribute::text("pmix.pmap", &ranks.join(";")),
            Attribute::text("pmix.lpeers", &ranks[self.part]),
            Attribute::rank("pmix.lldr", local[0]),
        ];
        for (node, of_node) in by_part.iter().enumerate() {
            for (local, rank) in (0..).zip(of_node) {
                let of_rank = vec![
                    Attribute::rank("pmix.rank", *rank),
                    Attribute::rank("pmix.grank", *rank),
                    Attribute::rank("pmix.apprank", *rank),
                    Attribute::count("pmix.appnum", 0),
                    Attribute::short("pmix.lrank", local),
                    Attribute::short("pmix.nrank", local),
                    Attribute::count("pmix.nodeid", node as u32),
                    Attribute::text("pmix.hname", &self.hosts[node]),
                ];
                all.push(Attribute::list("pmix.pdata", of_rank));
            }
        }
        all
    }
}
