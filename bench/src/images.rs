//! B7b: tasks in images. Many tasks request a new image at once. Then tasks run with and without the image.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use protocol::wire::v1::ContainerInfo;
use protocol::wire::v1::container_info::{MesosInfo, Type};
use ring::digest::{SHA256, digest};
use serde::Serialize;
use tar::{Builder, Header};

use crate::daemons::Daemons;
use crate::framework::TaskRunner;
use crate::launch_rate::{Isolation, total_cpu_time};
use crate::measurement::millis;
use crate::measurement::{Measurement, Results};
use crate::setup::in_temporary_directory;
use crate::setup::{Scale, Setup};

/// Number of tasks that wait for the same pull.
const PULLING_TASKS: usize = 50;
/// Number of tasks after which the two kinds of tasks alternate, so that both meet the same conditions.
const ROUND_TASKS: usize = 100;
const IMAGE_MB: usize = 100;

pub(crate) fn run(setup: &Setup) -> Results {
    let tasks = if setup.scale == Scale::Quick { 100 } else { 1_000 };
    let server = ArchiveServer::start(archive()?)?;
    in_temporary_directory(|directory| {
        let mut results = Vec::new();
        for (index, isolation) in [Isolation::CGROUPS, Isolation::DEFAULT].iter().enumerate() {
            let daemons = isolation.start_cluster(setup.program()?, &directory.join(index.to_string()))?;
            results.extend(measure(&daemons, &server, tasks, isolation)?);
            daemons.stop()?;
        }
        Ok(results)
    })
}

fn measure(daemons: &Daemons, server: &ArchiveServer, tasks: usize, isolation: &Isolation) -> Results {
    let image = Some(protocol::container::image(format!("http://{}/image.tar", server.address)));
    let mesos = Some(MesosInfo { image, ..Default::default() });
    let container = ContainerInfo { r#type: Type::Mesos.into(), mesos, ..Default::default() };
    let in_image = TaskRunner::new(&daemons.address, Some(container));
    let plain = TaskRunner::new(&daemons.address, None);
    let pulled = in_image.run_all(PULLING_TASKS)?.elapsed;
    let mut plain_cpu = Duration::ZERO;
    let mut image_cpu = Duration::ZERO;
    for _ in 0..tasks / ROUND_TASKS {
        plain_cpu += cpu_time_of_round(daemons, &plain)?;
        image_cpu += cpu_time_of_round(daemons, &in_image)?;
    }
    let downloads = server.downloads.swap(0, Ordering::Relaxed);

    let params = format!("{tasks} tasks {}", isolation.name);
    let result = |metric: &str, value, unit| Measurement::new("B7b", &params, metric, value, unit);
    let new = format!("{PULLING_TASKS} tasks of a new image of {IMAGE_MB} MB");
    Ok(vec![
        result(&format!("{new}: downloads"), downloads.into(), "downloads"),
        result(&format!("{new}: until all have finished"), millis(pulled), "ms"),
        result("CPU time of a task without an image", millis(plain_cpu) / tasks as f64, "ms"),
        result("CPU time of a task in a cached image", millis(image_cpu) / tasks as f64, "ms"),
    ])
}

fn cpu_time_of_round(daemons: &Daemons, runner: &TaskRunner) -> anyhow::Result<Duration> {
    let before = total_cpu_time(daemons)?;
    runner.run_all(ROUND_TASKS)?;
    Ok(total_cpu_time(daemons)?.saturating_sub(before))
}

/// Serves one archive over HTTP until the process ends, and counts its downloads.
struct ArchiveServer {
    address: SocketAddr,
    downloads: Arc<AtomicU32>,
}

impl ArchiveServer {
    fn start(archive: Vec<u8>) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let server = Self { address: listener.local_addr()?, downloads: Arc::default() };
        let downloads = server.downloads.clone();
        std::thread::spawn(move || {
            if let Err(error) = serve(&listener, &archive, &downloads) {
                tracing::error!(%error, "cannot serve the image");
            }
        });
        Ok(server)
    }
}

fn serve(listener: &TcpListener, archive: &[u8], downloads: &AtomicU32) -> io::Result<()> {
    loop {
        let (mut stream, _) = listener.accept()?;
        let mut head = BufReader::new(&stream).lines();
        while head.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
        downloads.fetch_add(1, Ordering::Relaxed);
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", archive.len())?;
        stream.write_all(archive)?;
    }
}

/// An entry of the `manifest.json` of `docker save`. The fields name files of the archive.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct SavedManifest {
    config: &'static str,
    layers: [&'static str; 1],
}

#[derive(Serialize)]
struct SavedConfig {
    rootfs: SavedLayers,
}

#[derive(Serialize)]
struct SavedLayers {
    diff_ids: [String; 1],
}

/// Returns an image in the format of `docker save`, with the program `true` of this host and its libraries.
fn archive() -> io::Result<Vec<u8>> {
    let libraries = std::process::Command::new("ldd").arg("/bin/true").output()?.stdout;
    let libraries = String::from_utf8_lossy(&libraries);
    // Without its cache, the dynamic linker would search dozens of directories, which it does not on the host.
    let cache = Some("/etc/ld.so.cache").filter(|path| std::path::Path::new(path).exists());
    let libraries = libraries.split_whitespace().filter(|word| word.starts_with('/'));
    let paths: BTreeSet<&str> = libraries.chain(["/bin/true"]).chain(cache).collect();
    let mut files = vec![("data", vec![1; IMAGE_MB << 20])];
    for path in paths {
        files.push((&path[1..], std::fs::read(path)?));
    }
    let layer = pack(files)?;
    let hash: String = digest(&SHA256, &layer).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let config =
        serde_json::to_vec(&SavedConfig { rootfs: SavedLayers { diff_ids: [format!("sha256:{hash}")] } })?;
    let manifest = serde_json::to_vec(&[SavedManifest { config: "config", layers: ["layer"] }])?;
    pack(vec![("manifest.json", manifest), ("config", config), ("layer", layer)])
}

fn pack(files: Vec<(&str, Vec<u8>)>) -> io::Result<Vec<u8>> {
    let mut archive = Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = Header::new_gnu();
        header.set_mode(0o755);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, &content[..])?;
    }
    archive.into_inner()
}
