//! The environment of a job's submitter. It often contains passwords, so it is no part of the job file, and no
//! response contains it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum size of an environment as JSON, in bytes.
pub const MAX_ENVIRONMENT_BYTES: usize = 384 << 10;
/// Maximum number of variables of an environment.
const MAX_VARIABLES: usize = 4000;
/// Maximum size of a name together with its value, in bytes. Source: Linux, `MAX_ARG_STRLEN`.
pub const MAX_VARIABLE_BYTES: usize = (128 << 10) - 2;

// In these lists, a final `*` stands for any text.
/// Variables that describe a task, its devices, or the shell and the host of the submitter.
const OF_CLUSTER: &str = "MESOS_* MESETA_* LIBPROCESS_* SLURMD_* PMI_* PMIX_* GPU_DEVICE_ORDINAL \
    HOST HOSTNAME PWD OLDPWD SHLVL _ XDG_RUNTIME_DIR SLURM_ARRAY_* SLURM_CLUSTER_NAME SLURM_CPUS_* SLURM_CPU_BIND_* \
    SLURM_GPU* SLURM_GTIDS SLURM_JOB* SLURM_LAUNCH_* SLURM_LOCALID SLURM_MEM_PER_* SLURM_NNODES SLURM_NODE* SLURM_NPROCS \
    SLURM_NTASKS* SLURM_PROCID SLURM_RESTART_COUNT SLURM_SRUN_* SLURM_STEP* SLURM_SUBMIT_* SLURM_TASK* SLURM_TMPDIR";
/// The exceptions from [`OF_CLUSTER`]: settings of the user for commands that the job runs.
const OF_USER: &str =
    "MESETA_MASTER MESOS_MASTER MESOS_CONTEXT MESETA_CONTEXT MESETA_TEAM MESETA_TOKEN PMIX_MCA_*";
/// Variables that describe the surrounding job if the submitter is in one. Elsewhere, they are the user's own.
const OF_OUTER_JOB: &str = "RANK NODE_RANK LOCAL_RANK GROUP_RANK WORLD_SIZE LOCAL_WORLD_SIZE MASTER_ADDR MASTER_PORT \
    PET_* TORCHELASTIC_* PORT PORTS PORT_* PORT0 PORT1* PORT2* PORT3* PORT4* PORT5* PORT6* PORT7 PORT8 PORT9 HYDRA_LAUNCHER* \
    HYDRA_HOST_FILE HYDRA_RMK OMPI_COMM_* OMPI_MCA_plm* OMPI_MCA_orte_* OMPI_MCA_ess* OMPI_MCA_ras* PRTE_MCA_* CUDA_MPS_* \
    SLURM_RLIMIT_* SLURM_EXPORT_ENV";
/// The variable with the user's login. A job gets it only if the user names it.
const LOGIN_VARIABLE: &str = "MESETA_TOKEN";

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ')
        .any(|entry| entry.strip_suffix('*').map_or(entry == name, |start| name.starts_with(start)))
}

/// Reports whether a variable is set by the cluster, so that no task inherits it from its submitter.
pub fn is_cluster_variable(name: &str) -> bool {
    protocol::gpus::VARIABLES.contains(&name) || (is_listed(OF_CLUSTER, name) && !is_listed(OF_USER, name))
}

/// The reason why an environment cannot be passed to a job. No message contains a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnvironmentError {
    /// The environment exceeds a limit.
    #[error(
        "the environment has more than {MAX_VARIABLES} variables or {MAX_ENVIRONMENT_BYTES} bytes; name the \
         variables that the job needs with --export"
    )]
    TooLarge,
    /// No process can have the variable with this name.
    #[error("the variable '{0:.100}' has an invalid name, a NUL byte, or more than 128 KB; unset it")]
    Variable(String),
    /// The umask has other bits than those of permissions.
    #[error("the umask must be at most 0777")]
    Umask,
    /// The selection of variables is malformed.
    #[error("expected ALL, NONE, or a list such as PATH,SEED=1 or ALL,SEED=1")]
    Export,
}

