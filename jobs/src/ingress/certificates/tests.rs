use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use protocol::{Owner, TeamName};

use super::*;
use crate::secrets::{SecretReader, SecretVault, VaultEntry, VaultFailure};

const NOW: Time = Time::from_nanos(1_800_000_000_000_000_000);
const DAY: Duration = Duration::from_secs(86_400);
/// A secret that makes the next write fail.
const FAIL_ONCE: &str = "fail";
const HOST: &str = "shop.example";

#[derive(Debug, Default)]
struct FakeVault(Mutex<BTreeMap<String, String>>);

impl FakeVault {
    fn set(&self, name: &str, value: &str) {
        self.0.lock().unwrap().insert(name.to_owned(), value.to_owned());
    }
}

impl SecretReader for FakeVault {
    fn read(&self, name: &str, _: &Owner) -> Result<Vec<u8>, VaultFailure> {
        Ok(self.0.lock().unwrap().get(name).ok_or("no such secret")?.clone().into_bytes())
    }

    fn vault(&self) -> Option<&dyn SecretVault> {
        Some(self)
    }
}

impl SecretVault for FakeVault {
    fn list(&self, prefix: &str) -> Vec<VaultEntry> {
        let entry = |name: &String| VaultEntry { team: TeamName::default(), name: name.clone() };
        self.0.lock().unwrap().keys().filter(|name| name.starts_with(prefix)).map(entry).collect()
    }

    fn write(
        &self,
        entry: VaultEntry,
        value: Option<String>,
    ) -> LocalBoxFuture<'_, Result<(), VaultFailure>> {
        if self.0.lock().unwrap().remove(FAIL_ONCE).is_some() {
            return Box::pin(async { Err(VaultFailure::from("the disk is full")) });
        }
        match value {
            Some(value) => self.set(&entry.name, &value),
            None => drop(self.0.lock().unwrap().remove(&entry.name)),
        }
        Box::pin(async { Ok(()) })
    }
}

fn needs(source: CertificateSource) -> CertificateNeeds {
    let need = CertificateNeed { source, owner: Owner { team: TeamName::default(), submitter: None } };
    CertificateNeeds { names: [(HOST.to_owned(), need)].into(), ..CertificateNeeds::default() }
}

fn issued(host: &str, at: Time) -> String {
    SiteAuthority::restore(&SiteAuthority::generate(at).unwrap()).unwrap().issue(host, at).unwrap().to_pem()
}

#[tokio::test]
async fn authority_survives_a_failover_and_renews_its_certificates() {
    let vault = FakeVault::default();
    let needs = needs(CertificateSource::Cluster);
    let mut manager = CertificateManager::new(Some(&vault), NOW);
    manager.review(&needs, NOW).await;
    let first = manager.bundle.clone();
    manager.review(&needs, NOW + 59 * DAY).await;
    assert_eq!(manager.bundle, first);
    manager.review(&needs, NOW + 61 * DAY).await;
    assert_eq!(manager.conditions()[HOST].expires_at, Some(NOW + 151 * DAY));
    let mut next = CertificateManager::new(Some(&vault), NOW);
    next.review(&needs, NOW).await;
    assert_eq!(next.authority().unwrap(), manager.authority().unwrap());
    assert!(!next.authority().unwrap().contains("KEY"));
}

#[tokio::test]
async fn unusable_value_of_a_secret_leaves_the_previous_certificate() {
    let vault = FakeVault::default();
    let needs = needs(CertificateSource::Secret("site".to_owned()));
    let mut manager = CertificateManager::new(Some(&vault), NOW);
    let good = issued("*.example", NOW);
    for (value, problem) in [
        (good.clone(), ""),
        (good.clone() + &pem::encode(&pem::Pem::new("CERTIFICATE", "garbage")), "PEM format"),
        ("hunter2".to_owned(), "PEM format"),
        (issued("other.example", NOW), "does not list shop.example"),
        (issued(HOST, NOW - 100 * DAY), "is valid only"),
        (rcgen::KeyPair::generate().unwrap().serialize_pem() + &good, "must belong"),
    ] {
        vault.set("site", &value);
        manager.review(&needs, NOW).await;
        assert_eq!(manager.bundle.entries[HOST].as_ref(), Some(&good));
        assert!(
            manager.conditions()[HOST].problem.clone().unwrap_or_default().contains(problem),
            "{problem}"
        );
    }
    let rotated = issued(HOST, NOW);
    vault.set("site", &rotated);
    manager.review(&needs, NOW).await;
    assert_eq!(manager.bundle.entries[HOST], Some(rotated));
}

