//! Tests of pulls that several callers share, and of callers that cancel.

use super::fake::{End, Files, Reply, Server};
use super::installed::run_in;
use super::{open, options, pull};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tar::EntryType;
use tepui_images::{LayerProgress, Progress, PullOptions, Reference, Step};

fn entries(directory: &Path, name: &str) -> usize {
    fs::read_dir(directory.join("store").join(name))
        .unwrap()
        .count()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_pull_serves_all_and_ends_with_the_last() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let digest = files.image("1", &[b"1", &[b'2'; 2 << 20]]);
    let open_now = Arc::new(AtomicBool::new(false));
    let gate = Arc::clone(&open_now);
    let server = Server::start(move |request| {
        let reply = files.reply(request);
        match reply.body.len() > 1 << 20 && !gate.load(Ordering::Relaxed) {
            true => reply.cut(3 << 19, End::Stall),
            false => reply,
        }
    });
    let reference: Reference = format!("{}/a:1", server.address).parse().unwrap();
    let start = || images.pull(&reference, PullOptions::default());

    let first = start();
    let second = start();
    let mut progress = first.progress();
    let ready = |layer: &LayerProgress| layer.step == Step::Ready;
    let arrived =
        |progress: &Progress| progress.received() > 3 << 19 && progress.layers.iter().any(ready);
    progress.wait_for(arrived).await.unwrap();
    assert_eq!(images.pulls().len(), 1);
    drop(first);
    assert_eq!(images.pulls().len(), 1);
    let requests = server.requests().len();
    drop(second);
    // The channel closes when the pull has ended.
    while progress.changed().await.is_ok() {}
    assert!(images.pulls().is_empty() && images.list().is_empty());
    assert_eq!(entries(directory.path(), "downloads"), 1);

    // The next pull resumes the interrupted download, and does not fetch the small layer again.
    open_now.store(true, Ordering::Relaxed);
    let first = start();
    let second = start();
    assert_eq!(first.image().await.unwrap().digest, digest);
    assert_eq!(second.image().await.unwrap().digest, digest);
    let requests = server.requests().split_off(requests);
    let blobs: Vec<_> = requests
        .iter()
        .filter(|request| request.path.contains("blobs"))
        .collect();
    assert_eq!(blobs.len(), 2, "{blobs:?}");
    assert!(
        blobs
            .iter()
            .any(|request| request.header("range").starts_with("bytes=1")),
        "{blobs:?}"
    );
    assert_eq!(entries(directory.path(), "downloads"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn images_with_common_layers_fetch_them_once() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let base = vec![b'b'; 1 << 20];
    // The first image contains the same layer twice. The topmost occurrence must determine the
    // layer's position in the result.
    files.image("1", &[&base, b"1", &base]);
    files.image("2", &[&base, b"2"]);
    let server = Server::start(move |request| files.reply(request));
    let names = [1, 2].map(|tag| format!("{}/a:{tag}", server.address));
    let (one, two) = tokio::join!(pull(&images, &names[0]), pull(&images, &names[1]));
    let one = one.unwrap();
    let two = two.unwrap();
    assert_eq!((one.layers.len(), two.layers.len()), (2, 2));
    assert_eq!(one.layers[1], two.layers[0]);
    assert_eq!(entries(directory.path(), "layers"), 3);
    let requests = server.requests();
    let blobs = requests
        .iter()
        .filter(|request| request.path.contains("blobs"));
    // Exactly five blobs were requested: three layers and two image configurations.
    assert_eq!(blobs.count(), 5);
}

#[tokio::test]
async fn images_are_pulled_leased_and_pruned() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    for tag in ["1", "2", "3"] {
        files.image(tag, &[tag.as_bytes()]);
    }
    let server = Server::start(move |request| files.reply(request));
    let names = ["1", "2", "3", "4"].map(|tag| format!("{}/a:{tag}", server.address));
    let references = names
        .each_ref()
        .map(|name| name.parse::<Reference>().unwrap());
    for name in &names[..3] {
        pull(&images, name).await.unwrap();
    }
    assert!(pull(&images, &names[3]).await.is_err());
    drop(server);

    let image = pull(&images, &names[0]).await.unwrap();
    images.lease("container", &image).unwrap();
    drop(image);
    assert_eq!(images.prune(&references[1..2]).unwrap().images.len(), 1);
    let left: Vec<_> = images
        .list()
        .into_iter()
        .flat_map(|image| image.references)
        .collect();
    assert_eq!(left, names[..2]);
    images.release("container").unwrap();
    assert_eq!(images.prune(&[]).unwrap().images.len(), 2);
    assert_eq!(entries(directory.path(), "layers"), 0);
    assert!(pull(&images, &names[0]).await.is_err());
}

#[tokio::test]
async fn a_busy_registry_is_asked_again() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    files.image("1", &[b"1"]);
    let mut count = 0;
    let server = Server::start(move |request| {
        count += 1;
        match count % 3 {
            0 => files.reply(request),
            1 => Reply::status(503),
            _ => Reply::status(429).with("Retry-After", "0"),
        }
    });
    let name = format!("{}/a:1", server.address);
    let pulled = pull(&images, &name);
    tokio::time::timeout(Duration::from_secs(30), pulled)
        .await
        .unwrap()
        .unwrap();
}

/// An archive with empty members, each with a mode.
fn archive(members: &[(&str, u32)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, mode) in members {
        let mut header = tar::Header::new_gnu();
        if name.ends_with('/') {
            header.set_entry_type(EntryType::Directory);
        }
        header.set_mode(*mode);
        header.set_size(0);
        archive.append_data(&mut header, name, &[][..]).unwrap();
    }
    archive.into_inner().unwrap()
}

#[tokio::test]
async fn directories_without_an_entry_look_as_in_lower_layers() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let layers = [
        archive(&[
            ("tmp/", 0o1777),
            ("a/", 0o700),
            ("a/b/", 0o711),
            ("gone/", 0o700),
            ("c/", 0o755),
        ]),
        archive(&[
            ("tmp/x", 0o600),
            ("a/b/x", 0o600),
            ("gone/x", 0o600),
            ("c/x", 0o600),
        ]),
        archive(&[(".wh.gone", 0), ("new/x", 0o600)]),
    ];
    let sizes = layers.each_ref().map(Vec::len);
    let layers = layers.map(|layer| files.blob(layer));
    files.image_of("1", &layers, &sizes);
    files.image_of("2", &layers[1..], &sizes[1..]);
    let server = Server::start(move |request| files.reply(request));
    let name = format!("{}/a:1", server.address);
    let image = pull(&images, &name).await.unwrap();
    assert_eq!(image.layers.len(), 4);
    let shown = run_in(&image.layers, "stat -c '%a %n' *; stat -c %a a/b");
    assert_eq!(shown, "700 a\n755 c\n755 new\n1777 tmp\n711\n");
    // Pulling the first image must not have modified the layers that it shares with the second
    // image.
    let other = pull(&images, &name.replace("a:1", "a:2")).await.unwrap();
    assert_eq!(other.layers, image.layers[1..3]);
    let mode = fs::metadata(other.layers[0].join("tmp"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o7777, 0o755);
}
