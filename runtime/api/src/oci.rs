//! The names, manifests and errors of the OCI distribution API, which masters serve at [`ROOT`]
//! and `tepui images push` calls.

use crate::query::start;
use crate::schedulers::images::{Blob, REFERENCES_MAX, Reference};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use tepui_core::access::{CLUSTER_REGISTRY, ImageName};
use tepui_oci::{Content, Digest};
use tepui_security::bytes::{digest, hex};

/// The path of the API, without the slash at its end, which the server removes.
pub const ROOT: &str = "/v2";

/// The maximum size of a manifest. The specification expects registries to accept this much.
pub const MANIFEST_BYTES_MAX: usize = 4 << 20;

/// The media type of an OCI manifest.
pub const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The media type of an OCI index.
pub const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const DOCKER_MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const DOCKER_INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";

/// Clients limit a name to 255 bytes, including its host.
const REPOSITORY_BYTES_MAX: usize = 240;
const TAG_BYTES_MAX: usize = 128;

/// How much of invalid input an error quotes.
const QUOTED_MAX: usize = 200;

/// Input that the specification, or one of Tepui's limits, does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invalid {
    Repository(String),
    Tag(String),
    Digest(String),
    /// Holds the cause.
    Manifest(String),
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, kind, rule) = match self {
            Invalid::Repository(text) => (
                text,
                "name",
                "an app's id in lowercase, without a host, as in shop/web",
            ),
            Invalid::Tag(text) => (
                text,
                "tag",
                "up to 128 letters, digits, '_', '.' and '-', and start with neither '.' nor '-'",
            ),
            Invalid::Digest(text) => (
                text,
                "digest",
                "sha256: and 64 lowercase hexadecimal digits",
            ),
            Invalid::Manifest(why) => {
                return write!(f, "Invalid manifest: {}.", start(why, QUOTED_MAX));
            }
        };
        let text = start(text, QUOTED_MAX);
        write!(f, "Invalid {kind} {text:?} for an image. Use {rule}.")
    }
}

impl std::error::Error for Invalid {}

/// Checks a name such as `shop/web` against the specification's grammar.
pub fn check_repository(text: &str) -> Result<(), Invalid> {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |gap: &str| [".", "_", "__"].contains(&gap) || gap.bytes().all(|c| c == b'-');
    let is_part = |part: &str| {
        part.starts_with(is_letter)
            && part.ends_with(is_letter)
            && part.split(is_letter).all(is_separator)
    };
    if text.len() <= REPOSITORY_BYTES_MAX && text.split('/').all(is_part) {
        Ok(())
    } else {
        Err(Invalid::Repository(text.into()))
    }
}

/// Accepts only SHA-256, which is the one algorithm that agents verify.
pub fn check_digest(text: &str) -> Result<(), Invalid> {
    let is_digit = |c: u8| matches!(c, b'0'..=b'9' | b'a'..=b'f');
    match text.strip_prefix("sha256:") {
        Some(digits) if digits.len() == 64 && digits.bytes().all(is_digit) => Ok(()),
        _ => Err(Invalid::Digest(text.into())),
    }
}

/// Reads a tag or a digest.
pub fn reference(text: &str) -> Result<Reference, Invalid> {
    if text.contains(':') {
        check_digest(text)?;
        return Ok(Reference::Digest(text.into()));
    }
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let is_tag = text.starts_with(is_word) && text.chars().all(|c| is_word(c) || ".-".contains(c));
    if is_tag && text.len() <= TAG_BYTES_MAX {
        Ok(Reference::Tag(text.into()))
    } else {
        Err(Invalid::Tag(text.into()))
    }
}

/// The digest and the size of `bytes`.
#[must_use]
pub fn blob_of(bytes: &[u8]) -> Blob {
    Blob {
        digest: format!("sha256:{}", hex(&digest(bytes))),
        bytes: bytes.len() as u64,
    }
}

/// The name of an image that is pushed to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PushedName {
    /// Such as `shop/web`.
    pub repository: String,
    pub reference: Option<Reference>,
}

impl PushedName {
    /// Reads a name as users write it: with or without `tepui.internal/`, or as an app's id.
    pub fn parse(text: &str) -> Result<PushedName, Invalid> {
        let name = ImageName::of(text);
        let path = name.cluster_path().unwrap_or(name.repository);
        // Every client takes a first part with a dot for a host. An id's slash says that it is not.
        let has_host = matches!(path.split_once('/'), Some((first, _)) if first.contains('.'));
        if has_host || path.eq_ignore_ascii_case(CLUSTER_REGISTRY) {
            return Err(Invalid::Repository(text.into()));
        }
        let repository = path.strip_prefix('/').unwrap_or(path);
        check_repository(repository)?;
        if let Some(digest) = name.digest {
            check_digest(digest)?;
        }
        Ok(PushedName {
            repository: repository.into(),
            reference: name.digest.or(name.tag).map(reference).transpose()?,
        })
    }
}

/// What a manifest or an index refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub media_type: &'static str,
    /// The configuration and the layers, each once.
    pub blobs: Vec<Blob>,
    /// The manifests of an index, each once.
    pub children: Vec<Blob>,
}

