//! Lookups over HTTP. Source of the paths and of the JSON: Mesos-DNS.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Serialize;

use super::dns::DnsZone;

/// The response to a lookup over HTTP.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Lookup(LookupBody);

#[derive(Debug, Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
enum LookupBody {
    Hosts(Vec<HostRecord>),
    Services(Vec<ServiceRecord>),
    Zone {
        domain: String,
        #[serde(rename = "TTL")]
        ttl: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        records: Option<ZoneRecords>,
    },
    Version {
        service: &'static str,
        version: &'static str,
    },
}

#[derive(Debug, Default, Serialize)]
struct HostRecord {
    host: String,
    ip: String,
}

#[derive(Debug, Default, Serialize)]
struct ServiceRecord {
    host: String,
    ip: String,
    port: String,
    service: String,
}

#[derive(Debug, Default, Serialize)]
struct ZoneRecords {
    #[serde(rename = "AAAAs")]
    ipv6: BTreeMap<String, Vec<IpAddr>>,
    #[serde(rename = "As")]
    ipv4: BTreeMap<String, Vec<IpAddr>>,
    #[serde(rename = "SRVs")]
    services: BTreeMap<String, Vec<String>>,
}

/// Mesos-DNS answers an unknown name with one empty record, and its clients expect that.
fn or_empty<T: Default>(mut records: Vec<T>) -> Vec<T> {
    if records.is_empty() {
        records.push(T::default());
    }
    records
}

impl DnsZone {
    /// Returns the response for a path below `/v1/`, such as `hosts/web.jobs.mesos`, unless the path is
    /// unknown.
    pub fn lookup(&self, path: &str) -> Option<Lookup> {
        let (kind, given) = path.split_once('/').unwrap_or((path, ""));
        let name = given.trim_end_matches('.').to_ascii_lowercase();
        let zone = |records| LookupBody::Zone { domain: self.domain.clone(), ttl: self.ttl, records };
        Some(Lookup(match kind {
            "hosts" => {
                let record = |ip: &IpAddr| HostRecord { host: format!("{name}."), ip: ip.to_string() };
                LookupBody::Hosts(or_empty(self.ips(&name).map(record).collect()))
            }
            "services" => {
                let records = self.services.get(&name).into_iter().flatten().map(|target| ServiceRecord {
                    host: format!("{}.", target.host),
                    ip: self.ips(&target.host).next().map(IpAddr::to_string).unwrap_or_default(),
                    port: target.port.to_string(),
                    service: given.to_owned(),
                });
                LookupBody::Services(or_empty(records.collect()))
            }
            "axfr" => zone(Some(self.all_records())),
            "config" => zone(None),
            "version" => LookupBody::Version {
                service: "Mesos-DNS",
                version: concat!("meseta-", env!("CARGO_PKG_VERSION")),
            },
            _ => return None,
        }))
    }

    fn all_records(&self) -> ZoneRecords {
        let mut records = ZoneRecords::default();
        for (name, ips) in &self.hosts {
            for ip in ips {
                let family = if ip.is_ipv4() { &mut records.ipv4 } else { &mut records.ipv6 };
                family.entry(format!("{name}.")).or_default().push(*ip);
            }
        }
        for (name, targets) in &self.services {
            let targets = targets.iter().map(|target| format!("{}.:{}", target.host, target.port));
            records.services.insert(format!("{name}."), targets.collect());
        }
        records
    }
}
