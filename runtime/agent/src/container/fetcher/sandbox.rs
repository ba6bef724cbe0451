//! Fetches files into one sandbox.

use super::archive::{Archive, Extractor};
use super::cache::{CachedFile, Content};
use super::download::{Partial, download};
use super::programs::{Files, require};
use super::progress::{LINES_PAUSE, Lines};
use super::source::{Source, base_name, size_of};
use super::target::Target;
use super::{FetchError, Fetcher, Observer};
use crate::container::disk::room::Room;
use crate::container::isolation::Isolation;
use crate::container::reaper::Reaper;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::open_output;
use crate::container::stop::{DESTROYED, Stop};
use crate::container::user::User;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tepui_http::split_login;
use tepui_mesos::v1::command_info::Uri;
use tokio::sync::MutexGuard;

/// How many bytes to copy from the cache between checks for cancellation.
const COPIED_BYTES: u64 = 8 << 20;

/// Everything that is needed to fetch files into one sandbox.
#[derive(Clone, Debug)]
pub(in crate::container) struct Fetch {
    pub(in crate::container) fetcher: Arc<Fetcher>,
    /// Starts the programs that the fetch needs.
    pub(in crate::container) isolation: Arc<Isolation>,
    /// Waits for the programs that the fetch starts, until they exit.
    pub(in crate::container) reaper: Reaper,
    /// Records the running programs, so that a restarted agent can find those that its predecessor
    /// left behind.
    pub(in crate::container) run_dir: RunDir,
    /// The sandbox directory in which the fetched files are stored.
    pub(in crate::container) sandbox: PathBuf,
    /// The directory with the sandboxes of all containers. An absolute path without links.
    pub(in crate::container) work_dir: PathBuf,
    /// The directories with the volumes on other disks.
    pub(in crate::container) volumes: Vec<PathBuf>,
    /// The user who becomes the owner of the fetched files.
    pub(in crate::container) user: Arc<User>,
    /// The limits on the disk space that the fetched files may use.
    pub(in crate::container) room: Room,
    /// Whether the fetch's programs may use the host's role in a cloud.
    pub(in crate::container) may_reach_metadata: bool,
    /// The signal that cancels the fetch.
    pub(in crate::container) stop: Stop,
}

/// A complete file in the cache. It stays there as long as this value exists.
struct Cached {
    file: File,
    mode: u32,
    _entry: Arc<CachedFile>,
}

impl Fetch {
    /// Fetches all files, one after another. Blocks, so it must not run on a thread of the runtime.
    ///
    /// # Errors
    /// The error explains which file could not be fetched, and why. Files that were fetched before
    /// it stay.
    pub(in crate::container) fn fetch(&self, uris: &[Uri]) -> Result<(), String> {
        let mut shown = String::new();
        // Enforce the disk limits with one guard for all files, because each guard lists the whole
        // sandbox when it finishes.
        let all = self.room.guard(async {
            for uri in uris {
                let value = uri.value.as_deref().unwrap_or_default();
                // The message may be shown to other users: it must not contain a password.
                shown = split_login(value).0;
                self.fetch_one(uri, value, &shown).await?;
                // Yield so that the guard can measure, even if no file required waiting.
                tokio::task::yield_now().await;
            }
            Ok(())
        });
        let fetched = self.stop.unless_requested(all)?;
        // This prefix matches Mesos' message. The recorder redacts everything after it.
        fetched.map_err(|error| format!("Failed to fetch '{shown}': {error}"))
    }

