//! Tests pulls from a real `docker-registry`, with images that real tools (`umoci` and `skopeo`)
//! have built and pushed.

use super::installed::{Builder, Registry, available, run_in};
use super::{open, options, pull, refresh};
use std::fs;
use std::path::Path;
use std::time::Instant;
use tepui_images::command;

const TOOLS: [&str; 4] = ["docker-registry", "umoci", "skopeo", "busybox"];

#[tokio::test]
async fn an_image_runs() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let registry = Registry::start();
    let builder = Builder::new();
    builder
        .insert(Path::new("/bin/busybox"), "/bin/busybox")
        .write("/etc/kept", "kept")
        .write("/etc/deleted", "x")
        .write("/replaced/old", "x")
        .write("/etc/kept", "changed")
        .delete("/etc/deleted")
        .replace_directory("/replaced", "new")
        .configure(&[
            "--config.entrypoint",
            "/bin/busybox",
            "--config.entrypoint",
            "sh",
        ])
        .configure(&[
            "--config.cmd",
            "-c",
            "--config.cmd",
            "id",
            "--config.env",
            "A=b",
        ])
        .configure(&["--config.user", "7:8", "--config.workingdir", "/etc"])
        .configure(&["--config.stopsignal", "SIGINT"]);
    let contents = "chroot . /bin/busybox sh -c \
        'cd /; echo $(busybox cat etc/kept) $(busybox ls etc replaced bin)'";
    let expected = "changed bin: busybox etc: kept replaced: new";
    let formats = [("oci", vec![]), ("docker", vec!["--format", "v2s2"])];
    for (tag, arguments) in formats {
        let name = registry.push(&builder, &format!("a/b:{tag}"), &arguments);
        let image = pull(&images, &name).await.unwrap();
        assert_eq!(image.layers.len(), 7);
        assert_eq!(run_in(&image.layers, contents).trim(), expected, "{tag}");

        let config = &image.config;
        let command = command(config, false, None, &[]).unwrap();
        assert_eq!(command.arguments, ["/bin/busybox", "sh", "-c", "id"]);
        assert!(config.env.contains(&"A=b".to_owned()), "{:?}", config.env);
        assert_eq!(config.user.as_deref(), Some("7:8"));
        assert_eq!(config.working_dir.as_deref(), Some("/etc"));
        assert_eq!(config.stop_signal(), Some(2));
    }
    // The two image formats share their layers, so each layer is stored only once.
    assert_eq!(images.list().len(), 2);
    let layers = fs::read_dir(directory.path().join("store/layers"))
        .unwrap()
        .count();
    assert_eq!(layers, 7);
}

#[tokio::test]
async fn stored_images_need_no_registry() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let registry = Registry::start();
    let name = registry.push(Builder::new().write("/a", "1"), "a:1", &[]);
    let first = pull(&images, &name).await.unwrap();
    assert_eq!(refresh(&images, &name).await.unwrap().digest, first.digest);
    registry.push(Builder::new().write("/a", "2"), "a:1", &[]);
    assert_eq!(pull(&images, &name).await.unwrap().digest, first.digest);
    let second = refresh(&images, &name).await.unwrap();
    assert_ne!(second.digest, first.digest);
    let error = pull(&images, &name.replace("a:1", "a:2"))
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("does not exist: manifest unknown"),
        "{error}"
    );
    let pinned = format!("{}@{}", name.replace(":1", ""), first.digest);
    assert_eq!(pull(&images, &pinned).await.unwrap().digest, first.digest);

    drop(registry);
    assert_eq!(pull(&images, &name).await.unwrap().digest, second.digest);
    assert_eq!(pull(&images, &pinned).await.unwrap().digest, first.digest);
    assert!(refresh(&images, &name).await.is_err());
}

/// Prints how long it takes to pull a large image. The test sets no limit on that time, because the
/// machine may be busy.
#[tokio::test]
async fn a_large_image() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let large = Path::new("/usr/lib/python3");
    if !large.is_dir() {
        tepui_needs::skip(format!("there is no {}", large.display()));
        return;
    }
    let registry = Registry::start();
    let builder = Builder::new();
    let name = registry.push(builder.insert(large, "/python"), "large", &[]);
    let start = Instant::now();
    let pulling = images.pull(&name.parse().unwrap(), Default::default());
    let progress = pulling.progress();
    let image = pulling.image().await.unwrap();
    let bytes = images.list()[0].bytes;
    println!(
        "{bytes} bytes unpacked in {:?}, {}",
        start.elapsed(),
        *progress.borrow()
    );
    let again = Instant::now();
    pull(&images, &name).await.unwrap();
    println!("found on the disk in {:?}", again.elapsed());
    let files = |path: &Path| fs::read_dir(path).unwrap().count();
    assert_eq!(files(&image.layers[0].join("python")), files(large));
    assert_eq!(progress.borrow().received(), progress.borrow().total());
}
