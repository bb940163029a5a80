//! The key-value store, through the driver's client and over HTTP.

use protocol::store::{StoreError, Transaction};
use scheduler_driver::StateStore;

use super::JobsUser;
use crate::support::{get, get_with, start_master_with};

#[libactor::test]
async fn principals_have_their_own_keys_with_versions_watches_and_quotas() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--store_quota=1KB"]);
    let [alice, bob, viewer] =
        [("alice", "framework"), ("bob", "framework"), ("alice", "viewer")].map(|(principal, role)| {
            let output = JobsUser::of(&address).expect(
                &["auth", "token", "create", "--principal", principal, "--role", role],
                0,
                "",
            );
            output.lines().next().unwrap().to_owned()
        });
    let store = StateStore::connect(&address, Some(alice.parse().unwrap())).await.unwrap();
    let create = Transaction::default().if_version("app/id", 0).put("app/id", "one");
    let write = async {
        store.commit(Transaction::default().put("other", "")).await.unwrap();
        store.commit(create.clone()).await
    };
    assert_eq!(tokio::join!(store.watch("app/", 0), write), (Ok(2), Ok(2)));
    assert_eq!(store.commit(create).await, Err(StoreError::Conflict { key: "app/id".into(), version: 2 }));
    assert!(matches!(
        store.commit(Transaction::default().put("large", vec![0; 1024])).await,
        Err(StoreError::Full(_))
    ));
    assert_eq!(store.list("app/").await.unwrap().entries, [store.get("app/id").await.unwrap().unwrap()]);

    let read =
        |token: &str| get_with(&address, "/store/keys/app/id", &format!("Authorization: token={token}\r\n"));
    assert!(read(&alice).ends_with("\r\n\r\none"), "{}", read(&alice));
    assert_eq!(
        [read(&bob), read(&viewer), get(&address, "/store/keys/app/id")]
            .map(|response| response[9..12].to_owned()),
        ["404", "403", "404"]
    );
    let url = format!("http://{address}/store/keys/a?version=0");
    assert!(
        ureq::put(&url).send("1").is_ok()
            && matches!(ureq::put(&url).send("2"), Err(ureq::Error::StatusCode(409)))
    );
}
