//! Image names, such as `nginx`, `ghcr.io/owner/tool:1.2` or `127.0.0.1:5000/a@sha256:...`.

use crate::digest::Digest;
use crate::error::{Error, excerpt};
use std::fmt;
use std::str::FromStr;
use tepui_core::access::CLUSTER_REGISTRY;

const NAME_LENGTH_MAX: usize = 255;
const TAG_LENGTH_MAX: usize = 128;
const TEXT_LENGTH_MAX: usize = 1024;
/// The registry host for an image name that does not specify one.
const DOCKER_HUB: &str = "docker.io";

/// The full name of an image: registry, repository, and a tag or a digest.
///
/// Parsing follows Docker. The default registry is Docker Hub, where names of one part are in
/// `library/`. The default tag is `latest`. If there is a digest, the tag is ignored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reference {
    host: String,
    repository: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

impl Reference {
    /// Parses a name. If it has no host, it is in the registry `host`, by default Docker Hub.
    ///
    /// # Errors
    /// If the name or the host is invalid.
    pub fn with_default_host(text: &str, host: Option<&str>) -> Result<Reference, Error> {
        parse(text, host.unwrap_or(DOCKER_HUB)).map_err(|reason| Error::Name {
            name: excerpt(text),
            reason,
        })
    }

    /// Host and optional port as written, `docker.io` for Docker Hub.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The path in the registry, such as `library/nginx`.
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// The digest, if the name has one.
    pub fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// The name of the image with this digest in the same repository, without a tag.
    #[must_use]
    pub fn pinned(&self, digest: Digest) -> Reference {
        Reference {
            tag: None,
            digest: Some(digest),
            ..self.clone()
        }
    }

    /// Whether the image was pushed to the cluster, so that no registry has it.
    pub fn is_pushed(&self) -> bool {
        self.host == CLUSTER_REGISTRY
    }

    /// The names under which the store may have the image. A tag beside a digest has no effect.
    pub(crate) fn names(&self) -> Vec<String> {
        let pinned = self.digest.map(|digest| self.pinned(digest));
        let names = std::iter::once(self).chain(&pinned);
        names.map(Reference::to_string).collect()
    }

    /// The host that serves the registry, with an optional port.
    pub(crate) fn endpoint(&self) -> &str {
        match self.host.as_str() {
            DOCKER_HUB => "registry-1.docker.io",
            host => host,
        }
    }

    /// The last part of the manifest's path: the digest, else the tag.
    pub(crate) fn target(&self) -> String {
        match (&self.digest, &self.tag) {
            (Some(digest), _) => digest.to_string(),
            (None, Some(tag)) => tag.clone(),
            (None, None) => "latest".to_owned(),
        }
    }
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Reference, Error> {
        Reference::with_default_host(text, None)
    }
}

fn parse(text: &str, default_host: &str) -> Result<Reference, String> {
    if text.len() > TEXT_LENGTH_MAX {
        return Err(format!("it is longer than {TEXT_LENGTH_MAX} bytes"));
    }
    let (name, digest) = match text.split_once('@') {
        Some((name, digest)) => {
            let digest = digest
                .parse::<Digest>()
                .map_err(|error| error.to_string())?;
            (name, Some(digest))
        }
        None => (text, None),
    };
    let (host, path) = split_host(name).unwrap_or((default_host, name));
    let (path, tag) = match path.split_once(':') {
        Some((path, tag)) => (path, Some(tag)),
        None => (path, None),
    };
    check_host(host)?;
    check_path(path)?;
    if let Some(tag) = tag {
        check_tag(tag)?;
    }
    let host = match host {
        "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB.to_owned(),
        host => host.to_ascii_lowercase(),
    };
    let repository = if host == DOCKER_HUB && !path.contains('/') {
        format!("library/{path}")
    } else {
        path.to_owned()
    };
    let tag = match (tag, &digest) {
        (None, None) => Some("latest".to_owned()),
        (tag, _) => tag.map(ToOwned::to_owned),
    };
    Ok(Reference {
        host,
        repository,
        tag,
        digest,
    })
}

/// The part before the first slash is a host only if it has a dot or a port, or is `localhost`.
/// Otherwise it is the first part of a path, as in `owner/image`.
fn split_host(name: &str) -> Option<(&str, &str)> {
    let parts = name.split_once('/');
    parts.filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost")
}

fn check_host(host: &str) -> Result<(), String> {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => {
            let (address, port) = rest.split_once(']').ok_or("its host lacks a ']'")?;
            let address: Result<std::net::Ipv6Addr, _> = address.parse();
            address.map_err(|_| "its host is not an IPv6 address")?;
            match port.strip_prefix(':') {
                None if port.is_empty() => return Ok(()),
                None => return Err("its host has text after the ']'".to_owned()),
                port => ("v6", port),
            }
        }
        None => match host.split_once(':') {
            Some((name, port)) => (name, Some(port)),
            None => (host, None),
        },
    };
    let valid = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    if name.is_empty() || name.len() > NAME_LENGTH_MAX || !name.chars().all(valid) {
        return Err(format!("'{}' is not a host name", excerpt(name)));
    }
    match port.map(str::parse::<u16>) {
        None | Some(Ok(1..)) => Ok(()),
        _ => Err("the port of its host must be a number from 1 to 65535".to_owned()),
    }
}

fn check_path(path: &str) -> Result<(), String> {
    if path.len() > NAME_LENGTH_MAX {
        return Err(format!("it is longer than {NAME_LENGTH_MAX} characters"));
    }
    for part in path.split('/') {
        if part.is_empty() {
            return Err("it has an empty part".to_owned());
        }
        if part.contains(|c: char| c.is_ascii_uppercase()) {
            return Err("it has uppercase letters: write it in lowercase".to_owned());
        }
        let valid = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '.' | '_' | '-');
        if !part.chars().all(valid) {
            return Err("it may have only letters, digits, '.', '_', '-' and '/'".to_owned());
        }
        // Allowed separators: one dot, one or two underscores, or any number of hyphens.
        let separators = part.split(|c: char| c.is_ascii_alphanumeric());
        let allowed =
            |run: &str| matches!(run, "" | "." | "_" | "__") || run.trim_matches('-').is_empty();
        let edge = |c: char| !c.is_ascii_alphanumeric();
        if part.starts_with(edge) || part.ends_with(edge) || !separators.into_iter().all(allowed) {
            return Err(format!("'{part}' has a separator in a wrong place"));
        }
    }
    Ok(())
}

fn check_tag(tag: &str) -> Result<(), String> {
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    if tag.is_empty() || tag.len() > TAG_LENGTH_MAX || !tag.chars().all(valid) {
        return Err(format!(
            "its tag must be 1 to {TAG_LENGTH_MAX} letters, digits, '_', '.' and '-'"
        ));
    }
    if tag.starts_with(['.', '-']) {
        return Err("its tag must start with a letter, a digit or '_'".to_owned());
    }
    Ok(())
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.host, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        if let Some(digest) = &self.digest {
            write!(f, "@{digest}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
