//! Accepts the programs that schedulers upload as their executors. No job refers to these, so their drivers renew them.

use access::{AccessPolicy, Action, ActionKind, Subject, decide};
use protocol::TeamName;
use protocol::upload::{
    MAX_CHUNK_BYTES, MAX_CHUNKS, ProgramProgress, ProgramReply, ProgramRequest, ProgramStep, UploadError,
};

use super::quorum::Quorum;

/// Checks the size of a request, and that its sender could launch tasks for the team anyway.
pub(super) fn check(
    policy: &AccessPolicy,
    subject: &Subject,
    request: &ProgramRequest,
) -> Result<(), UploadError> {
    let ProgramRequest { team, role, step } = request;
    let action = Action::on(ActionKind::RegisterFramework, role.as_str()).in_team(team);
    let decision = decide(policy, subject, &action);
    // Without separate teams, the decision ignores the team, and each invented one would have a quota.
    let is_own = policy.separates_teams() || [TeamName::default(), subject.own_team()].contains(team);
    if !subject.is_admin() && !(decision.allowed && is_own) {
        let sentence =
            format!("Not authorized to upload an executor for the role '{role}' in the team '{team}'");
        return Err(UploadError::Rejected(if is_own { decision.explained(sentence) } else { sentence }));
    }
    let is_too_large = match step {
        ProgramStep::Renew(chunks) => chunks.len() > MAX_CHUNKS + 1,
        ProgramStep::Store(content) => content.len() > MAX_CHUNK_BYTES,
    };
    if is_too_large {
        return Err(UploadError::Rejected(
            "the request exceeds the size of an upload or of a chunk".to_owned(),
        ));
    }
    Ok(())
}

/// Carries out a request that has passed [`check`].
pub(super) async fn execute(masters: &Quorum, request: ProgramRequest) -> ProgramReply {
    let missing = match request.step {
        ProgramStep::Renew(chunks) => masters.missing(&request.team, &chunks).await,
        ProgramStep::Store(content) => masters.write(&request.team, content).await.map(|()| Vec::new())?,
    };
    Ok(ProgramProgress::Missing(missing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn framework_uploads_only_bounded_chunks_for_its_own_team() {
        let subject = Subject::new("framework", Some("ada"));
        let is_accepted = |team: TeamName, bytes: usize| {
            let request =
                ProgramRequest { team, role: "*".into(), step: ProgramStep::Store(vec![0; bytes].into()) };
            check(&AccessPolicy::default(), &subject, &request).is_ok()
        };
        assert!(is_accepted(subject.own_team(), MAX_CHUNK_BYTES));
        assert!(!is_accepted(subject.own_team(), MAX_CHUNK_BYTES + 1));
        assert!(!is_accepted(TeamName::personal("eve"), 1));
    }
}
