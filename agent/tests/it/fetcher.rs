//! Tests of the fetcher with its real process.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use containerizer::fetcher::{FetchError, FetchRequest, Fetcher, FetcherActor, FetcherSettings};
use libactor::Metrics;
use protocol::{FrameworkId, Uri};

mod retries;
mod schemes;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A small HTTP server, which serves a handler per path and records the requests.
struct Server {
    address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

type Handler = Arc<dyn Fn(&mut TcpStream) + Send + Sync>;

impl Server {
    fn start(pages: Vec<(&'static str, Handler)>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let pages: Arc<BTreeMap<&str, Handler>> = Arc::new(pages.into_iter().collect());
        let log = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let pages = pages.clone();
                let log = log.clone();
                std::thread::spawn(move || {
                    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
                    let first = lines.next().unwrap().unwrap();
                    while lines.next().is_some_and(|line| line.is_ok_and(|line| !line.is_empty())) {}
                    let path = first.split(' ').nth(1).unwrap().to_owned();
                    log.lock().unwrap().push(path.clone());
                    match pages.get(path.as_str()) {
                        Some(handler) => handler(&mut stream),
                        None => {
                            stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n").unwrap()
                        }
                    }
                });
            }
        });
        Self { address, requests }
    }

    fn uri(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    fn requests(&self) -> usize {
        self.requests.lock().unwrap().len()
    }
}

fn page(content: &'static [u8]) -> Handler {
    Arc::new(move |stream| {
        let head =
            format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", content.len());
        // The fetcher may close the connection early.
        let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(content));
    })
}

fn bytes(response: &'static str) -> Handler {
    Arc::new(move |stream| drop(stream.write_all(response.as_bytes())))
}

struct TestFetcher {
    directory: tempfile::TempDir,
    fetcher: Fetcher,
    metrics: Metrics,
}

impl TestFetcher {
    fn new(change: impl FnOnce(&mut FetcherSettings)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(directory.path().join("sandbox")).unwrap();
        let mut settings = FetcherSettings::new(vec![env!("CARGO_BIN_EXE_agent-fetch").into()]);
        change(&mut settings);
        let actor = FetcherActor::new(settings, directory.path()).unwrap();
        let fetcher = actor.fetcher();
        let node = crate::containers::local_node();
        actor.spawn(&node, "fetcher").unwrap();
        let metrics = node.metrics().clone();
        Self { directory, fetcher, metrics }
    }

    fn sandbox(&self) -> PathBuf {
        self.directory.path().join("sandbox")
    }

    async fn fetch_as(&self, user: Option<&'static str>, uris: Vec<Uri>) -> Result<(), FetchError> {
        let request = FetchRequest { user: user.map(str::to_owned), ..request(uris, self.sandbox()) };
        tokio::time::timeout(TIMEOUT, self.fetcher.fetch(request)).await.unwrap()
    }

    async fn fetch(&self, uri: Uri) -> Result<(), FetchError> {
        self.fetch_as(None, vec![uri]).await
    }

    async fn assert_error(&self, uri: Uri, reason: &str) {
        let error = self.fetch(uri).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.sandbox().join(name)).unwrap()
    }

    fn metric(&self, name: &str) -> f64 {
        self.metrics.snapshot()[&format!("containerizer/fetcher/{name}")]
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.directory.path().join(name);
        fs::write(&path, content).unwrap();
        path.to_string_lossy().into_owned()
    }
}

pub(crate) fn uri(value: impl Into<String>) -> Uri {
    Uri { value: value.into(), executable: false, extract: true, cache: false, output_file: None }
}

fn cached(value: impl Into<String>) -> Uri {
    Uri { cache: true, ..uri(value) }
}

const SHA256_OF_HELLO: &str = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";

