//! Pulls from a real registry, and from a fake one with controlled faults.

mod broken;
mod copies;
mod crash;
mod fake;
mod login;
mod real;
mod redirects;
mod server;
mod shared;

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};
use tepui_images::{Error, Image, Images, Options, PullOptions, Timeouts};
use tepui_testkit::registry as installed;

/// Options with short pauses between retries. A test that waits for a timeout must shorten that
/// timeout itself.
fn options(directory: &Path) -> Options {
    let mut options = Options::new(directory.join("store"));
    options.free_min = 0;
    options.timeouts = Timeouts {
        connect: Duration::from_secs(5),
        retry: Duration::from_millis(5),
        ..Timeouts::default()
    };
    options
}

/// Opens the image store in `options.directory`. Without root, marks the test as skipped and
/// returns `None`.
fn open(options: Options) -> Option<Images> {
    if !rustix::process::geteuid().is_root() {
        tepui_needs::skip("images need root");
        return None;
    }
    // Wait until the previous store's lock is released. A child process that another test is
    // spawning can inherit the lock and hold it for a moment.
    if let Ok(lock) = File::open(options.directory.join("lock")) {
        let start = Instant::now();
        while lock.try_lock().is_err() {
            assert!(start.elapsed() < Duration::from_secs(60), "still locked");
            std::thread::sleep(Duration::from_millis(1));
        }
        lock.unlock().unwrap();
    }
    Some(Images::open(options).unwrap())
}

async fn pull(images: &Images, name: &str) -> Result<Image, Error> {
    images
        .pull(&name.parse()?, PullOptions::default())
        .image()
        .await
}

async fn refresh(images: &Images, name: &str) -> Result<Image, Error> {
    let options = PullOptions {
        refresh: true,
        ..PullOptions::default()
    };
    images.pull(&name.parse()?, options).image().await
}