    async fn fetch_one(&self, uri: &Uri, value: &str, shown: &str) -> Result<(), String> {
        let name = match uri.output_file.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => name,
            None => base_name(value).ok_or("it names no file")?,
        };
        let target = Target::find(&self.sandbox, name, &self.user)?;
        let home = self.fetcher.options.frameworks_home.as_deref();
        let source = Source::parse(value, home)?;
        if let Source::Host(path) = &source {
            // Check the real path first. A symlink could change after this check, so the private
            // files are also hidden from the `cat` program that reads the file.
            let real = path.canonicalize().unwrap_or_else(|_| path.clone());
            self.isolation.allow_path(&real)?;
        }
        let output = open_output(&self.sandbox.join("stderr"), &self.user)?;
        let mut lines = Lines::new(output, shown.to_owned());
        let is_executable = uri.executable == Some(true);
        let archive = match !is_executable && uri.extract.unwrap_or(true) {
            true => Archive::of(name),
            false => None,
        };
        let cached = match uri.cache {
            Some(true) => self.through_cache(value, &source, &mut lines).await?,
            _ => None,
        };
        match (cached, archive) {
            // As in Mesos, a cached archive is extracted directly, without copying the archive
            // itself into the sandbox.
            (Some(cached), Some(archive)) => {
                self.extract(archive, cached.file, &target, name).await?;
            }
            (Some(cached), None) => {
                let copy = target.create(cached.mode, &self.user)?;
                copy_all(cached.file, copy).await?;
            }
            (None, archive) => {
                let file = target.create(source.mode(), &self.user)?;
                let mut partial = Partial::new(file);
                let received = self.receive(&source, &mut partial, &mut lines).await;
                received.map_err(message)?;
                if let Some(archive) = archive {
                    let file = partial.into_file()?;
                    self.extract(archive, file, &target, name).await?;
                }
            }
        }
        match is_executable {
            true => target.make_executable(),
            false => Ok(()),
        }
    }

    /// Downloads `source` into the file `partial`. If `partial` already contains the beginning of
    /// the data, only the rest is downloaded.
    async fn receive(
        &self,
        source: &Source,
        partial: &mut Partial,
        observer: &mut impl Observer,
    ) -> Result<(), FetchError> {
        match source {
            Source::Host(path) => {
                observer.reserve(size_of(path)?)?;
                let path = path.to_string_lossy();
                self.succeed(&["cat", "--", &path], partial.as_output()?)
                    .await?;
                observer.reserve(partial.sync()?)
            }
            Source::Http(address) => {
                download(self.fetcher.http()?, address, partial, observer).await
            }
            Source::Ftp(url) => self.ftp(url, partial, observer).await,
            Source::Hadoop(url) => self.hadoop(url, partial, observer).await,
        }
    }

    /// Returns the file from the cache, downloading it first if necessary. `None` if the file does
    /// not fit in the cache.
    async fn through_cache(
        &self,
        value: &str,
        source: &Source,
        lines: &mut Lines,
    ) -> Result<Option<Cached>, String> {
        // Other tasks of this user must not get a file that the host's role has fetched.
        let has_role = self.may_reach_metadata && matches!(source, Source::Hadoop(_));
        let key = (self.user.id(), format!("{has_role} {value}"));
        let Some(entry) = self.fetcher.cache.file(key) else {
            return Ok(None);
        };
        let mut content = turn(&entry, lines).await;
        if let Content::Missing(partial) = &mut *content {
            let received = self.receive_cached(&entry, partial, source, lines).await;
            if received.is_err() && self.stop.is_requested() {
                // The next container that needs the file resumes the download.
                return Err(String::from(DESTROYED));
            }
            *content = match received {
                Ok(mode) => Content::Complete { mode },
                Err(FetchError::NoRoom) => Content::TooLarge,
                Err(FetchError::Failed(why)) => Content::Failed(why),
            };
        }
        let mode = match &*content {
            Content::Complete { mode } => *mode,
            Content::Failed(why) => {
                self.fetcher.cache.forget(&entry);
                return Err(why.clone());
            }
            _ => {
                self.fetcher.cache.forget(&entry);
                return Ok(None);
            }
        };
        drop(content);
        match entry.open() {
            Ok(file) => Ok(Some(Cached {
                file,
                mode,
                _entry: entry,
            })),
            Err(error) => {
                // Treat this as a cache miss: another program, such as a cleanup job, has probably
                // deleted the file.
                tracing::warn!(%error, "cannot open a cached file");
                self.fetcher.cache.forget(&entry);
                Ok(None)
            }
        }
    }

    /// Downloads a file into the cache. Returns its permissions.
    async fn receive_cached(
        &self,
        entry: &CachedFile,
        unfinished: &mut Option<Partial>,
        source: &Source,
        lines: &mut Lines,
    ) -> Result<u32, FetchError> {
        // Resume a download that another container started. External programs cannot resume.
        let partial = match unfinished {
            Some(partial) if matches!(source, Source::Http(_)) => partial,
            _ => {
                let created = entry
                    .create()
                    .map_err(|error| format!("cannot write the cache: {error}"))?;
                unfinished.insert(Partial::new(created))
            }
        };
        let cache = &self.fetcher.cache;
        let mut observer = Caching {
            fetcher: &self.fetcher,
            entry,
            lines,
        };
        self.receive(source, partial, &mut observer).await?;
        cache.settle(entry, partial.length());
        let sealed = entry.seal(partial.file());
        sealed.map_err(|error| format!("cannot write the cache: {error}"))?;
        Ok(source.mode())
    }

    /// Extracts an archive in the sandbox.
    async fn extract(
        &self,
        archive: Archive,
        file: File,
        target: &Target<'_>,
        name: &str,
    ) -> Result<(), String> {
        let files = |file, output| Files {
            input: Some(file),
            output,
            is_fenced: true,
        };
        match archive {
            Archive::Files => {
                let extractor = Extractor::of(&file, name);
                require(extractor.needs)?;
                let status = self.run(extractor.command, files(file, None)).await?;
                match (0..=extractor.status_max).contains(&status) {
                    true => Ok(()),
                    false => Err(format!(
                        "{} exited with status {status}",
                        extractor.command[0]
                    )),
                }
            }
            Archive::Gzip => {
                let name = name.rsplit('/').next().unwrap_or_default();
                let name = name.trim_suffix(".gz");
                let output = Some(target.create_beside(name, &self.user)?);
                self.succeed(&["gzip", "-dc"], files(file, output)).await
            }
        }
    }
}