#[libactor::test]
async fn local_files_are_copied() {
    let test = TestFetcher::new(|_| {});
    let path = test.write("tool", "hello");
    let home = test.directory.path().to_owned();
    let relative = TestFetcher::new(|settings| settings.frameworks_home = Some(home));
    test.fetch(uri(format!("file://{path}"))).await.unwrap();
    let run = Uri { executable: true, output_file: Some("bin/run".into()), ..uri(&path) };
    test.fetch(run).await.unwrap();
    relative.fetch(uri("tool")).await.unwrap();
    assert_eq!(
        (test.read("tool"), test.read("bin/run"), relative.read("tool")),
        ("hello".into(), "hello".into(), "hello".into())
    );
    let mode = |name: &str| fs::metadata(test.sandbox().join(name)).unwrap().mode() & 0o7777;
    assert_eq!((mode("tool"), mode("bin/run")), (0o644, 0o755));
    test.assert_error(uri("/nowhere/at/all"), "No such file").await;
    test.assert_error(Uri { output_file: Some("x".into()), ..uri("/dev/zero") }, "not a regular file").await;
    test.assert_error(Uri { output_file: Some("x".into()), ..uri("/tmp") }, "not a regular file").await;
    assert_eq!((test.metric("task_fetches_succeeded"), test.metric("task_fetches_failed")), (2.0, 3.0));
}

/// A server may close a connection at any time, even while the next request arrives.
#[libactor::test]
async fn redirect_uses_a_new_connection() {
    let once: Handler = Arc::new(|stream| {
        stream
            .write_all(b"HTTP/1.1 302 Found\r\nLocation: /hello\r\nContent-Length: 0\r\n\r\n")
            .and_then(|()| stream.read(&mut [0]).map(drop))
            .unwrap();
    });
    let server = Server::start(vec![("/once", once), ("/hello", page(b"hello"))]);
    let test = TestFetcher::new(|_| {});
    test.fetch(uri(server.uri("/once"))).await.unwrap();
    assert_eq!(test.read("once"), "hello");
}

#[libactor::test]
async fn http_errors_are_reported() {
    let server = Server::start(vec![
        ("/hello", page(b"hello")),
        ("/moved", bytes("HTTP/1.1 302 Found\r\nLocation: /hello\r\nContent-Length: 0\r\n\r\n")),
        ("/round", bytes("HTTP/1.1 302 Found\r\nLocation: /round\r\nContent-Length: 0\r\n\r\n")),
        ("/short", bytes("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhello")),
        ("/file", bytes("HTTP/1.1 302 Found\r\nLocation: file:///etc/passwd\r\nContent-Length: 0\r\n\r\n")),
    ]);
    let test = TestFetcher::new(|settings| settings.retry_time = Duration::from_millis(300));
    test.fetch(uri(server.uri("/hello?x=1"))).await.unwrap_err();
    test.fetch(uri(server.uri("/hello"))).await.unwrap();
    test.fetch(uri(server.uri("/moved"))).await.unwrap();
    assert_eq!((test.read("hello"), test.read("moved")), ("hello".into(), "hello".into()));
    test.assert_error(uri(server.uri("/missing")), "404").await;
    test.assert_error(uri(server.uri("/round")), "redirect").await;
    test.assert_error(uri(server.uri("/short")), "interrupted").await;
    assert!(test.fetch(uri(server.uri("/file"))).await.is_err());
    test.assert_error(uri("http://127.0.0.1:1/x"), "refused").await;
    assert!(!test.sandbox().join("short").exists(), "incomplete files are removed");
}

#[libactor::test]
async fn checksums_are_verified() {
    let test = TestFetcher::new(|_| {});
    let path = test.write("tool", "hello");
    test.fetch(uri(format!("{path}#sha256={SHA256_OF_HELLO}"))).await.unwrap();
    fs::remove_file(test.sandbox().join("tool")).unwrap();
    let other = "0".repeat(64);
    for wrong in [uri(format!("{path}#sha256={other}")), cached(format!("{path}#sha256={other}"))] {
        let error = test.fetch(wrong).await.unwrap_err().to_string();
        assert!(error.contains(&other) && error.contains(SHA256_OF_HELLO), "{error}");
        assert!(!test.sandbox().join("tool").exists());
    }
    assert_eq!(test.metric("cache_size_used_bytes"), 0.0);
}

