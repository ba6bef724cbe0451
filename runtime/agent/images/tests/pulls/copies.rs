//! Tests of the copies that schedulers list, of uploads, and of who may use what is stored.

use super::fake::{Files, Reply, Server, layer};
use super::{open, options, pull};
use std::fs::{self, File};
use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};
use tepui_images::{Digest, Error, Images, PullOptions, Reference};
use tepui_process::http::images::{
    Append, Blob, Cause, Details, Failure, ImageState, Keep, KeptImage, Resolve,
};

fn list(name: &str, login: Option<&str>, details: Option<Details>) -> Keep {
    let image = KeptImage {
        key: String::from("k"),
        name: name.to_owned(),
        login: login.map(str::to_owned),
        details,
    };
    Keep {
        images: vec![image],
        ..Keep::default()
    }
}

fn details(sources: &[&str]) -> Option<Details> {
    Some(Details {
        sources: sources.iter().map(ToString::to_string).collect(),
        may_use_origin: true,
        should_unpack: true,
        ..Details::default()
    })
}

async fn send(images: &Images, list: Keep) -> Result<Option<ImageState>, Failure> {
    let parse = |name: &str| name.parse().map_err(|error: Error| error.to_string());
    Ok(images.keep(list, &parse).await?.images.remove("k"))
}

async fn settle(images: &Images, list: Keep) -> ImageState {
    loop {
        match send(images, list.clone()).await.unwrap().unwrap() {
            ImageState::Fetching(_) => {}
            state => return state,
        }
    }
}

/// Serves the documents and layers of `files` as an agent does.
fn agent_with(files: Files, change: fn(&mut Vec<u8>)) -> Server {
    Server::start(move |request| {
        let digest = request.path.split(['/', '?']).nth(3).unwrap();
        let reply = |kind: &str| {
            let mut request = request.clone();
            request.path = format!("/v2/a/{kind}/{digest}");
            files.reply(&request)
        };
        match reply("blobs") {
            Reply { status: 404, .. } => reply("manifests"),
            mut reply => {
                change(&mut reply.body);
                reply
            }
        }
    })
}

fn each_blob(directory: &Path, change: impl Fn(&Path)) {
    for entry in fs::read_dir(directory.join("store/blobs")).unwrap() {
        change(&entry.unwrap().path());
    }
}

