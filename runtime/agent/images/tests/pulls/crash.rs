//! Tests that kill an agent at different moments of an image pull.

use super::fake::{Files, Server};
use super::{open, options, pull};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The environment variable that passes the store directory and the image name to the child
/// process.
const CHILD: &str = "TEPUI_IMAGES_CRASH_TEST";
const LAYERS: usize = 4;
const SIZE: usize = 3 << 20;

/// Not a real test. It is the child process that pulls an image and is killed.
#[tokio::test]
#[ignore = "started by killed_pulls_leave_only_complete_layers"]
async fn child() {
    let Ok(arguments) = std::env::var(CHILD) else {
        return tepui_needs::skip("only another test can start this one");
    };
    let (directory, name) = arguments.split_once(' ').unwrap();
    let images = open(options(Path::new(directory))).unwrap();
    pull(&images, name).await.unwrap();
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_pulls_leave_only_complete_layers() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    drop(images);
    let mut files = Files::default();
    let contents: Vec<Vec<u8>> = (0..LAYERS).map(|layer| vec![layer as u8; SIZE]).collect();
    let contents: Vec<&[u8]> = contents.iter().map(Vec::as_slice).collect();
    files.image("1", &contents);
    let server = Server::start(move |request| files.reply(request));
    let name = format!("{}/a:1", server.address);
    let store = directory.path().join("store");
    let count = |name: &str| entries(&store.join(name)).len();
    // Each condition describes a state of the store at which the child is killed.
    let moments: [&dyn Fn() -> bool; 5] = [
        &|| count("downloads") > 0,
        &|| count("staging") > 0,
        &|| count("layers") > 0,
        &|| count("layers") > 1 && count("staging") > 0,
        &|| count("layers") == LAYERS,
    ];
    for moment in moments {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "crash::child", "--ignored"])
            .env(CHILD, format!("{} {name}", directory.path().display()))
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let start = Instant::now();
        // The child may finish before this loop sees the condition hold, which is a valid case too.
        while !moment() && child.try_wait().unwrap().is_none() {
            assert!(start.elapsed() < Duration::from_secs(60), "the child hangs");
            std::thread::yield_now();
        }
        let _ = child.kill();
        child.wait().unwrap();

        let images = open(options(directory.path())).unwrap();
        assert_eq!(count("staging"), 0);
        for layer in entries(&store.join("layers")) {
            let content = fs::read(layer.join("fs/a")).unwrap();
            assert!(content.len() == SIZE && content.iter().all(|byte| *byte == content[0]));
        }
        for image in images.list() {
            assert_eq!(images.find(&image.digest).unwrap().layers.len(), LAYERS);
        }
    }
    let images = open(options(directory.path())).unwrap();
    assert_eq!(pull(&images, &name).await.unwrap().layers.len(), LAYERS);
    assert_eq!(
        (count("layers"), count("downloads"), count("staging")),
        (LAYERS, 0, 0)
    );
}
