//! Parses the documents that describe an image: index, manifest and configuration.

use crate::config::{Config, HealthCheck};
use crate::digest::Digest;
use crate::error::{Error, excerpt};
use crate::registry::DOCUMENT_MAX;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use tepui_oci::{Arch, Content, Descriptor, Layer, Manifest, Os};

/// The maximum number of layers in an image. overlayfs mounts at most 500, and the store may add
/// one of its own.
const LAYERS_MAX: usize = 499;
const PLATFORMS_MAX: usize = 10_000;
/// The most `VOLUME` paths of an image that are kept. They are used only for warnings.
const VOLUMES_MAX: usize = 32;

/// Parses an index, or the manifest of an image that an agent can run.
pub(crate) fn parse_manifest(text: &[u8]) -> Result<Content, Error> {
    let manifest = Manifest::parse(text)
        .map_err(|why| invalid(format!("its manifest: {}", excerpt(&why.to_string()))))?;
    match &manifest.content {
        Content::Index(manifests) if manifests.len() > PLATFORMS_MAX => {
            let why = format!("its index has more than {PLATFORMS_MAX} manifests");
            return Err(invalid(why));
        }
        Content::Index(_) => {}
        Content::Image { config, layers } => check_image(config, layers)?,
    }
    Ok(manifest.content)
}

/// Rejects the other algorithms that a manifest may name.
pub(crate) fn sha256(digest: &tepui_oci::Digest) -> Result<Digest, Error> {
    let parsed = digest.to_string().parse::<Digest>();
    parsed.map_err(|why| invalid(format!("its manifest: {why}")))
}

fn check_image(config: &Descriptor, layers: &[Layer]) -> Result<(), Error> {
    let types = [
        "vnd.oci.image.config.v1+json",
        "vnd.docker.container.image.v1+json",
    ];
    let kind: &str = config.media_type().as_ref();
    if !types.iter().any(|known| kind.ends_with(known)) {
        let kind = excerpt(kind);
        return Err(invalid(format!("it is not a container image but '{kind}'")));
    }
    if config.size() > DOCUMENT_MAX as u64 {
        return Err(invalid(format!(
            "its configuration has {} bytes",
            config.size()
        )));
    }
    // A registry does not check that it has such a layer, so the manifest could name a private one
    // that the agent has stored for another image.
    if layers
        .iter()
        .flat_map(|layer| &layer.urls)
        .any(|urls| !urls.is_empty())
    {
        return Err(invalid(
            "it has a foreign layer, as only Windows images have",
        ));
    }
    match layers.len() {
        0 => Err(invalid("it has no layers, so there is nothing to run")),
        1..=LAYERS_MAX => Ok(()),
        count => Err(invalid(format!(
            "it has {count} layers, more than {LAYERS_MAX}"
        ))),
    }
}

/// Selects the image for Linux on `architecture`. Prefers the variant that runs on all processors
/// of the architecture.
pub(crate) fn choose<'a>(
    manifests: &'a [Descriptor],
    architecture: &str,
) -> Result<&'a Descriptor, Error> {
    let rank = |manifest: &Descriptor| {
        let platform = manifest.platform().as_ref()?;
        if *platform.os() != Os::Linux || *platform.architecture() != Arch::from(architecture) {
            return None;
        }
        match platform.variant().as_deref().unwrap_or_default() {
            "" | "v1" => Some(0),
            "v8" if architecture == "arm64" => Some(0),
            _ => Some(1),
        }
    };
    let fitting = manifests
        .iter()
        .filter_map(|manifest| Some((rank(manifest)?, manifest)));
    if let Some((_, manifest)) = fitting.min_by_key(|(rank, _)| *rank) {
        return Ok(manifest);
    }
    // Accept a single manifest that names no platform. Its platform is checked later, from the
    // image's configuration.
    if let [only] = manifests
        && only.platform().is_none()
    {
        return Ok(only);
    }
    let offered = manifests
        .iter()
        .filter_map(|manifest| manifest.platform().as_ref())
        .filter(|platform| *platform.os() != Os::from("unknown"));
    let names: BTreeSet<String> = offered
        .map(|platform| format!("{}/{}", platform.os(), platform.architecture()))
        .collect();
    let names: Vec<String> = names.into_iter().collect();
    let names = excerpt(&names.join(", "));
    Err(Error::Platform(format!(
        "it is not built for linux/{architecture}, only for: {names}"
    )))
}