#[tokio::test]
async fn stored_certificate_needs_no_order_and_is_removed_after_its_expiry() {
    let vault = FakeVault::default();
    let entry = VaultEntry::ordered("", HOST, &TeamName::default());
    vault.set(&entry.name, &issued(HOST, NOW));
    let mut needs = CertificateNeeds { acme: Some(AcmeSpec::default()), ..needs(CertificateSource::Acme) };
    let mut manager = CertificateManager::new(Some(&vault), NOW);
    manager.review(&needs, NOW).await;
    needs.applied_revision = Some(manager.bundle.revision);
    manager.review(&needs, NOW).await;
    assert!(manager.orders.is_empty() && manager.bundle.entries[HOST].is_some());
    manager.review(&CertificateNeeds::default(), NOW + 91 * DAY).await;
    assert_eq!(vault.list(&entry.name), []);
}

#[test]
fn failing_name_is_ordered_at_most_five_times_in_an_hour() {
    let mut pacing = OrderPacing::default();
    let mut attempts = 0;
    for now in (0..3600).map(|second| NOW + Duration::from_secs(second)) {
        pacing.expire(now);
        if pacing.try_start(HOST, &TeamName::default(), now) {
            pacing.finish(HOST, true, now);
            attempts += 1;
        }
    }
    assert_eq!(attempts, 5);
}

#[test]
fn team_with_many_names_does_not_delay_another_team() {
    let mut pacing = OrderPacing::default();
    let eve = "eve".parse().unwrap();
    for host in (0..MAX_TEAM_ORDERS).map(|number| number.to_string()) {
        assert!(pacing.try_start(&host, &eve, NOW) && !pacing.try_start("second", &eve, NOW));
        pacing.finish(&host, true, NOW);
    }
    assert!(!pacing.try_start("further", &eve, NOW));
    assert!(pacing.try_start(HOST, &"ann".parse().unwrap(), NOW));
}

#[tokio::test]
async fn failed_store_of_a_certificate_is_repeated() {
    let vault = FakeVault::default();
    let entry = VaultEntry::ordered("", HOST, &TeamName::default());
    let needs = CertificateNeeds { acme: Some(AcmeSpec::default()), ..needs(CertificateSource::Acme) };
    let mut manager = CertificateManager::new(Some(&vault), NOW);
    manager.review(&needs, NOW).await;
    vault.set(FAIL_ONCE, "");
    let result = Ok(SiteCertificate::parse(issued(HOST, NOW).as_bytes()).unwrap());
    manager.orders.spawn(std::future::ready(FinishedOrder {
        host: HOST.to_owned(),
        entry: entry.clone(),
        result,
    }));
    while !manager.orders.is_empty() {
        manager.review(&needs, NOW).await;
    }
    assert!(manager.conditions()[HOST].problem.is_some());
    manager.review(&needs, NOW + STORE_PAUSE).await;
    assert_eq!(manager.conditions()[HOST].problem, None);
    assert_eq!(vault.list(&entry.name), [entry]);
}

#[tokio::test]
async fn large_certificates_of_one_team_do_not_inflate_the_bundle() {
    let vault = FakeVault::default();
    let padding =
        SiteAuthority::restore(&SiteAuthority::generate(NOW).unwrap()).unwrap().certificate.repeat(100);
    vault.set("site", &(issued("*.example", NOW) + &padding));
    let need = |team: &str| CertificateNeed {
        source: CertificateSource::Secret("site".to_owned()),
        owner: Owner { team: team.parse().unwrap(), submitter: None },
    };
    let mut needs = CertificateNeeds::default();
    needs.names.extend((100..250).map(|number| (format!("a{number}.example"), need("greedy"))));
    needs.names.insert(HOST.to_owned(), need("modest"));
    let mut manager = CertificateManager::new(Some(&vault), NOW);
    manager.review(&needs, NOW).await;
    let size: usize = manager.bundle.entries.values().flatten().map(String::len).sum();
    assert!(size < MAX_TEAM_CERTIFICATE_BYTES + 3 * padding.len(), "{size}");
    assert!(manager.bundle.entries[HOST].is_some());
    assert!(manager.conditions()["a249.example"].problem.as_ref().unwrap().contains("exceed 4 MB"));
}
