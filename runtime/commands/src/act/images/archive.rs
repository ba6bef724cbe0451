//! Finds an image in the output of `docker save` or in an OCI archive, without reading its layers.
//!
//! Layers are sent as the archive has them. So their digests are already known, and are the same on
//! each run. The agent that receives a layer verifies it.

#[cfg(test)]
mod tests;

use flate2::read::MultiGzDecoder;
use ring::digest::{Context, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use tepui_api::oci::{self, MANIFEST_BYTES_MAX, Manifest};
use tepui_api::schedulers::images::Blob;
use tepui_oci::{ANNOTATION_REF_NAME, Descriptor};

const FILES_MAX: usize = 100_000;

/// The maximum number of manifests and indexes of one image.
const MANIFESTS_MAX: usize = 256;

const BUFFER_BYTES: usize = 256 << 10;

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// The annotations of an index that hold an image's name.
const NAME_KEYS: [&str; 2] = ["io.containerd.image.name", ANNOTATION_REF_NAME];

/// Why an archive cannot be pushed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("it is cut off in {0}. Save the image again, and check the free space on that disk")]
    Cut(String),
    #[error("it is no tar archive, or is damaged ({0}). Use the output of `docker save`")]
    NoArchive(String),
    #[error(
        "it has neither index.json nor manifest.json, so it is cut off or is no image. Use the \
         output of `docker save`, not that of `docker export`"
    )]
    NoImage,
    #[error("it lacks {0}. Save the image again")]
    Missing(String),
    #[error("its {0} is invalid: {1}")]
    Invalid(String, String),
    #[error("choose one of its images with --from: {}", .0.join(", "))]
    Choice(Vec<String>),
}

fn invalid(name: &str, why: impl std::fmt::Display) -> ArchiveError {
    ArchiveError::Invalid(name.into(), why.to_string())
}

/// Opens an archive. One that is compressed, or comes from a pipe, is copied to a temporary file.
pub fn open(path: &Path) -> io::Result<File> {
    if path == "-" && io::stdin().is_terminal() {
        return Err(io::Error::other(
            "pipe the output of `docker save` into this command",
        ));
    }
    let file = match path == "-" {
        true => File::from(std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned()?),
        false => File::open(path)?,
    };
    let is_file = file.metadata()?.is_file();
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, file);
    let is_compressed = reader.fill_buf()?.starts_with(GZIP);
    if is_file && !is_compressed {
        return Ok(reader.into_inner());
    }
    let mut copy = tempfile::tempfile()?;
    let copied = match is_compressed {
        true => io::copy(&mut MultiGzDecoder::new(reader), &mut copy),
        false => io::copy(&mut reader, &mut copy),
    };
    match copied {
        Ok(_) => Ok(copy),
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Err(io::Error::other(
            "the directory for temporary files is full. Set TMPDIR to another one",
        )),
        Err(error) => Err(error),
    }
}

/// The bytes of one file of an archive.
#[derive(Clone, Debug)]
pub struct Part {
    file: Arc<File>,
    offset: u64,
    pub bytes: u64,
}

impl Part {
    /// The media type's suffix for the part's compression, or an empty text.
    pub fn compression(&self) -> io::Result<&'static str> {
        let mut start = Vec::new();
        self.clone().take(4).read_to_end(&mut start)?;
        Ok(match start {
            _ if start.starts_with(GZIP) => "+gzip",
            _ if start.starts_with(ZSTD) => "+zstd",
            _ => "",
        })
    }

    fn digest(&self) -> io::Result<String> {
        let mut sum = Context::new(&SHA256);
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, self.clone());
        while !reader.fill_buf()?.is_empty() {
            sum.update(reader.buffer());
            reader.consume(reader.buffer().len());
        }
        let digits = tepui_security::bytes::hex(sum.finish().as_ref());
        Ok(format!("sha256:{digits}"))
    }
}

impl Read for Part {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.bytes.min(buffer.len() as u64) as usize;
        self.file
            .read_exact_at(&mut buffer[..wanted], self.offset)?;
        self.offset += wanted as u64;
        self.bytes -= wanted as u64;
        Ok(wanted)
    }
}

/// A manifest or an index.
#[derive(Debug)]
pub struct Document {
    pub media_type: &'static str,
    pub bytes: Vec<u8>,
}

/// All that a push sends.
#[derive(Debug, Default)]
pub struct LocalImage {
    /// The configurations and layers, by their digests.
    pub blobs: BTreeMap<String, Part>,
    /// Each comes after those that it names, so the last one is the image's own.
    pub documents: Vec<Document>,
}