impl Manifest {
    /// Reads OCI's and Docker's manifests and indexes.
    pub fn parse(bytes: &[u8]) -> Result<Manifest, Invalid> {
        let parsed = tepui_oci::Manifest::parse(bytes);
        let parsed = parsed.map_err(|why| Invalid::Manifest(why.to_string()))?;
        let mut blobs = Vec::new();
        let mut children = Vec::new();
        let known = match &parsed.content {
            Content::Image { config, layers } => {
                let layers = layers.iter().map(|layer| (&layer.digest, layer.size));
                blobs = distinct(layers.chain([(config.digest(), config.size())]))?;
                [MANIFEST, DOCKER_MANIFEST]
            }
            Content::Index(manifests) => {
                children = distinct(manifests.iter().map(|one| (one.digest(), one.size())))?;
                [INDEX, DOCKER_INDEX]
            }
        };
        let stated: &str = match &parsed.media_type {
            Some(stated) => stated.as_ref(),
            // Only OCI's formats may omit their type.
            None => known[0],
        };
        let Some(media_type) = known.into_iter().find(|one| *one == stated) else {
            let why = format!("its content does not match the type {stated:?}");
            return Err(Invalid::Manifest(why));
        };
        Ok(Manifest {
            media_type,
            blobs,
            children,
        })
    }
}

fn distinct<'a>(named: impl Iterator<Item = (&'a Digest, u64)>) -> Result<Vec<Blob>, Invalid> {
    let mut blobs = BTreeSet::new();
    for (digest, bytes) in named {
        let digest = digest.to_string();
        if check_digest(&digest).is_err() {
            let why = format!("it names {digest:?}, which is not a SHA-256 digest");
            return Err(Invalid::Manifest(why));
        }
        blobs.insert(Blob { digest, bytes });
        if blobs.len() > REFERENCES_MAX {
            let why = format!("it names more than {REFERENCES_MAX} layers or manifests");
            return Err(Invalid::Manifest(why));
        }
    }
    Ok(Vec::from_iter(blobs))
}

/// The specification's error codes, as far as masters use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Code {
    BlobUnknown,
    BlobUploadInvalid,
    BlobUploadUnknown,
    DigestInvalid,
    ManifestBlobUnknown,
    ManifestInvalid,
    ManifestUnknown,
    NameInvalid,
    NameUnknown,
    SizeInvalid,
    Unauthorized,
    Denied,
    Unsupported,
    #[serde(rename = "TOOMANYREQUESTS")]
    TooManyRequests,
    /// Docker's code for a status of 500 or more, for which the specification has none.
    Unavailable,
}

/// The body of an error response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Errors {
    pub errors: Vec<Error>,
}

/// One of [`Errors`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Error {
    pub code: Code,
    pub message: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn names_follow_the_grammar() {
        for good in ["a", "shop/web-1", "a.b/c__d/e---f"] {
            assert_eq!(check_repository(good), Ok(()));
        }
        for bad in [
            "", "Shop", "a//b", "a/", "../a", "a..b", "a___b", "a.-b", "-a", "a%2Fb", "é",
        ] {
            assert!(check_repository(bad).is_err(), "{bad}");
        }
        for bad in ["", ".a", "a/b", "sha512:00", "sha256:00", &"a".repeat(129)] {
            assert!(reference(bad).is_err(), "{bad}");
        }
        for text in ["shop/web:v7", "/shop/web:v7", "tepui.internal/shop/web:v7"] {
            let name = PushedName::parse(text).unwrap();
            let whole = name.reference.unwrap().name_in(&name.repository);
            assert_eq!(whole, "tepui.internal/shop/web:v7");
        }
        for bad in ["ghcr.io/shop/web", "localhost:5000/web", "web@v7", "web:"] {
            assert!(PushedName::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_manifest_is_an_image_or_an_index() {
        let parse = |mut document: Value| {
            document["schemaVersion"] = json!(2);
            Manifest::parse(document.to_string().as_bytes())
        };
        let with = |digest: &str| json!({ "mediaType": MANIFEST, "digest": digest, "size": 8 });
        let named = |index: usize| with(&blob_of(&index.to_be_bytes()).digest);
        let image = parse(json!({ "config": named(0), "layers": [named(1), named(1)] })).unwrap();
        assert_eq!((image.media_type, image.blobs.len()), (MANIFEST, 2));
        let index = parse(json!({ "mediaType": DOCKER_INDEX, "manifests": [named(0)] })).unwrap();
        assert_eq!((index.media_type, index.children.len()), (DOCKER_INDEX, 1));
        for bad in [
            json!({}),
            json!({ "config": named(0), "manifests": [] }),
            json!({ "mediaType": "text/html", "config": named(0) }),
            json!({ "mediaType": INDEX, "config": named(0) }),
            json!({ "config": with("sha256:../x") }),
            json!({ "config": with("md5:00") }),
            json!({ "manifests": Vec::from_iter((0..=REFERENCES_MAX).map(named)) }),
        ] {
            assert!(parse(bad.clone()).is_err(), "{bad}");
        }
        assert!(Manifest::parse(br#"{"schemaVersion":1}"#).is_err());
    }
}