#[libactor::test]
#[ignore = "system test: needs root"]
async fn files_are_read_as_the_tasks_user() {
    let test = TestFetcher::new(|_| {});
    assert_eq!(fs::metadata(test.sandbox()).unwrap().uid(), 0, "only root can change the user");
    let secret = test.write("secret", "root's");
    let open = test.write("open", "for all");
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    for secret in [uri(&secret), cached(&secret)] {
        let error = test.fetch_as(Some("nobody"), vec![secret]).await.unwrap_err().to_string();
        assert!(error.contains("Permission denied"), "{error}");
    }
    test.fetch_as(Some("nobody"), vec![uri(&open), Uri { output_file: Some("d/e".into()), ..cached(&open) }])
        .await
        .unwrap();
    let nobody = fs::metadata(test.sandbox()).unwrap().uid();
    assert_ne!(nobody, 0);
    for name in ["open", "d", "d/e"] {
        assert_eq!(fs::metadata(test.sandbox().join(name)).unwrap().uid(), nobody, "{name}");
    }
    // The cache is separate for each user.
    test.fetch(cached(&secret)).await.unwrap();
    assert!(test.fetch_as(Some("nobody"), vec![cached(&secret)]).await.is_err());
    let error = test.fetch_as(Some("no-such-user"), vec![uri(&open)]).await.unwrap_err().to_string();
    assert!(error.contains("no user 'no-such-user'"), "{error}");
}

#[libactor::test]
async fn concurrent_requests_share_one_download() {
    let (release, released) = mpsc::sync_channel::<()>(1);
    let released = Mutex::new(released);
    let slow: Handler = Arc::new(move |stream| {
        released.lock().unwrap().recv().unwrap();
        page(b"hello")(stream);
    });
    let server = Server::start(vec![("/slow", slow), ("/other", page(b"other"))]);
    let test = Arc::new(TestFetcher::new(|settings| settings.cache_bytes = 8));
    let fetches: Vec<_> = (0..4)
        .map(|number| {
            let test = test.clone();
            let value = server.uri("/slow");
            let uri = Uri { output_file: Some(format!("out{number}")), ..cached(value) };
            tokio::spawn(async move { test.fetch(uri).await })
        })
        .collect();
    release.send(()).unwrap();
    for one in fetches {
        one.await.unwrap().unwrap();
    }
    assert_eq!(server.requests(), 1);
    assert_eq!((test.read("out0"), test.read("out3")), ("hello".into(), "hello".into()));
    assert_eq!((test.metric("cache_size_used_bytes"), test.metric("cache_size_total_bytes")), (5.0, 8.0));
    // The new file evicts the old one.
    test.fetch(cached(server.uri("/other"))).await.unwrap();
    assert_eq!(test.metric("cache_size_used_bytes"), 5.0);
    assert_eq!(fs::read_dir(test.directory.path().join("fetch")).unwrap().count(), 1);
}

