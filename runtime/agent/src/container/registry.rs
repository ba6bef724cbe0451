//! The agent's default registry, and the images that it pulls before tasks need them.

use std::str::FromStr;
use std::time::Duration;
use tepui_images::{Images, PullOptions, Reference};

/// How often an image is requested ahead of its tasks. The pauses double, and add up to 17 minutes.
const TRIES_MAX: u32 = 11;
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The registry of images whose names have no host. The default is Docker Hub.
#[derive(Clone, Debug, Default)]
pub struct DefaultRegistry {
    host: Option<String>,
    is_plain: bool,
}

impl FromStr for DefaultRegistry {
    type Err = String;

    fn from_str(text: &str) -> Result<DefaultRegistry, String> {
        let plain = text.strip_prefix("http://");
        let host = plain.or(text.strip_prefix("https://")).unwrap_or(text);
        let registry = DefaultRegistry {
            host: Some(host.trim_end_matches('/').to_owned()),
            is_plain: plain.is_some(),
        };
        match registry.reference("image") {
            Ok(_) => Ok(registry),
            Err(_) => Err(String::from(
                "it must be https://HOST[:PORT] or http://HOST[:PORT]; folders with archives are \
                 not supported: push their images to a registry",
            )),
        }
    }
}

impl DefaultRegistry {
    /// The full name of an image.
    ///
    /// # Errors
    /// When the name is invalid.
    pub fn reference(&self, name: &str) -> Result<Reference, String> {
        Reference::with_default_host(name, self.host.as_deref()).map_err(|error| error.to_string())
    }

    /// The host, if it may be used without TLS.
    #[must_use]
    pub fn plain_host(&self) -> Option<String> {
        self.host.clone().filter(|_| self.is_plain)
    }
}

/// Pulls images one after the other, and prevents their eviction. Never returns.
pub async fn pull_ahead(images: Images, mut missing: Vec<Reference>) {
    // Holding an `Image` prevents its eviction.
    let mut held = Vec::new();
    for tries in 1..=TRIES_MAX {
        for reference in std::mem::take(&mut missing) {
            let pull = images.pull(&reference, PullOptions::default());
            match pull.image().await {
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
