//! The chain of certificates that a peer sends, and the name in it.

#![no_main]

use libfuzzer_sys::fuzz_target;
use std::sync::LazyLock;
use tepui_http::secure::{Name, Trust};
use tepui_security::certificates::{self, Authority, Key, LIFETIME, Subject};

const NOW: u64 = 1_800_000_000;
const AGENT: Name = Name::Agent { host: 1 };

/// An agent's chain after a rotation, and two ways to trust the former authority.
static VALID: LazyLock<(Vec<Vec<u8>>, [Trust; 2])> = LazyLock::new(|| {
    let [old, new] = [0, 1].map(|_| Authority::new(NOW).unwrap());
    let subject = Subject {
        public_key: &Key::generate().unwrap().public(),
        name: &AGENT,
        hosts: &[String::from("127.0.0.1")],
    };
    let own = new.issue(&subject, NOW, LIFETIME).unwrap();
    let chain = vec![
        own,
        old.cross_sign(&new).unwrap(),
        old.certificate().to_vec(),
    ];
    let trusts = [
        Trust::new(&chain[2..], None),
        Trust::new(&[], Some(old.pin())),
    ];
    (chain, trusts.map(Result::unwrap))
});

fuzz_target!(|input: &[u8]| {
    let (valid, trusts) = &*VALID;
    let Some((which, input)) = input.split_first() else {
        return;
    };
    let (mut chain, which) = (valid.clone(), usize::from(*which) % valid.len());
    chain[which] = tepui_fuzz::near(&valid[which], input);
    for trust in trusts {
        match trust.verify(&chain, NOW) {
            Ok(name) => assert_eq!(name, AGENT),
            Err(_) => assert_ne!(&chain, valid),
        }
    }
    let _ = (
        certificates::name(&chain[which]),
        certificates::validity(&chain[which]),
    );
    let uri = format!("tepui://{}", String::from_utf8_lossy(input));
    if let Some(name) = Name::from_uri(&uri) {
        assert_eq!(name.uri(), uri);
    }
});
