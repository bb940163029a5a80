use crate::login::{Fingerprint, ParseTokenError, Token};

#[test]
fn token_survives_its_text_form() {
    let token = Token::generate().unwrap();
    assert_eq!(token.to_string().len(), 8 + 1 + 32);
    assert_eq!(format!("{token}\n").parse(), Ok(token.clone()));
    let token = token.with_fingerprint(Fingerprint::of_certificate(b"certificate"));
    assert_eq!(token.to_string().len(), 8 + 1 + 32 + 1 + 32);
    assert_eq!(token.to_string().parse(), Ok(token.clone()));
    assert_ne!(Token::generate().unwrap().secret(), token.secret());
}

#[test]
fn fingerprint_is_the_start_of_the_hash() {
    // SHA-256 of the empty text starts with e3b0c442 98fc1c14 9afbf4c8 996fb924 27ae41e4.
    assert_eq!(Fingerprint::of_certificate(b"").to_string(), "4oymiquy7qobjgx36tejs35zeqt24qpe");
}

#[test]
fn invalid_tokens_have_helpful_errors_without_the_secret() {
    let id = "abcdefgh";
    let secret = "a234567a234567a234567a234567a234";
    let cases = [
        (String::new(), "the token is empty"),
        (id.to_owned(), "this text has 1 parts"),
        (format!("{id}.{secret}.{secret}.x"), "this text has 4 parts"),
        (format!("{id}.{}", &secret[1..]), "the secret of a token has 32 characters, but this one has 31"),
        (format!("{id}.{}", secret.to_uppercase()), "the secret of a token consists of"),
        (format!("{id}.{secret}.a"), "the fingerprint of a token has 32 characters, but this one has 1"),
    ];
    for (text, expected) in cases {
        let error = text.parse::<Token>().unwrap_err();
        assert!(error.to_string().contains(expected), "{text}: {error}");
        assert!(!error.to_string().to_lowercase().contains(&secret[1..]), "{error}");
    }
    assert_eq!("a.b.c.d.e".parse::<Token>(), Err(ParseTokenError::Parts(5)));
}

#[test]
fn secrets_do_not_appear_in_debug_output() {
    let token = Token::generate().unwrap();
    let text = format!("{token:?} {:?}", token.secret_hash());
    assert!(text.contains(token.id()) && !text.contains(token.secret()), "{text}");
    assert!(text.ends_with("SecretHash(..)"), "{text}");
}
