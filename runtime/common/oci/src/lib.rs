//! Reads OCI's and Docker's manifests and indexes into the types of `oci-spec`. Each caller adds
//! its own limits, because a master stores more than an agent can run.

pub use oci_spec::image::{ANNOTATION_REF_NAME, Arch, Descriptor, Digest, MediaType, Os};

use oci_spec::image::SCHEMA_VERSION;
use serde::Deserialize;

/// Why a document is not a manifest or an index.
#[derive(Debug, thiserror::Error)]
pub enum Invalid {
    /// The message may quote any amount of the document.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// Holds the document's `schemaVersion`.
    #[error("it has the format 'schema {0}', not 'schema 2': push it again with a newer client")]
    Schema(u32),
    /// It has the fields of neither, or of both.
    #[error("it is neither an image nor an index: it must have either `config` or `manifests`")]
    Kind,
}

/// A manifest or an index.
#[derive(Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The type that the document states. It may not match the content.
    pub media_type: Option<MediaType>,
    /// What the document refers to.
    pub content: Content,
}

/// See [`Manifest`].
#[derive(Debug, PartialEq, Eq)]
pub enum Content {
    /// The manifests for several platforms.
    Index(Vec<Descriptor>),
    /// One image, or another artifact.
    Image {
        /// Its configuration.
        config: Box<Descriptor>,
        /// Its layers, lowest first.
        layers: Vec<Layer>,
    },
}

/// Replaces [`Descriptor`], which requires a `mediaType`. Registries have images from older
/// releases of Buildah whose layers lack one, and agents detect the compression themselves.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Layer {
    /// The digest of the blob.
    pub digest: Digest,
    /// The size of the blob in bytes.
    pub size: u64,
    /// Where a foreign layer can be downloaded.
    pub urls: Option<Vec<String>>,
}

/// Replaces `ImageManifest` and `ImageIndex`. Each of those ignores the other's fields, and the
/// first rejects the `null` that Go writes for an image without layers.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema_version: u32,
    media_type: Option<MediaType>,
    config: Option<Box<Descriptor>>,
    layers: Option<Vec<Layer>>,
    manifests: Option<Vec<Descriptor>>,
}

impl Manifest {
    /// Reads a document, whose size the caller has limited.
    ///
    /// # Errors
    /// If it is not exactly one of a manifest and an index, in schema 2.
    pub fn parse(bytes: &[u8]) -> Result<Manifest, Invalid> {
        let document: Document = serde_json::from_slice(bytes)?;
        if document.schema_version != SCHEMA_VERSION {
            return Err(Invalid::Schema(document.schema_version));
        }
        let content = match (document.config, document.layers, document.manifests) {
            (Some(config), layers, None) => Content::Image {
                config,
                layers: layers.unwrap_or_default(),
            },
            (None, None, Some(manifests)) => Content::Index(manifests),
            // If it is both, clients could disagree about which image it describes.
            _ => return Err(Invalid::Kind),
        };
        Ok(Manifest {
            media_type: document.media_type,
            content,
        })
    }
}

#[test]
fn what_real_tools_omit_is_accepted() {
    use serde_json::{Value, json};
    let digest = format!("sha256:{}", "0".repeat(64));
    let count = |layers: Value| {
        let config = json!({ "mediaType": "a/b", "digest": digest, "size": 2, "urls": null });
        let document = json!({ "schemaVersion": 2, "config": config, "layers": layers });
        let manifest = Manifest::parse(document.to_string().as_bytes()).unwrap();
        match manifest.content {
            Content::Image { layers, .. } => layers.len(),
            Content::Index(_) => panic!("not an image"),
        }
    };
    assert_eq!(count(Value::Null), 0);
    assert_eq!(count(json!([{ "digest": digest, "size": 1 }])), 1);
}
