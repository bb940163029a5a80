//! Routes of the master. Each one is served as `/x` and `/master/x`, including the paths below it.

use std::future::Future;
use std::sync::Arc;

use libactor::Machine;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use libactor::shell::{Edge, ShellInstall};
use protocol::wire::v1::master::call::Type;

use super::access::subject;
use super::container_relay;
use super::pages::{Filter, Page};
use super::process_info::FlagsPage;
use super::task_search::TaskSearch;
use super::view_rights::ViewRights;
use super::web::{assets, live, login};
use super::{
    Api, can_i, changes, explain, inspection, maintenance, operator, quotas, scheduler, secrets, tokens,
    weights,
};

/// Pages with their help texts. Each is also served with the suffix `.json`, which old tools use.
const PAGES: [(&str, Page, &str); 7] = [
    ("/state", Page::State, "the state of the cluster, as JSON"),
    ("/state-summary", Page::Summary, "agents and frameworks, with their numbers of tasks by state"),
    ("/slaves", Page::Slaves, "agents with their complete resources. Parameter: slave_id"),
    ("/agents", Page::Slaves, "as /slaves"),
    ("/frameworks", Page::Frameworks, "frameworks. Parameter: framework_id"),
    (
        "/tasks",
        Page::Tasks,
        "tasks, the newest first. Parameters: framework_id, task_id, limit, offset, order=asc",
    ),
    ("/roles", Page::Roles, "roles with their resources and frameworks"),
];

/// Operations on an agent's resources: path, call with the same effect, and the parameter besides the agent.
const ON_RESOURCES: [(&str, Type, &str); 4] = [
    ("/reserve", Type::ReserveResources, "resources"),
    ("/unreserve", Type::UnreserveResources, "resources"),
    ("/create-volumes", Type::CreateVolumes, "volumes"),
    ("/destroy-volumes", Type::DestroyVolumes, "volumes"),
];

/// The masters that can handle a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handler {
    Any,
    /// Only the leader; other masters redirect to it.
    Leader,
}

/// Installs all routes.
pub(crate) fn install<M: Machine + 'static, E: Edge<M>>(install: &mut ShellInstall<'_, M, E>, api: &Arc<Api>)
where
    M::Input: Send,
{
    let mut routes = Routes { install, api };
    routes.apis();
    routes.pages();
    routes.tasks();
    routes.web();
    routes.fixed();
    routes.changes();
    routes.access();
    files::install(&api.files, install);
}

struct Routes<'r, 'i, M: Machine + 'static, E: Edge<M>>
where
    M::Input: Send,
{
    install: &'r mut ShellInstall<'i, M, E>,
    api: &'r Arc<Api>,
}

