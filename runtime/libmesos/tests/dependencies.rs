//! Checks which of Tepui's packages this library depends on. A release builds the library
//! separately from the `tepui` binary, so each dependency of the library is built twice.

use std::collections::BTreeSet;

/// Cargo resolves all manifests into this file. It also lists what only tests depend on.
const LOCK: &str = include_str!("../../../Cargo.lock");

/// The packages of Tepui that `root` depends on, directly or not.
fn dependencies(root: &'static str) -> BTreeSet<&'static str> {
    let mut found = BTreeSet::new();
    let mut unread = vec![root];
    while let Some(name) = unread.pop() {
        let start = format!("name = \"{name}\"\n");
        let mut packages = LOCK.split("[[package]]\n");
        let package = packages.find(|package| package.starts_with(&start));
        for line in package.expect(name).lines() {
            let listed = line.trim_matches([' ', '"', ',']);
            if listed.starts_with("tepui-") && found.insert(listed) {
                unread.push(listed);
            }
        }
    }
    found
}

#[test]
fn the_library_does_not_depend_on_the_core() {
    assert!(dependencies("tepui-ui").contains("tepui-core"));
    let all = dependencies("tepui-libmesos");
    assert!(all.contains("tepui-mesos-v1"), "{all:?}");
    assert!(!all.contains("tepui-core"), "{all:?}");
}
