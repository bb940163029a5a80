//! `meseta auth token`: lists, creates, revokes and rotates tokens.

use std::convert::Infallible;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use api::tokens::{CreateToken, TokenDescription, TokenList};
use clap::{Args, Subcommand};
use libactor::login::Token;
use protocol::notation::Span;

use super::common::ViewArgs;
use crate::connection::ConnectionArgs;
use crate::output::units::{date, now, optional};
use crate::output::{Format, JsonArgs, Listing, print, print_progress};

/// Units of remaining times, in seconds.
const UNITS: [u64; 4] = [24 * 3600, 3600, 60, 1];

/// The verbs of `meseta auth token`.
#[derive(Debug, Subcommand)]
pub enum TokenVerb {
    /// List the tokens, without their secrets; this is the default
    List(ViewArgs),
    /// Create a token and print it; it is shown only once
    Create(CreateTokenArgs),
    /// Revoke tokens, effective immediately
    Revoke {
        /// Token IDs or full tokens
        #[arg(required = true, value_name = "TOKEN", value_parser = token_id)]
        ids: Vec<String>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Replace the join tokens stored on the masters, for example after a host is stolen
    Rotate(ConnectionArgs),
}

/// Arguments of `meseta auth token create`. The master checks how they fit together.
#[derive(Debug, Args)]
pub struct CreateTokenArgs {
    /// Person or framework that uses the token
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// Role that the token grants; 'agent' and 'master' tokens let nodes join the cluster
    #[arg(long, value_parser = ["admin", "operator", "framework", "viewer", "agent", "master"])]
    role: String,
    /// Time until the token expires, or never [default: 90days]
    #[arg(long, value_name = "DURATION", value_parser = parse_lifetime)]
    expires: Option<TokenLifetime>,
    /// Number of nodes that can join with the token [default: any]
    #[arg(long, value_name = "N")]
    uses: Option<u32>,
    /// Attributes of the agents that join with the token, such as zone:finance
    #[arg(long, value_name = "NAME:VALUE;...")]
    attributes: Option<String>,
    /// Output format; json and yaml include all fields, while the others print only the token
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", help_heading = "Output")]
    output: Format,
    #[command(flatten)]
    as_json: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// The value of `--expires`. Absent: the token is valid until it is revoked.
#[derive(Clone, Copy, Debug)]
struct TokenLifetime(Option<Duration>);

fn parse_lifetime(text: &str) -> anyhow::Result<TokenLifetime> {
    if text == "never" {
        return Ok(TokenLifetime(None));
    }
    let Span(lifetime) = text.parse()?;
    ensure!(lifetime >= Duration::from_secs(1), "expected at least one second");
    Ok(TokenLifetime(Some(lifetime)))
}

/// Returns the ID in an argument, which may also be a whole token. Its secret must not appear in messages.
fn token_id(argument: &str) -> Result<String, Infallible> {
    Ok(argument.parse::<Token>().map_or_else(|_| argument.to_owned(), |token| token.id().to_owned()))
}

impl TokenVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => {
                return view
                    .show(|client| Ok(listing(&client.tokens().context("cannot list the tokens")?, now())));
            }
            Self::Create(arguments) => arguments.create()?,
            Self::Revoke { ids, connection } => {
                let client = connection.connect()?;
                for id in ids {
                    client.revoke_token(&id).with_context(|| format!("cannot revoke token {id}"))?;
                    print(&format!("token {id} is revoked\n"));
                }
            }
            Self::Rotate(connection) => {
                connection.connect()?.rotate_join_tokens().context("cannot replace the join tokens")?;
                print("the join tokens are replaced; nodes that have joined need no new one\n");
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl CreateTokenArgs {
    fn request(&self) -> CreateToken {
        CreateToken {
            principal: self.principal.clone(),
            role: self.role.clone(),
            lifetime_secs: self.expires.and_then(|lifetime| Some(lifetime.0?.as_secs())),
            never_expires: matches!(self.expires, Some(TokenLifetime(None))),
            uses: self.uses,
            attributes: self.attributes.clone(),
        }
    }

    fn create(&self) -> anyhow::Result<()> {
        let created =
            self.connection.connect()?.create_token(&self.request()).context("cannot create the token")?;
        let format = if self.as_json.json { Format::Json } else { self.output };
        if let Some(text) = format.structured(&created) {
            print(&text);
            return Ok(());
        }
        let TokenDescription { id, principal, role, .. } = &created.description;
        print_progress(
            "auth token",
            &format!("token {id} of {principal} ({role}); it cannot be shown again:"),
        );
        print(&format!("{}\n", created.token));
        Ok(())
    }
}

/// Formats the tokens. `now` is in seconds since 1970.
fn listing(list: &TokenList, now: f64) -> Listing {
    let mut listing =
        Listing::new(&["ID", "PRINCIPAL", "ROLE", "EXPIRES", "USES LEFT"], &["CREATED", "ATTRIBUTES"]);
    for token in &list.tokens {
        let cells = [
            token.id.clone(),
            token.principal.clone(),
            token.role.clone(),
            token.expires.map_or("never".to_owned(), |expires| expiry(expires - now)),
            optional(token.remaining_uses),
            date(Some(token.created)),
            optional(token.attributes.as_ref()),
        ];
        listing.push(cells, token);
    }
    listing.within(list, "tokens")
}

/// Describes the rest of a token's validity.
fn expiry(seconds_left: f64) -> String {
    if seconds_left <= 0.0 {
        return "expired".to_owned();
    }
    let left = (seconds_left as u64).max(1);
    let unit = UNITS.into_iter().find(|unit| left >= *unit).unwrap_or(1);
    format!("in {}", Span(Duration::from_secs(left / unit * unit)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserCommand;
    use crate::arguments::tests::{parse, rejection};
    use crate::commands::nouns::AuthCommand;

    fn verb(line: &str) -> TokenVerb {
        let UserCommand::Auth(AuthCommand::Token(verb)) = parse(line).unwrap() else { panic!("{line}") };
        verb
    }

    #[test]
    fn arguments_are_parsed() {
        assert!(matches!(verb("auth token"), TokenVerb::List(_)));
        let expected = CreateToken {
            principal: None,
            role: "agent".into(),
            lifetime_secs: Some(120),
            never_expires: false,
            uses: Some(3),
            attributes: None,
        };
        let create = verb("auth token create --role=agent --expires=2mins --uses=3");
        assert!(matches!(create, TokenVerb::Create(arguments) if arguments.request() == expected));
        let token = Token::generate().unwrap();
        let revoke = verb(&format!("auth token revoke abcdefgh {token}"));
        assert!(matches!(revoke, TokenVerb::Revoke { ids, .. } if ids == ["abcdefgh", token.id()]));
        for (line, expected) in [
            ("auth token create", "flag '--role' is required"),
            ("auth token create --role=root", "expected one of admin"),
            ("auth token create --role=admin --expires=10ms", "at least one second"),
            ("auth token list --uses=3", "unknown flag '--uses'"),
            ("auth token list x", "too many arguments"),
            ("auth token revoke", "<TOKEN>... is missing"),
            ("auth token delete", "expected list, create, revoke, rotate"),
        ] {
            let message = rejection(line);
            assert!(message.contains(expected), "{line}: {message}");
        }
    }

    #[test]
    fn tokens_are_shown_as_a_table() {
        let token = |id: &str, role: &str, expires, remaining_uses| TokenDescription {
            id: id.into(),
            principal: "p".into(),
            role: role.into(),
            created: 1.0,
            expires,
            remaining_uses,
            attributes: None,
        };
        let tokens = vec![
            token("aaaaaaaa", "admin", None, None),
            token("bbbbbbbb", "agent", Some(100.0 + 3.0 * 3600.0 + 5.0), Some(2)),
            token("cccccccc", "viewer", Some(99.0), None),
        ];
        let expected = "\
ID        PRINCIPAL  ROLE    EXPIRES  USES LEFT
aaaaaaaa  p          admin   never    -
bbbbbbbb  p          agent   in 3hrs  2
cccccccc  p          viewer  expired  -
";
        assert_eq!(listing(&TokenList { tokens, ..TokenList::default() }, 100.0).text(), expected);
    }
}
