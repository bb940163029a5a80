//! Decides which files a client may read: the log of the agent, and those in the sandboxes of its teams.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use access::{ActionKind, Subject};
use agent_base::reading;
use files::{Files, FilesError, ReadRights};
use linux::task_dir::TaskFile;
use protocol::TeamName;

use super::api::Api;
use super::error_response::ErrorResponse;
use super::policy::RequestPermit;
use super::sandboxes::{LOG_PATH, RunOwner};

/// The files with which one request is served.
pub(super) struct ClientFiles {
    pub(super) files: Files,
    pub(super) permit: RequestPermit,
}

impl ClientFiles {
    /// Checks that a subject may read at a virtual path of the agent.
    pub(super) fn at(api: &Api, subject: &Subject, path: &str) -> Result<Self, ErrorResponse> {
        let mut permit = api.policy.permit(subject, TeamName::default());
        if subject.is_admin() || parts(path) == parts(LOG_PATH) {
            permit.require(ActionKind::AccessMesosLog, None)?;
            return Ok(Self { files: api.files.clone(), permit });
        }
        match api.files.root_of(path) {
            Ok(root) => {
                let owner = api.sandboxes.owner_of_sandbox(&root);
                Self::of_sandbox(api, subject, api.files.clone(), root, owner)
            }
            Err(error) => {
                // The owner of a task must learn that its sandbox does not exist yet, or no longer.
                if error != FilesError::NotFound || !is_in_sandbox(path) {
                    permit.require(ActionKind::AccessSandbox, None)?;
                }
                Ok(Self { files: Files::new(), permit })
            }
        }
    }

    /// Checks that a subject may read the sandbox with the real path `root`. Without a known owner, the subject needs
    /// the permission for all sandboxes.
    pub(super) fn of_sandbox(
        api: &Api,
        subject: &Subject,
        files: Files,
        root: Arc<Path>,
        owner: Option<RunOwner>,
    ) -> Result<Self, ErrorResponse> {
        let is_private = owner.as_ref().is_some_and(|run| run.is_private);
        let (team, user) = owner.map(|run| (run.owner.team, run.user)).unzip();
        let team = team.unwrap_or_default();
        // The team that has written the files decides how long a read takes.
        let files = files.charged_to(team.as_str());
        let mut permit = api.policy.permit(subject, team);
        permit.require(ActionKind::AccessSandbox, user.as_deref())?;
        if subject.is_admin() {
            return Ok(Self { files, permit });
        }
        if permit.check(ActionKind::ActAsUser, user.as_deref()).is_ok() {
            // The download of a private file must not outlast this right.
            permit.require(ActionKind::ActAsUser, user.as_deref())?;
        } else if is_private {
            return Err(ErrorResponse::forbidden(
                "The output of this job is private to its account; its submitter can share the job's output file",
            ));
        }
        let rights = SandboxRights { root, user, switches_user: api.switches_user, permit: permit.clone() };
        Ok(Self { files: files.with_rights(rights), permit })
    }
}

/// The rights of a client in one sandbox.
#[derive(Debug)]
struct SandboxRights {
    root: Arc<Path>,
    /// The account that the task has named, if it is known.
    user: Option<String>,
    switches_user: bool,
    permit: RequestPermit,
}

impl ReadRights for SandboxRights {
    fn locate(&self, root_path: &Path, root: &TaskFile, path: &Path) -> io::Result<TaskFile> {
        // Since the check of the owner, `latest` may have become the run of another team.
        if *root_path != *self.root {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        reading::locate(root, path, |account| {
            let account = account.filter(|_| self.switches_user).or(self.user.as_deref());
            self.permit.check(ActionKind::ActAsUser, account).is_ok()
        })
    }
}

/// The body of `/files/debug`.
#[derive(serde::Serialize)]
#[serde(transparent)]
pub(super) struct ServedPaths {
    real_by_virtual: BTreeMap<String, String>,
}

/// Returns the paths that the agent serves, without the sandboxes of teams that the subject may not see.
pub(super) fn visible_paths(api: &Api, subject: &Subject) -> Result<ServedPaths, ErrorResponse> {
    let mut paths = api.files.debug();
    if api.policy.current(subject)?.separates_teams() {
        paths.retain(|_, real| {
            let owner = api.sandboxes.owner_of_sandbox(Path::new(real));
            let (team, user) = owner.map(|run| (run.owner.team, run.user)).unzip();
            let permit = api.policy.permit(subject, team.unwrap_or_default());
            permit.check(ActionKind::ViewExecutor, user.as_deref()).is_ok()
        });
    }
    Ok(ServedPaths { real_by_virtual: paths })
}

/// Splits a virtual path into its names.
pub(super) fn parts(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !matches!(*part, "" | ".")).collect()
}

/// Reports whether a virtual path names a run of an executor, or a file in its sandbox.
pub(super) fn is_in_sandbox(path: &str) -> bool {
    parts(path).windows(6).any(|names| matches!(names, ["frameworks", _, "executors", _, "runs", _]))
}
