//! Tokens of the registry as logins.

use std::collections::BTreeMap;

use access::login::TokenAccount;
use access::{AccessState, AccessToken};
use libactor::Time;
use libactor::login::SecretHash;

/// Returns the tokens with which people and frameworks log in. Tokens that admit nodes are none of them.
pub fn token_accounts(access: &AccessState) -> BTreeMap<String, TokenAccount> {
    let account = |token: &AccessToken| TokenAccount {
        hash: SecretHash::from_bytes(token.hash.0),
        principal: token.principal.clone(),
        role: token.role.clone(),
        expires: token.expires.map(|expires| Time::from_nanos(expires.0)),
    };
    let logins = access.tokens.iter().filter(|(_, token)| !token.admits_nodes());
    logins.map(|(id, token)| (id.clone(), account(token))).collect()
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use access::TokenHash;
    use access::login::Accounts;
    use libactor::login::{LoginError, Token};
    use protocol::UnixTime;

    use super::*;

    #[test]
    fn join_tokens_are_no_logins() {
        let (person, node) = (Token::generate().unwrap(), Token::generate().unwrap());
        let token = |token: &Token, role: &str| AccessToken {
            hash: TokenHash(*token.secret_hash().as_bytes()),
            principal: "p".into(),
            role: role.into(),
            created: UnixTime(1),
            expires: Some(UnixTime(100)),
            remaining_uses: None,
        };
        let tokens = [(&person, "viewer"), (&node, "master")];
        let tokens = tokens.map(|(secret, role)| (secret.id().to_owned(), token(secret, role))).into();
        let accounts = Accounts::default();
        accounts.set_tokens(token_accounts(&AccessState { tokens, ..AccessState::default() }));
        let log_in = |token: &Token| {
            let source = IpAddr::V4(Ipv4Addr::LOCALHOST);
            accounts.log_in(&format!("Bearer {token}"), source, Time::from_nanos(50))
        };
        assert_eq!(log_in(&person).map(|identity| identity.role().to_owned()), Ok("viewer".to_owned()));
        assert_eq!(log_in(&node), Err(LoginError::Rejected));
    }
}
