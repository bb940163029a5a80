//! Meseta's flags and commands in the errors of libactor.

use libactor::Advice;

/// Names the flags and commands that fix libactor's errors about access. The program and the scheduler driver
/// install it when they start.
pub const ADVICE: Advice = Advice {
    token_source: "'meseta auth token create' on the host of a master creates one",
    other_authority: "if the masters are new or recovered, people need new tokens, and agents 'meseta cluster keys trust'",
    open_setting: "--insecure",
    browser_hosts_setting: "--http_browser_hosts",
    jsonp_setting: "--http_jsonp",
};
