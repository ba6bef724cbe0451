//! The tokens of executors: only what the key has signed is valid, and it has the same claims.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tepui_agent::container::token::{Claims, ExecutorKey, HEADER};

fuzz_target!(|text: &str| {
    let key = ExecutorKey::derive(b"key");
    assert_eq!(key.verify(text), None);
    assert_eq!(key.verify(&format!("{HEADER}{text}")), None);
    let id: String = text.chars().take(60).collect();
    let (cid, eid, fid) = (id.clone(), id.clone(), id);
    let claims = Claims { cid, eid, fid };
    let token = key.sign(&claims);
    assert_eq!(key.verify(&token), Some(claims));
    assert!(text.is_empty() || key.verify(&format!("{token}{text}")).is_none());
});
