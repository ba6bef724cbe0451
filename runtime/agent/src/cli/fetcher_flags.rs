//! Flags of the fetcher, which downloads files into sandboxes.

use crate::container::fetcher::{Fetcher, Options};
use crate::container::run_dir::name_of;
use crate::container::sandbox::WorkDir;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;
use tepui_mesos::{bytes, duration};

/// How files are fetched into sandboxes.
#[derive(Clone, Debug, Args)]
pub(crate) struct FetcherFlags {
    /// The size of the cache for files with cache: true. The least recently used files are deleted
    /// first.
    #[arg(
        long = "fetcher_cache_size",
        env = "TEPUI_FETCHER_CACHE_SIZE",
        default_value = "2GB",
        value_parser = bytes::parse
    )]
    pub(super) fetcher_cache_size: u64,
    /// The directory for the fetcher cache. Each agent uses its own subdirectory, and empties it at
    /// startup [default: fetch in --work_dir].
    #[arg(long = "fetcher_cache_dir", env = "TEPUI_FETCHER_CACHE_DIR")]
    pub(super) fetcher_cache_dir: Option<PathBuf>,
    /// A download fails if it receives less than one byte per second for this long.
    #[arg(
        long = "fetcher_stall_timeout",
        env = "TEPUI_FETCHER_STALL_TIMEOUT",
        default_value = "1mins",
        value_parser = duration::parse
    )]
    pub(super) fetcher_stall_timeout: Duration,
    /// The base directory for relative paths of fetched files [default: relative paths are
    /// rejected].
    #[arg(long = "frameworks_home", env = "TEPUI_FRAMEWORKS_HOME")]
    pub(super) frameworks_home: Option<PathBuf>,
    /// The directory of Hadoop, whose client fetches hdfs:// and other addresses that the agent
    /// does not support itself [default: HADOOP_HOME, or the directories in PATH].
    #[arg(long = "hadoop_home", env = "TEPUI_HADOOP_HOME")]
    pub(super) hadoop_home: Option<PathBuf>,
    /// The agent's environment variables to pass to Hadoop's client, besides paths such as
    /// JAVA_HOME and HADOOP_CONF_DIR. Every task can fetch with the credentials in them [default:
    /// none].
    #[arg(
        long = "hadoop_variables",
        env = "TEPUI_HADOOP_VARIABLES",
        value_delimiter = ',',
        value_parser = variable_name
    )]
    pub(super) hadoop_variables: Vec<String>,
}

fn variable_name(text: &str) -> Result<String, &'static str> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || character == '_';
    if text.is_empty() || !text.chars().all(is_plain) {
        return Err("list only names, such as AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY");
    }
    Ok(text.to_owned())
}

impl FetcherFlags {
    /// The names and values of the flags that Mesos also has.
    pub(super) fn texts(&self, fetcher: &Fetcher) -> [(&'static str, String); 4] {
        let home = self.frameworks_home.clone().unwrap_or_default();
        let stall = duration::format(self.fetcher_stall_timeout);
        [
            (
                "fetcher_cache_dir",
                fetcher.cache_dir().display().to_string(),
            ),
            ("fetcher_cache_size", bytes::format(self.fetcher_cache_size)),
            ("fetcher_stall_timeout", stall),
            ("frameworks_home", home.display().to_string()),
        ]
    }

    pub(super) fn options(&self, work_dir: &WorkDir) -> Options {
        let cache_dir = match &self.fetcher_cache_dir {
            Some(directory) => directory.join(name_of(work_dir.root())),
            None => work_dir.root().join("fetch"),
        };
        Options {
            cache_dir,
            cache_bytes: self.fetcher_cache_size,
            stall_timeout: self.fetcher_stall_timeout,
            frameworks_home: self.frameworks_home.clone(),
            hadoop_home: self.hadoop_home.clone(),
            hadoop_variables: self.hadoop_variables.clone(),
        }
    }
}
