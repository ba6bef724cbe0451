//! The text of a token: `tepui_PURPOSE_PIN_ID_SECRET`.

use super::Pin;
use std::fmt;
use std::str::FromStr;

/// The prefix of every token.
pub const PREFIX: &str = "tepui_";

/// The valid values of a token's `PURPOSE` part.
pub const PURPOSES: [&str; 4] = ["agent", "master", "user", "login"];

/// The parts of a token. Only [`TokenText::reveal`] shows the secret.
#[derive(Clone)]
pub struct TokenText {
    /// What the token is for: one of the values in [`PURPOSES`].
    pub purpose: &'static str,
    /// The pin of the cluster's CA when the token was created.
    pub pin: Pin,
    /// The token's ID in the registry.
    pub id: u64,
    /// The random secret that authenticates the token's holder.
    pub secret: [u8; 16],
}

impl TokenText {
    /// The complete token, including its secret.
    #[must_use]
    pub fn reveal(&self) -> String {
        let purpose = self.purpose;
        let pin = self.pin;
        let id = self.id;
        let secret = u128::from_be_bytes(self.secret);
        format!("{PREFIX}{purpose}_{pin}_{id:016x}_{secret:032x}")
    }
}

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "token {:016x}", self.id)
    }
}

/// A string does not have the format of a token. The error does not repeat it: it may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the token is invalid or incomplete: a token is 'tepui_' followed by four parts. Copy all of \
     it, exactly as `tepui token create` printed it"
)]
pub struct InvalidToken;

/// Parses a token, and ignores white space around it. The error does not include the input.
impl FromStr for TokenText {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<TokenText, InvalidToken> {
        let read = || {
            let mut parts = text.trim().strip_prefix(PREFIX)?.splitn(4, '_');
            let purpose = parts.next()?;
            Some(TokenText {
                purpose: PURPOSES.into_iter().find(|name| *name == purpose)?,
                pin: parts.next()?.parse().ok()?,
                id: hexadecimal(parts.next()?, 16)?.try_into().ok()?,
                secret: hexadecimal(parts.next()?, 32)?.to_be_bytes(),
            })
        };
        read().ok_or(InvalidToken)
    }
}

fn hexadecimal(text: &str, digits: usize) -> Option<u128> {
    // Reject a leading `+` explicitly, because `from_str_radix` would accept it.
    if text.len() != digits || text.starts_with('+') {
        return None;
    }
    u128::from_str_radix(text, 16).ok()
}
