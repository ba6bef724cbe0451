//! Resolves an image name to its configuration and layers.

use crate::config::Config;
use crate::digest::Digest;
use crate::error::Error;
use crate::manifest::{Descriptor, Manifest, choose, host_architecture, parse_config};
use crate::options::Limits;
use crate::reference::Reference;
use crate::registry::Client;
use crate::store::without_repetition;

/// The maximum number of indexes and manifests to fetch for one image. An index may list further
/// indexes.
const DOCUMENTS_MAX: usize = 4;

/// A layer as the manifest and the configuration describe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layer {
    /// The digest of the compressed blob.
    pub(super) blob: Digest,
    /// The size of the blob in bytes.
    pub(super) size: u64,
    /// The digest of the uncompressed archive.
    pub(super) diff_id: Digest,
}

/// An image in a registry.
pub(super) struct Resolved {
    pub(super) digest: Digest,
    pub(super) config: Config,
    /// The image's layers, lowest first, without duplicates.
    pub(super) layers: Vec<Layer>,
}

pub(super) async fn resolve(
    client: &Client,
    reference: &Reference,
    limits: &Limits,
) -> Result<Resolved, Error> {
    let mut expected = reference.digest();
    let mut target = reference.target();
    let mut first = None;
    for _ in 0..DOCUMENTS_MAX {
        let text = client.manifest(&target).await?;
        let digest = check("manifest", &text, expected)?;
        let named = *first.get_or_insert(digest);
        match Manifest::parse(&text)? {
            Manifest::Index(manifests) => {
                let chosen = choose(&manifests, host_architecture())?.digest;
                expected = Some(chosen);
                target = chosen.to_string();
            }
            Manifest::Image { config, layers } => {
                let (config, diff_ids) = configuration(client, &config, layers.len()).await?;
                return Ok(Resolved {
                    digest: named,
                    config,
                    layers: pair(layers, diff_ids, limits)?,
                });
            }
        }
    }
    Err(Error::Invalid(
        "its indexes are nested too deeply".to_owned(),
    ))
}

async fn configuration(
    client: &Client,
    config: &Descriptor,
    layers: usize,
) -> Result<(Config, Vec<Digest>), Error> {
    let size = usize::try_from(config.size).unwrap_or(usize::MAX);
    let text = client.small_blob(&config.digest, size).await?;
    check("configuration", &text, Some(config.digest))?;
    parse_config(&text, layers, host_architecture())
}

fn pair(
    layers: Vec<Descriptor>,
    diff_ids: Vec<Digest>,
    limits: &Limits,
) -> Result<Vec<Layer>, Error> {
    let layers = layers
        .into_iter()
        .zip(diff_ids)
        .map(|(layer, diff_id)| Layer {
            blob: layer.digest,
            size: layer.size,
            diff_id,
        });
    let layers = without_repetition(layers.collect(), |layer: &Layer| layer.diff_id);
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

fn check(what: &str, text: &[u8], expected: Option<Digest>) -> Result<Digest, Error> {
    let digest = Digest::of(text);
    match expected {
        Some(expected) if expected != digest => Err(Error::Invalid(format!(
            "the registry sent a {what} with the digest {digest} for {expected}"
        ))),
        _ => Ok(digest),
    }
}
