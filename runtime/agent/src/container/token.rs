//! The tokens in `MESOS_EXECUTOR_AUTHENTICATION_TOKEN`. As in Mesos, they are JSON Web Tokens with
//! HS256 and without an expiry. A token is useless once its container has exited.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::{hkdf, hmac};
use serde::{Deserialize, Serialize};

/// The Base64 of the JWT header `{"alg":"HS256","typ":"JWT"}`. The agent accepts only tokens that
/// it has signed itself, so it never parses a header, and a client cannot choose the algorithm.
pub const HEADER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.";

/// The longest token. Each of the three ids has at most 255 bytes.
const TOKEN_BYTES_MAX: usize = 4_096;

/// The ids of an executor's framework, of the executor and of its container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "these are Mesos' names")]
pub struct Claims {
    pub cid: String,
    pub eid: String,
    pub fid: String,
}

/// The HMAC key with which the agent signs and verifies the authentication tokens of executors.
#[derive(Clone, Debug)]
pub struct ExecutorKey(hmac::Key);

impl ExecutorKey {
    /// Derives the key from a secret that also has other uses.
    #[must_use]
    pub fn derive(secret: &[u8]) -> ExecutorKey {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, b"executor tokens").extract(secret);
        let expanded = extracted.expand(&[], hmac::HMAC_SHA256);
        ExecutorKey(expanded.expect("one block is within the limit").into())
    }

    /// Creates a signed executor token that contains `claims`.
    #[must_use]
    pub fn sign(&self, claims: &Claims) -> String {
        let claims = serde_json::to_vec(claims).expect("strings serialize to JSON");
        let signed = format!("{HEADER}{}", BASE64.encode(claims));
        let signature = BASE64.encode(hmac::sign(&self.0, signed.as_bytes()));
        format!("{signed}.{signature}")
    }

    /// The claims of a token that was signed with this key.
    #[must_use]
    pub fn verify(&self, token: &str) -> Option<Claims> {
        (token.len() <= TOKEN_BYTES_MAX).then_some(())?;
        let (signed, signature) = token.rsplit_once('.')?;
        let claims = signed.strip_prefix(HEADER)?;
        hmac::verify(&self.0, signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_token_of_the_same_key_is_valid() {
        let [cid, eid, fid] = ["c", "e", "f"].map(str::to_owned);
        let key = ExecutorKey::derive(b"one");
        let claims = Claims { cid, eid, fid };
        let token = key.sign(&claims);
        assert_eq!(ExecutorKey::derive(b"one").verify(&token), Some(claims));
        assert_eq!(ExecutorKey::derive(b"two").verify(&token), None);
        let parts: Vec<&str> = token.split('.').collect();
        let header = BASE64.decode(parts[0]).unwrap();
        assert_eq!(header, br#"{"alg":"HS256","typ":"JWT"}"#);
        let other = BASE64.encode(r#"{"cid":"d","eid":"e","fid":"f"}"#);
        let unsigned = BASE64.encode(r#"{"alg":"none"}"#);
        for forged in [
            format!("{}.{other}.{}", parts[0], parts[2]),
            format!("{}.{}.", parts[0], parts[1]),
            format!("{unsigned}.{}.", parts[1]),
            format!("{token}A"),
        ] {
            assert_eq!(key.verify(&forged), None, "{forged}");
        }
    }
}
