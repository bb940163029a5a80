use super::*;
use crate::limits::MAX_UNREACHABLE_AGENTS;

fn agent(id: &str) -> Arc<AgentInfo> {
    Arc::new(AgentInfo { id: Some(id.into()), ..AgentInfo::new(String::new(), 1, Default::default()) })
}

#[test]
fn oldest_unreachable_agent_is_dropped_when_there_are_too_many() {
    let mut state = State::default();
    let mut dropped = Vec::new();
    for number in 0..=MAX_UNREACHABLE_AGENTS {
        let id = format!("S{number}");
        // The oldest one is neither the first nor the last.
        let since = UnixTime(if number == 500 { 1 } else { 2 });
        state.apply(&Operation::AdmitAgent { agent: agent(&id), node: None });
        let outcome = state.apply(&Operation::MarkAgentUnreachable { agent_id: id.into(), since });
        dropped.extend(outcome.dropped);
    }
    assert_eq!((state.admitted.len(), state.unreachable.len()), (0, MAX_UNREACHABLE_AGENTS));
    assert!(!state.unreachable.contains_key(&AgentId::from("S500")));
    assert_eq!(dropped, ["S500".into()]);
}

#[test]
fn change_beside_a_reader_copies_few_agents() {
    let mut state = State::default();
    for number in 0..10_000 {
        state.apply(&Operation::AdmitAgent { agent: agent(&format!("S{number}")), node: None });
    }
    let read = state.clone();
    state.apply(&Operation::DeactivateAgent { agent_id: "S1".into() });
    assert!((1..=512).contains(&state.admitted.unshared_len(&read.admitted)));
}

#[test]
fn operator_settings_survive_an_absence() {
    let mut state = State::default();
    let agent_id = || AgentId::from("S0");
    state.apply(&Operation::AdmitAgent { agent: agent("S0"), node: None });
    state.apply(&Operation::DeactivateAgent { agent_id: agent_id() });
    let deactivated = OperatorSettings { deactivated: true, drain: None };
    let outcome = state.apply(&Operation::MarkAgentUnreachable { agent_id: agent_id(), since: UnixTime(7) });
    assert_eq!(outcome.previous, Previous::Admitted(deactivated.clone()));
    assert_eq!(state.settings(&agent_id()), Some(&deactivated));
    state.apply(&Operation::MarkAgentReachable { agent: agent("S0"), node: None });
    assert!(state.is_deactivated(&agent_id()));
    let outcome = state.apply(&Operation::ReactivateAgent { agent_id: agent_id() });
    assert_eq!(outcome.previous, Previous::Admitted(deactivated));
    assert_eq!(state.settings(&agent_id()), Some(&OperatorSettings::default()));
}

#[test]
fn decisions_of_operators_are_recorded() {
    let mut state = State::default();
    state.apply(&Operation::AdmitAgent { agent: agent("S0"), node: None });
    state.apply(&Operation::MarkAgentGone { agent_id: "S0".into(), since: UnixTime(7) });
    assert!(state.admitted.is_empty());
    assert_eq!(state.gone, BTreeMap::from([("S0".into(), UnixTime(7))]));
    let weights = |list: &[(&str, u64)]| {
        list.iter().map(|(role, weight)| (Role::from(*role), *weight)).collect::<BTreeMap<_, _>>()
    };
    state.apply(&Operation::UpdateWeights { weights: weights(&[("a", 2500), ("b", 1)]) });
    state.apply(&Operation::UpdateWeights { weights: weights(&[("b", 2)]) });
    assert_eq!(state.weights, weights(&[("a", 2500), ("b", 2)]));
}
