//! Tests image pulls from faulty registries, such as ones that stall or send corrupt responses.

use super::fake::{End, Files, Reply, Request, Server};
use super::{open, options, pull, refresh};
use std::fs;
use std::time::Duration;
use tepui_images::Error;

/// A function that corrupts a correct response.
type Change = fn(Reply) -> Reply;

const LAYER: usize = 3 << 20;

/// Text that the error message of a stalled download contains. `NO_ANSWER` is the same for a
/// registry that does not respond in time.
const STALLED: &str = "stalled";
const NO_ANSWER: &str = "no answer within";

/// An image `a:1` with one layer of 3 MiB, and the layer's digest.
fn files() -> (Files, String) {
    let mut files = Files::default();
    let content: Vec<u8> = (0..LAYER).map(|place| (place / 100) as u8).collect();
    let layer = files.blob(super::fake::layer(&content));
    let size = files.blobs[&layer].len();
    files.image_of("1", std::slice::from_ref(&layer), &[size]);
    (files, layer)
}

/// Pulls from a registry whose responses `change` can override. Of the two timeouts, only the one
/// that causes the `expected` failure is shortened, because a busy machine could trigger the other
/// one by accident.
async fn pull_changed(
    files: Files,
    expected: &str,
    mut change: impl FnMut(&Request, Reply) -> Option<Reply> + Send + 'static,
) -> Option<Result<Vec<Request>, String>> {
    let directory = tempfile::tempdir().unwrap();
    let mut options = options(directory.path());
    match expected {
        STALLED => options.timeouts.stall = Duration::from_secs(2),
        NO_ANSWER => options.timeouts.response = Duration::from_millis(600),
        _ => {}
    }
    let images = open(options)?;
    let server = Server::start(move |request| {
        let reply = files.reply(request);
        change(request, reply.clone()).unwrap_or(reply)
    });
    let result = pull(&images, &format!("{}/a:1", server.address)).await;
    let stored = images.list().len();
    assert_eq!(stored, usize::from(result.is_ok()));
    let entries = |name: &str| {
        fs::read_dir(directory.path().join("store").join(name))
            .unwrap()
            .count()
    };
    assert_eq!(entries("staging"), 0);
    Some(
        result
            .map(|_| server.requests())
            .map_err(|error| error.to_string()),
    )
}

/// Runs a pull that is expected to fail, and returns its error message. `change` may alter the
/// registry's replies.
async fn failure(
    files: Files,
    expected: &str,
    change: impl FnMut(&Request, Reply) -> Option<Reply> + Send + 'static,
) -> Option<String> {
    let result = pull_changed(files, expected, change).await?;
    Some(result.expect_err("the image was accepted"))
}

#[tokio::test]
async fn interrupted_downloads_are_continued() {
    let (files, layer) = files();
    let ends = [End::Close, End::Stall];
    let mut count = 0;
    let result = pull_changed(files, STALLED, move |request, reply| {
        let part = request.path.ends_with(&layer) && count < 2;
        count += usize::from(part);
        part.then(|| reply.cut(1 << 20, ends[count - 1]))
    });
    let Some(result) = result.await else {
        return;
    };
    let requests = result.unwrap();
    let ranges: Vec<_> = requests
        .iter()
        .map(|request| request.header("range"))
        .collect();
    assert_eq!(
        &ranges[ranges.len() - 3..],
        ["", "bytes=1048576-", "bytes=2097152-"]
    );
}

#[tokio::test]
async fn a_registry_without_ranges_sends_everything_again() {
    let (files, layer) = files();
    let bytes = files.blobs[&layer].clone();
    let mut first = true;
    let result = pull_changed(files, "end of file", move |request, _| {
        if !request.path.ends_with(&layer) {
            return None;
        }
        let reply = Reply::ok(bytes.as_slice());
        Some(match std::mem::take(&mut first) {
            true => reply.cut(1_500_000, End::Close),
            false => reply,
        })
    });
    if let Some(result) = result.await {
        result.unwrap();
    }
}

