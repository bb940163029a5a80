//! `meseta cluster keys`: shows and replaces the keys of a cluster.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::Empty;
use api::keys::{FINISH, KeyStatus, NewAuthority, ROTATE, RotateKeys, RotationProgress, STATUS};
use clap::{Args, Subcommand, ValueEnum};
use client::Client;
use libactor::Clock;
use libactor::login::Token;
use libactor::security::{INVITATION_FILE, read_certificate, write_private};

use super::common::time_limit;
use crate::connection::ConnectionArgs;
use crate::output::units::date;
use crate::output::{JsonArgs, Listing, pause, print, print_progress, printable};

/// Pause between two checks whether an agent has joined.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// File beside the invitation that the agent creates empty when it loses its master, and removes when it has registered.
const UNREGISTERED_FILE: &str = "unregistered";
/// Time after which a command reports what the rotation waits for.
const REPORTED_DELAY: Duration = Duration::from_secs(3);

/// The verbs of `meseta cluster keys`.
#[derive(Debug, Subcommand)]
pub enum KeysVerb {
    /// Show the keys, and the progress of their rotation
    Status {
        #[command(flatten)]
        output: JsonArgs,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Replace keys while the cluster and its tasks keep running
    Rotate(RotateArgs),
    /// Finish a key rotation without waiting for offline masters; they will need a new join token
    Finish(RotationWait),
    /// Let this host's agent trust a new certificate authority
    Trust(TrustArgs),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeyKind {
    /// The certificate authority, with the join tokens and the key of the secrets
    Authority,
    /// The key that encrypts the secrets
    Secrets,
    /// The keys with which agents sign tickets and the tokens of executors
    Signing,
}

/// Arguments of `meseta cluster keys rotate`.
#[derive(Debug, Args)]
pub struct RotateArgs {
    /// The keys to replace [default: all]
    #[arg(value_name = "KIND")]
    kinds: Vec<KeyKind>,
    /// Your own CA certificate in PEM format, followed by its issuer chain [default: generate one]
    #[arg(long, value_name = "FILE", requires = "key")]
    certificate: Option<PathBuf>,
    /// Private key of --certificate, in PEM format
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Replace your own certificate authority with a generated one
    #[arg(long, conflicts_with = "certificate")]
    generate: bool,
    #[command(flatten)]
    wait: RotationWait,
}

/// The flags of the verbs that wait for the end of a rotation.
#[derive(Debug, Args)]
pub struct RotationWait {
    /// How long to wait for the rotation to finish; it continues even if this command times out
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = time_limit)]
    timeout: Duration,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `meseta cluster keys trust`.
#[derive(Debug, Args)]
pub struct TrustArgs {
    /// Agent token from the new masters, a file that contains it, or - for standard input
    #[arg(value_name = "TOKEN")]
    token: String,
    /// Work directory of the agent
    #[arg(long, value_name = "DIR", default_value = "/var/lib/meseta/agent")]
    work_dir: PathBuf,
    /// Time to wait until the agent has joined
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time_limit)]
    timeout: Duration,
}

