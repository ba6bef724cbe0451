//! What a caller sends to get a name. The first byte selects what it is.

#![no_main]

use http::header::{AUTHORIZATION, COOKIE, HeaderMap, HeaderValue};
use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tepui_base::access::{CREDENTIAL_BYTES_MAX, Credential};
use tepui_core::access::Grant;
use tepui_fuzz::near;
use tepui_http::secure::Name;
use tepui_security::api::Join;
use tepui_security::certificates::{self, Authority, Key, LIFETIME, Subject};
use tepui_security::token::{self, Terms, Token};

static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new(0).unwrap());
static PUBLIC_KEY: LazyLock<Vec<u8>> = LazyLock::new(|| Key::generate().unwrap().public());
static TOKEN: LazyLock<String> = LazyLock::new(|| {
    token::make(AUTHORITY.pin(), Terms::new(Grant::Agent, ""))
        .0
        .token
});

fn header(name: http::HeaderName, value: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(value) else {
        return;
    };
    let headers = HeaderMap::from_iter([(name, value)]);
    match Credential::in_headers(&headers, Some(5050)) {
        Ok(Some(Credential::Token(text) | Credential::Password { password: text, .. })) => {
            assert!(text.len() <= CREDENTIAL_BYTES_MAX);
            token(&text);
        }
        Ok(Some(_)) => panic!("a header has passed as a certificate"),
        Ok(None) | Err(_) => {}
    }
}

fn token(text: &str) {
    if let Ok(token) = text.parse::<Token>() {
        assert_eq!(
            token.reveal().parse::<Token>().unwrap().reveal(),
            token.reveal()
        );
    }
}

/// A joining host chooses its key and its addresses, but not its name.
fn issue(public_key: &[u8], hosts: &[String]) {
    let name = &Name::Agent { host: 1 };
    if let Ok(issued) = AUTHORITY.issue(
        &Subject {
            public_key,
            name,
            hosts,
        },
        0,
        LIFETIME,
    ) {
        assert_eq!(certificates::name(&issued).as_ref(), Ok(name));
    }
}

fuzz_target!(|input: &[u8]| {
    let Some((kind, input)) = input.split_first() else {
        return;
    };
    match kind % 5 {
        0 => header(
            AUTHORIZATION,
            &near(format!("Bearer {}", *TOKEN).as_bytes(), input),
        ),
        1 => header(AUTHORIZATION, &near(b"Basic bmFtZTpzZWNyZXQ=", input)),
        2 => header(
            COOKIE,
            &near(format!("a=b; tepui_5050={}", *TOKEN).as_bytes(), input),
        ),
        3 => issue(&near(&PUBLIC_KEY, input), &[]),
        _ => {
            let valid = br#"{"token":"tepui_","public_key":"30","names":["a.test"],"address":""}"#;
            if let Ok(join) = serde_json::from_slice::<Join>(&near(valid, input)) {
                token(&join.token.unwrap_or_default());
                let _ = tepui_security::bytes::unhex(&join.public_key);
                issue(&PUBLIC_KEY, &join.names);
            }
        }
    }
});
