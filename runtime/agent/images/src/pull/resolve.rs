//! Resolves an image name to its configuration and layers.

use super::sources::{Document, Sources, check};
use crate::config::Config;
use crate::digest::Digest;
use crate::error::Error;
use crate::manifest::{choose, parse_config, parse_manifest, sha256};
use crate::options::Limits;
use crate::store::without_repetition;
use tepui_oci::{Arch, Content, Layer};

/// The maximum number of indexes and manifests to fetch for one image. An index may list further
/// indexes.
const DOCUMENTS_MAX: usize = 4;

/// A blob of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Blob {
    pub(crate) digest: Digest,
    /// The size of the blob in bytes.
    pub(crate) size: u64,
    /// For a layer that is to be unpacked: the digest of the uncompressed archive.
    pub(super) diff_id: Option<Digest>,
}

impl Blob {
    /// A blob that is not to be unpacked.
    pub(super) fn packed(digest: Digest, size: u64) -> Blob {
        Blob {
            digest,
            size,
            diff_id: None,
        }
    }
}

/// An image for this host's platform.
pub(crate) struct Resolved {
    pub(crate) digest: Digest,
    pub(crate) config: Config,
    /// The indexes, the manifest and the configuration.
    pub(crate) documents: Vec<Blob>,
    /// The image's layers, lowest first, without duplicates.
    pub(crate) layers: Vec<Blob>,
}

impl Resolved {
    pub(super) fn diff_ids(&self) -> Vec<Digest> {
        self.layers.iter().filter_map(|one| one.diff_id).collect()
    }
}

pub(crate) async fn resolve(sources: &Sources) -> Result<Resolved, Error> {
    let mut text = named(sources).await?;
    let architecture = Arch::default().to_string();
    let mut documents = Vec::new();
    loop {
        documents.push(Blob::packed(Digest::of(&text), text.len() as u64));
        match parse_manifest(&text)? {
            Content::Index(_) if documents.len() == DOCUMENTS_MAX => {
                let reason = String::from("its indexes are nested too deeply");
                return Err(Error::Invalid(reason));
            }
            Content::Index(manifests) => {
                let chosen = sha256(choose(&manifests, &architecture)?.digest())?;
                text = sources.document(chosen, Document::Manifest).await?;
            }
            Content::Image { config, layers } => {
                let digest = sha256(config.digest())?;
                let bytes = usize::try_from(config.size()).unwrap_or(usize::MAX);
                let kind = Document::Configuration { bytes };
                let text = sources.document(digest, kind).await?;
                documents.push(Blob::packed(digest, text.len() as u64));
                let (config, diff_ids) = parse_config(&text, layers.len(), &architecture)?;
                return Ok(Resolved {
                    digest: documents[0].digest,
                    config,
                    documents,
                    layers: pair(layers, diff_ids, &sources.agent.options.limits)?,
                });
            }
        }
    }
}

/// The manifest or the index that the image's name means.
async fn named(sources: &Sources) -> Result<Vec<u8>, Error> {
    let expected = sources.reference.digest();
    if let (true, Some(digest)) = (sources.is_permitted, expected) {
        return sources.document(digest, Document::Manifest).await;
    }
    let client = sources.origin().await?;
    let target = sources.reference.target();
    // This request does not count towards a registry's pull limits.
    if sources.keeps_blobs
        && let Some(digest) = client.current_digest(&target).await?
        && expected.is_none_or(|expected| expected == digest)
        && let Some(text) = sources.stored(digest).await
    {
        return Ok(text);
    }
    let text = client.manifest(&target).await?;
    if let Some(expected) = expected {
        check("manifest", &text, expected)?;
    }
    sources.keep(text).await
}

fn pair(layers: Vec<Layer>, diff_ids: Vec<Digest>, limits: &Limits) -> Result<Vec<Blob>, Error> {
    let pairs = Vec::from_iter(layers.into_iter().zip(diff_ids));
    let pairs = without_repetition(pairs, |(_, diff_id)| *diff_id);
    let mut layers = Vec::new();
    for (layer, diff_id) in pairs {
        layers.push(Blob {
            digest: sha256(&layer.digest)?,
            size: layer.size,
            diff_id: Some(diff_id),
        });
    }
    let size = layers
        .iter()
        .fold(0, |sum: u64, layer| sum.saturating_add(layer.size));
    let max = limits.download_bytes;
    if size > max {
        let reason = format!("it has {size} compressed bytes, and this agent allows {max}");
        return Err(Error::Invalid(reason));
    }
    Ok(layers)
}
