//! Tokens, `tepui_PURPOSE_PIN_ID_SECRET`, and the passwords that people choose.

use crate::api::{Issued, Purpose};
use crate::bytes::{digest, random};
use ring::{hmac, pbkdf2};
use std::fmt;
use std::num::NonZero;
use std::str::FromStr;
use std::time::{Duration, SystemTime};
use tepui_core::access::{self, Bytes, Change, Grant, TokenId};
use tepui_core::time::Wall;
use tepui_http::secure::Pin;
use tepui_http::secure::token::{self, TokenText};

pub use token::PREFIX;

/// The prefix of a ticket. It is followed by a sealed value that only masters can read.
pub const TICKET_PREFIX: &str = "tepui_ticket_";

/// All purposes, in the same order as their names in [`token::PURPOSES`].
const PURPOSES: [Purpose; token::PURPOSES.len()] = [
    Purpose::Agent,
    Purpose::Master,
    Purpose::Principal,
    Purpose::Login,
];

/// The number of PBKDF2 rounds. Each hash stores its own count, so this can be raised later. Debug
/// builds use fewer, because the full count would take seconds.
const ROUNDS: NonZero<u32> = match cfg!(debug_assertions) {
    true => NonZero::new(20_000).unwrap(),
    false => NonZero::new(600_000).unwrap(),
};
const SALT_BYTES: usize = 16;

/// A token with its secret, which only [`Token::reveal`] shows.
#[derive(Clone)]
pub struct Token {
    /// The token's purpose, only as a hint for the client. The masters use the grant that they have
    /// stored for the token.
    pub purpose: Purpose,
    /// The pin of the cluster's CA when the token was created.
    pub pin: Pin,
    /// The token's ID in the registry.
    pub id: TokenId,
    secret: [u8; 16],
}

/// The grant and the limits of a new token.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Terms {
    pub grant: Grant,
    pub lifetime: Option<Duration>,
    pub uses: Option<u32>,
    pub parent: Option<TokenId>,
    pub note: String,
}

impl Terms {
    /// Terms for a token that never expires and has no parent.
    #[must_use]
    pub fn new(grant: Grant, note: &str) -> Terms {
        Terms {
            grant,
            lifetime: None,
            uses: None,
            parent: None,
            note: note.to_owned(),
        }
    }
}

/// The time of this host's clock.
#[must_use]
pub fn now() -> Wall {
    after(
        Wall(0),
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
    )
}

fn after(start: Wall, time: Duration) -> Wall {
    let millis = time.as_millis().try_into().unwrap_or(i64::MAX);
    Wall(start.0.saturating_add(millis))
}

/// Converts a wall-clock time to whole seconds since the Unix epoch. Earlier times become 0.
#[must_use]
pub fn seconds(time: Wall) -> u64 {
    u64::try_from(time.0 / 1_000).unwrap_or(0)
}

/// The purpose of tokens with this grant.
#[must_use]
pub fn purpose(grant: &Grant) -> Purpose {
    match grant {
        Grant::Agent => Purpose::Agent,
        Grant::Master => Purpose::Master,
        Grant::Principal(_) => Purpose::Principal,
        Grant::Login(_) => Purpose::Login,
    }
}

/// Generates a token, and returns it with the change that stores it.
#[must_use]
pub fn make(pin: Pin, terms: Terms) -> (Issued, Change) {
    let made = Token {
        purpose: purpose(&terms.grant),
        pin,
        id: TokenId(u64::from_be_bytes(random())),
        secret: random(),
    };
    let id = made.id;
    let created = now();
    let token = access::Token {
        digest: digest(&made.secret)[..].into(),
        grant: terms.grant,
        created,
        expires: terms.lifetime.map(|lifetime| after(created, lifetime)),
        uses: terms.uses,
        parent: terms.parent,
        note: terms.note,
    };
    let issued = Issued {
        id: id.to_string(),
        token: made.reveal(),
        expires: token.expires.map(seconds),
    };
    (issued, Change::AddToken { id, token })
}

impl Token {
    /// The complete token, including its secret.
    #[must_use]
    pub fn reveal(&self) -> String {
        let place = PURPOSES.iter().position(|one| *one == self.purpose);
        let text = TokenText {
            purpose: token::PURPOSES[place.expect("all purposes are listed")],
            pin: self.pin,
            id: self.id.0,
            secret: self.secret,
        };
        text.reveal()
    }

    /// Whether this token's secret matches the stored digest. The comparison takes constant time.
    #[must_use]
    pub fn matches(&self, stored: &access::Token) -> bool {
        // Compare through HMAC, because verifying a tag is the only constant-time comparison that
        // ring offers.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &[]);
        let tag = hmac::sign(&key, &stored.digest.0);
        hmac::verify(&key, &digest(&self.secret), tag.as_ref()).is_ok()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "token {}", self.id)
    }
}

/// Parses a token, ignoring white space around it. The error does not quote the input, which may be
/// a secret.
impl FromStr for Token {
    type Err = token::InvalidToken;

    fn from_str(text: &str) -> Result<Token, token::InvalidToken> {
        let text: TokenText = text.parse()?;
        let place = token::PURPOSES.iter().position(|one| *one == text.purpose);
        Ok(Token {
            purpose: PURPOSES[place.expect("only these words are parsed")],
            pin: text.pin,
            id: TokenId(text.id),
            secret: text.secret,
        })
    }
}

/// The salted hash of a password. It is slow on purpose.
#[must_use]
pub fn hash_password(password: &str) -> Bytes {
    let salt = random::<SALT_BYTES>();
    let mut hash = [0; 32];
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(algorithm, ROUNDS, &salt, password.as_bytes(), &mut hash);
    [&ROUNDS.get().to_be_bytes()[..], &salt, &hash].concat()[..].into()
}

/// Whether `stored` is a hash of `password`. This is as slow as [`hash_password`].
#[must_use]
pub fn is_password(password: &str, stored: &Bytes) -> bool {
    let verified = || {
        let (rounds, rest) = stored.0.split_first_chunk()?;
        let rounds = NonZero::new(u32::from_be_bytes(*rounds))?;
        let (salt, hash) = rest.split_at_checked(SALT_BYTES)?;
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::verify(algorithm, rounds, salt, password.as_bytes(), hash).ok()
    };
    verified().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bytes::hex;

    #[test]
    fn only_the_whole_token_matches_what_is_stored() {
        let (issued, change) = make(Pin([7; 16]), Terms::new(Grant::Agent, ""));
        let Change::AddToken { token: stored, .. } = change else {
            panic!("{change:?}");
        };
        let mut token: Token = format!("{}\n", issued.token).parse().unwrap();
        assert_eq!(token.reveal(), issued.token);
        assert!(token.matches(&stored));
        assert!(!format!("{token:?}").contains(&hex(&token.secret)));
        token.secret[15] ^= 1;
        assert!(!token.matches(&stored));
        for end in 0..issued.token.len() {
            let (start, rest) = issued.token.split_at(end);
            assert!(start.parse::<Token>().is_err(), "{end}");
            assert!(format!("{start}é{rest}").parse::<Token>().is_err(), "{end}");
        }
    }

    #[test]
    fn only_the_password_matches_its_hash() {
        let stored = hash_password("sesame");
        assert!(is_password("sesame", &stored));
        assert!(!is_password("Sesame", &stored));
        assert!(!is_password("", &stored.0[..4 + SALT_BYTES].into()));
    }
}
