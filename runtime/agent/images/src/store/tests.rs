//! Tests the state of the image store after restarts and crashes.

use super::index::without_repetition;
use super::{Caller, Store};
use crate::config::Config;
use crate::digest::Digest;
use crate::layer::Unpacked;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const NAME: &str = "docker.io/library/a:latest";

fn digest(name: &str) -> Digest {
    Digest::of(name.as_bytes())
}

/// A store in `directory`, unless the test does not run as root.
fn open(directory: &Path) -> Option<Arc<Store>> {
    if !rustix::process::geteuid().is_root() {
        tepui_needs::skip("the store needs root");
        return None;
    }
    Some(Store::open(directory, None, 0).unwrap())
}

fn add_layer(store: &Arc<Store>, name: &str, opaque: bool) {
    let staging = store.staging().unwrap();
    fs::create_dir(staging.path().join("fs")).unwrap();
    fs::write(staging.path().join("fs/file"), name).unwrap();
    let unpacked = Unpacked {
        bytes: 4096,
        opaque,
        implied_directories: Vec::new(),
    };
    store.add_layer(&staging, &digest(name), unpacked).unwrap();
}

fn add_image(store: &Arc<Store>, name: &str, layers: &[&str]) {
    for layer in layers {
        if !store.has_layer(&digest(layer)) {
            add_layer(store, layer, false);
        }
    }
    let layers = layers.iter().map(|layer| digest(layer)).collect();
    store
        .add_image(digest(name), Config::default(), layers)
        .unwrap();
}

#[test]
fn images_and_leases_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    add_image(&store, "image", &["low", "high"]);
    store.name(NAME, digest("image"), Caller::Agent).unwrap();
    let image = store.find(NAME, &Caller::Agent).unwrap();
    store.lease("container", &image).unwrap();
    drop((image, store));

    let store = open(directory.path()).unwrap();
    let image = store.find(NAME, &Caller::Agent).unwrap();
    let contents: Vec<_> = image
        .layers
        .iter()
        .map(|layer| fs::read_to_string(layer.join("file")).unwrap())
        .collect();
    assert_eq!(contents, ["low", "high"]);
    drop(image);
    assert_eq!(store.containers(), ["container"]);
    assert_eq!(store.list()[0].containers, ["container"]);
    assert_eq!(store.prune(&BTreeSet::new()).unwrap().bytes, 0);
    store.release("container").unwrap();
    let evicted = store.prune(&BTreeSet::new()).unwrap();
    assert_eq!(
        (evicted.images, evicted.bytes),
        (vec![digest("image")], 2 * 4096)
    );
    assert!(store.find(NAME, &Caller::Agent).is_none());
    for directory in ["layers", "images", "references", "leases", "staging"] {
        let entries = fs::read_dir(store.directory.join(directory))
            .unwrap()
            .count();
        assert_eq!(entries, 0, "{directory}");
    }
}

#[test]
fn one_agent_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let Some(_store) = open(directory.path()) else {
        return;
    };
    let error = Store::open(directory.path(), None, 0)
        .unwrap_err()
        .to_string();
    assert!(error.contains("another agent"), "{error}");
}

#[test]
fn incomplete_files_do_not_count() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    add_image(&store, "image", &["layer"]);
    add_image(&store, "broken", &["lost"]);
    store.name(NAME, digest("broken"), Caller::Agent).unwrap();
    // Create what a crash may leave behind: a partly unpacked layer, a layer without its record,
    // and a partly written record.
    std::mem::forget(store.staging().unwrap());
    let path = |name: &str| directory.path().join(name);
    fs::remove_file(path("layers").join(digest("lost").hex()).join("layer.json")).unwrap();
    fs::write(path("images/1234.new"), "{").unwrap();
    fs::write(path("leases/1234"), "").unwrap();
    drop(store);
    // The staging directory that was leaked above keeps the old store alive, and so keeps its lock
    // file locked.
    fs::remove_file(path("lock")).unwrap();

    let store = open(directory.path()).unwrap();
    let images: Vec<_> = store.list().iter().map(|image| image.digest).collect();
    assert_eq!(images, [digest("image")]);
    assert_eq!(store.named(NAME), None);
    assert!(!store.has_layer(&digest("lost")));
    let count = |name: &str| fs::read_dir(path(name)).unwrap().count();
    let counts = ["layers", "images", "references", "leases", "staging"].map(count);
    assert_eq!(counts, [1, 1, 0, 0, 0]);
}

#[test]
fn private_images_are_for_those_with_the_credentials() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    add_image(&store, "image", &["layer"]);
    let alice = store.fingerprint(b"alice");
    let bob = store.fingerprint(b"bob");
    store.name(NAME, digest("image"), alice.clone()).unwrap();
    drop(store);
    let store = open(directory.path()).unwrap();
    assert_eq!(store.fingerprint(b"alice"), alice);
    assert!(store.find(NAME, &alice).is_some());
    assert!(store.find(NAME, &bob).is_none());
    assert!(store.find(NAME, &Caller::Agent).is_none());
    store.name(NAME, digest("image"), Caller::Agent).unwrap();
    assert!(store.find(NAME, &bob).is_some());
    // After the tag was moved, callers have to be authorized again.
    add_image(&store, "next", &["layer"]);
    store.name(NAME, digest("next"), bob.clone()).unwrap();
    assert!(store.find(NAME, &alice).is_none());
    assert!(store.find(NAME, &bob).is_some());
}

#[test]
fn overlayfs_gets_each_visible_layer_once() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    add_layer(&store, "opaque", true);
    add_image(&store, "image", &["low", "opaque", "high"]);
    assert_eq!(store.image(&digest("image")).unwrap().layers.len(), 2);
    let kept = without_repetition(vec!["a", "b", "a", "c", "b"], |name| digest(name));
    assert_eq!(kept, ["a", "c", "b"]);
}

#[test]
fn the_size_limit_evicts_and_a_full_disk_refuses() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    drop(store);
    let store = Store::open(directory.path(), Some(10_000), 0).unwrap();
    add_image(&store, "old", &["1", "2"]);
    let held = store.image(&digest("old")).unwrap();
    add_image(&store, "new", &["3"]);
    // The oldest image is in use, so the newer one is evicted.
    assert_eq!(store.make_room(0).unwrap().images, [digest("new")]);
    drop(held);
    assert_eq!(store.make_room(10_000).unwrap().images, [digest("old")]);
    drop(store);
    let store = Store::open(directory.path(), None, u64::MAX / 2).unwrap();
    let error = store.make_room(1).unwrap_err().to_string();
    assert!(error.contains("reserved"), "{error}");
}

#[test]
fn only_images_that_were_not_used_for_long_are_idle() {
    let directory = tempfile::tempdir().unwrap();
    let Some(store) = open(directory.path()) else {
        return;
    };
    let none = BTreeSet::new();
    let hour_ago = SystemTime::now() - Duration::from_secs(3600);
    add_image(&store, "old", &["low", "high"]);
    add_image(&store, "kept", &["low"]);
    assert_eq!(store.prune_idle(&none, hour_ago).unwrap().bytes, 0);
    let kept = BTreeSet::from([digest("kept")]);
    let evicted = store.prune_idle(&kept, SystemTime::now()).unwrap();
    assert_eq!(evicted.images, [digest("old")]);
    assert_eq!(evicted.bytes, 4096);
    assert!(store.has_layer(&digest("low")) && !store.has_layer(&digest("high")));
}
