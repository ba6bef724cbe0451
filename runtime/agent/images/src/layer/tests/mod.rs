//! Tests of unpacking layers, with archives from real tools and with malicious ones.

mod compressed;
mod hostile;
mod written;

use super::{Guard, Unpacked, unpack};
use crate::digest::Digest;
use crate::error::Error;
use crate::options::Limits;
use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use tar::{Builder, EntryType, Header};
use tempfile::TempDir;

/// Whether the test runs as root. If not, reports the test as skipped, because only root can change
/// the owner of unpacked files.
fn is_root() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        tepui_needs::skip("unpacking needs root");
    }
    root
}

/// Writes archives without checking their contents.
struct Layer(Builder<Vec<u8>>);

impl Layer {
    fn new() -> Layer {
        Layer(Builder::new(Vec::new()))
    }

    fn add(mut self, kind: EntryType, name: &str, link: &str, content: &[u8]) -> Layer {
        let mut header = header(kind, name, content.len());
        header.as_gnu_mut().unwrap().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    fn header(mut self, mut header: Header, content: &[u8]) -> Layer {
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    fn file(self, name: &str, content: &[u8]) -> Layer {
        self.add(EntryType::Regular, name, "", content)
    }

    fn directory(self, name: &str) -> Layer {
        self.add(EntryType::Directory, name, "", b"")
    }

    fn symlink(self, name: &str, target: &str) -> Layer {
        self.add(EntryType::Symlink, name, target, b"")
    }

    fn hard_link(self, name: &str, target: &str) -> Layer {
        self.add(EntryType::Link, name, target, b"")
    }

    /// Appends an extended header with these records, which apply to the next member.
    fn extended(self, records: &[(&str, &[u8])]) -> Layer {
        let mut text = Vec::new();
        for (key, value) in records {
            // A record starts with its own length, which includes the digits of that length.
            let rest = key.len() + value.len() + 3;
            let length = (1..).find(|digits| (rest + digits).to_string().len() == *digits);
            text.extend((rest + length.unwrap()).to_string().as_bytes());
            text.extend([b" ", key.as_bytes(), b"=", value, b"\n"].concat());
        }
        self.add(EntryType::XHeader, "x", "", &text)
    }

    fn bytes(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

fn header(kind: EntryType, name: &str, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.as_gnu_mut().unwrap().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_size(size as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(1_000_000_000);
    header
}

/// The result of unpacking a layer, and the temporary directory whose `fs` subdirectory holds the
/// files.
struct Attempt {
    result: Result<Unpacked, Error>,
    directory: TempDir,
}

impl Attempt {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("fs").join(name)
    }

    fn error(&self) -> String {
        self.result
            .clone()
            .expect_err("it was unpacked")
            .to_string()
    }
}

/// Unpacks `blob`, whose uncompressed content is `archive`.
fn unpack_blob(blob: &[u8], archive: &[u8], limits: Limits) -> Attempt {
    let directory = tempfile::tempdir().unwrap();
    let mut file: File = tempfile::tempfile().unwrap();
    file.write_all(blob).unwrap();
    file.seek(SeekFrom::Start(0)).unwrap();
    let guard = Guard {
        limits,
        cancelled: &AtomicBool::new(false),
        make_room: &|_| Ok(()),
    };
    let target = directory.path().join("fs");
    let result = unpack(file, &Digest::of(archive), &target, &guard);
    Attempt { result, directory }
}

fn unpack_layer(layer: Layer) -> Attempt {
    let archive = layer.bytes();
    unpack_blob(&archive, &archive, Limits::default())
}