impl<M: Machine + 'static, E: Edge<M>> Routes<'_, '_, M, E>
where
    M::Input: Send,
{
    fn serve<F, R>(&mut self, by: Handler, path: &str, help: &str, handler: F)
    where
        F: Fn(Arc<Api>, HttpRequest) -> R + Send + Sync + 'static,
        R: Future<Output = HttpResponse> + Send + 'static,
    {
        let api = self.api.clone();
        self.install.route(path, help, move |request| {
            let answer = match by {
                Handler::Any => Ok(handler(api.clone(), request)),
                Handler::Leader => match api.gate.redirect(&request) {
                    None => Ok(handler(api.clone(), request)),
                    Some(redirect) => Err(redirect),
                },
            };
            async move {
                match answer {
                    Ok(answer) => answer.await,
                    Err(redirect) => redirect,
                }
            }
        });
    }

    fn apis(&mut self) {
        self.serve(Handler::Leader, scheduler::PATH, "the scheduler API, version 1", scheduler::respond);
        let help = "relays calls on containers to an agent. Parameter: agent_id";
        self.serve(Handler::Leader, container_relay::PATH, help, container_relay::respond);
        self.serve(Handler::Leader, operator::PATH, "the operator API, version 1", operator::respond);
    }

    fn pages(&mut self) {
        for (path, page, help) in PAGES {
            for path in [path.to_owned(), format!("{path}.json")] {
                self.serve(Handler::Leader, &path, help, move |api, request| {
                    let rights = ViewRights::of(&api.acls, &subject(&request));
                    std::future::ready(api.pages.respond(page, Filter::of(&request), rights))
                });
            }
        }
    }

    fn tasks(&mut self) {
        let help = "tasks with their agents and frameworks. Parameters: name, framework, agent, all, limit";
        self.serve(Handler::Leader, "/tasks/find", help, |api, request| {
            let rights = ViewRights::of(&api.acls, &subject(&request));
            std::future::ready(match TaskSearch::of(&request) {
                Ok(search) => api.pages.respond(Page::FoundTasks, Filter::searching(search), rights),
                Err(reason) => HttpResponse::bad_request(reason),
            })
        });
        let help = "kills a task. Body: framework_id, task_id, grace_period_secs";
        self.serve(Handler::Leader, "/tasks/kill", help, |api, request| async move {
            changes::kill_task(&api, request).await
        });
        for (path, kind, help) in inspection::ENDPOINTS {
            self.serve(Handler::Leader, path, help, move |api, request| {
                inspection::respond(api, request, kind)
            });
        }
    }

    fn web(&mut self) {
        if !self.api.web.files.is_empty() {
            self.serve(Handler::Any, assets::INDEX, "the web interface", assets::index);
            self.serve(Handler::Any, assets::FILES, "files of the web interface", assets::file);
        }
        self.serve(Handler::Leader, live::PATH, "results of queries and their changes", live::respond);
        for (path, respond, help) in login::ROUTES {
            self.serve(Handler::Any, path, help, move |api, request| {
                std::future::ready(respond(&api, &request))
            });
        }
    }

    fn fixed(&mut self) {
        let ready = std::future::ready;
        self.serve(Handler::Any, "/health", "200 while the master runs", move |_, _| {
            ready(HttpResponse::empty(StatusCode::OK))
        });
        self.serve(Handler::Any, "/version", "the program's version, as JSON", move |api, _| {
            ready(HttpResponse::json(&api.process_info.version))
        });
        self.serve(Handler::Any, "/flags", "the effective flags, as JSON", move |api, _| {
            ready(HttpResponse::json(&FlagsPage { flags: &api.process_info.flags }))
        });
        self.serve(Handler::Any, "/redirect", "redirects to the leading master", move |api, request| {
            // Redirecting paths below this one would cause an endless loop at the leader.
            ready(if request.rest.is_empty() { api.gate.respond() } else { HttpResponse::not_found() })
        });
    }

    fn access(&mut self) {
        self.serve(Handler::Any, "/tokens", "tokens and revoked nodes. For administrators", tokens::list);
        for (path, change, help) in tokens::CHANGES {
            self.serve(Handler::Any, path, help, move |api, request| tokens::change(api, request, change));
        }
        self.serve(Handler::Any, "/secrets", "secrets without values. For administrators", secrets::list);
        for (path, change, help) in secrets::CHANGES {
            self.serve(Handler::Any, path, help, move |api, request| secrets::change(api, request, change));
        }
    }

    fn changes(&mut self) {
        self.serve(
            Handler::Leader,
            "/teardown",
            "removes a framework. Body: frameworkId",
            |api, request| async move { changes::teardown(&api, request).await },
        );
        self.serve(
            Handler::Leader,
            explain::PATH,
            "why a framework gets no offers. Parameters: about, role, resources",
            |api, request| async move { explain::respond(&api, &request).await },
        );
        self.serve(Handler::Leader, "/weights", "weights of roles: GET, PUT", |api, request| async move {
            weights::respond(&api, request).await
        });
        for (path, kind, field) in ON_RESOURCES {
            self.serve(
                Handler::Leader,
                path,
                "changes the resources of an agent",
                move |api, request| async move { changes::change_resources(&api, request, kind, field).await },
            );
        }
        self.serve(
            Handler::Leader,
            "/quota",
            "quotas of roles: GET, POST, DELETE",
            |api, request| async move { quotas::respond(&api, request).await },
        );
        for (path, down) in [("/machine/down", true), ("/machine/up", false)] {
            self.serve(Handler::Leader, path, "maintenance of machines", move |api, request| async move {
                maintenance::machine_page(&api, request, down).await
            });
        }
        self.serve(
            Handler::Leader,
            "/maintenance/schedule",
            "maintenance schedule: GET, POST",
            |api, request| async move { maintenance::schedule_page(&api, request).await },
        );
        self.serve(
            Handler::Leader,
            "/maintenance/status",
            "status of the maintenance",
            |api, _| async move { maintenance::status_page(&api).await },
        );
        let help = "explains permissions. Body: action, object, principal, role";
        self.serve(Handler::Leader, can_i::PATH, help, move |api, request| {
            std::future::ready(can_i::respond(&api, &request))
        });
    }
}
