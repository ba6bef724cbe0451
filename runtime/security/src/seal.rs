//! Encrypts and authenticates values with a cluster key.

use crate::bytes::{digest, hex, id_of, random, unhex};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use std::fmt;
use tepui_core::access::Sealed;

/// A cluster key. `Debug` shows only its id.
#[derive(Clone)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    /// A random key.
    #[must_use]
    pub fn generate() -> ClusterKey {
        ClusterKey(random())
    }

    /// Parses a key from the hexadecimal text that [`ClusterKey::reveal`] returns. `None` if the
    /// text is not a valid key.
    #[must_use]
    pub fn read(text: &str) -> Option<ClusterKey> {
        unhex(text.trim())?.try_into().ok().map(ClusterKey)
    }

    /// The key in hexadecimal.
    #[must_use]
    pub fn reveal(&self) -> String {
        hex(&self.0)
    }

    /// The key's ID. It is derived from the key, so a sender cannot substitute another key under
    /// the same ID.
    #[must_use]
    pub fn id(&self) -> u64 {
        id_of(&digest(&self.0))
    }

    /// A key for one purpose, which `context` describes. It reveals nothing about this key, or
    /// about the keys for other contexts. Do not use this key for sealing as well.
    #[must_use]
    pub fn derive(&self, context: &str) -> ClusterKey {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let tag = hmac::sign(&key, context.as_bytes());
        ClusterKey(std::array::from_fn(|index| tag.as_ref()[index]))
    }

    fn cipher(&self) -> LessSafeKey {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &self.0);
        LessSafeKey::new(key.expect("the key has the right length"))
    }

    /// Encrypts and authenticates `value`. Unsealing requires the same `context`, which describes
    /// what the value is.
    #[must_use]
    pub fn seal(&self, context: &str, value: &[u8]) -> Sealed {
        self.seal_with(random(), context, value)
    }

    /// Encrypts the variables and files of an app with that app's key, and returns Base64. Equal
    /// values give equal data, so that deploying them again changes nothing.
    #[must_use]
    pub fn seal_for_app(&self, value: &[u8]) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.derive("nonce").0);
        let tag = hmac::sign(&key, value);
        let nonce = std::array::from_fn(|index| tag.as_ref()[index]);
        STANDARD.encode(&self.derive("cipher").seal_with(nonce, "", value).bytes.0)
    }

    /// Decrypts what [`ClusterKey::seal_for_app`] has returned for this key.
    #[must_use]
    pub fn unseal_for_app(&self, data: &str) -> Option<Vec<u8>> {
        let key = self.derive("cipher");
        let bytes = STANDARD.decode(data).ok()?[..].into();
        key.unseal(
            "",
            &Sealed {
                key: key.id(),
                bytes,
            },
        )
    }

    fn seal_with(&self, nonce: [u8; NONCE_LEN], context: &str, value: &[u8]) -> Sealed {
        let mut bytes = value.to_vec();
        let once = Nonce::assume_unique_for_key(nonce);
        let context = Aad::from(context);
        let cipher = self.cipher();
        let sealed = cipher.seal_in_place_append_tag(once, context, &mut bytes);
        sealed.expect("no value has hundreds of gigabytes");
        Sealed {
            key: self.id(),
            bytes: [&nonce[..], &bytes].concat()[..].into(),
        }
    }

    /// Decrypts a sealed value. `None` if the key or the context differs, or the value was
    /// modified.
    #[must_use]
    pub fn unseal(&self, context: &str, sealed: &Sealed) -> Option<Vec<u8>> {
        let (nonce, bytes) = sealed.bytes.0.split_first_chunk()?;
        let once = Nonce::assume_unique_for_key(*nonce);
        let mut bytes = bytes.to_vec();
        let cipher = self.cipher();
        let value = cipher.open_in_place(once, Aad::from(context), &mut bytes);
        value.ok().map(|value| value.to_vec())
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster key {:016x}", self.id())
    }
}

/// The context string that is used when a CA's private key is sealed (encrypted) with the cluster
/// key.
pub const AUTHORITY: &str = "authority";

/// The context string with which the value of the secret `name` is sealed (encrypted). The value
/// can only be decrypted with the same context.
#[must_use]
pub fn secret_context(name: &str) -> String {
    format!("secret {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_apps_data_is_pinned_and_opens_only_with_its_key() {
        let root = ClusterKey([7; 32]);
        let key = root.derive("sealed:/shop/web");
        let data = key.seal_for_app(b"value");
        assert_eq!(data, "Whc9z+rMlCvMoHWbeRvp0bVIf7bSxXuRGWRzhWP9oz1r");
        assert_eq!(key.unseal_for_app(&data).unwrap(), b"value");
        assert_eq!(root.derive("sealed:/shop/db").unseal_for_app(&data), None);
        assert_ne!(key.seal_for_app(b"other")[..16], data[..16]);
    }

    #[test]
    fn a_value_opens_only_unchanged_with_its_key_and_context() {
        let key = ClusterKey::generate();
        let mut sealed = key.seal("a", b"value");
        assert_ne!(sealed, key.seal("a", b"value"));
        let stored = ClusterKey::read(&key.reveal()).unwrap();
        assert_eq!(stored.unseal("a", &sealed).unwrap(), b"value");
        assert_eq!(key.unseal("b", &sealed), None);
        assert_eq!(ClusterKey::generate().unseal("a", &sealed), None);
        while let Some((_, shorter)) = sealed.bytes.0.split_last() {
            sealed.bytes = shorter.into();
            assert_eq!(key.unseal("a", &sealed), None);
        }
    }
}
