//! The names of images, and which of them exist only in the cluster.

/// The host in the names of images that were pushed to the cluster. No request goes to this host.
pub const CLUSTER_REGISTRY: &str = "tepui.internal";

/// The parts of an image's name, as they were written. They are not validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageName<'a> {
    /// The host, if the name has one, and the path.
    pub repository: &'a str,
    /// The tag.
    pub tag: Option<&'a str>,
    /// The digest, with its algorithm. If there is one, the tag has no effect.
    pub digest: Option<&'a str>,
}

impl<'a> ImageName<'a> {
    /// Splits a name such as `registry.example:5000/shop/web:v7`.
    #[must_use]
    pub fn of(text: &'a str) -> ImageName<'a> {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest)),
            None => (text, None),
        };
        let (repository, tag) = match name.rsplit_once(':') {
            // A colon before the last slash starts the host's port.
            Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
            _ => (name, None),
        };
        ImageName {
            repository,
            tag,
            digest,
        }
    }

    /// For an image of [`CLUSTER_REGISTRY`]: its path with the leading slash, such as `/shop/web`.
    /// To push, pull or run it takes the permission to deploy an app with that id.
    #[must_use]
    pub fn cluster_path(&self) -> Option<&'a str> {
        let (host, path) = self.repository.split_at(self.repository.find('/')?);
        host.eq_ignore_ascii_case(CLUSTER_REGISTRY).then_some(path)
    }
}

#[test]
fn a_name_is_split_into_its_parts() {
    for (text, repository, tag, digest) in [
        ("nginx", "nginx", None, None),
        ("nginx:1.27", "nginx", Some("1.27"), None),
        ("host:5000/a", "host:5000/a", None, None),
        (
            "host:5000/a:b@sha256:c",
            "host:5000/a",
            Some("b"),
            Some("sha256:c"),
        ),
    ] {
        let name = ImageName::of(text);
        assert_eq!(
            (name.repository, name.tag, name.digest),
            (repository, tag, digest)
        );
    }
    let path = |text| ImageName::of(text).cluster_path();
    assert_eq!(path("Tepui.Internal/shop/web:v7"), Some("/shop/web"));
    assert_eq!(path("tepui.internal:5000/shop/web"), None);
    assert_eq!(path("tepui.internal"), None);
}
