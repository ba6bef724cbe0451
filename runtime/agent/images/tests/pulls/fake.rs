//! The content of a fake registry, into which tests can inject errors.

pub use super::server::{End, Reply, Request, Server};

use std::collections::BTreeMap;
use tepui_images::Digest;

/// Images that a registry would serve. The repository is ignored.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The manifests, by tag or digest.
    manifests: BTreeMap<String, Vec<u8>>,
    pub blobs: BTreeMap<String, Vec<u8>>,
}

/// Builds an image layer with one file, `a`, that has this content.
pub fn layer(content: &[u8]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    archive.append_data(&mut header, "a", content).unwrap();
    archive.into_inner().unwrap()
}

impl Files {
    pub fn blob(&mut self, bytes: Vec<u8>) -> String {
        let digest = Digest::of(&bytes).to_string();
        self.blobs.insert(digest.clone(), bytes);
        digest
    }

    /// Adds an image whose layers have the file `a` with the given contents.
    pub fn image(&mut self, tag: &str, contents: &[&[u8]]) -> Digest {
        let layers: Vec<Vec<u8>> = contents.iter().map(|content| layer(content)).collect();
        let sizes: Vec<usize> = layers.iter().map(Vec::len).collect();
        let digests: Vec<String> = layers.into_iter().map(|layer| self.blob(layer)).collect();
        self.image_of(tag, &digests, &sizes)
    }

    /// Adds an image with the given, uncompressed layers.
    pub fn image_of(&mut self, tag: &str, layers: &[String], sizes: &[usize]) -> Digest {
        let config = format!(r#"{{"config":{{"Cmd":["/a"]}},"rootfs":{{"diff_ids":{layers:?}}}}}"#);
        let size = config.len();
        let config = self.blob(config.into_bytes());
        let entry =
            |(digest, size): (&String, &usize)| format!(r#"{{"digest":"{digest}","size":{size}}}"#);
        let layers: Vec<String> = layers.iter().zip(sizes).map(entry).collect();
        let manifest = format!(
            r#"{{"schemaVersion":2,"layers":[{}],"config":{{"digest":"{config}","size":{size},
                "mediaType":"application/vnd.oci.image.config.v1+json"}}}}"#,
            layers.join(",")
        );
        self.manifest(tag, manifest)
    }

    pub fn manifest(&mut self, tag: &str, text: impl Into<Vec<u8>>) -> Digest {
        let text = text.into();
        let digest = Digest::of(&text);
        self.manifests.insert(digest.to_string(), text.clone());
        self.manifests.insert(tag.to_owned(), text);
        digest
    }

    /// What a well-behaved registry answers.
    pub fn reply(&self, request: &Request) -> Reply {
        let mut parts = request.path.rsplit('/');
        let name = parts.next().unwrap();
        let kind = parts.next().unwrap_or_default();
        let files = match kind {
            "manifests" => &self.manifests,
            "blobs" => &self.blobs,
            _ => return Reply::ok(""),
        };
        let Some(bytes) = files.get(name) else {
            return Reply::status(404);
        };
        let start = request
            .header("range")
            .strip_prefix("bytes=")
            .and_then(|range| range.trim_end_matches('-').parse::<usize>().ok());
        let reply = match start {
            Some(start) => {
                let mut reply = Reply::ok(&bytes[start..]);
                reply.status = 206;
                let last = bytes.len() - 1;
                let all = bytes.len();
                reply.with("Content-Range", &format!("bytes {start}-{last}/{all}"))
            }
            None => Reply::ok(bytes.as_slice()),
        };
        reply.with("Docker-Content-Digest", &Digest::of(bytes).to_string())
    }
}
