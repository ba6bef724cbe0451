//! The variables and files of an app before they are sealed.
//!
//! Definitions store the encrypted encoding, and a different encoding would replace their tasks. So
//! this format is independent of [`crate::wire`], and never changes: the byte 1, followed by
//! records. A record is a letter for its kind, and four fields, each with a length of 32 bits in
//! big-endian order: a name, a value, a mode in octal, and an owner.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

const FORMAT: u8 = 1;

/// What is sealed for one app.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The environment variables.
    pub variables: BTreeMap<String, String>,
    /// The files and directories, by their absolute paths in the container.
    pub mounts: BTreeMap<String, Mounted>,
}

/// A file or a directory that is mounted into a container.
#[derive(Clone, PartialEq, Eq)]
pub enum Mounted {
    /// A read-only file.
    File {
        /// What is in the file.
        bytes: Vec<u8>,
        /// The permissions, up to `0o777`.
        mode: u32,
        /// `USER` or `USER:GROUP`, or empty for root.
        owner: String,
    },
    /// A directory in memory, which every user can read.
    Directory {
        /// Whether tasks may write to it. Their changes end with them.
        is_scratch: bool,
        /// The members at any depth, by their relative paths.
        entries: BTreeMap<String, Entry>,
    },
}

/// A member of a [`Mounted::Directory`].
#[derive(Clone, PartialEq, Eq)]
pub enum Entry {
    /// A subdirectory.
    Directory,
    /// A file with its bytes.
    File(Vec<u8>),
    /// A file that can be executed.
    Program(Vec<u8>),
    /// A symbolic link with its target.
    Link(String),
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Contents(..)")
    }
}

impl Contents {
    /// The bytes that are encrypted.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        let mut record = |kind: u8, fields: [&[u8]; 4]| {
            out.push(kind);
            for field in fields {
                let length = u32::try_from(field.len()).expect("readers limit the size of files");
                out.extend_from_slice(&length.to_be_bytes());
                out.extend_from_slice(field);
            }
        };
        for (name, value) in &self.variables {
            record(b'v', [name.as_bytes(), value.as_bytes(), b"", b""]);
        }
        for (path, mounted) in &self.mounts {
            match mounted {
                Mounted::File { bytes, mode, owner } => {
                    let mode = format!("{mode:o}");
                    record(
                        b'F',
                        [path.as_bytes(), bytes, mode.as_bytes(), owner.as_bytes()],
                    );
                }
                Mounted::Directory {
                    is_scratch,
                    entries,
                } => {
                    record(
                        if *is_scratch { b'S' } else { b'D' },
                        [path.as_bytes(), b"", b"", b""],
                    );
                    for (name, entry) in entries {
                        let (kind, value) = match entry {
                            Entry::Directory => (b'd', &[][..]),
                            Entry::File(bytes) => (b'f', &bytes[..]),
                            Entry::Program(bytes) => (b'x', &bytes[..]),
                            Entry::Link(target) => (b'l', target.as_bytes()),
                        };
                        record(kind, [name.as_bytes(), value, b"", b""]);
                    }
                }
            }
        }
        out
    }

    /// Reads what [`Self::encode`] has written. Returns `None` for other bytes, and for contents
    /// that no container can have. Each entry of the result lies in a directory that precedes it.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Contents> {
        let mut rest = bytes.strip_prefix(&[FORMAT])?;
        let mut contents = Contents::default();
        let mut directory = "";
        while let Some((kind, fields)) = rest.split_first() {
            rest = fields;
            let name = text(field(&mut rest)?)?;
            let value = field(&mut rest)?;
            let mode = text(field(&mut rest)?)?;
            let owner = text(field(&mut rest)?)?;
            match kind {
                b'v' if !name.is_empty() && !name.contains('=') => {
                    contents.variables.insert(name.into(), text(value)?.into());
                }
                b'F' | b'D' | b'S' if name.strip_prefix('/').is_some_and(is_relative_path) => {
                    let mounted = if *kind == b'F' {
                        Mounted::File {
                            bytes: value.to_vec(),
                            mode: u32::from_str_radix(mode, 8)
                                .ok()
                                .filter(|mode| *mode <= 0o777)?,
                            owner: owner.into(),
                        }
                    } else {
                        Mounted::Directory {
                            is_scratch: *kind == b'S',
                            entries: BTreeMap::new(),
                        }
                    };
                    contents.mounts.insert(name.into(), mounted);
                    directory = name;
                }
                _ => add_entry(contents.mounts.get_mut(directory)?, *kind, name, value)?,
            }
        }
        Some(contents)
    }
}

fn add_entry(directory: &mut Mounted, kind: u8, name: &str, value: &[u8]) -> Option<()> {
    let Mounted::Directory { entries, .. } = directory else {
        return None;
    };
    // An entry below a link could be written outside the directory.
    let has_parent = name
        .rsplit_once('/')
        .is_none_or(|(parent, _)| entries.get(parent) == Some(&Entry::Directory));
    if !is_relative_path(name) || !has_parent || entries.contains_key(name) {
        return None;
    }
    let entry = match kind {
        b'd' => Entry::Directory,
        b'f' => Entry::File(value.to_vec()),
        b'x' => Entry::Program(value.to_vec()),
        b'l' if !value.is_empty() => Entry::Link(text(value)?.into()),
        _ => return None,
    };
    entries.insert(name.into(), entry);
    Some(())
}

fn field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk()?;
    let (field, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(field)
}

fn text(bytes: &[u8]) -> Option<&str> {
    core::str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'))
}

fn is_relative_path(path: &str) -> bool {
    path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_entries(entries: &[(&str, Entry)]) -> Contents {
        let entries = entries
            .iter()
            .map(|(name, entry)| (String::from(*name), entry.clone()));
        let directory = Mounted::Directory {
            is_scratch: false,
            entries: entries.collect(),
        };
        Contents {
            variables: BTreeMap::new(),
            mounts: BTreeMap::from([("/d".into(), directory)]),
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        let mut contents =
            with_entries(&[("a", Entry::Directory), ("a/b", Entry::Program(vec![7]))]);
        contents.variables.insert("K".into(), "v".into());
        let file = Mounted::File {
            bytes: vec![9],
            mode: 0o440,
            owner: "u".into(),
        };
        contents.mounts.insert("/f".into(), file);
        let pinned = b"\x01v\0\0\0\x01K\0\0\0\x01v\0\0\0\0\0\0\0\0\
            D\0\0\0\x02/d\0\0\0\0\0\0\0\0\0\0\0\0\
            d\0\0\0\x01a\0\0\0\0\0\0\0\0\0\0\0\0\
            x\0\0\0\x03a/b\0\0\0\x01\x07\0\0\0\0\0\0\0\0\
            F\0\0\0\x02/f\0\0\0\x01\x09\0\0\0\x03440\0\0\0\x01u";
        assert_eq!(contents.encode(), pinned);
        assert_eq!(Contents::decode(pinned), Some(contents));
        assert_eq!(Contents::decode(&pinned[..pinned.len() - 1]), None);
    }

    #[test]
    fn no_entry_leads_out_of_its_directory() {
        let file = Entry::File(Vec::new());
        for entries in [
            &[("../a", file.clone())][..],
            &[("/a", file.clone())],
            &[("a/b", file.clone())],
            &[("a", Entry::Link("/etc".into())), ("a/b", file.clone())],
        ] {
            assert_eq!(Contents::decode(&with_entries(entries).encode()), None);
        }
    }
}
