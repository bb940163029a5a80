//! The validity of the certificates that people get because the kernel has identified them.
//!
//! Such a certificate names a login, as that of a token's owner does. Nothing is stored for it: its ID contains the day
//! and the login hosts. So it ends after a week, and as soon as the list of login hosts changes.

use libactor::Time;
use libactor::login::Token;

use crate::Rules;

const NANOS_PER_DAY: u64 = 86_400 * 1_000_000_000;
const VALID_DAYS: u64 = 7;

/// Returns the ID of a login that starts now.
pub fn host_login(rules: &Rules, now: Time) -> String {
    id(rules, now.as_nanos() / NANOS_PER_DAY)
}

/// Returns the valid IDs. They include that of tomorrow, because the clock of a master may be ahead.
pub(crate) fn valid_host_logins(rules: &Rules, now: Time) -> impl Iterator<Item = String> {
    let today = now.as_nanos() / NANOS_PER_DAY;
    (today.saturating_sub(VALID_DAYS)..=today + 1).map(|day| id(rules, day))
}

fn id(rules: &Rules, day: u64) -> String {
    let hosts: Vec<&str> = rules.login_hosts.iter().map(String::as_str).collect();
    format!("host{day}{}", Token::derive(b"login hosts", &hosts.join(",")).id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_logins_end_after_a_week_and_with_their_login_host() {
        let day = |number| Time::from_nanos(number * NANOS_PER_DAY);
        let rules = Rules { login_hosts: ["n1".into()].into(), ..Rules::default() };
        let login = host_login(&rules, day(100));
        let is_valid = |rules: &Rules, now| valid_host_logins(rules, now).any(|id| id == login);
        assert_eq!([99, 107, 108].map(|number| is_valid(&rules, day(number))), [true, true, false]);
        assert!(!is_valid(&Rules::default(), day(100)));
    }
}