#[libactor::test]
async fn files_that_exceed_the_cache_are_fetched_directly() {
    let server =
        Server::start(vec![("/large", page(&[7; 1000])), ("/broken", bytes("HTTP/1.1 500 No\r\n\r\n"))]);
    let test = TestFetcher::new(|settings| {
        settings.cache_bytes = 10;
        settings.retry_time = Duration::ZERO;
    });
    test.fetch(cached(server.uri("/large"))).await.unwrap();
    assert_eq!(fs::metadata(test.sandbox().join("large")).unwrap().len(), 1000);
    assert_eq!(test.metric("cache_size_used_bytes"), 0.0);
    test.assert_error(cached(server.uri("/broken")), "500").await;
    assert_eq!(fs::read_dir(test.directory.path().join("fetch")).unwrap().count(), 0);
    // Files of a previous agent process are deleted; other files are not.
    test.write("fetch/meseta-fetched-9", "old");
    test.write("fetch/another", "unrelated");
    let settings = FetcherSettings::new(vec!["x".into()]);
    FetcherActor::new(settings, test.directory.path()).unwrap();
    let remaining: Vec<_> = fs::read_dir(test.directory.path().join("fetch"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(remaining, ["another"]);
}

/// Returns a request as the agent's own user, without a disk limit.
fn request(uris: Vec<Uri>, sandbox: PathBuf) -> FetchRequest {
    FetchRequest {
        framework_id: FrameworkId::from("F"),
        team: Default::default(),
        uris,
        variables: Default::default(),
        sandbox,
        user: None,
        disk_limit: None,
        confinement: Default::default(),
        shares_project: false,
    }
}

#[libactor::test]
async fn stalled_and_cancelled_fetches_stop() {
    let (closed, end) = mpsc::sync_channel(8);
    let closed = Mutex::new(closed);
    let stalled: Handler = Arc::new(move |stream| {
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhello").unwrap();
        // Returns when the fetcher closes the connection.
        let _ = stream.read(&mut [0]);
        let _ = closed.lock().unwrap().send(());
    });
    let server = Server::start(vec![("/silent", stalled)]);
    let test = TestFetcher::new(|settings| {
        settings.stall_timeout = Duration::from_secs(1);
        settings.retry_time = Duration::ZERO;
    });
    let error = test.fetch(uri(server.uri("/silent"))).await.unwrap_err().to_string();
    assert!(error.contains("timeout") || error.contains("no data arrived"), "{error}");
    end.recv_timeout(TIMEOUT).unwrap();
    // Cancelling the fetch kills its process.
    let cancelled = TestFetcher::new(|_| {});
    let request = request(vec![cached(server.uri("/silent"))], cancelled.sandbox());
    let before = server.requests();
    let fetch = cancelled.fetcher.fetch(request);
    tokio::select! {
        _ = fetch => panic!("the server never completes the response"),
        () = async { while server.requests() == before { tokio::task::yield_now().await; } } => {}
    }
    // The fetcher's actor runs on this thread, so the wait needs another one.
    tokio::task::spawn_blocking(move || end.recv_timeout(TIMEOUT).unwrap()).await.unwrap();
    assert_eq!(fs::read_dir(cancelled.directory.path().join("fetch")).unwrap().count(), 0);
}

#[libactor::test]
async fn archives_are_extracted_within_limits() {
    let test = TestFetcher::new(|settings| settings.max_bytes = 4 << 20);
    let archive =
        test.write("a.tar.xz", include_bytes!("../../containerizer/src/fetcher/process/file.tar.xz"));
    test.fetch(cached(&archive)).await.unwrap();
    assert_eq!(test.read("file"), "content");
    assert!(!test.sandbox().join("a.tar.xz").exists(), "the archive itself stays in the cache");
    test.fetch(uri(&archive)).await.unwrap();
    assert!(test.sandbox().join("a.tar.xz").exists(), "Mesos keeps archives that are not cached");
    // A name that exceeds the memory limit of the process only crashes the process, not the agent.
    let bomb = test.directory.path().join("bomb.tar.gz");
    let script = "head -c 512 /dev/zero; head -c 700000000 /dev/zero";
    let header = long_name(700_000_000);
    fs::write(test.directory.path().join("header"), header).unwrap();
    let status = std::process::Command::new("sh")
        .arg("-c")
        .arg(format!("({script}) | (head -c 512 >/dev/null; cat \"$0\" -) | gzip -1 > \"$1\""))
        .arg(test.directory.path().join("header"))
        .arg(&bomb)
        .status()
        .unwrap();
    assert!(status.success());
    let ample = TestFetcher::new(|_| {});
    let uris = [uri(bomb.to_string_lossy())];
    let error = ample.fetch_as(None, uris.to_vec()).await.unwrap_err().to_string();
    assert!(error.contains("memory"), "{error}");
    let tight = TestFetcher::new(|settings| settings.max_bytes = 1 << 10);
    let error = tight.fetch(uri(bomb.to_string_lossy())).await.unwrap_err().to_string();
    assert!(error.contains("1024 bytes"), "{error}");
}

/// Returns the header of a GNU long name with this length.
fn long_name(bytes: u64) -> Vec<u8> {
    let mut head = vec![0u8; 512];
    head[..13].copy_from_slice(b"././@LongLink");
    head[124..135].copy_from_slice(format!("{bytes:011o}").as_bytes());
    head[156] = b'L';
    head[257..265].copy_from_slice(b"ustar  \0");
    head[148..156].copy_from_slice(b"        ");
    let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
    head[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    head
}

#[libactor::test]
async fn uris_of_a_container_share_one_limit() {
    let test = TestFetcher::new(|_| {});
    let path = test.write("half", vec![0; 600]);
    let uris = [uri(&path), Uri { output_file: Some("second".into()), ..uri(&path) }];
    let sandbox = test.sandbox();
    let request = FetchRequest { disk_limit: Some(1000), ..request(uris.into(), sandbox.clone()) };
    let error = test.fetcher.fetch(request).await.unwrap_err().to_string();
    assert!(error.contains("half'") && error.contains("400 bytes"), "{error}");
    assert!(Path::new(&path).exists() && sandbox.join("half").exists() && !sandbox.join("second").exists());
}

/// Starts a TLS server with a self-signed certificate, which is returned as PEM.
fn serve_tls() -> (SocketAddr, String) {
    let output = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::try_from(output.signing_key.serialize_der()).unwrap();
    #[expect(deprecated, reason = "ring is the only library of cryptography in the program")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![output.cert.der().clone()], key).unwrap();
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let connection = rustls::ServerConnection::new(config.clone()).unwrap();
            let mut stream = rustls::StreamOwned::new(connection, stream.unwrap());
            // The handshake fails if the fetcher does not trust the certificate.
            let _ = stream.read(&mut [0; 4096]).and_then(|_| {
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 5\r\n\r\nhello")?;
                stream.conn.send_close_notify();
                stream.flush()
            });
        }
    });
    (address, output.cert.pem())
}

