//! Turns `--mail-type` and `--mail-user` into notifications.

use std::collections::BTreeSet;

use anyhow::Result;
use api::ErrorCode;
use api::events::EventKind::{self, Failed, Started, Stopped, Succeeded};
use api::jobs::SubmitRequest;
use api::notifications::NotifyRule;
use client::Client;

use super::SlurmJob;
use crate::options::{GivenOptions, OptionKey, split_list};

impl SlurmJob {
    pub(super) fn set_mail(&mut self, options: &GivenOptions) -> Result<()> {
        let mut on: BTreeSet<EventKind> = BTreeSet::new();
        if options.text(OptionKey::MailType).is_none() {
            return Ok(());
        }
        for kind in options.names(OptionKey::MailType)? {
            match kind.to_ascii_uppercase().as_str() {
                "NONE" => on.clear(),
                "BEGIN" => on.extend([Started]),
                "END" => on.extend([Succeeded, Failed, Stopped]),
                "FAIL" | "TIME_LIMIT" | "INVALID_DEPEND" => on.extend([Failed]),
                "ALL" => on.extend([Started, Succeeded, Failed, Stopped]),
                _ => self.warnings.push(format!(
                    "--mail-type={kind} has no effect: mail reports only the BEGIN, END or FAIL of a whole job"
                )),
            }
        }
        if on.is_empty() {
            return Ok(());
        }
        // Slurm's default is the name of the account, which is no address either.
        for address in split_list(options.text(OptionKey::MailUser).unwrap_or("user")) {
            match address.parse() {
                Ok(to) => self.spec.notify.push(NotifyRule { to, on: on.clone() }),
                Err(_) => self
                    .warnings
                    .push("--mail-type has no effect without a full address in --mail-user".into()),
            }
        }
        Ok(())
    }
}

/// Removes the notifications from a job if the cluster rejects only them, and returns a warning. Many scripts request
/// mail, and should also run on a cluster that has no mail server. The submission reports all other errors.
pub fn drop_undeliverable_mail(client: &Client, request: &mut SubmitRequest) -> Option<String> {
    if request.job.notify.is_empty() {
        return None;
    }
    let refusal =
        client.plan_job(request.clone()).err().filter(|error| error.code() == ErrorCode::InvalidRequest)?;
    let mut silent = request.clone();
    silent.job.notify.clear();
    if client.plan_job(silent.clone()).err().as_ref() == Some(&refusal) {
        return None;
    }
    *request = silent;
    Some(format!("--mail-type has no effect: {refusal}"))
}
