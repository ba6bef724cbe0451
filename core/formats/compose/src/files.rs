//! Access to a project's files, within its directory and within limits.

use crate::remark::quoted;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use tepui_core::access::contents::Entry;
use tepui_workload::Sealed;

/// The largest Compose file, and the largest file of variables.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The most bytes that one project reads, counting each time that a file is read.
const TOTAL_BYTES_MAX: usize = 32 << 20;

/// What opening a file, or visiting a member of a directory, counts towards that total.
const ACCESS_BYTES: usize = 1 << 10;

/// The most files and subdirectories in a directory that is uploaded.
const ENTRIES_MAX: usize = 2_000;

/// A file system. All paths are absolute, and have no `.` or `..`.
pub trait Files {
    /// `path` without symbolic links, as far as it exists.
    fn real_path(&self, path: &str) -> String;

    /// What is at `path`, without following a link there.
    ///
    /// # Errors
    /// If that cannot be determined.
    fn kind(&self, path: &str) -> Result<FileKind, FileError>;

    /// The first `bytes_max` bytes of a file.
    ///
    /// # Errors
    /// If it cannot be read.
    fn read(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, FileError>;

    /// The names of up to `count_max` members of a directory.
    ///
    /// # Errors
    /// If it cannot be read.
    fn list(&self, path: &str, count_max: usize) -> Result<Vec<String>, FileError>;

    /// Whether the directory is in a Git repository, and has files that Git does not track.
    fn has_untracked(&self, path: &str) -> bool;
}

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// Nothing.
    Missing,
    /// A regular file.
    File {
        /// Whether its owner may execute it.
        is_executable: bool,
    },
    /// A directory.
    Directory,
    /// A symbolic link, with its target.
    Link(String),
    /// A socket, a pipe or a device.
    Special,
}

/// Why a file cannot be used. Each variant begins with the path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The path, or a link in it, leads out of the project.
    #[error(
        "{0} is outside the project. To let the file read it, add `--allow-path {word}`",
        word = quoted(.0)
    )]
    Outside(String),
    /// Nothing is at the path.
    #[error("{0} does not exist. Create it, or correct the path")]
    Missing(String),
    /// With the reason.
    #[error("cannot read {0}: {1}")]
    Unreadable(String, String),
    /// It is too large to be stored with a definition.
    #[error(
        "{0} is too large: the files and variables of one app can have {kib} KiB, and a directory \
         {ENTRIES_MAX} entries. Copy it into the image with `build`",
        kib = Sealed::BYTES_MAX >> 10
    )]
    TooLarge(String),
}

/// The part of a file system that a project may read.
pub struct Scope<'a> {
    files: &'a dyn Files,
    /// The directory of the project's first file, as it was given.
    pub(crate) root: String,
    /// The real paths that may be read, beginning with that of `root`.
    allowed: Vec<String>,
    bytes_left: Cell<usize>,
    /// Git's answers, by directory. Each takes a process.
    untracked: RefCell<BTreeMap<String, bool>>,
}

impl<'a> Scope<'a> {
    /// The directory of the file at `path`, and `allowed`.
    pub fn around(path: &str, files: &'a dyn Files, allowed: &[String]) -> Scope<'a> {
        let root = join(path, "..");
        let allowed = std::iter::once(&root)
            .chain(allowed)
            .map(|path| files.real_path(path));
        Scope {
            files,
            allowed: allowed.collect(),
            root,
            bytes_left: Cell::new(TOTAL_BYTES_MAX),
            untracked: RefCell::default(),
        }
    }

    /// The path for messages and flags: `./data` or `../data` if it is near the project.
    pub(crate) fn shown(&self, path: &str) -> String {
        let starts = [
            (&self.root, "."),
            (&self.allowed[0], "."),
            (&join(&self.root, ".."), ".."),
        ];
        for (directory, start) in starts {
            if let Some(rest) = below(directory, path).filter(|_| directory != "/") {
                return format!("{start}/{rest}").trim_end_matches('/').into();
            }
        }
        path.into()
    }

    /// The real path, if the project may read it.
    pub(crate) fn admit(&self, path: &str) -> Result<String, FileError> {
        let real = self.files.real_path(path);
        if self
            .allowed
            .iter()
            .any(|directory| below(directory, &real).is_some())
        {
            Ok(real)
        } else {
            Err(FileError::Outside(self.shown(&real)))
        }
    }

    /// What `path` leads to. This reads no content, so it may be outside the project.
    pub(crate) fn kind(&self, path: &str) -> Result<FileKind, FileError> {
        self.files.kind(&self.files.real_path(path))
    }

    pub(crate) fn is_empty(&self, directory: &str) -> Result<bool, FileError> {
        // These only make Git keep an empty directory.
        const MARKERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];
        let names = self
            .files
            .list(&self.files.real_path(directory), MARKERS.len() + 1)?;
        Ok(names.iter().all(|name| MARKERS.contains(&name.as_str())))
    }

    pub(crate) fn has_untracked(&self, directory: &str) -> bool {
        let mut known = self.untracked.borrow_mut();
        let entry = known.entry(self.files.real_path(directory));
        *entry.or_insert_with_key(|real| self.files.has_untracked(real))
    }

    /// Reads a file that a project's file names.
    pub(crate) fn text(&self, path: &str) -> Result<String, FileError> {
        self.admit(path)?;
        self.chosen_text(path)
    }