/// The environment variables, the umask and the group that the tasks of a job inherit from its submitter.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SubmitterEnvironment {
    /// Maps each variable's name to its value. Variables that the cluster or the job file sets take precedence.
    pub variables: BTreeMap<String, String>,
    /// The permission bits that new files do not get. Default: 18, which is 022 in octal.
    pub umask: Option<u32>,
    /// The ID of the Unix group that owns new files. The job's account must be a member. Default: its primary group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
}

impl fmt::Debug for SubmitterEnvironment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SubmitterEnvironment({} variables)", self.variables.len())
    }
}

impl SubmitterEnvironment {
    /// Checks that the scheduler can store the environment, and that a process can have it.
    ///
    /// # Errors
    /// The environment is too large, or has an invalid variable or umask.
    pub fn validate(&self) -> Result<(), EnvironmentError> {
        for (name, value) in &self.variables {
            let is_too_long = name.len() + value.len() > MAX_VARIABLE_BYTES;
            if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') || is_too_long {
                return Err(EnvironmentError::Variable(
                    name.split('=').next().unwrap_or_default().to_owned(),
                ));
            }
        }
        if self.variables.len() > MAX_VARIABLES || self.to_json().len() > MAX_ENVIRONMENT_BYTES {
            return Err(EnvironmentError::TooLarge);
        }
        if self.umask > Some(0o777) { Err(EnvironmentError::Umask) } else { Ok(()) }
    }

    /// Returns the stored form, which is the same for equal environments.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("the names of variables must be texts")
    }
}

/// The variables that a job inherits, in the notation of Slurm's `--export`: `ALL`, `NONE`, `PATH,SEED=1` or
/// `ALL,SEED=1`. The default is `ALL`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Export {
    /// Whether only the variables in `names` are inherited.
    is_selective: bool,
    names: BTreeSet<String>,
    values: BTreeMap<String, String>,
}

/// The result of [`Export::select`].
#[derive(Default)]
pub struct ExportedVariables {
    /// The variables for the job.
    pub variables: BTreeMap<String, String>,
    /// A sentence about each requested variable that the job does not get.
    pub warnings: Vec<String>,
}

impl FromStr for Export {
    type Err = EnvironmentError;

    fn from_str(text: &str) -> Result<Self, EnvironmentError> {
        let mut export = Self { is_selective: true, ..Self::default() };
        let mut rest = text;
        while !rest.is_empty() {
            let (name, after) = rest.split_at(rest.find([',', '=']).unwrap_or(rest.len()));
            rest = after;
            if name.is_empty() {
                return Err(EnvironmentError::Export);
            } else if let Some(assigned) = after.strip_prefix('=') {
                let (value, after) = split_value(assigned);
                export.values.insert(name.to_owned(), value.to_owned());
                rest = after;
            } else if name.eq_ignore_ascii_case("ALL") {
                export.is_selective = false;
            } else if !name.eq_ignore_ascii_case("NONE") && !name.eq_ignore_ascii_case("NIL") {
                export.names.insert(name.to_owned());
            }
            rest = rest.trim_start_matches(',');
        }
        Ok(export)
    }
}

/// Splits a text after its first value. A value in quotes can contain commas.
fn split_value(text: &str) -> (&str, &str) {
    let quoted = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.split_once(quote));
    let complete = quoted.filter(|(_, rest)| rest.is_empty() || rest.starts_with(','));
    complete.or_else(|| text.split_once(',')).unwrap_or((text, ""))
}

impl Export {
    /// Returns the selection without its values, unless it includes all variables.
    pub fn restriction(&self) -> Option<String> {
        let names: Vec<&str> = self.names.iter().chain(self.values.keys()).map(String::as_str).collect();
        self.is_selective.then(|| if names.is_empty() { "NONE".to_owned() } else { names.join(",") })
    }

