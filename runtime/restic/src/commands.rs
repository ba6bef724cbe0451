//! The commands of restic that Tepui uses, with only the flags that 0.14 has.

use crate::error::{Cause, Error};
use crate::place::{Access, Location};
use crate::process::{Children, Finished, Keep, OwnChildren, Run};
use serde::Deserialize;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::str::FromStr;

/// A repository, and how restic runs on it.
#[derive(Clone, Copy)]
pub struct Restic<'a> {
    /// The repository.
    pub access: &'a Access,
    /// A directory for restic's cache and temporary files. It is created if necessary.
    pub scratch: &'a Path,
    /// The name or the path of restic.
    pub program: &'a str,
    /// Starts restic.
    pub children: &'a dyn Children,
    /// Called several times a second. An error stops restic, and becomes the result.
    pub check: &'a dyn Fn() -> io::Result<()>,
}

impl std::fmt::Debug for Restic<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Restic({})", self.access.url())
    }
}

/// A snapshot, as its repository lists it.
#[derive(Clone, Debug, Deserialize)]
pub struct Snapshot {
    /// Its id, in hexadecimal.
    pub id: String,
    #[serde(default)]
    tags: Option<Vec<String>>,
}

impl Snapshot {
    /// The value of its tag `NAME=VALUE`.
    #[must_use]
    pub fn tag<T: FromStr>(&self, name: &str) -> Option<T> {
        let mut tags = self.tags.iter().flatten();
        let value = tags.find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))?;
        value.parse().ok()
    }
}

/// What a new snapshot contains.
#[derive(Debug)]
pub struct Source<'a> {
    /// The directory that is the snapshot's root. restic compares the files with the previous
    /// snapshot of the same directory and `series`, and reads only those that have changed.
    pub directory: &'a Path,
    /// The paths to save, relative to `directory`.
    pub paths: &'a [&'a Path],
    /// Stored as the snapshot's host name.
    pub series: &'a str,
    /// The names and values of its tags. They must contain no comma.
    pub tags: &'a [(&'a str, String)],
}

#[derive(Deserialize)]
struct Summary {
    snapshot_id: String,
    total_bytes_processed: u64,
}

