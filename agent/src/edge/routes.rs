//! HTTP routes of the agent: `/slave(1)/...`, and `/...` if it is the node's delegate.

use std::future::Future;
use std::io::{self, Write};
use std::sync::Arc;

use ::api::sandboxes::{ARCHIVE_AT_AGENT, LIST_AT_AGENT};
use files::{Endpoint, ReadQuery};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use libactor::shell::{Edge, ShellInstall};
use serde_json::json;

use super::access::{ViewRights, subject};
use super::api::{Api, JSON, page, write_json};
use super::error_response::ErrorResponse;
use super::executor_api;
use super::file_rights::{ClientFiles, visible_paths};
use super::statistics::{Container, containers};
use super::v0;
use super::{operator, output, sandbox_files, volume_files};
use crate::core::Agent;

/// Installs all routes.
pub(crate) fn install<E: Edge<Agent>>(api: &Arc<Api>, install: &mut ShellInstall<'_, Agent, E>) {
    super::job_metrics::install(api);
    let mut route = Routes { api, install };
    for (endpoint, paths, help) in Endpoint::ALL {
        for path in paths {
            route.add(path, help, move |api, request| serve_file(api, endpoint, request));
        }
    }
    route.add(
        "/files/output",
        "Output of the task in a sandbox. Parameters: path, stdout, stderr, tail, since, length.",
        output::handle,
    );
    route.add(
        LIST_AT_AGENT,
        "Entries of directories in a sandbox (POST). Parameters: path, task_id.",
        sandbox_files::list,
    );
    route.add(
        ARCHIVE_AT_AGENT,
        "Files in a sandbox as an archive (POST). Parameters: path, task_id.",
        sandbox_files::archive,
    );
    route.add("/api/v1", "Operator API (POST).", operator::handle);
    route.add("/api/v1/executor", "Executor API (POST).", executor_api::handle);
    route.add("/state", "State of the agent with its frameworks, executors and tasks.", state);
    route.add("/state.json", "Same as /state.", state);
    route.add(::api::images::LIST, "Images in the store of the agent.", super::images::list);
    route.add(::api::volumes::USAGE, "Space that a volume uses.", volume_files::measure);
    route.add(::api::volumes::EXPORT, "Files of a volume as an archive (POST).", volume_files::export);
    route.add(::api::volumes::IMPORT, "Replaces the files of a volume (POST).", volume_files::import);
    route.add(
        "/containerizer/debug",
        "Current step of each container that is starting or ending.",
        super::pending_steps::list,
    );
    route.add("/flags", "The agent's flags.", flags);
    route.add("/health", "200 while the agent is running.", |_, _| async {
        Ok(HttpResponse::empty(StatusCode::OK))
    });
    route.add("/version", "Version of the agent.", version);
    route.add(
        "/containers",
        "Running containers. Parameters: container_id, framework_id, executor_id.",
        list_containers,
    );
    for path in ["/monitor/statistics", "/monitor/statistics.json"] {
        route.add(path, "Resource usage of the running containers.", monitor);
    }
}

struct Routes<'a, 'b, E: Edge<Agent>> {
    api: &'a Arc<Api>,
    install: &'a mut ShellInstall<'b, Agent, E>,
}

impl<E: Edge<Agent>> Routes<'_, '_, E> {
    fn add<F, R>(&mut self, path: &str, help: &str, handler: F)
    where
        F: Fn(Arc<Api>, HttpRequest) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HttpResponse, ErrorResponse>> + Send + 'static,
    {
        let api = self.api.clone();
        self.install.route(path, help, move |request| {
            let response = handler(api.clone(), request);
            async move { response.await.unwrap_or_else(HttpResponse::from) }
        });
    }
}

async fn serve_file(
    api: Arc<Api>,
    endpoint: Endpoint,
    request: HttpRequest,
) -> Result<HttpResponse, ErrorResponse> {
    let subject = subject(&api, &request);
    if endpoint == Endpoint::Debug {
        let list =
            tokio::task::spawn_blocking(move || Ok(HttpResponse::json(&visible_paths(&api, &subject)?)));
        return list.await.map_err(|_| ErrorResponse::unavailable())?;
    }
    let path = request.query.get("path").map(String::as_str).unwrap_or_default();
    let ClientFiles { files, permit } = ClientFiles::at(&api, &subject, path)?;
    if endpoint != Endpoint::Read {
        return Ok(permit.guard(endpoint.answer(&files, &request).await));
    }
    let query = ReadQuery::of(&request)?;
    Ok(output::read_file(&files, query.path, query.offset, query.length).await?.response())
}

async fn state(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let rights = ViewRights::new(&api.policy, subject(&api, &request))?;
    let snapshot = api.snapshot().await?;
    Ok(page(JSON, move |out| {
        let snapshot = rights.state(snapshot);
        write_json(out, &v0::State::new(&snapshot, api.metadata(rights.flags())))
    }))
}

async fn flags(api: Arc<Api>, _: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    Ok(HttpResponse::json(&json!({ "flags": api.flags })))
}

async fn version(api: Arc<Api>, _: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    Ok(HttpResponse::json(&api.version))
}

async fn list_containers(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let subject = subject(&api, &request);
    let query = request.query;
    let matches = move |container: &Container<'_>| {
        let run = &container.run;
        [
            ("container_id", run.container_id.as_str()),
            ("framework_id", run.framework_id.as_str()),
            ("executor_id", run.info.executor_id.as_str()),
        ]
        .iter()
        .all(|(name, value)| query.get(*name).is_none_or(|expected| expected == value))
    };
    respond_with_usage(api, subject, move |containers, out| {
        let entries: Vec<_> = containers
            .iter()
            .filter(|container| matches(container))
            .map(Container::container_entry)
            .collect();
        write_json(out, &entries)
    })
    .await
}

async fn monitor(api: Arc<Api>, request: HttpRequest) -> Result<HttpResponse, ErrorResponse> {
    let subject = subject(&api, &request);
    respond_with_usage(api, subject, |containers, out| {
        write_json(out, &containers.iter().map(Container::statistics_entry).collect::<Vec<_>>())
    })
    .await
}

/// Measures the resource usage of all containers and renders the response, both on other threads.
async fn respond_with_usage(
    api: Arc<Api>,
    subject: access::Subject,
    render: impl FnOnce(&[Container<'_>], &mut dyn Write) -> io::Result<()> + Send + 'static,
) -> Result<HttpResponse, ErrorResponse> {
    let rights = ViewRights::new(&api.policy, subject)?;
    let snapshot = rights.containers(api.snapshot().await?);
    let usage = api.statistics.measure(&snapshot).await;
    let now = api.node.clock().now();
    Ok(page(JSON, move |out| render(&containers(&snapshot, &usage, now), out)))
}