async fn upload(images: &Images, id: &str, bytes: &[u8]) -> Blob {
    let limit = bytes.len() as u64;
    let appender = images.uploads().append(id, Append { offset: 0, limit });
    let parts = vec![bytes.to_vec().into()];
    appender.await.unwrap().write(parts).await.unwrap();
    let digest = Digest::of(bytes);
    Blob {
        digest: digest.to_string(),
        bytes: images.uploads().finish(id, digest).await.unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_comes_from_other_agents_is_repaired_and_is_collected() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let digest = files.image("1", &[b"1", b"2", b"3", b"4"]);
    let name = format!("tepui.internal/shop/web@{digest}");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_address = silent.local_addr().unwrap().to_string();
    let damaged = agent_with(files.clone(), |body| body[0] ^= 1);
    let intact = agent_with(files, |_| {});
    let sources = [&*silent_address, &damaged.address, &intact.address];
    let known = || list(&name, None, None);

    assert_eq!(settle(&images, known()).await, ImageState::Missing);
    let error = pull(&images, &name).await.unwrap_err();
    assert!(error.to_string().contains("tepui images"), "{error}");
    let state = settle(&images, list(&name, None, details(&sources[1..2]))).await;
    assert!(matches!(state, ImageState::Failed(it) if it.message.contains("damaged")));
    let start = Instant::now();
    let state = settle(&images, list(&name, None, details(&sources))).await;
    assert_eq!(state, ImageState::Present);
    assert!(start.elapsed() < Duration::from_secs(9));

    // The list survives a restart, and protects what has long been idle.
    drop(images);
    let images = open(options(directory.path())).unwrap();
    let long_ago = SystemTime::now() - Duration::from_secs(7200);
    let age = |path: &Path| File::open(path).unwrap().set_modified(long_ago).unwrap();
    each_blob(directory.path(), age);
    assert_eq!(images.collect_blobs(), 0);
    images.prune_idle(&[], Duration::ZERO).unwrap();
    assert_eq!(settle(&images, known()).await, ImageState::Present);
    let tagged = format!("tepui.internal/shop/web:v1@{digest}");
    pull(&images, &tagged).await.unwrap();
    let stolen = format!("tepui.internal/bank/web@{digest}");
    pull(&images, &stolen).await.unwrap_err();

    // Damage is found while a blob is read, and while it is unpacked.
    images.free(&[], u64::MAX).unwrap();
    each_blob(directory.path(), |path| {
        let mut bytes = fs::read(path).unwrap();
        bytes[0] ^= 1;
        fs::write(path, bytes).unwrap();
    });
    let mut reader = images.blob("tepui.internal", &digest).unwrap();
    reader.read_to_end(&mut Vec::new()).unwrap_err();
    assert!(images.blob("tepui.internal", &digest).is_none());
    assert_eq!(settle(&images, known()).await, ImageState::Missing);
    let state = settle(&images, list(&name, None, details(&sources[2..]))).await;
    assert_eq!(state, ImageState::Present);

    let mut empty = Keep::default();
    empty.serial += 1;
    send(&images, empty).await.unwrap();
    let refused = send(&images, known()).await.unwrap_err();
    assert_eq!(refused.cause, Cause::Outdated);
    assert_eq!(images.collect_blobs(), 0);
    each_blob(directory.path(), age);
    assert!(images.collect_blobs() > 0);
    each_blob(directory.path(), |path| panic!("{path:?} is left"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_digest_gives_no_access_to_a_private_image() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let digest = files.image("1", &[b"private"]);
    let mut claimed = files.clone();
    let private = Digest::of(&layer(b"private")).to_string();
    claimed.blobs.remove(&private);
    let holder = agent_with(files, |_| {});
    let registry = Server::start(|_| Reply::status(403));
    let name = format!("{}/a@{digest}", registry.address);
    let kept = list(&name, Some("shop/login"), details(&[&holder.address]));
    assert_eq!(settle(&images, kept).await, ImageState::Present);
    assert!(registry.requests().is_empty());

    let reference: Reference = name.parse().unwrap();
    let is_usable = |login: &str| {
        let options = PullOptions {
            login: Some(login.to_owned()),
            ..PullOptions::default()
        };
        images.is_usable(&reference, &options)
    };
    assert!(is_usable("shop/login") && !is_usable("bank/login"));
    let error = pull(&images, &name).await.unwrap_err();
    assert!(matches!(error, Error::Denied { .. }), "{error}");
    let mut asked = Resolve {
        digest: Some(digest.to_string()),
        ..Resolve::default()
    };
    let resolved = images.resolve(&reference, &asked).await;
    assert_eq!(resolved.unwrap_err().cause, Cause::Denied);
    asked.sources.push(holder.address.clone());
    images.resolve(&reference, &asked).await.unwrap();
    let state = settle(&images, list(&name, None, details(&[]))).await;
    assert!(matches!(state, ImageState::Failed(it) if it.cause == Cause::Denied));

    // Another registry has the same documents, but not the layer.
    let other = Server::start(move |request| claimed.reply(request));
    let error = pull(&images, &format!("{}/a:1", other.address)).await;
    assert!(matches!(error, Err(Error::NotFound { .. })), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_resolved_without_its_layers() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let mut files = Files::default();
    let digest = files.image("1", &[b"1"]).to_string();
    let registry = Server::start(move |request| files.reply(request));
    let name = format!("{}/a:1", registry.address);
    let resolve = async |name: &str| {
        let reference = name.parse().unwrap();
        images.resolve(&reference, &Resolve::default()).await
    };
    let found = resolve(&name).await.unwrap();
    assert_eq!((found.digest, found.blobs.len()), (digest, 3));
    assert!(!found.is_cached && images.list().is_empty());
    pull(&images, &name).await.unwrap();
    let before = registry.requests().len();
    assert!(resolve(&name).await.unwrap().is_cached);
    let mut requests = registry.requests().into_iter().skip(before);
    assert!(requests.all(|request| request.method == "HEAD" || request.path == "/v2/"));
    let unknown = resolve(&format!("{name}2")).await.unwrap_err();
    assert_eq!(unknown.cause, Cause::Invalid);
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_are_verified_and_another_platform_is_only_kept() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let uploads = images.uploads();
    let append = async |id, offset, bytes: &'static str| {
        let appender = uploads.append(id, Append { offset, limit: 4 }).await?;
        Ok(appender.write(vec![bytes.into()]).await?.length())
    };
    let cause = |result: Result<u64, Failure>| result.unwrap_err().cause;
    let digest = Digest::of(b"abcd");
    assert_eq!(cause(append("../a", 0, "ab").await), Cause::BadRequest);
    assert_eq!(append("a", 0, "ab").await, Ok(2));
    assert_eq!(cause(append("a", 1, "b").await), Cause::WrongOffset);
    assert_eq!(append("a", 2, "cd").await, Ok(4));
    assert_eq!(uploads.finish("a", digest).await, Ok(4));
    // That the store has the blob proves nothing about another client.
    assert_eq!(cause(uploads.finish("b", digest).await), Cause::Unknown);
    assert_eq!(append("b", 0, "ab").await, Ok(2));
    assert_eq!(cause(uploads.finish("b", digest).await), Cause::WrongDigest);
    assert_eq!(cause(append("c", 0, "abcde").await), Cause::TooLarge);
    assert_eq!(cause(uploads.length("c").await), Cause::Unknown);

    let platform = r#""platform":{"os":"linux","architecture":"mips"}"#;
    let kind = r#""mediaType":"application/vnd.oci.image.manifest.v1+json""#;
    let entry = format!(r#"{{{kind},"digest":"{digest}","size":4,{platform}}}"#);
    let index = format!(r#"{{"schemaVersion":2,"manifests":[{entry}]}}"#);
    let index = upload(&images, "d", index.as_bytes()).await;
    let name = format!("tepui.internal/a@{}", index.digest);
    let mut details = details(&[]).unwrap();
    details.blobs = vec![upload(&images, "e", b"abcd").await, index];
    let state = settle(&images, list(&name, None, Some(details))).await;
    assert_eq!(state, ImageState::Present);

    // A restore accepts only the files that were saved.
    let saved = images.blob_files(&[digest]).unwrap();
    let restoring = images.restoring().unwrap();
    let restored = restoring.path().join(&saved.names[0]);
    fs::write(&restored, "abce").unwrap();
    images.adopt(&restoring, &digest).unwrap_err();
    fs::write(&restored, "abcd").unwrap();
    images.adopt(&restoring, &digest).unwrap();

    let mut full = options(&directory.path().join("full"));
    full.free_min = u64::MAX / 2;
    let full = open(full).unwrap();
    let appender = full.uploads().append(
        "a",
        Append {
            offset: 0,
            limit: 4,
        },
    );
    let written = appender.await.unwrap().write(vec!["a".into()]).await;
    assert_eq!(written.err().unwrap().cause, Cause::DiskFull);
}
