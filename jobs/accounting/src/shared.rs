//! The values that many records have in common. Each is stored once, and records refer to its ID.

use rusqlite::{Connection, OptionalExtension, Statement, params};
use serde::Serialize;

use crate::database::DatabaseError;

/// Stands in for the ID of a team if all teams use a value.
pub(crate) const NO_TEAM: i64 = 0;

/// Finds or adds the rows of the tables `teams` and `shared`.
pub(crate) struct SharedValues<'a> {
    find_team: Statement<'a>,
    add_team: Statement<'a>,
    add_use: Statement<'a>,
}

impl<'a> SharedValues<'a> {
    pub(crate) fn new(connection: &'a Connection) -> rusqlite::Result<Self> {
        Ok(Self {
            find_team: connection.prepare("SELECT id FROM teams WHERE name = ?1")?,
            add_team: connection.prepare("INSERT INTO teams (name) VALUES (?1)")?,
            add_use: connection.prepare(
                "INSERT INTO shared (team, uses, document) VALUES (?1, 1, ?2)
                ON CONFLICT DO UPDATE SET uses = uses + 1 RETURNING id",
            )?,
        })
    }

    /// Returns the ID of a team.
    pub(crate) fn team(&mut self, name: &str) -> rusqlite::Result<i64> {
        match self.find_team.query_row([name], |row| row.get(0)).optional()? {
            Some(id) => Ok(id),
            None => self.add_team.insert([name]),
        }
    }

    /// Returns the ID of a value for one new record. A trigger releases the value when that record is removed.
    pub(crate) fn acquire(&mut self, team: i64, value: &impl Serialize) -> Result<i64, DatabaseError> {
        Ok(self.add_use.query_one(params![team, serde_json::to_string(value)?], |row| row.get(0))?)
    }
}
