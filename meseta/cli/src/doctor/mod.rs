//! `meseta doctor`: checks a cluster or a host, and collects the material for a bug report.
//!
//! | module | subject |
//! |---|---|
//! | `findings` | the results of checks, and their text |
//! | `rules` | judges the facts that daemons have reported |
//! | `cluster`, `host` | collect the facts from the masters, or from the work directories of this host |
//! | `safeguards` | checks backups, keys and an unconfirmed recovery |
//! | `gpus` | tests GPUs from inside tasks |
//! | `bundle`, `redact` | the archive of `--bundle`, and the removal of secrets |
//! | `logs` | `meseta cluster master logs` and `meseta host logs` |
//!
//! Only the daemons can read their work directories, so they add this command to the tree.

mod bundle;
mod cluster;
mod findings;
mod gpus;
mod host;
pub(crate) mod logs;
mod masters;
pub(crate) mod redact;
mod rules;
mod safeguards;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;
use serde::Serialize;

use self::bundle::Bundle;
use self::cluster::ExaminedCluster;
use self::findings::{Diagnosis, DiagnosisDocument, Severity, Topic};
pub use self::host::{HostDaemon, ProcessState};
use crate::connection::ConnectionArgs;
use crate::exit::{FAILED, not_found};
use crate::output::{JsonArgs, has_colors, print_progress};

/// Check a cluster or this host for problems, and suggest fixes
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Check this host's daemons instead, even if they are not running; give a work directory to check just one
    #[arg(long, value_name = "WORK_DIR", num_args = 0..=1, require_equals = true)]
    host: Option<Option<PathBuf>>,
    /// Test the GPUs instead, by running short jobs on each host that has some; give a host to test just one
    #[arg(long, value_name = "HOST", num_args = 0..=1, require_equals = true, conflicts_with_all = ["host", "bundle"])]
    gpus: Option<Option<String>>,
    /// The image for the test of GPUs; it needs python3, and PyTorch for a test of NCCL [default: python:3-slim]
    #[arg(long, value_name = "IMAGE", requires = "gpus")]
    image: Option<String>,
    /// Also save logs and state, without secrets, to an archive for a bug report [default:
    /// meseta-doctor-TIME.tar.gz]
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true)]
    bundle: Option<Option<PathBuf>>,
    /// Agents whose logs to include in the archive [default: 20 agents, starting with those that have problems]
    #[arg(long, value_name = "HOST", value_delimiter = ',', requires = "bundle", conflicts_with = "host")]
    agent: Vec<String>,
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// The output of `--gpus --json`.
#[derive(Serialize)]
struct GpuDiagnosis<'a> {
    #[serde(flatten)]
    diagnosis: DiagnosisDocument<'a>,
    report: gpus::AcceptanceReport,
}

fn exit_code(diagnosis: &Diagnosis) -> ExitCode {
    if diagnosis.severity() == Severity::Failed { ExitCode::from(FAILED) } else { ExitCode::SUCCESS }
}

impl DoctorArgs {
    /// Prints the findings. The exit code is 1 if a check has failed. `examine_host` returns the daemons of a
    /// work directory, or of the whole host.
    ///
    /// # Errors
    /// The user may not examine the cluster, the host has no daemon, or the archive cannot be written.
    pub fn run(self, examine_host: impl Fn(Option<&Path>) -> Vec<Result<HostDaemon>>) -> Result<ExitCode> {
        let mut diagnosis = Diagnosis::default();
        if let Some(host) = &self.gpus {
            let client = self.connection.connect()?;
            let report = gpus::check(&client, host.as_deref(), self.image.as_deref(), &mut diagnosis)?;
            let text = format!("{report}{}", diagnosis.text(has_colors()));
            self.output.print(&GpuDiagnosis { diagnosis: diagnosis.document(), report }, &text);
            return Ok(exit_code(&diagnosis));
        }
        let mut cluster = None;
        let mut found = Vec::new();
        if let Some(work_dir) = &self.host {
            found = examine_host(work_dir.as_deref());
            if found.is_empty() {
                return Err(not_found(
                    "found no master or agent; run this as the user of the daemon, and give its --work_dir as --host=WORK_DIR",
                ));
            }
        } else {
            cluster = self.examine_cluster(&mut diagnosis)?;
            if cluster.is_none() && self.connection.master.is_none() && self.connection.context.is_none() {
                found = examine_host(None);
            }
        }
        let own_daemons = host::check(found, &mut diagnosis);
        self.output.print(&diagnosis.document(), &diagnosis.text(has_colors()));

        if let Some(path) = &self.bundle {
            let default =
                || jiff::Timestamp::now().strftime("meseta-doctor-%Y%m%d-%H%M%S.tar.gz").to_string().into();
            let path = path.clone().unwrap_or_else(default);
            let fill = |bundle: &mut Bundle| {
                bundle.add_diagnosis(&diagnosis)?;
                bundle.add_host(&own_daemons)?;
                cluster
                    .as_ref()
                    .map_or(Ok(()), |cluster| bundle.add_cluster(cluster, &diagnosis, &self.agent))
            };
            Bundle::write(&path, fill).with_context(|| format!("cannot write {}", path.display()))?;
            print_progress(
                "doctor",
                &format!(
                    "wrote {}; it names hosts, users and jobs, so read it before you share it",
                    path.display()
                ),
            );
        }
        Ok(exit_code(&diagnosis))
    }

    /// Returns `None` if no master answers.
    fn examine_cluster(&self, diagnosis: &mut Diagnosis) -> Result<Option<ExaminedCluster>> {
        let client = self.connection.connect()?.without_retries();
        let patience = self.connection.master_timeout.map(|timeout| timeout.0).unwrap_or_default();
        match crate::commands::await_leader(&client, patience) {
            Ok(status) => Ok(Some(ExaminedCluster::check(client, status, diagnosis)?)),
            Err(error) if error.is_denied() => Err(error.into()),
            Err(error) => {
                let advice = "Run 'meseta doctor --host' on the host of a master. If all masters are lost, restore a \
                              backup with 'meseta cluster master recover'.";
                diagnosis.about(Topic::Quorum, "no master answers").fail(error, advice);
                Ok(None)
            }
        }
    }
}
