//! URIs that another program downloads: Hadoop's client, curl, or a program of the operator.
//!
//! The program runs on the host, so it gets only those variables of the task that cannot make it load code. Credentials
//! are never arguments, which all users of the host can read.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::settings::FetcherSettings;
use super::variables::TaskVariables;
use crate::downloads::download_program::{ProgramOutput, hadoop_client};

/// Variables that programs inherit from the agent. None of them identifies the agent to a store.
const INHERITED_VARIABLES: [&str; 16] = [
    "PATH",
    "LANG",
    "JAVA_HOME",
    "HADOOP_HOME",
    "HADOOP_CONF_DIR",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "ftp_proxy",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
];
/// Start of the names of the task's variables that are meant for downloads.
const TASK_PREFIX: &str = "FETCH_";
/// Variables of the task that Hadoop's client gets.
const HADOOP_VARIABLES: [&str; 2] = ["HADOOP_USER_NAME", "HADOOP_TOKEN"];
/// Variable with the URI for a program of the operator.
const URI_VARIABLE: &str = "MESETA_URI";

/// A URI with its program, and with the task's variables for that program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ExternalSource {
    program: DownloadProgram,
    uri: String,
    variables: TaskVariables,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum DownloadProgram {
    Curl,
    Hadoop(PathBuf),
    Custom(PathBuf),
}

impl ExternalSource {
    /// Returns the source for `SCHEME://REST`, if the scheme has a program.
    pub(super) fn find(
        scheme: &str,
        rest: &str,
        settings: &FetcherSettings,
        variables: &TaskVariables,
    ) -> Option<Self> {
        let program = match (settings.scheme_programs.get(scheme), scheme) {
            (Some(path), _) => DownloadProgram::Custom(path.clone()),
            (None, "ftp" | "ftps") => DownloadProgram::Curl,
            // For other schemes, Hadoop would use the keys of cloud stores in the host's configuration.
            (None, "hdfs" | "hftp" | "webhdfs" | "swebhdfs") => {
                DownloadProgram::Hadoop(hadoop_client(settings.hadoop_home.as_deref()))
            }
            (None, _) => return None,
        };
        let variables = variables.select(|name| match program {
            DownloadProgram::Hadoop(_) => HADOOP_VARIABLES.contains(&name),
            DownloadProgram::Curl | DownloadProgram::Custom(_) => name.starts_with(TASK_PREFIX),
        });
        Some(Self { program, uri: format!("{scheme}://{rest}"), variables })
    }

    /// Starts the program. The calling process must already run as the task's user.
    pub(super) fn open(&self, stall_timeout: Duration) -> io::Result<ProgramOutput> {
        let mut command = match &self.program {
            DownloadProgram::Curl => Command::new("curl"),
            DownloadProgram::Hadoop(path) | DownloadProgram::Custom(path) => Command::new(path),
        };
        // In the sandbox, an earlier download could plant a module or a configuration file.
        command.current_dir("/").env_clear().envs(inherited_variables()).envs(&self.variables.0);
        let mut input = String::new();
        match self.program {
            DownloadProgram::Curl => {
                input = self.curl_config();
                command.args([
                    "--disable",
                    "--silent",
                    "--show-error",
                    "--fail",
                    "--globoff",
                    "--config",
                    "-",
                ])
            }
            DownloadProgram::Hadoop(_) => command.args(["fs", "-cat", &self.uri]),
            DownloadProgram::Custom(_) => command.env(URI_VARIABLE, &self.uri),
        };
        ProgramOutput::start(command, &input, stall_timeout)
    }

    fn curl_config(&self) -> String {
        let line = |name: &str, value: &str| {
            let escaped =
                value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
            format!("{name} = \"{escaped}\"\n")
        };
        let mut config = line("url", &self.uri);
        if let Some(user) = self.variables.value("FETCH_FTP_USER") {
            let password = self.variables.value("FETCH_FTP_PASSWORD").unwrap_or_default();
            config += &line("user", &format!("{user}:{password}"));
        }
        config
    }
}

/// Returns the values that [`INHERITED_VARIABLES`] have in this process.
pub(super) fn inherited_variables() -> Vec<(&'static str, std::ffi::OsString)> {
    INHERITED_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))).collect()
}
