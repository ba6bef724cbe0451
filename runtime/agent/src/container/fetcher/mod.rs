//! Fetches the files of a task or an executor into its sandbox, before it starts.
//!
//! - `sandbox` fetches all files of one sandbox. `source` determines where a file comes from,
//!   `target` where it goes, and `archive` how it is extracted.
//! - `download` retries after temporary failures, and resumes interrupted transfers.
//! - `cache` shares files between containers. `progress` reports slow downloads in the sandbox's
//!   `stderr`.
//! - `programs` runs external programs as the sandbox's user. They read host files and extract
//!   archives, so that a fetch gives no access to the files of other users.

mod archive;
mod cache;
mod download;
mod ftp;
mod programs;
mod progress;
mod sandbox;
mod source;
mod target;

pub(super) use sandbox::Fetch;

use cache::Cache;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use tepui_http::{BlockedAddresses, Http, Proxies, Timeouts, Url, connector};

/// The size of the largest file that is fetched. A larger one makes the fetch fail.
const FILE_BYTES_MAX: u64 = 64 << 30;

/// The maximum number of attempts to download one file. The count resets when an attempt makes
/// enough progress.
const ATTEMPTS: u32 = 6;

/// How an agent fetches files.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory of the cache, used by one agent only. It is emptied at the start.
    pub cache_dir: PathBuf,
    /// The maximum number of bytes in the cache. Zero disables it.
    pub cache_bytes: u64,
    /// A download fails if it receives less than one byte per second for this long.
    pub stall_timeout: Duration,
    /// The base directory for relative paths. With `None`, they are rejected.
    pub frameworks_home: Option<PathBuf>,
    /// Where Hadoop is installed. With `None`, the agent searches for the `hadoop` program.
    pub hadoop_home: Option<PathBuf>,
    /// The names of the agent's environment variables that Hadoop's client gets besides its paths.
    pub hadoop_variables: Vec<String>,
}

/// Fetches files into the sandboxes of an agent's containers. All fetches share its options, cache
/// and HTTP client.
pub struct Fetcher {
    options: Options,
    cache: Cache,
    blocked: BlockedAddresses,
    /// Created on the first request, because loading the host's certificates takes a few
    /// milliseconds.
    http: OnceLock<Result<Http, String>>,
}

impl fmt::Debug for Fetcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Fetcher");
        shown
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

impl Fetcher {
    /// Creates the fetcher and empties its cache, as Mesos agents do. A cached file is never
    /// revalidated against its server, so restarting the agent is how an operator discards outdated
    /// files.
    ///
    /// # Errors
    /// If the cache directory cannot be used.
    pub fn open(options: Options, blocked: BlockedAddresses) -> io::Result<Fetcher> {
        Ok(Fetcher {
            cache: Cache::open(&options.cache_dir, options.cache_bytes)?,
            options,
            blocked,
            http: OnceLock::new(),
        })
    }

    /// The capacity of the cache and its current usage, in bytes.
    #[must_use]
    pub fn cache_bytes(&self) -> (u64, u64) {
        (self.options.cache_bytes, self.cache.used_bytes())
    }

    /// The directory of the cache.
    #[must_use]
    pub fn cache_dir(&self) -> &Path {
        &self.options.cache_dir
    }

    /// Deletes all files in the cache that no container is using. Returns the number of freed
    /// bytes.
    pub fn clear_unused(&self) -> u64 {
        self.cache.clear_unused()
    }

    /// Refuses a URL of any scheme whose server has a blocked address. This is for programs that
    /// connect by themselves.
    pub(super) async fn check_server(&self, url: &str) -> Result<(), String> {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let server = authority.rsplit('@').next().unwrap_or_default();
        let Ok(server) = Url::new(false, server, "") else {
            // Some of Hadoop's URLs name no server.
            return Ok(());
        };
        let checked = self.blocked.check_server(&server).await;
        checked.map_err(|failure| failure.reason)
    }

    fn http(&self) -> Result<&Http, String> {
        let made = self.http.get_or_init(|| {
            let timeouts = Timeouts {
                response: self.options.stall_timeout,
                stall: self.options.stall_timeout,
                stall_bytes: self.options.stall_timeout.as_secs().max(1),
                ..Timeouts::default()
            };
            let tls = connector(None).map_err(|error| error.to_string())?;
            let http = Http::new(tls, timeouts, Proxies::of_environment());
            Ok(http.with_blocked(self.blocked.clone()))
        });
        made.as_ref().map_err(Clone::clone)
    }
}

/// Why a file could not be fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
enum FetchError {
    /// The file does not fit in the cache, and must be fetched directly.
    NoRoom,
    /// Any other failure, with its error message.
    Failed(String),
}

impl From<String> for FetchError {
    fn from(message: String) -> FetchError {
        FetchError::Failed(message)
    }
}

/// Receives what happens while a file is fetched.
trait Observer {
    /// Announces that the file will have at least this many bytes. An error cancels the fetch.
    fn reserve(&mut self, bytes: u64) -> Result<(), FetchError>;

    /// Reports the bytes received so far, and the total size if it is known.
    fn received(&mut self, bytes: u64, total: Option<u64>);

    /// An attempt failed, and the next one follows after a pause.
    fn failed(&mut self, why: &str, pause: Duration);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    #[tokio::test]
    async fn programs_get_no_url_of_the_cluster_network() {
        let directory = tempfile::tempdir().unwrap();
        let options = Options {
            cache_dir: directory.path().join("cache"),
            cache_bytes: 0,
            stall_timeout: Duration::from_secs(60),
            frameworks_home: None,
            hadoop_home: None,
            hadoop_variables: Vec::new(),
        };
        let blocked = BlockedAddresses::default();
        let fetcher = Fetcher::open(options, blocked.clone()).unwrap();
        assert_eq!(fetcher.check_server("ftp://127.0.0.1/a").await, Ok(()));
        blocked.set(Some(Ipv4Addr::LOCALHOST..=Ipv4Addr::LOCALHOST));
        for url in ["ftp://a:b@127.0.0.1:21/c", "hdfs://localhost/a"] {
            let error = fetcher.check_server(url).await.unwrap_err();
            assert!(error.contains("is on the cluster network"), "{error}");
        }
        for url in ["ftp://127.0.0.2/a", "hdfs:///a"] {
            assert_eq!(fetcher.check_server(url).await, Ok(()), "{url}");
        }
    }
}