/// Creates a test whose fetcher process has an additional environment variable.
fn test_with_variable(name: &str, value: &str) -> TestFetcher {
    let variable = format!("{name}={value}");
    TestFetcher::new(|settings| {
        let own = settings.program[0].clone();
        settings.program = vec!["env".into(), variable.into(), own];
    })
}

#[libactor::test]
async fn server_certificates_are_verified() {
    let (address, certificate) = serve_tls();
    let directory = tempfile::tempdir().unwrap();
    let trusted = directory.path().join("trusted.pem");
    fs::write(&trusted, certificate).unwrap();
    let value = format!("https://localhost:{}/hello", address.port());
    let test = test_with_variable("SSL_CERT_FILE", trusted.to_str().unwrap());
    test.fetch(uri(&value)).await.unwrap();
    assert_eq!(test.read("hello"), "hello");
    TestFetcher::new(|_| {}).assert_error(uri(&value), "certificate").await;
}

#[libactor::test]
async fn proxy_is_used() {
    let server = Server::start(vec![("http://nowhere.invalid/hello", page(b"hello"))]);
    let test = test_with_variable("ALL_PROXY", &format!("http://{}", server.address));
    test.fetch(uri("http://nowhere.invalid/hello")).await.unwrap();
    assert_eq!((test.read("hello"), server.requests()), ("hello".into(), 1));
}
