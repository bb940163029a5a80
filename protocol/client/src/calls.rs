//! The calls of Meseta's own API that the leading master serves, except those for jobs and sandboxes.
//!
//! All methods fail if the master rejects the request, or if no master leads for too long.

use api::Empty;
use api::explain::{self, ExplainQuery, OfferExplanations};
use api::hosts::{self, AssignAttributes, UnpinHost};
use api::permissions::{self, LoginLink, PermissionAnswer, PermissionQuestion};
use api::sandboxes::{self, AgentQuery, ExecutorUsage};
use api::secrets::{self, SecretList, SecretName, SecretReceipt, SetSecret};
use api::tasks::{self, KillTaskRequest, TaskList, TaskQuery};
use api::tokens::{self, CreateToken, CreatedToken, RevokeNode, RevokedNode, TokenList, TokenReference};
use protocol::{AgentId, Attributes};

use crate::{Client, ClientError, Request};

impl Client {
    /// Returns the selected tasks of all frameworks, the newest first.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn find_tasks(&self, query: &TaskQuery) -> Result<TaskList, ClientError> {
        self.get_with(tasks::FIND, query)
    }

    /// Requests the end of a task, and returns before it has ended.
    ///
    /// # Errors
    /// The code is `conflict` if the task has ended or is unreachable.
    pub fn kill_task(&self, request: &KillTaskRequest) -> Result<(), ClientError> {
        self.send(&Request::post(tasks::KILL, request)).map(drop)
    }

    /// Explains why a framework, a role or a task gets no resources.
    ///
    /// # Errors
    /// The code is `not_found` if nothing that the client may see has this name.
    pub fn explain(&self, query: &ExplainQuery) -> Result<OfferExplanations, ClientError> {
        self.get_with(explain::EXPLAIN, query)
    }

    /// Measures the resources that the executors of an agent use.
    ///
    /// # Errors
    /// The code is `bad_gateway` if the agent does not answer the master.
    pub fn agent_usage(&self, agent_id: &AgentId) -> Result<Vec<ExecutorUsage>, ClientError> {
        self.get_with(sandboxes::USAGE, &AgentQuery { agent_id: agent_id.clone() })
    }

    /// Returns whether an action is permitted, and why.
    ///
    /// # Errors
    /// The action is unknown, or the client may not ask about others.
    pub fn can_i(&self, question: &PermissionQuestion) -> Result<PermissionAnswer, ClientError> {
        self.post(permissions::CAN_I, question)
    }

    /// Creates a link that logs a browser in once, with the login of this client.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn login_link(&self) -> Result<LoginLink, ClientError> {
        self.post(permissions::LOGIN_LINK, &Empty {})
    }

    /// Lists the tokens and the revoked nodes.
    ///
    /// # Errors
    /// The client is no administrator.
    pub fn tokens(&self) -> Result<TokenList, ClientError> {
        self.get(tokens::LIST)
    }

    /// Creates a token. If a response is lost, the repeated request leaves a token whose secret nobody knows.
    ///
    /// # Errors
    /// The client is no administrator, or the request is invalid.
    pub fn create_token(&self, request: &CreateToken) -> Result<CreatedToken, ClientError> {
        self.post(tokens::CREATE, request)
    }

    /// Revokes the token with this ID.
    ///
    /// # Errors
    /// The client is no administrator, or there is no such token.
    pub fn revoke_token(&self, id: &str) -> Result<(), ClientError> {
        self.send(&Request::post(tokens::REVOKE, &TokenReference { id: id.to_owned() })).map(drop)
    }

    /// Replaces the join tokens in the work directories of the masters.
    ///
    /// # Errors
    /// The client is no administrator.
    pub fn rotate_join_tokens(&self) -> Result<(), ClientError> {
        self.send(&Request::post(tokens::ROTATE, &Empty {})).map(drop)
    }

    /// Rejects the certificates of the node with this name.
    ///
    /// # Errors
    /// The client is no administrator, or the name is invalid.
    pub fn revoke_node(&self, name: &str) -> Result<RevokedNode, ClientError> {
        self.post(tokens::REVOKE_NODE, &RevokeNode { name: name.to_owned() })
    }

    /// Replaces the attributes that are assigned to the host of an agent.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn assign_attributes(&self, agent: &str, attributes: &Attributes) -> Result<Empty, ClientError> {
        self.post(
            hosts::ASSIGN,
            &AssignAttributes { agent: agent.to_owned(), attributes: attributes.to_string() },
        )
    }

    /// Lets the host of an agent register once with another description.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn unpin_host(&self, agent: &str) -> Result<Empty, ClientError> {
        self.post(hosts::UNPIN, &UnpinHost { agent: agent.to_owned() })
    }

    /// Lists the secrets, without their values.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn secrets(&self) -> Result<SecretList, ClientError> {
        self.get(secrets::LIST)
    }

    /// Stores a secret, or replaces its value.
    ///
    /// # Errors
    /// The client may not deploy in the team, or the request is invalid.
    pub fn set_secret(&self, request: &SetSecret) -> Result<SecretReceipt, ClientError> {
        self.post(secrets::SET, request)
    }

    /// Removes the secret with this name.
    ///
    /// # Errors
    /// The client may not deploy in the team, there is no such secret, or jobs use it and `force` is not set.
    pub fn remove_secret(&self, secret: &SecretName, force: bool) -> Result<(), ClientError> {
        self.send(&Request::post(secrets::REMOVE, secret).with_query(&secrets::SecretRemoval { force }))
            .map(drop)
    }
}
