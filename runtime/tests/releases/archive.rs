//! Reads, writes and unpacks the gzip-compressed files that are stored for a past release.

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

pub fn read_text(file: &Path) -> String {
    io::read_to_string(GzDecoder::new(File::open(file).unwrap())).unwrap()
}

pub fn write_text(file: &Path, text: &str) {
    let mut out = GzEncoder::new(File::create(file).unwrap(), Compression::best());
    out.write_all(text.as_bytes()).unwrap();
    out.finish().unwrap();
}

pub fn unpack(file: &Path, directory: &Path) {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(file).unwrap()));
    archive.unpack(directory).unwrap();
}

/// Packs all of `directory` except the logs, without owners and times.
pub fn pack(directory: &Path, file: &Path) {
    let out = GzEncoder::new(File::create(file).unwrap(), Compression::best());
    let mut archive = tar::Builder::new(out);
    archive.mode(tar::HeaderMode::Deterministic);
    archive.follow_symlinks(false);
    let mut waiting = vec![directory.to_owned()];
    while let Some(parent) = waiting.pop() {
        for entry in fs::read_dir(parent).unwrap().map(Result::unwrap) {
            let path = entry.path();
            let kind = entry.file_type().unwrap();
            if path.extension().is_some_and(|ending| ending == "log") {
                continue;
            } else if kind.is_dir() {
                waiting.push(path.clone());
            } else if kind.is_file() {
                make_sparse(&path);
            } else if !kind.is_symlink() {
                // Skip sockets and pipes, which have no contents to archive.
                continue;
            }
            let name = path.strip_prefix(directory).unwrap();
            archive.append_path_with_name(&path, name).unwrap();
        }
    }
    archive.into_inner().unwrap().finish().unwrap();
}

/// Turns the trailing zeros of a file into a hole, without changing its contents. Journals are
/// preallocated, so every test would otherwise unpack megabytes of zeros.
fn make_sparse(path: &Path) {
    let bytes = fs::read(path).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0);
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(used.map_or(0, |last| last as u64 + 1))
        .unwrap();
    file.set_len(bytes.len() as u64).unwrap();
}
