//! The calls that change or describe several jobs with few requests.

use api::ErrorCode;
use api::jobs::{
    self, ChangeList, ChangeRequest, ChangeResult, ChangeResults, JobDetails, JobId, JobNames, JobReceipt,
    RowFilter, StatusResults,
};

use crate::batches::next_batch;
use crate::jobs::{POSSIBLE_CHANGE, new_token};
use crate::{Client, ClientError, Request};

/// Maximum size of the names in one list of changes, in bytes. A name can list thousands of array tasks.
const CHANGED_NAMES_BYTES: usize = 256 << 10;
/// Maximum size of the names in one query, in bytes. Their encoding can triple that size.
const QUERIED_NAMES_BYTES: usize = 16 << 10;

fn is_unavailable(result: &ChangeResult) -> bool {
    matches!(result, ChangeResult::Error(error) if error.code == ErrorCode::Unavailable)
}

impl Client {
    /// Changes existing jobs in this order, and returns the result of each change as [`Self::request_change`] would.
    /// If a whole request fails, its error is the result of its changes and of all later ones. A rollback must be the
    /// only change.
    pub fn change_jobs(&self, mut changes: Vec<ChangeRequest>) -> Vec<Result<JobReceipt, ClientError>> {
        if let [only] = changes.as_slice() {
            return vec![self.request_change(only.clone())];
        }
        for change in &mut changes {
            change.name = self.qualified(&change.name);
            change.token.get_or_insert_with(new_token);
        }
        let mut results = Vec::new();
        while results.len() < changes.len() {
            let remaining = &changes[results.len()..];
            let batch = next_batch(remaining, ChangeList::MAX_CHANGES, CHANGED_NAMES_BYTES, |change| {
                change.name.as_str().len()
            });
            match self.send_changes(batch) {
                Ok(answered) => {
                    results.extend(
                        answered.into_iter().map(|result| Ok(Result::<_, api::ApiError>::from(result)?)),
                    );
                }
                Err(error) => results.resize(changes.len(), Err(error)),
            }
        }
        results
    }

    /// Returns the results up to the change at which the scheduler has become unavailable, and at least one.
    fn send_changes(&self, changes: &[ChangeRequest]) -> Result<Vec<ChangeResult>, ClientError> {
        let request = Request::post(jobs::CHANGES, &ChangeList { changes: changes.to_vec() });
        let ChangeResults { mut results } =
            self.ask_scheduler(&request.with_possible_effect(POSSIBLE_CHANGE))?;
        if results.len() != changes.len() {
            return Err(ClientError::invalid_response("it does not have one result for each change"));
        }
        if let Some(first) = results.iter().position(is_unavailable) {
            results.truncate(first.max(1));
        }
        Ok(results)
    }

    /// Returns a result for each name, as [`Self::job`] would. `select` reduces a job to the part that the caller needs.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub fn describe_jobs<T>(
        &self,
        names: &[JobId],
        select: impl Fn(JobDetails) -> T,
    ) -> Result<Vec<Result<T, ClientError>>, ClientError> {
        // No job has a line break or a space in its name, and a line break would separate two names.
        let names = Vec::from_iter(names.iter().map(|name| self.qualified(name).replace('\n', " ")));
        let mut results = Vec::new();
        while results.len() < names.len() {
            let batch =
                next_batch(&names[results.len()..], RowFilter::MAX_VALUES, QUERIED_NAMES_BYTES, String::len);
            let request = Request::get(jobs::STATUSES).with_query(&JobNames { names: batch.to_vec() });
            let page: StatusResults = self.ask_scheduler(&request)?;
            if !(1..=batch.len()).contains(&page.results.len()) {
                return Err(ClientError::invalid_response("its results do not match the names"));
            }
            for result in page.results {
                results
                    .push(Result::<JobDetails, api::ApiError>::from(result).map(&select).map_err(Into::into));
            }
        }
        Ok(results)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use api::jobs::JobAction;
    use serde_json::json;

    use super::*;
    use crate::fake::{FakeMaster, client};

    fn refusals(count: usize) -> String {
        json!({ "results": vec![json!({ "error": { "code": "not_found", "message": "no" } }); count] })
            .to_string()
    }

    #[test]
    fn failed_request_is_the_result_of_the_remaining_changes() {
        let master = FakeMaster::start(1, Some(1));
        master.respond(&[(200, &refusals(ChangeList::MAX_CHANGES)), (200, &refusals(1))]);
        let changes = vec![ChangeRequest::new("a".into(), JobAction::Stop); 2 * ChangeList::MAX_CHANGES + 1];
        let results = client(&[&master.address], Duration::ZERO).change_jobs(changes);
        let codes = Vec::from_iter(results.into_iter().map(|result| result.unwrap_err().code()));
        let (answered, failed) = codes.split_at(ChangeList::MAX_CHANGES);
        assert_eq!(answered, [ErrorCode::NotFound; ChangeList::MAX_CHANGES]);
        assert_eq!(failed, [ErrorCode::Internal; ChangeList::MAX_CHANGES + 1]);
        assert_eq!(master.state.lock().unwrap().requests.len(), 2);
    }

    #[test]
    fn only_the_changes_after_a_failover_are_repeated() {
        let receipt = json!({ "receipt": { "name": "a", "version": 1, "changed": false } });
        let unavailable = json!({ "error": { "code": "unavailable", "message": "failing over" } });
        let master = FakeMaster::start(1, Some(1));
        master
            .respond(&[(200, &json!({ "results": [receipt, unavailable] }).to_string()), (503, "no leader")]);
        let changes = ["a", "b"].map(|name| ChangeRequest::new(name.into(), JobAction::Restart));
        let results = client(&[&master.address], Duration::ZERO).change_jobs(changes.into());
        assert!(results[0].is_ok());
        assert!(results[1].as_ref().unwrap_err().to_string().contains(POSSIBLE_CHANGE), "{results:?}");
        let sent = |index: usize| {
            let request = master.state.lock().unwrap().requests[index].clone();
            serde_json::from_str::<ChangeList>(request.split_once("\r\n\r\n").unwrap().1).unwrap().changes
        };
        assert_eq!(sent(1), sent(0)[1..]);
    }

    #[test]
    fn unknown_path_names_the_release_as_a_cause() {
        let master = FakeMaster::start(1, Some(1));
        master.respond(&[(404, r#"{"code": "unknown_endpoint", "message": "no"}"#)]);
        let error =
            client(&[&master.address], Duration::ZERO).describe_jobs(&["a".into()], drop).unwrap_err();
        assert!(error.to_string().contains("its release is too old"), "{error}");
    }

    #[test]
    fn descriptions_continue_after_a_short_page_but_not_after_an_empty_one() {
        let master = FakeMaster::start(1, Some(1));
        master.respond(&[(200, &refusals(1)), (200, &refusals(1)), (200, &refusals(0))]);
        let client = client(&[&master.address], Duration::ZERO);
        let names = ["a".into(), "b\nc".into()];
        assert_eq!(client.describe_jobs(&names, drop).unwrap().len(), 2);
        assert!(master.state.lock().unwrap().requests[1].contains("names=b+c"));
        assert!(client.describe_jobs(&names, drop).is_err());
    }
}