/// The pattern that matches only this entry of a snapshot's root.
fn pattern_of(name: &str) -> String {
    let mut pattern = String::from("/");
    for character in name.chars() {
        if "\\*?[".contains(character) {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern
}

impl<'a> Restic<'a> {
    /// Runs the `restic` of the search path, as a child of a process that does not reap all.
    #[must_use]
    pub fn new(access: &'a Access, scratch: &'a Path) -> Restic<'a> {
        Restic {
            access,
            scratch,
            program: "restic",
            children: &OwnChildren,
            check: &|| Ok(()),
        }
    }

    fn run_once(
        &self,
        arguments: &[&str],
        keep: Keep,
        at: Option<&Path>,
    ) -> Result<Finished, Error> {
        let run = Run {
            restic: self,
            arguments,
            directory: at,
            keep,
        };
        run.finish()
    }

    fn run(&self, arguments: &[&str], keep: Keep, at: Option<&Path>) -> Result<Finished, Error> {
        match self.run_once(arguments, keep, at) {
            Err(error) if error.cause == Cause::Locked => {
                // This removes only the locks that were not renewed for 30 minutes, and those of
                // this host's processes that have ended.
                self.run_once(&["unlock"], Keep::End, None)?;
                self.run_once(arguments, keep, at)
            }
            result => result,
        }
    }

    /// The minor version of restic 0, or a larger number for a later major version.
    fn minor_version(&self) -> Result<u32, Error> {
        let output = self.run(&["version"], Keep::All, None)?.output;
        let text = String::from_utf8_lossy(&output);
        let version = text.split_whitespace().nth(1).unwrap_or_default();
        let mut numbers = version.split('.').map(|number| number.parse().ok());
        match (numbers.next().flatten(), numbers.next().flatten()) {
            (Some(0), Some(minor @ 14..)) => Ok(minor),
            (Some(1..), _) => Ok(u32::MAX),
            _ => Err(Error::new(
                Cause::NotInstalled,
                &format!("its version is {version}"),
            )),
        }
    }

    /// Creates the repository, with compression.
    ///
    /// # Errors
    /// Also if it exists.
    pub fn init(&self) -> Result<(), Error> {
        self.minor_version()?;
        let arguments = ["init", "--repository-version", "2"];
        self.run(&arguments, Keep::End, None).map(drop)
    }

    /// Fails if the place is a directory that lacks this entry, because it is not mounted here.
    ///
    /// # Errors
    /// See above.
    pub fn check_mounted(&self, entry: &str) -> Result<(), Error> {
        match self.access.place.location().map_err(Error::other)? {
            Location::Directory(path) if !path.join(entry).is_dir() => Err(Error::other(format!(
                "{} does not exist. Mount the place for backups on each host",
                path.join(entry).components().as_path().display()
            ))),
            _ => Ok(()),
        }
    }

    /// Lists the snapshots without writing to the repository.
    ///
    /// # Errors
    /// If restic fails.
    pub fn snapshots(&self) -> Result<Vec<Snapshot>, Error> {
        self.list(&["snapshots", "--json", "--no-lock"])
    }

    /// Like [`Self::snapshots`], but takes a lock, which shows that the repository can be written.
    ///
    /// # Errors
    /// If restic fails.
    pub fn snapshots_with_lock(&self) -> Result<Vec<Snapshot>, Error> {
        self.list(&["snapshots", "--json"])
    }

    /// Fails if the file of a snapshot is damaged. [`Self::snapshots`] only leaves that one out.
    ///
    /// # Errors
    /// Also if restic fails.
    pub fn check_snapshots(&self) -> Result<(), Error> {
        let arguments = ["snapshots", "--json", "--no-lock", "--no-cache"];
        let mut warnings = self.run(&arguments, Keep::End, None)?.warnings.into_iter();
        // A request that was repeated may have succeeded.
        match warnings.find(|one| Cause::of(one) == Cause::Damaged && !one.contains("retrying")) {
            Some(warning) => Err(Error::new(Cause::Damaged, &warning)),
            None => Ok(()),
        }
    }

    fn list(&self, arguments: &[&str]) -> Result<Vec<Snapshot>, Error> {
        let output = self.run(arguments, Keep::All, None)?.output;
        let listed: Option<Vec<Snapshot>> = serde_json::from_slice(&output)
            .map_err(|error| Error::other(format!("restic's list is invalid: {error}")))?;
        Ok(listed.unwrap_or_default())
    }

    /// Saves a snapshot, and returns the start of its id and the size of its files. Files that
    /// vanish meanwhile are left out, and any other unreadable file is a failure.
    ///
    /// # Errors
    /// If restic fails. A snapshot may exist all the same.
    pub fn back_up(&self, source: &Source<'_>) -> Result<(String, u64), Error> {
        let local = |error| Error::in_scratch(self.scratch, &error);
        std::fs::create_dir_all(self.scratch).map_err(local)?;
        let scratch = std::path::absolute(self.scratch).map_err(local)?;
        let mut list = tempfile::NamedTempFile::new_in(scratch).map_err(local)?;
        for path in source.paths {
            let entry = [path.as_os_str().as_bytes(), b"\0"].concat();
            list.write_all(&entry).map_err(local)?;
        }
        let tags = source
            .tags
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let tags = Vec::from_iter(tags).join(",");
        let list = list.path().to_string_lossy();
        let mut arguments = vec![
            "backup",
            "--json",
            "--cleanup-cache",
            "--files-from-raw",
            &list,
        ];
        arguments.extend(["--host", source.series, "--tag", &tags]);
        let output = self
            .run(&arguments, Keep::End, Some(source.directory))?
            .output;
        let mut lines = output.rsplit(|byte| *byte == b'\n');
        let summary: Summary = lines
            .find_map(|line| serde_json::from_slice(line).ok())
            .ok_or_else(|| Error::other("restic has not reported a snapshot"))?;
        Ok((summary.snapshot_id, summary.total_bytes_processed))
    }

    /// Restores a snapshot, or `only` one entry of its root, into an existing directory. It takes
    /// no lock, so it works in a place that is full or read-only.
    ///
    /// # Errors
    /// If restic fails, also for a single file.
    pub fn restore(&self, id: &str, only: Option<&str>, into: &Path) -> Result<(), Error> {
        let mut arguments = vec!["restore", id, "--no-lock", "--quiet", "--target", "."];
        let pattern = only.map(pattern_of);
        arguments.extend(pattern.iter().flat_map(|pattern| ["--include", pattern]));
        if self.minor_version()? >= 15 {
            arguments.push("--sparse");
        }
        self.run(&arguments, Keep::End, Some(into)).map(drop)
    }

    /// Reads and decrypts all of a snapshot, and returns its size as a tar file.
    ///
    /// # Errors
    /// With [`Cause::Damaged`] only if two readings have failed like that. A single one can meet a
    /// broken connection, or another process that moves data.
    pub fn verify(&self, id: &str) -> Result<u64, Error> {
        let arguments = ["dump", "--no-lock", "--no-cache", id, "/"];
        let read = || {
            // Before 0.19, `dump` silently leaves out a directory that it cannot read.
            self.run(&["stats", "--no-lock", "--no-cache", id], Keep::End, None)?;
            Ok(self.run(&arguments, Keep::End, None)?.output_bytes)
        };
        match read() {
            Err(Error {
                cause: Cause::Damaged,
                ..
            }) => read(),
            result => result,
        }
    }

    /// Deletes snapshots, but not their data.
    ///
    /// # Errors
    /// If restic fails.
    pub fn forget(&self, ids: &[&str]) -> Result<(), Error> {
        if ids.is_empty() {
            return Ok(());
        }
        let arguments = [&["forget", "--"], ids].concat();
        self.run(&arguments, Keep::End, None).map(drop)
    }

    /// Deletes the data that no snapshot uses.
    ///
    /// # Errors
    /// If restic fails.
    pub fn prune(&self) -> Result<(), Error> {
        match self.run(&["prune"], Keep::End, None) {
            // Without repacking, restic needs almost no free space.
            Err(error) if error.cause == Cause::Full => {
                self.run(&["prune", "--max-repack-size", "0"], Keep::End, None)
            }
            result => result,
        }
        .map(drop)
    }
}
