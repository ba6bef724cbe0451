//! The real file system.

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_compose::{FileError, FileKind, Files};

/// The files of this machine.
#[derive(Clone, Copy, Debug)]
pub struct Disk;

const CLOSED: [ErrorKind; 3] = [
    ErrorKind::NotFound,
    ErrorKind::NotADirectory,
    ErrorKind::PermissionDenied,
];

fn unreadable(path: &str) -> impl Fn(io::Error) -> FileError {
    move |error| FileError::Unreadable(path.into(), error.to_string())
}

impl Files for Disk {
    fn real_path(&self, path: &str) -> String {
        // No longer path can be opened, and trying each of its ancestors would take minutes.
        const PATH_BYTES_MAX: usize = 4096;
        let ancestors = Path::new(path).ancestors();
        for existing in ancestors.take_while(|_| path.len() <= PATH_BYTES_MAX) {
            match existing.canonicalize() {
                Ok(real) => {
                    let rest = Path::new(path)
                        .components()
                        .skip(existing.components().count());
                    let whole: PathBuf = real.components().chain(rest).collect();
                    return whole.to_string_lossy().into_owned();
                }
                // These also keep the path from being read.
                Err(error) if CLOSED.contains(&error.kind()) => {}
                // Links can lead beyond the longest path that can be resolved, and still be read.
                Err(_) => break,
            }
        }
        format!("/proc/unresolved{path}")
    }

    fn kind(&self, path: &str) -> Result<FileKind, FileError> {
        let found = match fs::symlink_metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(FileKind::Missing),
            found => found.map_err(unreadable(path))?,
        };
        Ok(if found.is_dir() {
            FileKind::Directory
        } else if found.is_file() {
            FileKind::File {
                is_executable: found.permissions().mode() & 0o100 != 0,
            }
        } else if found.is_symlink() {
            FileKind::Link(
                fs::read_link(path)
                    .map_err(unreadable(path))?
                    .to_string_lossy()
                    .into_owned(),
            )
        } else {
            FileKind::Special
        })
    }

    fn read(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, FileError> {
        let mut bytes = Vec::new();
        let file = fs::File::open(path).map_err(unreadable(path))?;
        file.take(bytes_max as u64)
            .read_to_end(&mut bytes)
            .map_err(unreadable(path))?;
        Ok(bytes)
    }

    fn list(&self, path: &str, count_max: usize) -> Result<Vec<String>, FileError> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)
            .map_err(unreadable(path))?
            .take(count_max)
        {
            let name = entry.map_err(unreadable(path))?.file_name().into_string();
            names.push(name.map_err(|_| {
                FileError::Unreadable(path.into(), "a name in it is not UTF-8".into())
            })?);
        }
        Ok(names)
    }

    fn has_untracked(&self, path: &str) -> bool {
        // A repository's settings can name a program for `fsmonitor`, which must not run.
        let listed = Command::new("git")
            .args([
                "-c",
                "core.fsmonitor=false",
                "-C",
                path,
                "ls-files",
                "--others",
                "--directory",
            ])
            .arg("--no-empty-directory")
            .stdin(Stdio::null())
            .output();
        listed.is_ok_and(|listed| listed.status.success() && !listed.stdout.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_path_that_cannot_be_resolved_is_in_no_project() {
        let directory = tempfile::tempdir().unwrap();
        let (mut link, name) = (directory.path().join("link"), "a".repeat(240));
        symlink(".", &link).unwrap();
        for level in 0..18 {
            fs::create_dir(link.join(&name)).unwrap();
            let next = directory.path().join(format!("link{level}"));
            symlink(link.join(&name), &next).unwrap();
            link = next;
        }
        let real = Disk.real_path(link.to_str().unwrap());
        assert!(
            link.is_dir() && !Path::new(&real).starts_with(directory.path()),
            "{real}"
        );
    }
}
