//! The access of operators to the stored actors.

use meseta_actors::service::StoredState;

use super::*;

async fn export(state: &StoredState) -> Vec<String> {
    let mut lines = Vec::new();
    let collect = |line: &str| {
        lines.push(line.to_owned());
        Ok(())
    };
    state.export(None, collect).await.unwrap();
    lines
}

#[libactor::test]
async fn stored_actors_are_listed_printed_exported_deleted_and_imported() {
    let bank = Bank::start(2).await;
    bank.account("ada").send(PayInterest(10), LONG).await.unwrap();
    // These need two pages.
    for deposit in
        join_all((0..300).map(async |key| bank.account(format!("n{key}")).ask(Deposit(1), LONG).await)).await
    {
        deposit.unwrap();
    }
    let state = StoredState::connect(bank.cluster.client(), "bank".into()).await.unwrap();
    let actors = state.actors(Some("BankAccount")).await.unwrap();
    assert!(actors.len() == 301 && actors[0].key == "ada" && actors[0].reminders == ["interest"]);
    assert_eq!(state.state("BankAccount", "ada").await.unwrap().unwrap(), r#"{"balance":10,"ballast":""}"#);
    assert!(state.actors(Some("Meter")).await.unwrap_err().to_string().contains("no durable type 'Meter'"));

    let lines = export(&state).await;
    state.import(&lines[0], false).await.unwrap();
    assert!(state.exists("BankAccount", "ada").await.unwrap());
    state.delete("BankAccount", "ada").await.unwrap();
    assert!(!state.exists("BankAccount", "ada").await.unwrap());
    assert_eq!(state.state("BankAccount", "ada").await.unwrap(), None);
    assert_eq!(export(&state).await, lines[1..]);
    assert_eq!(bank.account("ada").ask(Deposit(1), LONG).await, Ok(1));
    assert!(state.import(&lines[0], false).await.unwrap_err().to_string().contains("has another state"));
    state.import(&lines[0], true).await.unwrap();
    assert_eq!(bank.balance("ada").await, 10);
    assert_eq!(export(&state).await, lines);
    bank.cluster.advance(DAY);
    bank.await_balance("ada", 11).await;
}

#[libactor::test]
async fn failing_message_is_listed_and_discarded() {
    let bank = Bank::start(1).await;
    bank.account("ada").send(Infect("bob".to_owned()), LONG).await.unwrap();
    bank.await_balance("bob", 10).await;
    let state = bank.service.stored_state().await.unwrap();
    let [message] = &state.failing_messages().await.unwrap()[..] else { panic!("one message must fail") };
    assert!(message.key == "bob" && message.message == "Poison", "{message:?}");
    assert!(state.discard(&message.id).await.unwrap().is_some());
    assert_eq!(state.discard(&message.id).await.unwrap(), None);
    assert_eq!(state.failing_messages().await.unwrap(), []);
}

#[libactor::test]
async fn task_refuses_an_operator_without_the_present_token() {
    let bank = Bank::start(1).await;
    let earlier = bank.service.stored_state().await.unwrap();
    bank.stop().await;
    let present = deploy(&bank.program, 1).await.unwrap().stored_state().await.unwrap();
    assert_eq!(present.actors(None).await.unwrap(), []);
    assert!(earlier.actors(None).await.unwrap_err().to_string().contains("is not valid"));
}

#[libactor::test]
async fn query_passes_over_a_task_that_does_not_respond() {
    let bank = Bank::start(2).await;
    let state = bank.service.stored_state().await.unwrap();
    for agent in 0..2 {
        bank.await_report(|view| has_even_shards(view, 2)).await;
        assert_eq!(state.actors(None).await.unwrap(), []);
        bank.cluster.suspend_agent(agent).unwrap();
        assert_eq!(state.actors(None).await.unwrap(), []);
        bank.cluster.resume_agent(agent).unwrap();
    }
}