    /// Reports whether a variable is the user's login, and the user has not asked to pass it on.
    pub fn withholds_login(&self, name: &str) -> bool {
        name == LOGIN_VARIABLE && !self.names.contains(name)
    }

    /// Returns the part of a process's environment that a step inherits. A step belongs to the same job, so no
    /// variable is stale. It always gets the `PATH`, because the default could lead to another program of the same name.
    pub fn select_for_step(
        &self,
        own: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> BTreeMap<OsString, OsString> {
        let is_selected = |name: &OsString| {
            !self.is_selective || name == "PATH" || self.names.contains(&*name.to_string_lossy())
        };
        let assigned = self.values.iter().map(|(name, value)| (name.into(), value.into()));
        own.into_iter().filter(|(name, _)| is_selected(name)).chain(assigned).collect()
    }

    /// Returns the part of a process's environment that a job inherits.
    pub fn select(&self, own: impl IntoIterator<Item = (OsString, OsString)>) -> ExportedVariables {
        let own: Vec<_> = own.into_iter().collect();
        let is_in_job = own.iter().any(|(name, _)| name == "MESETA_JOB" || name == "SLURM_JOB_ID");
        let mut exported = ExportedVariables::default();
        for (raw_name, value) in own {
            let name = raw_name.to_string_lossy().into_owned();
            let is_stale = is_cluster_variable(&name) || (is_in_job && is_listed(OF_OUTER_JOB, &name));
            if ((self.is_selective || is_stale) && !self.names.contains(&name)) || self.withholds_login(&name)
            {
                continue;
            }
            if let Some(value) = raw_name.to_str().and(value.to_str()) {
                exported.variables.insert(name, value.to_owned());
            } else {
                exported
                    .warnings
                    .push(format!("the job does not get the variable {name}, which is not UTF-8"));
            }
        }
        exported.variables.extend(self.values.clone());
        for name in self.names.iter().chain(self.values.keys()).filter(|name| is_cluster_variable(name)) {
            exported.variables.remove(name);
            exported
                .warnings
                .push(format!("the job does not get your value of {name}, which the cluster sets"));
        }
        exported
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt;

    use super::*;

    fn exported(export: &str, names: &str) -> String {
        let own = names.split(' ').map(|name| (name.into(), "own".into()));
        let variables = export.parse::<Export>().unwrap().select(own).variables;
        variables.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn export_selects_and_assigns_variables() {
        assert_eq!(exported("ALL", "A B"), "A=own B=own");
        assert_eq!(exported("none", "A B"), "");
        assert_eq!(exported("A,C=x=y", "A B"), "A=own C=x=y");
        assert_eq!(exported("B='1,2',ALL,C=it's", "A B"), "A=own B=1,2 C=it's");
        assert_eq!("=1".parse::<Export>(), Err(EnvironmentError::Export));
    }

    #[test]
    fn login_is_inherited_only_by_name() {
        assert_eq!(exported("ALL", "A MESETA_TOKEN"), "A=own");
        assert_eq!(exported("ALL,MESETA_TOKEN", "A MESETA_TOKEN"), "A=own MESETA_TOKEN=own");
    }

    #[test]
    fn variables_of_a_surrounding_job_are_not_inherited() {
        let names = "RANK SLURM_NTASKS MESOS_SANDBOX CUDA_VISIBLE_DEVICES MESOS_MASTER";
        assert_eq!(exported("ALL", "SLURM_LOG_DIR"), "SLURM_LOG_DIR=own");
        assert_eq!(exported("ALL", names), "MESOS_MASTER=own RANK=own");
        assert_eq!(exported("ALL", &format!("{names} MESETA_JOB")), "MESOS_MASTER=own");
    }

    #[test]
    fn variable_that_is_not_utf8_is_named_in_a_warning() {
        let exported = Export::default().select([("ODD".into(), OsString::from_vec(vec![0xff]))]);
        assert!(exported.variables.is_empty());
        assert!(exported.warnings[0].contains("ODD"));
    }
}
