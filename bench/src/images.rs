//! B7b: tasks in images. Many tasks request a new image at once; then the CPU time of tasks with and without it is compared.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use agent::containerizer::image::Digest;
use protocol::wire::v1::ContainerInfo;
use protocol::wire::v1::container_info::{MesosInfo, Type};
use serde_json::json;
use tar::{Builder, Header};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::launch_rate::{BenchCluster, cpu_time_in_turns};
use super::{Measurement, Results, Scale};

/// Number of tasks that wait for the same pull.
const PULLING_TASKS: u64 = 50;
const IMAGE_MB: usize = 100;

pub(super) async fn measure(plain: BenchCluster, scale: Scale, isolation: &str) -> Results {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let image = Some(protocol::container::image(format!("http://{}/image.tar", listener.local_addr()?)));
    let downloads = Arc::new(AtomicU32::new(0));
    tokio::spawn(serve(listener, archive()?, downloads.clone()));
    let mut in_image = plain.clone();
    let mesos = Some(MesosInfo { image, ..Default::default() });
    in_image.container = Some(ContainerInfo { r#type: Type::Mesos.into(), mesos, ..Default::default() });
    let (pulled, _) = in_image.clone().run_all(PULLING_TASKS).await?;
    let tasks = if scale == Scale::Quick { 100 } else { 1_000 };
    let used = cpu_time_in_turns([&plain, &in_image], tasks).await?;
    let params = format!("{tasks} tasks {isolation}");
    let result = |metric: &str, value, unit| Measurement::new("B7b", params.clone(), metric, value, unit);
    let new = format!("{PULLING_TASKS} tasks of a new image of {IMAGE_MB} MB");
    Ok(vec![
        result(&format!("{new}: downloads"), downloads.load(Ordering::Relaxed).into(), "downloads"),
        result(&format!("{new}: until all have finished"), pulled.as_secs_f64() * 1_000.0, "ms"),
        result("CPU time of a task without an image", used[0], "ms"),
        result("CPU time of a task in a cached image", used[1], "ms"),
        result("CPU time with an image, relative to none", used[1] / used[0] * 100.0, "%"),
    ])
}

async fn serve(listener: TcpListener, archive: Vec<u8>, downloads: Arc<AtomicU32>) -> io::Result<()> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        let mut head = BufReader::new(&mut stream).lines();
        while head.next_line().await?.is_some_and(|line| !line.is_empty()) {}
        downloads.fetch_add(1, Ordering::Relaxed);
        stream
            .write_all(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", archive.len()).as_bytes())
            .await?;
        stream.write_all(&archive).await?;
    }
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
    let config = json!({"rootfs": {"diff_ids": [Digest::of(&layer)]}}).to_string();
    let manifest = json!([{"Config": "config", "Layers": ["layer"]}]).to_string();
    pack(vec![("manifest.json", manifest.into()), ("config", config.into()), ("layer", layer)])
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
