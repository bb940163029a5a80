//! Job files, and requests for the APIs of Marathon and Chronos.

use std::time::Duration;

use access::AccessPolicy;
use api::job_file::JobFile;
use jobs::model::ModelCluster;
use libactor::HttpRequest;
use libactor::http::{Method, StatusCode};
use serde_json::json;

use crate::{TitledRecord, Verdict, records};

/// Time between two requests.
const REQUEST_INTERVAL: Duration = Duration::from_secs(40);
/// Requests that render whatever an input has stored.
const READS: [&str; 9] = [
    "GET /meseta/v1/jobs",
    "GET /meseta/v1/jobs/endpoints",
    "GET /v2/apps?embed=apps.tasks",
    "GET /v2/pods/::status",
    "GET /v2/queue",
    "GET /v2/deployments",
    "GET /v1/scheduler/jobs",
    "GET /v1/scheduler/jobs/summary",
    "GET /v1/jobs?embed=schedules&embed=activeRuns&embed=history",
];

/// Plans and submits each record as a job file in TOML or JSON.
pub fn job_files(input: &[u8]) -> Verdict {
    let mut requests = Vec::new();
    for record in records(input) {
        let Ok(file) = str::from_utf8(record) else { return Verdict::Rejected };
        let Ok(spec) = JobFile::parse(file) else { return Verdict::Rejected };
        let printed = spec.to_json();
        let again = JobFile::parse(&printed.to_string()).expect("a printed job must be valid");
        assert_eq!(again.to_json(), printed);
        let body = json!({ "job": printed }).to_string();
        requests.extend(request("POST /meseta/v1/jobs/plan", body.as_bytes()));
        requests.extend(request("POST /meseta/v1/jobs/submit", body.as_bytes()));
        requests.extend(request(&format!("GET /meseta/v1/jobs/status?name={}", spec.name), b""));
    }
    run(&requests)
}

/// Handles each record as a request for Marathon's or Chronos's API. Its first line has the method and the path.
pub fn marathon_json(input: &[u8]) -> Verdict {
    let parse = |record| TitledRecord::parse(record).and_then(|record| request(record.title, record.body));
    let requests: Option<Vec<_>> = records(input).into_iter().map(parse).collect();
    requests.map_or(Verdict::Rejected, |requests| run(&requests))
}

/// Creates a request from a line such as `PUT /v2/apps/web?force=true`.
fn request(line: &str, body: &[u8]) -> Option<HttpRequest> {
    jobs::model::request(line, body.to_vec())
}

fn respond(cluster: &mut ModelCluster, request: &HttpRequest) -> StatusCode {
    let jobs = cluster.jobs.at(cluster.now);
    let response =
        jobs::model::respond(jobs, &AccessPolicy::default(), &marathon::adapters(), request.clone());
    cluster.settle();
    response.status
}

fn run(requests: &[HttpRequest]) -> Verdict {
    let mut cluster = ModelCluster::with_agent("cpus:4;mem:2048;disk:4096;gpus:1;ports:[31000-31099]");
    for request in requests {
        if !respond(&mut cluster, request).is_success() {
            return Verdict::Rejected;
        }
        if request.method != Method::GET {
            cluster.advance(REQUEST_INTERVAL);
        }
    }
    for line in READS {
        let status = respond(&mut cluster, &request(line, b"").expect("the request must be valid"));
        assert!(status.is_success(), "{line}: {status}");
    }
    cluster.fail_over();
    cluster.advance(Duration::ZERO);
    Verdict::Accepted
}