impl KeysVerb {
    pub(super) fn run(self) -> Result<ExitCode> {
        match self {
            Self::Status { output, connection } => {
                let status = status(&connection.connect()?)?;
                output.print(&status, &describe(&status));
            }
            Self::Rotate(arguments) => arguments.run()?,
            Self::Finish(wait) => {
                let client = wait.connection.connect()?;
                client.post::<Empty>(FINISH, &Empty {}).context("cannot finish the rotation")?;
                wait.until_finished(&client)?;
            }
            Self::Trust(arguments) => arguments.run()?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl RotateArgs {
    fn run(self) -> Result<()> {
        let includes = |kind| self.kinds.is_empty() || self.kinds.contains(&kind);
        ensure!(
            includes(KeyKind::Authority) || (self.certificate.is_none() && !self.generate),
            "--certificate and --generate are only for a rotation of the authority"
        );
        let client = self.wait.connection.connect()?;
        let request = RotateKeys {
            authority: includes(KeyKind::Authority).then(|| self.new_authority(&client)).transpose()?,
            secrets: includes(KeyKind::Secrets),
            signing: includes(KeyKind::Signing),
            request_id: libactor::entropy().map(|random| random as u64),
        };
        client.post::<Empty>(ROTATE, &request).context("cannot rotate the keys")?;
        self.wait.until_finished(&client)?;
        if request.authority.is_some() {
            print(
                "\nThe join tokens and authority.crt in <work_dir>/security of the masters are new: update your copies.\n\
                 Older backups contain the retired authority. Next: meseta cluster backup\n",
            );
        }
        Ok(())
    }

    fn new_authority(&self, client: &Client) -> Result<NewAuthority> {
        if let (Some(certificate), Some(key)) = (&self.certificate, &self.key) {
            return Ok(NewAuthority::Supplied { certificate: read(certificate)?, key: read(key)? });
        }
        ensure!(
            self.generate || !status(client)?.authority.is_supplied,
            "this cluster uses your own authority; name its successor with --certificate and --key, or add --generate"
        );
        Ok(NewAuthority::Generated)
    }
}

impl RotationWait {
    fn until_finished(&self, client: &Client) -> Result<()> {
        let start = client.clock().now();
        let mut reported = String::new();
        loop {
            let status = status(client)?;
            let Some(rotation) = &status.rotation else {
                print(&format!("The rotation is finished.\n\n{}", describe(&status)));
                return Ok(());
            };
            let waited = client.clock().now().since(start);
            let remaining = remaining_work(rotation);
            ensure!(
                waited < self.timeout,
                "the new keys are in use, but the rotation still waits for {remaining}"
            );
            if waited >= REPORTED_DELAY && remaining != reported {
                print_progress("cluster keys", &format!("the new keys are in use; waiting for {remaining}"));
                reported = remaining;
            }
            client.pause();
        }
    }
}

impl TrustArgs {
    fn run(self) -> Result<()> {
        let text = match self.token.as_str() {
            "-" => std::io::read_to_string(std::io::stdin())?,
            path if path.contains('/') || Path::new(path).exists() => read(Path::new(path))?,
            token => token.to_owned(),
        };
        let token: Token = text.parse().context("invalid token")?;
        let authority =
            token.fingerprint().context("the token does not name an authority; copy the whole token")?;
        let directory = self.work_dir.join("security");
        let owner = fs::metadata(&directory).with_context(|| {
            format!("{} is no work directory of an agent; set --work_dir", self.work_dir.display())
        })?;
        let is_trusted = read_certificate(&directory)?.is_some_and(|own| {
            own.authority_fingerprint() == *authority && !own.identity().has_expired(Clock::real().now())
        });
        let authority = authority.to_string();
        let invitation = directory.join(INVITATION_FILE);
        let marker = directory.join(UNREGISTERED_FILE);
        if !is_trusted {
            // The agent may not have detected the loss of its previous master yet.
            write_for_agent(&marker, &authority, owner.uid())?;
            write_for_agent(&invitation, &token.to_string(), owner.uid())?;
        }
        let clock = Clock::real();
        let start = clock.now();
        while !is_trusted && invitation.try_exists()? {
            ensure!(
                clock.now().since(start) < self.timeout,
                "the agent has not joined yet: check that it runs, that its --master names the new masters, and its \
                 log. It keeps trying until you remove {}",
                invitation.display()
            );
            pause(POLL_INTERVAL);
        }
        while awaits_registration(&marker, &authority)? {
            ensure!(
                clock.now().since(start) < self.timeout,
                "the agent trusts the authority, but no master has accepted it yet: check that a master leads, and \
                 the agent's log. Repeat this command before you confirm a recovery"
            );
            pause(POLL_INTERVAL);
        }
        if is_trusted {
            print(&format!("the agent trusts the authority {authority} already\n"));
        } else {
            print(&format!("the agent has joined, and now trusts the authority {authority}\n"));
        }
        Ok(())
    }
}

/// Writes a file atomically. The agent may run as another user, and must never find a file that it cannot read.
fn write_for_agent(path: &Path, text: &str, owner: u32) -> Result<()> {
    let prepared = path.with_extension("tmp");
    write_private(&prepared, text.as_bytes())
        .and_then(|()| lchown(&prepared, Some(owner), None))
        .and_then(|()| fs::rename(&prepared, path))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Reports whether the agent has yet to register. A marker with another authority is left from a wrong token.
fn awaits_registration(marker: &Path, authority: &str) -> Result<bool> {
    match fs::read_to_string(marker) {
        Ok(text) => Ok(text.is_empty() || text == authority),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", marker.display())),
    }
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn status(client: &Client) -> Result<KeyStatus> {
    client.get(STATUS).context("cannot read the state of the keys")
}

fn describe(status: &KeyStatus) -> String {
    let authority = &status.authority;
    let origin = if authority.is_supplied { "supplied" } else { "generated" };
    let details = format!("{}, {origin}, expires {}", authority.fingerprint, date(Some(authority.expires)));
    let mut listing = Listing::new(&["KEY", "ROTATED", "DETAILS"], &[]);
    for (key, rotated, details) in [
        ("authority", authority.rotated, details.as_str()),
        ("secrets", status.secrets_rotated, "encrypts the secrets"),
        ("signing", status.signing_rotated, "one on each agent"),
    ] {
        let rotated = if rotated.is_some() { date(rotated) } else { "never".to_owned() };
        listing.push([key.to_owned(), rotated, details.to_owned()], &Empty {});
    }
    let mut text = listing.text();
    if let Some(rotation) = &status.rotation {
        text += &format!(
            "\nThe rotation of {} waits for {}.\n",
            date(Some(rotation.started)),
            remaining_work(rotation)
        );
    }
    if !status.unreadable_secrets.is_empty() {
        let names = status.unreadable_secrets.join(", ");
        text += &format!(
            "\nThe key of these secrets is lost; run 'meseta secret set' for each: {}\n",
            printable(&names)
        );
    }
    text
}

fn remaining_work(rotation: &RotationProgress) -> String {
    if !rotation.waiting_for_masters.is_empty() {
        let masters = rotation.waiting_for_masters.join(" and ");
        format!("the master at {}: start it, or run 'meseta cluster keys finish'", printable(&masters))
    } else if rotation.waiting_for_secrets > 0 {
        format!("the encryption of {} secrets", rotation.waiting_for_secrets)
    } else if rotation.waiting_for_connections > 0 {
        format!("new certificates on {} connections, for at most a minute", rotation.waiting_for_connections)
    } else {
        "the removal of the old keys".to_owned()
    }
}