/// The table of an archive's files.
pub struct Archive {
    files: BTreeMap<PathBuf, Part>,
    /// Docker stores a repeated layer as a link.
    links: BTreeMap<PathBuf, PathBuf>,
}

/// An archive's `index.json`. Docker may write `null`, which `oci_spec`'s `ImageIndex` rejects.
#[derive(Deserialize)]
struct Listing {
    manifests: Option<Vec<Descriptor>>,
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
}

impl Archive {
    /// Reads the image with the name `wanted`, or else the only one.
    pub fn read(file: File, wanted: Option<&str>) -> Result<LocalImage, ArchiveError> {
        let archive = Archive::list(&Arc::new(file))?;
        let mut listed = Vec::new();
        if archive.part("index.json").is_ok() {
            let index: Listing = archive.json("index.json")?;
            listed = index.manifests.unwrap_or_default();
        }
        // Docker's index is empty if the image was saved by its id.
        if listed.is_empty() {
            return archive.of_docker(wanted);
        }
        let mut names = BTreeMap::<&str, Vec<String>>::new();
        for entry in &listed {
            let annotation = |key: &str| entry.annotations().as_ref()?.get(key).cloned();
            let own = NAME_KEYS.into_iter().find_map(annotation);
            let digest: &str = entry.digest().as_ref();
            names
                .entry(digest)
                .or_default()
                .push(own.unwrap_or_else(|| digest.into()));
        }
        let digest = choose(Vec::from_iter(names), wanted)?;
        let mut image = LocalImage::default();
        archive.add(digest, &mut image, &mut 0)?;
        Ok(image)
    }

    fn list(file: &Arc<File>) -> Result<Archive, ArchiveError> {
        let length = file.metadata()?.len();
        let mut archive = Archive {
            files: BTreeMap::new(),
            links: BTreeMap::new(),
        };
        let mut reader: &File = file;
        reader.rewind()?;
        let mut tar = tar::Archive::new(reader);
        let damaged =
            |error: io::Error| ArchiveError::NoArchive(tepui_http::excerpt(&error.to_string()));
        for (index, entry) in tar.entries_with_seek()?.enumerate() {
            if index == FILES_MAX {
                return Err(invalid(
                    "list of files",
                    format!("it has over {FILES_MAX} entries"),
                ));
            }
            let entry = entry.map_err(damaged)?;
            let path = normal(&entry.path()?);
            let part = Part {
                file: Arc::clone(file),
                offset: entry.raw_file_position(),
                bytes: entry.size(),
            };
            if part.offset.saturating_add(part.bytes) > length {
                return Err(ArchiveError::Cut(path.display().to_string()));
            }
            let kind = entry.header().entry_type();
            if let Some(target) = entry.link_name()? {
                let directory = match kind.is_symlink() {
                    true => path.parent().unwrap_or(&path),
                    false => Path::new(""),
                };
                let target = normal(&directory.join(target));
                archive.links.insert(path, target);
            } else if kind.is_file() {
                archive.files.insert(path, part);
            }
        }
        Ok(archive)
    }

    fn part(&self, name: &str) -> Result<Part, ArchiveError> {
        let path = normal(Path::new(name));
        let part = self.files.get(self.links.get(&path).unwrap_or(&path));
        part.cloned()
            .ok_or_else(|| ArchiveError::Missing(name.into()))
    }

