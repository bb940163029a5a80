//! The calls for teams and users.

use api::teams::{
    self, AddUser, ChangeTeam, RemovedUser, TeamDescription, TeamList, TeamOrUser, UserDescription, UserList,
};

use crate::{Client, ClientError, Request};

impl Client {
    /// Lists the teams that the client may see.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn teams(&self) -> Result<TeamList, ClientError> {
        self.get(teams::LIST)
    }

    /// Creates a shared team.
    ///
    /// # Errors
    /// The client is no administrator, the name is in use, or a setting is invalid.
    pub fn create_team(&self, request: &ChangeTeam) -> Result<TeamDescription, ClientError> {
        self.post(teams::CREATE, request)
    }

    /// Changes the settings of a team.
    ///
    /// # Errors
    /// The client lacks the permission, there is no such team, or a setting is invalid.
    pub fn update_team(&self, request: &ChangeTeam) -> Result<TeamDescription, ClientError> {
        self.post(teams::UPDATE, request)
    }

    /// Removes a shared team.
    ///
    /// # Errors
    /// The client is no administrator, there is no such team, or the team still owns something.
    pub fn remove_team(&self, name: &str) -> Result<(), ClientError> {
        self.send(&Request::post(teams::REMOVE, &TeamOrUser { name: name.to_owned() })).map(drop)
    }

    /// Lists the users that the client may see.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn users(&self) -> Result<UserList, ClientError> {
        self.get(teams::USERS)
    }

    /// Creates or changes a user.
    ///
    /// # Errors
    /// The client is no administrator, or the request is invalid.
    pub fn add_user(&self, request: &AddUser) -> Result<UserDescription, ClientError> {
        self.post(teams::ADD_USER, request)
    }

    /// Ends the logins, memberships and personal jobs of a user.
    ///
    /// # Errors
    /// The client is no administrator, or there is no such user.
    pub fn remove_user(&self, name: &str) -> Result<RemovedUser, ClientError> {
        self.post(teams::REMOVE_USER, &TeamOrUser { name: name.to_owned() })
    }
}
