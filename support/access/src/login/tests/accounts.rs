use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use crate::credentials::Credential;
use crate::login::{Accounts, LoginError, Token, TokenAccount};
use libactor::Time;
use libactor::{Identity, VerifiedIdentity};

pub(super) const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

pub(super) fn at(seconds: u64) -> Time {
    Time::default() + Duration::from_secs(seconds)
}

/// Returns the value of a `Basic` header.
pub(super) fn basic(principal: &str, secret: &str) -> String {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let bits: String = format!("{principal}:{secret}").bytes().map(|byte| format!("{byte:08b}")).collect();
    let value = |bits: &[u8]| bits.iter().fold(0, |value, bit| value * 2 + usize::from(*bit == b'1'));
    let letter = |bits: &[u8]| char::from(LETTERS[value(bits) << (6 - bits.len())]);
    format!("Basic {}", bits.as_bytes().chunks(6).map(letter).collect::<String>())
}

pub(super) fn password(principal: &str, password: &str) -> Credential {
    Credential { principal: principal.into(), secret: password.into(), role: None }
}

pub(super) fn accounts_with(token: &Token) -> Accounts {
    let accounts = Accounts::default();
    accounts.set_passwords([password("marathon", "s3:cret"), password("alice", "wonderland")]);
    let hash = token.secret_hash();
    let expires = Some(at(100));
    let account = TokenAccount { hash, principal: "bob".into(), role: "operator".into(), expires };
    accounts.set_token(token.id(), Some(account));
    accounts
}

#[test]
fn principals_log_in_with_their_own_password() {
    let accounts = accounts_with(&Token::generate().unwrap());
    let log_in = |authorization: &str| accounts.log_in(authorization, SOURCE, at(0));
    let marathon = Identity::verified("framework", Some("marathon".into()));
    assert_eq!(log_in(&basic("marathon", "s3:cret")), Ok(marathon));
    for (principal, secret) in [("marathon", "wonderland"), ("marathon", ""), ("", ""), ("nobody", "s3:cret")]
    {
        assert_eq!(log_in(&basic(principal, secret)), Err(LoginError::Rejected), "{principal}");
    }
    accounts.set_passwords([password("marathon", "other")]);
    assert_eq!(log_in(&basic("marathon", "s3:cret")), Err(LoginError::Rejected));
    assert!(log_in(&basic("marathon", "other")).is_ok());
}

#[test]
fn tokens_work_as_bearer_and_as_password() {
    let token = Token::generate().unwrap();
    let accounts = accounts_with(&token);
    let log_in = |authorization: &str| accounts.log_in(authorization, SOURCE, at(0));
    let bob = Identity::Verified(Arc::new(VerifiedIdentity {
        role: "operator".into(),
        principal: Some("bob".into()),
        node: None,
        login: Some(token.id().into()),
    }));
    let text = token.to_string();
    for authorization in [
        format!("Bearer {text}"),
        format!("bearer  {text}"),
        basic(token.id(), token.secret()),
        basic("bob", &text),
        basic("", &text),
    ] {
        assert_eq!(log_in(&authorization), Ok(bob.clone()), "{authorization}");
    }
    let other = Token::generate().unwrap();
    assert_eq!(log_in(&format!("Bearer {other}")), Err(LoginError::Rejected));
    assert_eq!(log_in(&format!("Bearer {}.{}", token.id(), other.secret())), Err(LoginError::Rejected));
    accounts.set_token(token.id(), None);
    assert_eq!(log_in(&format!("Bearer {text}")), Err(LoginError::Rejected));
}

#[test]
fn expired_token_is_named_only_to_its_owner() {
    let token = Token::generate().unwrap();
    let accounts = accounts_with(&token);
    let log_in = |token: &str| accounts.log_in(&format!("Bearer {token}"), SOURCE, at(100));
    assert_eq!(log_in(&token.to_string()), Err(LoginError::Expired { id: token.id().into() }));
    let guess = format!("{}.{}", token.id(), Token::generate().unwrap().secret());
    assert_eq!(log_in(&guess), Err(LoginError::Rejected));
}

#[test]
fn malformed_headers_are_explained() {
    let accounts = Accounts::default();
    assert!(accounts.is_empty());
    let log_in = |authorization: &str| accounts.log_in(authorization, SOURCE, at(0)).unwrap_err();
    assert_eq!(log_in(""), LoginError::Scheme);
    assert_eq!(log_in("Digest abc"), LoginError::Scheme);
    assert_eq!(log_in("Basic ???"), LoginError::Basic);
    assert_eq!(log_in("Basic YWJj"), LoginError::Basic);
    assert!(matches!(log_in("Bearer abc"), LoginError::Bearer(_)));
    assert_eq!(accounts.sources(), 0, "no secret was checked");
}

#[test]
fn unknown_token_is_no_failure_while_tokens_are_incomplete() {
    let known = Token::generate().unwrap();
    let unknown = Token::generate().unwrap();
    let accounts = accounts_with(&known);
    accounts.set_tokens_complete(false);
    let log_in = |authorization: &str| accounts.log_in(authorization, SOURCE, at(0));
    let logins = [
        format!("Bearer {unknown}"),
        basic("bob", &unknown.to_string()),
        basic(unknown.id(), unknown.secret()),
    ];
    for login in logins.iter().cycle().take(300) {
        assert_eq!(log_in(login), Err(LoginError::TokensIncomplete));
    }
    assert!(log_in(&format!("Bearer {known}")).is_ok());
    assert!(log_in(&basic("alice", "wonderland")).is_ok());
    assert_eq!(log_in(&basic("alice", "guess")), Err(LoginError::Rejected));
    accounts.set_tokens_complete(true);
    assert_eq!(log_in(&logins[0]), Err(LoginError::Rejected));
}

#[test]
fn tokens_expire_by_the_time_of_day() {
    let token = Token::generate().unwrap();
    let accounts = accounts_with(&token);
    let log_in = |now| accounts.log_in(&format!("Bearer {token}"), SOURCE, now);
    assert!(log_in(at(5000).with_time_of_day(at(99))).is_ok());
    assert_eq!(
        log_in(at(1).with_time_of_day(at(100))),
        Err(LoginError::Expired { id: token.id().to_owned() })
    );
}

#[test]
fn login_in_a_certificate_ends_with_the_secret_or_the_role_of_its_password() {
    let authority = libactor::security::Authority::create(at(0)).unwrap();
    let accounts = Accounts::default();
    accounts.set_passwords(vec![password("spark", "old")]);
    let issued = accounts.password_login("spark", &authority).unwrap();
    for (current, is_valid) in [
        (password("spark", "old"), true),
        (password("spark", "new"), false),
        (password("flink", "old"), false),
        (Credential { role: Some(crate::Level::Operator), ..password("spark", "old") }, false),
    ] {
        accounts.set_passwords(vec![current]);
        assert_eq!(accounts.password_logins(&authority).contains(&issued), is_valid);
    }
}