/// A fetch into the cache. Other containers may wait for it.
struct Caching<'a> {
    fetcher: &'a Fetcher,
    entry: &'a CachedFile,
    lines: &'a mut Lines,
}

impl Observer for Caching<'_> {
    fn reserve(&mut self, bytes: u64) -> Result<(), FetchError> {
        match self.fetcher.cache.reserve(self.entry, bytes) {
            true => Ok(()),
            false => Err(FetchError::NoRoom),
        }
    }

    fn received(&mut self, bytes: u64, total: Option<u64>) {
        self.entry.progress.send_replace((bytes, total));
        self.lines.received(bytes, total);
    }

    fn failed(&mut self, why: &str, pause: Duration) {
        self.lines.failed(why, pause);
    }
}

/// Locks a cached file, which means waiting while another container downloads it. Reports that
/// download's progress to `lines` during the wait.
async fn turn<'a>(entry: &'a CachedFile, lines: &mut Lines) -> MutexGuard<'a, Content> {
    let mut turn = std::pin::pin!(entry.content.lock());
    loop {
        tokio::select! {
            biased;
            content = &mut turn => return content,
            () = tokio::time::sleep(LINES_PAUSE) => {
                let (bytes, total) = *entry.progress.borrow();
                lines.progress(bytes, total);
            }
        }
    }
}

async fn copy_all(from: File, mut to: File) -> Result<(), String> {
    loop {
        let copied = io::copy(&mut (&from).take(COPIED_BYTES), &mut to);
        match copied.map_err(|error| format!("cannot copy it from the cache: {error}"))? {
            0 => return Ok(()),
            _ => tokio::task::yield_now().await,
        }
    }
}

fn message(error: FetchError) -> String {
    match error {
        FetchError::Failed(message) => message,
        FetchError::NoRoom => String::from("there is no space for it"),
    }
}
