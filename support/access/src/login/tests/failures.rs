use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use super::accounts::{SOURCE, accounts_with, at, basic};
use crate::login::limits::{FAILURE_WINDOW, MAX_FAILURES, MAX_SOURCES};
use crate::login::{LoginError, Token};

const WINDOW_SECONDS: u64 = FAILURE_WINDOW.as_secs();

#[test]
fn source_with_many_failures_has_to_wait() {
    let accounts = accounts_with(&Token::generate().unwrap());
    let log_in = |principal: &str, secret: &str, source, now| {
        accounts.log_in(&basic(principal, secret), source, at(now))
    };
    for second in 0..MAX_FAILURES as u64 {
        assert_eq!(log_in("alice", "guess", SOURCE, second), Err(LoginError::Rejected));
    }
    let retry_after = Duration::from_secs(WINDOW_SECONDS - 30);
    let error = Err(LoginError::TooManyFailures { retry_after });
    assert_eq!(log_in("alice", "wonderland", SOURCE, 30), error, "the secret is not checked");
    assert!(log_in("alice", "wonderland", IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 30).is_ok());
    assert!(
        log_in("alice", "wonderland", SOURCE, WINDOW_SECONDS).is_ok(),
        "the first failure is a minute old"
    );
}

#[test]
fn failures_of_others_do_not_lock_out_a_known_principal() {
    let accounts = accounts_with(&Token::generate().unwrap());
    let log_in = |principal: &str, secret: &str| accounts.log_in(&basic(principal, secret), SOURCE, at(1));
    assert!(log_in("marathon", "s3:cret").is_ok());
    for _ in 0..MAX_FAILURES {
        assert_eq!(log_in("alice", "guess"), Err(LoginError::Rejected));
        assert!(log_in("marathon", "s3:cret").is_ok(), "does not reset the failures of alice");
    }
    assert!(matches!(log_in("alice", "wonderland"), Err(LoginError::TooManyFailures { .. })));
    assert!(log_in("marathon", "s3:cret").is_ok());
}

#[test]
fn valid_tokens_are_never_locked_out() {
    let token = Token::generate().unwrap();
    let accounts = accounts_with(&token);
    let log_in = |authorization: &str| accounts.log_in(authorization, SOURCE, at(1));
    let revoked = format!("Bearer {}", Token::generate().unwrap());
    for _ in 0..MAX_FAILURES {
        assert_eq!(log_in(&revoked), Err(LoginError::Rejected));
    }
    assert!(matches!(log_in(&revoked), Err(LoginError::TooManyFailures { .. })));
    assert!(log_in(&format!("Bearer {token}")).is_ok());
    assert!(
        log_in(&basic("alice", "wonderland")).is_ok(),
        "a script with a revoked token guesses no passwords"
    );
}

#[test]
fn number_of_sources_is_limited() {
    let accounts = accounts_with(&Token::generate().unwrap());
    for number in 0..MAX_SOURCES as u32 + 10 {
        let source = IpAddr::V4(Ipv4Addr::from_bits(number));
        let _ = accounts.log_in(&basic("alice", "guess"), source, at(number.into()));
    }
    assert_eq!(accounts.sources(), MAX_SOURCES);
}

#[test]
fn addresses_of_one_network_count_as_one_source() {
    let accounts = accounts_with(&Token::generate().unwrap());
    for host in 0..=MAX_FAILURES as u16 {
        let source = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, host, 0, 0, 1));
        let result = accounts.log_in(&basic("alice", "guess"), source, at(1));
        let is_limited = matches!(result, Err(LoginError::TooManyFailures { .. }));
        assert_eq!(is_limited, host == MAX_FAILURES as u16, "{result:?}");
    }
}