    /// Reads a file that the user has named, wherever it is.
    pub(crate) fn chosen_text(&self, path: &str) -> Result<String, FileError> {
        self.decode(path, &self.text_bytes(path)?)
    }

    /// Reads a file of variables. `is_chosen` says that the user has named it.
    ///
    /// Bytes that are not UTF-8 become NUL, which only a comment may contain.
    pub(crate) fn variables(&self, path: &str, is_chosen: bool) -> Result<String, FileError> {
        // This is how a project says that it wants no variables.
        if path == "/dev/null" {
            return Ok(String::new());
        }
        if !is_chosen {
            self.admit(path)?;
        }
        let bytes = self.text_bytes(path)?;
        match self.decode(path, &bytes) {
            // UTF-16 has zeros, and must keep its own error.
            Err(_) if !bytes.contains(&0) => {
                let text = self.decode(path, String::from_utf8_lossy(&bytes).as_bytes())?;
                Ok(text.replace(char::REPLACEMENT_CHARACTER, "\0"))
            }
            decoded => decoded,
        }
    }

    fn text_bytes(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let bytes = self.bytes(path, TEXT_BYTES_MAX + 1)?;
        if bytes.len() > TEXT_BYTES_MAX {
            let why = String::from("it is larger than 1 MiB. Split it into smaller files");
            return Err(FileError::Unreadable(self.shown(path), why));
        }
        Ok(bytes)
    }

    fn decode(&self, path: &str, bytes: &[u8]) -> Result<String, FileError> {
        match tepui_documents::text(bytes) {
            Ok(text) => Ok(text.into_owned()),
            Err(error) => Err(FileError::Unreadable(self.shown(path), error.to_string())),
        }
    }

    fn bytes(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, FileError> {
        match self.kind(path)? {
            FileKind::File { .. } => self.read(&self.files.real_path(path), bytes_max),
            FileKind::Missing | FileKind::Link(_) => Err(FileError::Missing(self.shown(path))),
            _ => Err(FileError::Unreadable(
                self.shown(path),
                "it is not a regular file".into(),
            )),
        }
    }

    fn read(&self, real: &str, bytes_max: usize) -> Result<Vec<u8>, FileError> {
        self.spend(ACCESS_BYTES, real)?;
        let left = self.bytes_left.get();
        let bytes = self.files.read(real, bytes_max.min(left + 1))?;
        self.spend(bytes.len(), real)?;
        Ok(bytes)
    }

    fn spend(&self, bytes: usize, real: &str) -> Result<(), FileError> {
        let left = self.bytes_left.get();
        self.bytes_left.set(left.saturating_sub(bytes));
        if bytes > left {
            let why = "a project can read 32 MiB in total, and a file counts each time that it is \
                       used";
            return Err(FileError::Unreadable(self.shown(real), why.into()));
        }
        Ok(())
    }

    /// Reads a file that is to be uploaded.
    pub(crate) fn upload_file(&self, path: &str) -> Result<Vec<u8>, FileError> {
        self.admit(path)?;
        let bytes = self.bytes(path, Sealed::BYTES_MAX + 1)?;
        if bytes.len() > Sealed::BYTES_MAX {
            return Err(FileError::TooLarge(self.shown(path)));
        }
        Ok(bytes)
    }

    /// Reads a directory that is to be uploaded, without `.git`. Links stay links, so nothing
    /// outside it is read.
    pub(crate) fn upload_directory(
        &self,
        path: &str,
    ) -> Result<BTreeMap<String, Entry>, FileError> {
        let top = self.admit(path)?;
        self.spend(ACCESS_BYTES, &top)?;
        let mut entries = BTreeMap::new();
        let mut size = 0;
        let mut unlisted = vec![String::new()];
        while let Some(prefix) = unlisted.pop() {
            for name in self.files.list(&join(&top, &prefix), ENTRIES_MAX + 1)? {
                if name == ".git" {
                    continue;
                }
                let relative = format!("{prefix}{name}");
                let member = join(&top, &relative);
                let entry = match self.files.kind(&member)? {
                    FileKind::Directory => {
                        self.spend(ACCESS_BYTES, &member)?;
                        unlisted.push(format!("{relative}/"));
                        Entry::Directory
                    }
                    FileKind::Link(target) => {
                        self.spend(ACCESS_BYTES + target.len(), &member)?;
                        Entry::Link(target)
                    }
                    FileKind::File { is_executable } => {
                        let bytes = self.read(&member, Sealed::BYTES_MAX + 1)?;
                        size += bytes.len();
                        if is_executable {
                            Entry::Program(bytes)
                        } else {
                            Entry::File(bytes)
                        }
                    }
                    FileKind::Missing | FileKind::Special => {
                        let why = String::from("it is not a regular file");
                        return Err(FileError::Unreadable(self.shown(&member), why));
                    }
                };
                entries.insert(relative, entry);
                if size > Sealed::BYTES_MAX || entries.len() > ENTRIES_MAX {
                    return Err(FileError::TooLarge(self.shown(path)));
                }
            }
        }
        Ok(entries)
    }
}

/// The absolute path that `path` means in `directory`, without `.` and `..`.
pub(crate) fn join(directory: &str, path: &str) -> String {
    let start = if path.starts_with('/') { "" } else { directory };
    let mut parts = Vec::new();
    for part in start.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// The rest of `path` after `directory`, which is empty if they are the same.
pub(crate) fn below<'a>(directory: &str, path: &'a str) -> Option<&'a str> {
    match path.strip_prefix(directory.trim_end_matches('/'))? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}
