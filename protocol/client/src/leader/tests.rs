use registry::MemberId;
use tokio::net::TcpListener;

use super::fake::FakeMaster;
use super::*;

const PAGE: Request = Request::Get("/state-summary");
const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn one_address_is_enough_to_find_all_masters() {
    let masters = FakeMaster::start_cluster(3).await;
    masters[1].stop();
    let mut client = MasterClient::new(vec![masters[2].address.clone()], LONG);
    let status = client.status().await.unwrap();
    assert_eq!(status.0.keys().copied().collect::<Vec<_>>(), [MemberId(1), MemberId(3)]);
    assert_eq!(status.leader().unwrap().id, MemberId(1));
}

#[tokio::test]
async fn requests_reach_the_leader_once_it_has_recovered() {
    let masters = FakeMaster::start_cluster(2).await;
    masters[0].respond(&[(503, "Master has not finished recovery"), (200, "leader")]);
    masters[1].respond(&[(200, "follower")]);
    // The port of the first address is closed.
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let mut client = MasterClient::new(vec![closed, masters[1].address.clone()], LONG);
    let response = client.ask_leader(&PAGE).await.unwrap();
    assert_eq!((response.status, response.body.as_str()), (200, "leader"));
    assert_eq!(client.leader.as_ref(), Some(&masters[0].address));
}

#[tokio::test]
async fn requests_reach_the_next_leader_after_a_failover() {
    let masters = FakeMaster::start_cluster(2).await;
    masters[0].respond(&[(200, "first")]);
    masters[1].respond(&[(200, "second")]);
    let mut client = MasterClient::new(vec![masters[1].address.clone()], LONG);
    assert_eq!(client.ask_leader(&PAGE).await.unwrap().body, "first");
    masters[0].stop();
    {
        let mut state = masters[1].state.lock().unwrap();
        (state.leader, state.term) = (Some(2), 2);
    }
    assert_eq!(client.ask_leader(&PAGE).await.unwrap().body, "second");
}

#[tokio::test]
async fn errors_explain_why_no_leader_answers() {
    let leaderless = FakeMaster::start(1, None).await;
    let mut client = MasterClient::new(vec![leaderless.address.clone()], Duration::ZERO);
    let error = client.ask_leader(&PAGE).await.unwrap_err().to_string();
    assert!(error.contains("an election is in progress"), "{error}");

    let leader = FakeMaster::start(1, Some(1)).await;
    leader.respond(&[(307, "")]);
    let mut client = MasterClient::new(vec![leader.address.clone()], Duration::ZERO);
    let error = client.ask_leader(&PAGE).await.unwrap_err().to_string();
    assert!(error.contains(&format!("{}: another master leads now", leader.address)), "{error}");

    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let mut client =
        MasterClient::new(vec![closed.clone(), "no-such-host.invalid:5050".into()], Duration::ZERO);
    for error in [client.ask_leader(&PAGE).await.unwrap_err(), client.status().await.unwrap_err()] {
        let error = error.to_string();
        assert!(
            error.contains("no master answers (") && error.contains("name others with --master"),
            "{error}"
        );
        assert!(
            error.contains(&format!("{closed}: ")) && error.contains("no-such-host.invalid:5050: "),
            "{error}"
        );
    }
}