/// Parses a configuration. Also returns the digests of the unpacked layers, lowest first.
pub(crate) fn parse_config(
    text: &[u8],
    layers: usize,
    architecture: &str,
) -> Result<(Config, Vec<Digest>), Error> {
    // `oci_spec`'s `ImageConfiguration` has no `Healthcheck`, and lists volumes in a random order.
    // It also rejects images that run, such as those without `rootfs.type` or a platform.
    #[derive(Deserialize)]
    struct Document {
        #[serde(default)]
        os: String,
        #[serde(default)]
        architecture: String,
        #[serde(default)]
        config: Option<Settings>,
        rootfs: RootFs,
    }
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Settings {
        entrypoint: Option<Vec<String>>,
        cmd: Option<Vec<String>>,
        env: Option<Vec<String>>,
        working_dir: Option<String>,
        user: Option<String>,
        stop_signal: Option<String>,
        // These two are read loosely, so that an odd value cannot make an image unusable.
        volumes: Value,
        healthcheck: Value,
    }
    #[derive(Deserialize)]
    struct RootFs {
        diff_ids: Vec<Digest>,
    }
    let document: Result<Document, _> = serde_json::from_slice(text);
    let document = document.map_err(|error| invalid(format!("its configuration: {error}")))?;
    let other = |given: &str, own: &str| !given.is_empty() && given != own;
    if other(&document.os, "linux") || other(&document.architecture, architecture) {
        let os = excerpt(&document.os);
        let built_for = excerpt(&document.architecture);
        return Err(Error::Platform(format!(
            "it is built for {os}/{built_for}, not for linux/{architecture}"
        )));
    }
    let diff_ids = document.rootfs.diff_ids;
    if diff_ids.len() != layers {
        let listed = diff_ids.len();
        return Err(invalid(format!(
            "its configuration lists {listed} layers, not {layers}"
        )));
    }
    let settings = document.config.unwrap_or_default();
    let set = |text: Option<String>| text.filter(|text| !text.is_empty());
    let config = Config {
        entrypoint: settings.entrypoint.unwrap_or_default(),
        cmd: settings.cmd.unwrap_or_default(),
        env: variables(settings.env.unwrap_or_default()),
        working_dir: set(settings.working_dir),
        user: set(settings.user),
        stop_signal: set(settings.stop_signal),
        volumes: volumes(&settings.volumes),
        health_check: health_check(&settings.healthcheck),
        is_complete: true,
    };
    Ok((config, diff_ids))
}

fn volumes(given: &Value) -> Vec<String> {
    let paths = given
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys);
    paths.take(VOLUMES_MAX).cloned().collect()
}

/// Reads Docker's `Healthcheck`. `None` if the image has none, or switches it off with `NONE`.
fn health_check(given: &Value) -> Option<HealthCheck> {
    let words = given["Test"].as_array()?.iter().map(Value::as_str);
    let words: Vec<&str> = words.collect::<Option<_>>()?;
    let arguments = match words[..] {
        ["CMD-SHELL", line] => vec!["/bin/sh", "-c", line],
        ["CMD", _, ..] => words[1..].to_vec(),
        _ => return None,
    };
    let millis = |key: &str| given[key].as_u64().unwrap_or(0) / 1_000_000;
    Some(HealthCheck {
        arguments: arguments.into_iter().map(String::from).collect(),
        interval_ms: millis("Interval"),
        timeout_ms: millis("Timeout"),
        start_period_ms: millis("StartPeriod"),
    })
}

/// Removes invalid variables, and all but the last value of each name.
fn variables(all: Vec<String>) -> Vec<String> {
    let mut names = BTreeSet::new();
    let mut kept: Vec<String> = Vec::new();
    for variable in all.into_iter().rev() {
        let name = variable.split_once('=').map(|(name, _)| name.to_owned());
        if let Some(name) = name
            && !name.is_empty()
            && !variable.contains('\0')
            && names.insert(name)
        {
            kept.push(variable);
        }
    }
    kept.reverse();
    kept
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::Invalid(reason.into())
}

#[cfg(test)]
mod tests;
