//! The variables through which the commands inside a job with steps find Meseta's program, the other containers of
//! their job, and the masters. Not in Mesos.

use std::ffi::{OsStr, OsString};
use std::path::Path;

/// The secret variable with the key that the containers of one run share.
pub const KEY_VARIABLE: &str = "MESETA_JOB_KEY";
/// The secret variable with the token of a task. It is not set if the masters could not verify a token.
pub const TOKEN_VARIABLE: &str = "MESETA_JOB_TOKEN";
/// The variable with the path of a file that has the key and the token, in lines such as `NAME=VALUE`. Scripts and
/// steps get it in place of those two variables, because they often print their environment into a file that others read.
pub const CREDENTIALS_VARIABLE: &str = "MESETA_JOB_CREDENTIALS";
/// The variable with the addresses of the masters, separated by commas.
pub const MASTERS_VARIABLE: &str = "MESETA_JOB_MASTERS";
/// The variable whose value `1` lets a client without a login use masters on other hosts, which then prove no identity.
pub const OPEN_CLUSTER_VARIABLE: &str = "MESETA_TRUST_OPEN_CLUSTER";
/// The variable with the absolute path of `meseta` inside the container. The agent sets it.
pub const PROGRAM_VARIABLE: &str = "MESETA_PROGRAM";

/// Start of the header `Authorization` with the token of a task.
pub const SCHEME: &str = "Job ";
/// The names under which the program acts as one of Slurm's commands.
pub const SLURM_COMMANDS: [&str; 10] =
    ["sacct", "sacctmgr", "salloc", "sbatch", "scancel", "scontrol", "sinfo", "squeue", "srun", "sshare"];

/// Returns the value of a variable in the file that [`CREDENTIALS_VARIABLE`] names.
pub fn find_credential(file: &str, name: &str) -> Option<String> {
    file.lines().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
}

/// Returns a `PATH` that starts with the directory of the program, and continues with the other entries of `path`.
pub fn path_with_program(program: &OsStr, path: Option<&OsStr>) -> OsString {
    let directory = Path::new(program).parent().unwrap_or(Path::new("/"));
    let mut joined = OsString::from(directory);
    for entry in path.into_iter().flat_map(std::env::split_paths).filter(|entry| entry != directory) {
        joined.push(":");
        joined.push(entry);
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_does_not_grow_in_a_chain_of_jobs() {
        let path = path_with_program("/own/meseta".as_ref(), Some("/venv:/own:/bin".as_ref()));
        assert_eq!(path, "/own:/venv:/bin");
    }
}
