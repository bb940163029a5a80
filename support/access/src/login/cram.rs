//! CRAM-MD5, the login of Mesos's drivers and agents. Source: RFC 2195, and RFC 2104 for HMAC.

use std::fmt;

const BLOCK_BYTES: usize = 64;

/// A principal with the key that answers challenges.
#[derive(Clone)]
pub struct CramKey {
    principal: String,
    inner: md5::Context,
    outer: md5::Context,
}

impl CramKey {
    /// Name of the mechanism in SASL.
    pub const MECHANISM: &str = "CRAM-MD5";

    /// Derives the key from a password.
    pub fn new(principal: &str, password: &str) -> Self {
        let hashed = md5::compute(password);
        let key = if password.len() > BLOCK_BYTES { &hashed[..] } else { password.as_bytes() };
        let [inner, outer] = [0x36, 0x5c].map(|pad| {
            let mut block = [pad; BLOCK_BYTES];
            block.iter_mut().zip(key).for_each(|(byte, key)| *byte ^= key);
            let mut context = md5::Context::new();
            context.consume(block);
            context
        });
        Self { principal: principal.to_owned(), inner, outer }
    }

    /// Returns the response to a challenge.
    pub fn respond(&self, challenge: &[u8]) -> String {
        let Self { principal, mut inner, mut outer } = self.clone();
        inner.consume(challenge);
        outer.consume(inner.finalize().0);
        format!("{principal} {:x}", outer.finalize())
    }
}

impl fmt::Debug for CramKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CramKey({:?})", self.principal)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn response_is_that_of_the_standard() {
        let response = super::CramKey::new("tim", "tanstaaftanstaaf")
            .respond(b"<1896.697170952@postoffice.reston.mci.net>");
        assert_eq!(response, "tim b913a602c7eda7a495b4e6e7334d3890");
    }
}
