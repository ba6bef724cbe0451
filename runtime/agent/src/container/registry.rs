//! The agent's default registry, the images that it pulls before tasks need them, and the logins
//! that tasks fetch.

use super::roots::Roots;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;
use tepui_images::{Credentials, PullOptions, Reference};

/// How many times to try pre-pulling an image. The pauses double, and add up to 17 minutes.
const TRIES_MAX: u32 = 11;
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// Where Docker looks for logins in its home directory, which Mesos sets to the sandbox.
const LOGIN_FILES: [&str; 2] = [".docker/config.json", ".dockercfg"];
/// The most bytes to read from a login file. This exceeds what [`Credentials::parse`] accepts, so
/// an oversized file is rejected instead of being truncated.
const LOGIN_BYTES_MAX: u64 = 2 << 20;

/// The registry logins that a task has fetched into its sandbox, usually as `docker.tar.gz`. If
/// they cannot be used, writes the reason to `output` and returns `None`, because the image may not
/// need a login.
pub(super) fn fetched_logins(sandbox: &Path, mut output: &File) -> Option<Credentials> {
    LOGIN_FILES.into_iter().find_map(|name| {
        read_logins(sandbox, name).unwrap_or_else(|error| {
            // Ignore errors: if the disk is full, the task can still run without this message.
            let _ = writeln!(output, "The logins in {name} are not used: {error}");
            None
        })
    })
}

fn read_logins(sandbox: &Path, name: &str) -> io::Result<Option<Credentials>> {
    // Open the file without blocking and without following symlinks. An archive that was unpacked
    // in the sandbox could have put a named pipe here, or a symlink to root's credentials on the
    // host.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let within = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let file = match openat2(File::open(sandbox)?, name, flags, Mode::empty(), within) {
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
        Err(Errno::LOOP) => return Err(io::Error::other("links are not allowed in its path")),
        file => File::from(file?),
    };
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut text = Vec::new();
    file.take(LOGIN_BYTES_MAX).read_to_end(&mut text)?;
    Credentials::parse(&text)
        .map(Some)
        .map_err(io::Error::other)
}

/// The registry of images whose names have no host. The default is Docker Hub.
#[derive(Clone, Debug, Default)]
pub struct DefaultRegistry {
    host: Option<String>,
    is_plain: bool,
}

/// The value of `--docker_registry` is not the address of a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it must be https://HOST[:PORT] or http://HOST[:PORT]; directories with archives are not \
     supported: push their images to a registry"
)]
pub struct InvalidRegistry;

impl FromStr for DefaultRegistry {
    type Err = InvalidRegistry;

    fn from_str(text: &str) -> Result<DefaultRegistry, InvalidRegistry> {
        let plain = text.strip_prefix("http://");
        let host = plain.or(text.strip_prefix("https://")).unwrap_or(text);
        let registry = DefaultRegistry {
            host: Some(host.trim_end_matches('/').to_owned()),
            is_plain: plain.is_some(),
        };
        match registry.reference("image") {
            // The masters check the permission for a pushed image by the host in its name.
            Ok(reference) if !reference.is_pushed() => Ok(registry),
            _ => Err(InvalidRegistry),
        }
    }
}

impl DefaultRegistry {
    /// The full name of an image.
    ///
    /// # Errors
    /// When the name is invalid.
    pub(crate) fn reference(&self, name: &str) -> Result<Reference, String> {
        Reference::with_default_host(name, self.host.as_deref()).map_err(|error| error.to_string())
    }

    /// The default registry's host, if it may be contacted without TLS.
    #[must_use]
    pub fn plain_host(&self) -> Option<String> {
        if self.is_plain {
            self.host.clone()
        } else {
            None
        }
    }
}

/// Pulls images one at a time, and prevents their eviction. Never returns.
pub async fn pull_ahead(roots: Roots, mut missing: Vec<String>) {
    // Holding an `Image` prevents its eviction.
    let mut held = Vec::new();
    for tries in 1..=TRIES_MAX {
        for reference in std::mem::take(&mut missing) {
            let pulled = match roots.start_pull(&reference, PullOptions::default()).await {
                Ok(pull) => pull.image().await.map_err(|error| error.to_string()),
                Err(why) => Err(why),
            };
            match pulled {
                Ok(image) => {
                    tracing::info!("--pull_images: {reference} is ready");
                    held.push(image);
                }
                Err(error) => {
                    tracing::warn!(
                        "--pull_images: {reference}, attempt {tries} of {TRIES_MAX}: {error}"
                    );
                    missing.push(reference);
                }
            }
        }
        if missing.is_empty() {
            break;
        }
        tokio::time::sleep(PAUSE_MIN * (1 << (tries - 1))).await;
    }
    std::future::pending::<()>().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetched_logins_are_plain_files_of_the_sandbox() {
        let [sandbox, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let logins = r#"{"a.io": {"auth": "YTpi"}}"#;
        std::fs::write(outside.path().join("config.json"), logins).unwrap();
        let read = |name| read_logins(sandbox.path(), name).map_err(|error| error.to_string());
        assert!(read(".dockercfg").unwrap().is_none());
        std::os::unix::fs::symlink(outside.path(), sandbox.path().join(".docker")).unwrap();
        assert!(read(LOGIN_FILES[0]).unwrap_err().contains("links"));
        nix::unistd::mkfifo(&sandbox.path().join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(read("pipe").unwrap_err().contains("not a regular file"));
        std::fs::write(sandbox.path().join(".dockercfg"), logins).unwrap();
        let output = tempfile::tempfile().unwrap();
        let found = fetched_logins(sandbox.path(), &output).unwrap();
        assert!(found.stored(&"a.io/b".parse().unwrap()).is_some());
        assert!(output.metadata().unwrap().len() > 0);
    }

    #[test]
    fn only_names_without_a_host_are_in_the_default_registry() {
        for (flag, name, full) in [
            ("http://own:5000/", "a", "own:5000/a:latest"),
            ("own", "a/b:1", "own/a/b:1"),
            ("own", "docker.io/a:1", "docker.io/library/a:1"),
            (
                "https://registry-1.docker.io",
                "a:1",
                "docker.io/library/a:1",
            ),
        ] {
            let registry: DefaultRegistry = flag.parse().unwrap();
            assert_eq!(registry.reference(name).unwrap().to_string(), full);
            assert_eq!(registry.plain_host().is_some(), flag.starts_with("http:"));
        }
        for wrong in ["", "/srv/images", "hdfs://a:1/b", "https://a/b"] {
            assert!(wrong.parse::<DefaultRegistry>().is_err(), "{wrong}");
        }
    }
}