    fn document(&self, name: &str) -> Result<Vec<u8>, ArchiveError> {
        let mut part = self.part(name)?;
        if part.bytes > MANIFEST_BYTES_MAX as u64 {
            return Err(invalid(
                name,
                format!("it has over {MANIFEST_BYTES_MAX} bytes"),
            ));
        }
        let mut bytes = Vec::new();
        part.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<T, ArchiveError> {
        serde_json::from_slice(&self.document(name)?).map_err(|why| invalid(name, why))
    }

    /// Adds the manifest or index with this digest, and all that it names.
    fn add(
        &self,
        digest: &str,
        image: &mut LocalImage,
        visited: &mut usize,
    ) -> Result<(), ArchiveError> {
        let name = blob_path(digest);
        *visited += 1;
        if *visited > MANIFESTS_MAX {
            return Err(invalid(
                "index",
                format!("it has over {MANIFESTS_MAX} manifests"),
            ));
        }
        let mut bytes = self.document(&name)?;
        if oci::blob_of(&bytes).digest != digest {
            return Err(invalid(&name, "its content has another digest"));
        }
        let manifest = Manifest::parse(&bytes).map_err(|why| invalid(&name, why))?;
        let mut parts = Vec::new();
        for Blob { digest, bytes } in manifest.blobs {
            let name = blob_path(&digest);
            let part = self.part(&name)?;
            if part.bytes != bytes {
                return Err(invalid(
                    &name,
                    format!("it has {} bytes, not {bytes}", part.bytes),
                ));
            }
            parts.push((digest, part));
        }
        image.blobs.extend(parts);
        // Docker saves the whole index of a pulled image, but only the platforms that it has.
        let mut absent = Vec::new();
        for child in &manifest.children {
            match self.add(&child.digest, image, visited) {
                Err(ArchiveError::Missing(_)) if absent.len() + 1 < manifest.children.len() => {
                    absent.push(json!(child.digest));
                }
                added => added?,
            }
        }
        if !absent.is_empty() {
            // A `Descriptor` would lose fields, such as `os.version`, and shuffle the annotations.
            let mut index: Value = self.json(&name)?;
            if let Some(children) = index["manifests"].as_array_mut() {
                children.retain(|child| !absent.contains(&child["digest"]));
            }
            bytes = index.to_string().into_bytes();
        }
        let media_type = manifest.media_type;
        image.documents.push(Document { media_type, bytes });
        Ok(())
    }

    /// Writes the manifest that Docker's older layout lacks.
    fn of_docker(&self, wanted: Option<&str>) -> Result<LocalImage, ArchiveError> {
        self.part("manifest.json")
            .map_err(|_| ArchiveError::NoImage)?;
        let all: Vec<Saved> = self.json("manifest.json")?;
        let named = all
            .iter()
            .map(|one| (one, one.repo_tags.clone().unwrap_or_default()));
        let saved = choose(named.collect(), wanted)?;
        let names = saved.layers.as_deref().unwrap_or_default();
        let config: Value = self.json(&saved.config)?;
        let unpacked = &config["rootfs"]["diff_ids"];
        if unpacked.as_array().map_or(0, Vec::len) != names.len() {
            return Err(invalid(
                &saved.config,
                "it names other layers than manifest.json",
            ));
        }
        let mut image = LocalImage::default();
        let mut describe = |kind: &str, digest: String, part: Part| {
            let kind = format!("application/vnd.oci.image.{kind}");
            let descriptor = json!({ "digest": digest, "mediaType": kind, "size": part.bytes });
            image.blobs.insert(digest, part);
            descriptor
        };
        let mut layers = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let part = self.part(name)?;
            let compression = part.compression()?;
            let digest = match unpacked[index].as_str() {
                Some(digest) if compression.is_empty() => digest.to_owned(),
                _ => part.digest()?,
            };
            layers.push(describe(
                &format!("layer.v1.tar{compression}"),
                digest,
                part,
            ));
        }
        let part = self.part(&saved.config)?;
        let config = describe("config.v1+json", part.digest()?, part);
        let media_type = oci::MANIFEST;
        // These bytes decide the image's digest, so they must not depend on a crate's field order.
        let manifest = json!({
            "config": config, "layers": layers, "mediaType": media_type, "schemaVersion": 2
        });
        let bytes = manifest.to_string().into_bytes();
        Manifest::parse(&bytes).map_err(|why| invalid(&saved.config, why))?;
        image.documents.push(Document { media_type, bytes });
        Ok(image)
    }
}

fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// The path without `.` and `..`. It is only a key: nothing is extracted.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => drop(normal.pop()),
            _ => {}
        }
    }
    normal
}

/// Selects among images, each of which has a list of names.
fn choose<T>(mut images: Vec<(T, Vec<String>)>, wanted: Option<&str>) -> Result<T, ArchiveError> {
    if images.is_empty() {
        return Err(ArchiveError::NoImage);
    }
    let all = images.iter().flat_map(|(_, names)| names.clone());
    let all = Vec::from_iter(all.take(20));
    if let Some(wanted) = wanted {
        // Tools add `docker.io/library/` or `localhost/`, and the tag `latest`.
        let ends = [format!("/{wanted}"), format!("/{wanted}:latest")];
        let is_wanted = |name: &String| ends.iter().any(|end| format!("/{name}").ends_with(end));
        images.retain(|(_, names)| names.iter().any(is_wanted));
    }
    match images.pop() {
        Some((only, _)) if images.is_empty() => Ok(only),
        _ => Err(ArchiveError::Choice(all)),
    }
}
