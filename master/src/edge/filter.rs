//! The query parameters that select the content of a page.

use api::tasks::TaskQuery;
use libactor::http::HttpRequest;
use protocol::{AgentId, FrameworkId, TaskId};

/// Default number of tasks in `/tasks`. Source: Mesos `TASK_LIMIT`.
const DEFAULT_TASKS: usize = 100;

/// Query parameters of a page.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Filter {
    pub(super) agent: Option<AgentId>,
    pub(super) framework: Option<FrameworkId>,
    pub(super) task: Option<TaskId>,
    /// Number of tasks to skip.
    pub(crate) offset: usize,
    /// Maximum number of tasks.
    pub(crate) limit: usize,
    /// Whether the oldest task comes first.
    pub(crate) ascending: bool,
    pub(crate) search: TaskQuery,
}

impl Default for Filter {
    fn default() -> Self {
        Self {
            agent: None,
            framework: None,
            task: None,
            offset: 0,
            limit: DEFAULT_TASKS,
            ascending: false,
            search: TaskQuery::default(),
        }
    }
}

impl Filter {
    /// Parses a query. Values that are not numbers are ignored, and negative numbers count as the maximum, as in Mesos.
    pub(crate) fn of(request: &HttpRequest) -> Self {
        let text = |name: &str| request.query.get(name).map(String::as_str);
        let number = |name: &str| {
            let number = text(name)?.parse::<i64>().ok()?;
            Some(usize::try_from(number).unwrap_or(usize::MAX))
        };
        let ordinary = Self::default();
        Self {
            agent: text("slave_id").map(AgentId::from),
            framework: text("framework_id").map(FrameworkId::from),
            task: text("task_id").map(TaskId::from),
            offset: number("offset").unwrap_or(ordinary.offset),
            limit: number("limit").unwrap_or(ordinary.limit),
            ascending: text("order") == Some("asc"),
            search: ordinary.search,
        }
    }

    /// Returns the parameters of a search for tasks.
    pub(crate) fn searching(search: TaskQuery) -> Self {
        Self { search, ..Self::default() }
    }

    pub(crate) fn agent(&self, id: &AgentId) -> bool {
        self.agent.as_ref().is_none_or(|wanted| wanted == id)
    }

    pub(crate) fn framework(&self, id: &FrameworkId) -> bool {
        self.framework.as_ref().is_none_or(|wanted| wanted == id)
    }

    pub(crate) fn task(&self, id: &TaskId) -> bool {
        self.task.as_ref().is_none_or(|wanted| wanted == id)
    }
}
