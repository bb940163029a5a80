//! `sshare` lists the fair shares of teams and users.

use std::process::ExitCode;

use anyhow::Result;
use api::jobs::ShareReport;

use crate::CLUSTER_NAME;
use crate::invocation::{Invocation, print};
use crate::options::OptionKey;
use crate::tables::report::{self, ReportField, field};

const DEFAULT_FORMAT: &str = "Account,User,RawShares,NormShares,RawUsage,EffectvUsage,FairShare";
const LONG_FORMAT: &str =
    "Account,User,RawShares,NormShares,RawUsage,NormUsage,EffectvUsage,FairShare,LevelFS";

const FIELDS: &[ReportField<ShareReport>] = &[
    field("Account", -20, |share| share.team.clone()),
    field("Cluster", 10, |_| CLUSTER_NAME.into()),
    field("EffectvUsage", 13, |share| format!("{:.6}", share.used_share)),
    field("FairShare", 10, |share| format!("{:.6}", share.factor)),
    field("LevelFS", 10, |share| format!("{:.6}", share.share / share.used_share)),
    field("NormShares", 11, |share| format!("{:.6}", share.share)),
    field("NormUsage", 11, |share| format!("{:.6}", share.used_share)),
    field("RawShares", 10, |share| share.weight.to_string()),
    field("RawUsage", 11, |share| share.used_cpu_secs.to_string()),
    field("User", 10, |share| share.user.clone().unwrap_or_default()),
];

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    call.expect_no_operands()?;
    let options = &call.options;
    if options.has(OptionKey::HelpFormat) {
        print(&report::field_names(FIELDS))?;
        return Ok(ExitCode::SUCCESS);
    }
    let default = if options.has(OptionKey::Long) { LONG_FORMAT } else { DEFAULT_FORMAT };
    let columns = report::select(FIELDS, options.text(OptionKey::Format).unwrap_or(default))?;
    let teams = options.names(OptionKey::Account)?;
    let users = options.names(OptionKey::Users)?;
    let mut shares = call.frontend.connect()?.job_shares()?.shares;
    shares
        .retain(|share| teams.is_empty() || teams.iter().any(|team| team.eq_ignore_ascii_case(&share.team)));
    shares.retain(|share| match &share.user {
        Some(user) => users.is_empty() || users.contains(user),
        None => !options.has(OptionKey::OnlyUsers),
    });
    print(&report::render(&columns, &shares, options))?;
    Ok(ExitCode::SUCCESS)
}