#[tokio::test]
async fn false_blobs_are_refused() {
    let (files, layer) = files();
    let changes: [(Change, &str); 5] = [
        (|reply| reply.replace(700, b"?"), "the digest"),
        (|_| Reply::ok("x").then(End::Endless), "the digest"),
        (|reply| reply.cut(1000, End::Close), "end of file"),
        (|reply| reply.cut(1000, End::Stall), STALLED),
        (|_| Reply::status(404), "does not exist"),
    ];
    for (change, reason) in changes {
        let layer = layer.clone();
        let own =
            move |request: &Request, reply| request.path.ends_with(&layer).then(|| change(reply));
        let Some(error) = failure(files.clone(), reason, own).await else {
            return;
        };
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[tokio::test]
async fn false_manifests_are_refused() {
    let (good, _) = files();
    let changes: [(Change, &str); 11] = [
        (
            |_| Reply::ok("[".repeat(5 << 20)),
            "more than 4194304 bytes",
        ),
        (
            |_| Reply::ok("{").then(End::Endless),
            "more than 4194304 bytes",
        ),
        (|_| Reply::ok(r#"{"schemaVersion":2}"#), "neither an image"),
        (|_| Reply::status(500), "status 500"),
        (|reply| reply.cut(5, End::Stall), STALLED),
        (|reply| reply.then(End::Silent), NO_ANSWER),
        (|_| redirect("/v2/a/manifests/1"), "in a loop"),
        (|_| redirect("http://example.com/"), "not encrypted"),
        (|_| redirect(""), "not an HTTP URL"),
        (
            |_| Reply::ok("").with("X", &"x".repeat(1 << 20)),
            "too large",
        ),
        (|_| ask_for_token("http://example.com/"), "not encrypted"),
    ];
    for (change, reason) in changes {
        let own = move |request: &Request, reply: Reply| {
            request.path.contains("/manifests/").then(|| change(reply))
        };
        let Some(error) = failure(good.clone(), reason, own).await else {
            return;
        };
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

fn redirect(location: &str) -> Reply {
    Reply::status(302).with("Location", location)
}

fn ask_for_token(realm: &str) -> Reply {
    let challenge = format!(r#"Bearer realm="{realm}""#);
    Reply::status(401).with("WWW-Authenticate", &challenge)
}

#[tokio::test]
async fn lies_about_layers_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = options(directory.path());
    options.limits.download_bytes = 1 << 20;
    let Some(images) = open(options) else {
        return;
    };
    let (mut files, large) = files();
    let small = files.blob(super::fake::layer(b"x"));
    let size = files.blobs[&small].len();
    // In the image `wrong`, the configuration and the manifest list different layers.
    files.image_of("wrong", std::slice::from_ref(&large), &[size]);
    let text = String::from_utf8(files.reply(&Request::get("/v2/a/manifests/wrong")).body).unwrap();
    files.manifest("wrong", text.replacen(&large, &small, 1));
    files.image_of("large", &[large], &[usize::MAX / 2]);
    files.manifest("nested", r#"{"schemaVersion":2,"manifests":[]}"#);
    let server = Server::start(move |request| files.reply(request));
    let cases = [
        ("wrong", "when unpacked"),
        ("large", "compressed bytes"),
        ("nested", "not built"),
    ];
    for (tag, reason) in cases {
        let error = pull(&images, &format!("{}/a:{tag}", server.address))
            .await
            .unwrap_err();
        let is_invalid = matches!(error, Error::Invalid(_) | Error::Platform(_));
        assert!(is_invalid, "{error}");
        assert!(error.to_string().contains(reason), "{reason}: {error}");
    }
}

#[tokio::test]
async fn an_index_leads_to_this_platform() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let other = files.image("x", &[b"other"]);
    let own = files.image("y", &[b"own"]);
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let entry = |digest, architecture| {
        format!(
            r#"{{"digest":"{digest}","size":1,
                "mediaType":"application/vnd.oci.image.manifest.v1+json",
                "platform":{{"os":"linux","architecture":"{architecture}"}}}}"#
        )
    };
    let entries = [entry(other, "s390x"), entry(own, architecture)].join(",");
    let index = files.manifest(
        "1",
        format!(r#"{{"schemaVersion":2,"manifests":[{entries}]}}"#),
    );
    let server = Server::start(move |request| files.reply(request));
    let name = format!("{}/a:1", server.address);
    let image = pull(&images, &name).await.unwrap();
    assert_eq!(image.digest, index);
    assert_eq!(fs::read(image.layers[0].join("a")).unwrap(), b"own");
    // Refreshing an unchanged image takes only two requests: the GET that probes the registry's
    // protocol, and one HEAD request.
    let before = server.requests().len();
    refresh(&images, &name).await.unwrap();
    let requests = server.requests().split_off(before);
    let methods: Vec<_> = requests
        .iter()
        .map(|request| request.method.as_str())
        .collect();
    assert_eq!(methods, ["GET", "HEAD"]);
}
