//! The images that users have built, and the registry outside the cluster.

use std::collections::{BTreeMap, BTreeSet};
use tepui_apps::Blob;
use tepui_core::access::{CLUSTER_REGISTRY, ImageName};
use tepui_core::model::TaskInfo;

/// The host in the names of outside images.
pub(crate) const OUTSIDE: &str = "registry.test";

#[derive(Debug, Default)]
pub(crate) struct Registry {
    pub is_down: bool,
    /// The digest that each name means now, also for the names of pushed images.
    pub tags: BTreeMap<String, String>,
    /// The digests that the outside registry has. It deletes none.
    published: BTreeSet<String>,
    /// The digests of the images whose programs crash.
    broken: BTreeSet<String>,
    builds: u64,
}

pub(crate) fn is_pushed(name: &str) -> bool {
    name.starts_with(CLUSTER_REGISTRY)
}

/// An image is one blob.
pub(crate) fn blob(digest: &str) -> Blob {
    Blob {
        digest: digest.into(),
        bytes: 100 << 20,
    }
}

/// The image that an agent reads in a task, if that is one of a release.
pub(crate) fn image_of(task: &TaskInfo) -> Option<&str> {
    let bytes = &task.verbatim[..];
    // In protobuf, a text this short follows one byte with its length.
    let text_at = |at: usize| {
        let text = str::from_utf8(bytes.get(at + 1..=at + usize::from(bytes[at]))?).ok()?;
        (text.starts_with(OUTSIDE) || is_pushed(text)).then_some(text)
    };
    let starts = (1..bytes.len()).filter(|at| matches!(bytes[*at], b'r' | b't'));
    // A variable may have the name without its digest.
    starts
        .filter_map(|at| text_at(at - 1))
        .max_by_key(|text| text.len())
}

impl Registry {
    /// Returns the digest of a new image.
    pub fn build(&mut self, is_broken: bool) -> String {
        self.builds += 1;
        let digest = format!("sha256:{:064x}", self.builds);
        if is_broken {
            self.broken.insert(digest.clone());
        }
        digest
    }

    /// Makes `name` mean `digest`.
    pub fn tag(&mut self, name: String, digest: String) {
        if !is_pushed(&name) {
            self.published.insert(digest.clone());
        }
        self.tags.insert(name, digest);
    }

    /// The digest that a pull of `name` would get now.
    pub fn digest_of<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let tagged = || self.tags.get(name).map(String::as_str);
        ImageName::of(name).digest.or_else(tagged)
    }

    pub fn serves(&self, digest: &str) -> bool {
        !self.is_down && self.published.contains(digest)
    }

    pub fn is_broken(&self, digest: &str) -> bool {
        self.broken.contains(digest)
    }
}
