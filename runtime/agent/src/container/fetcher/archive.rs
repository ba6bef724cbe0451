//! Which files are archives, and how they are extracted.

use std::fs::File;
use std::os::unix::fs::FileExt;

/// The kind of archive that a file name indicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Archive {
    /// An archive with any number of files.
    Files,
    /// A single compressed file.
    Gzip,
}

const ENDINGS: [&str; 8] = [
    ".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tbz2", ".tar.xz", ".txz", ".zip",
];

impl Archive {
    /// Determines the kind of archive from the extension of the file name. `None` if it is not an
    /// archive's extension.
    pub(super) fn of(name: &str) -> Option<Archive> {
        match ENDINGS.iter().any(|ending| name.ends_with(ending)) {
            true => Some(Archive::Files),
            false => name.ends_with(".gz").then_some(Archive::Gzip),
        }
    }
}

/// A command that extracts its standard input into its working directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extractor {
    pub(super) command: &'static [&'static str],
    /// The program that must be installed on the host to extract archives of this format.
    pub(super) needs: &'static str,
    /// The highest exit status that still means that all files were extracted.
    pub(super) status_max: i32,
}

const fn tar(command: &'static [&'static str], needs: &'static str) -> Extractor {
    Extractor {
        command,
        needs,
        status_max: 0,
    }
}

const PLAIN: Extractor = tar(&["tar", "-xf", "-"], "tar");

const ZIP: Extractor = Extractor {
    // `unzip` cannot read from a pipe, so it needs the path of a file.
    command: &["unzip", "-o", "-q", "/proc/self/fd/0"],
    needs: "unzip",
    // Accept exit status 1, with which `unzip` only warns about backslashes, absolute names, or
    // bytes before the archive.
    status_max: 1,
};

impl Extractor {
    /// Detects the format from the file's contents, as Mesos does, because servers and tools
    /// compress and decompress files without renaming them. Does not change the file position.
    pub(super) fn of(file: &File, name: &str) -> Extractor {
        let mut start = [0; 512];
        // Ignore a read error here, because the extraction program will report it.
        let length = file.read_at(&mut start, 0).unwrap_or_default();
        Extractor::starting_with(&start[..length], name)
    }

    fn starting_with(start: &[u8], name: &str) -> Extractor {
        match start {
            // Check for an uncompressed tar archive first. It starts with a file name, which could
            // look like any magic number.
            _ if start.get(257..262) == Some(b"ustar") => PLAIN,
            // `1f 8b` is the magic number of gzip, and `1f 9d` is that of the older `compress`
            // format, which gzip also reads.
            [0x1f, 0x8b | 0x9d, ..] => tar(&["tar", "-xzf", "-"], "gzip"),
            [b'B', b'Z', b'h', ..] => tar(&["tar", "-xjf", "-"], "bzip2"),
            // The second magic number is that of `lzma`.
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] | [0x5d, 0, 0, ..] => {
                tar(&["tar", "-xJf", "-"], "xz")
            }
            // The second magic number is a skippable frame, which `pzstd` writes first.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                tar(&["tar", "--zstd", "-xf", "-"], "zstd")
            }
            [0x04, 0x22, 0x4d, 0x18, ..] => tar(&["tar", "-I", "lz4", "-xf", "-"], "lz4"),
            [b'L', b'Z', b'I', b'P', ..] => tar(&["tar", "--lzip", "-xf", "-"], "lzip"),
            [b'P', b'K', 3 | 5 | 7, ..] => ZIP,
            // A self-extracting zip archive starts with a script instead of the magic number, so
            // fall back to the file name.
            _ if name.ends_with(".zip") => ZIP,
            _ => PLAIN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_ending_counts() {
        assert_eq!(Archive::of("a.tar.gz"), Some(Archive::Files));
        assert_eq!(Archive::of("a.gz"), Some(Archive::Gzip));
        assert_eq!(Archive::of("a.gzip"), None);
    }

    #[test]
    fn a_name_in_a_plain_archive_is_not_taken_for_a_format() {
        let mut start = [0; 512];
        start[..3].copy_from_slice(b"BZh");
        assert_eq!(Extractor::starting_with(&start, "a.zip").needs, "bzip2");
        start[257..262].copy_from_slice(b"ustar");
        assert_eq!(Extractor::starting_with(&start, "a.zip"), PLAIN);
        assert_eq!(Extractor::starting_with(b"#!/bin/sh", "a.zip"), ZIP);
    }
}
