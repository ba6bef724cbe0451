//! The bytes with which a client begins TLS, as a secure node's server reads them.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection};
use std::sync::{Arc, LazyLock};
use tepui_http::secure::{Context, Name, Setup};
use tepui_security::certificates::{Authority, Key, LIFETIME, Subject, now};

static SERVER: LazyLock<Arc<ServerConfig>> = LazyLock::new(|| {
    let (authority, key) = (Authority::new(now()).unwrap(), Key::generate().unwrap());
    let subject = Subject {
        public_key: &key.public(),
        name: &Name::Master { host: 1, id: 1 },
        hosts: &[],
    };
    let own = authority.issue(&subject, now(), LIFETIME).unwrap();
    let setup = Setup {
        authorities: vec![authority.certificate().to_vec()],
        own: Some((vec![own], key.to_der())),
        ..Setup::default()
    };
    Context::new(setup).unwrap().server().unwrap()
});

static HELLO: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let config = ClientConfig::builder_with_provider(tepui_http::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let mut client =
        ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    hello
});

fuzz_target!(|input: &[u8]| {
    let bytes = tepui_fuzz::near(&HELLO, input);
    let mut server = ServerConnection::new(Arc::clone(&SERVER)).unwrap();
    let mut rest = &bytes[..];
    while server.read_tls(&mut rest).is_ok_and(|count| count > 0) {
        if server.process_new_packets().is_err() {
            break;
        }
    }
    // The last message of a client depends on the server's random numbers.
    assert!(server.is_handshaking());
});
