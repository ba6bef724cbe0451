//! The sources from which the fetcher can get a file, such as a path on this host.

use super::download::Address;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Where a file comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A file of this host.
    Host(PathBuf),
    /// An HTTP server.
    Http(Address),
    /// An FTP URL, which is downloaded with `curl`.
    Ftp(String),
    /// A URL that is fetched with Hadoop's client program.
    Hadoop(String),
}

impl Source {
    /// Parses the URI of a file to fetch. `home` is the base directory for relative paths.
    pub(super) fn parse(value: &str, home: Option<&Path>) -> Result<Source, String> {
        let value = value.trim_start();
        let Some((scheme, rest)) = value.split_once("://") else {
            let path = Path::new(value);
            return match home {
                _ if path.is_absolute() => Ok(Source::Host(path.to_owned())),
                Some(home) => Ok(Source::Host(home.join(path))),
                None => Err(String::from(
                    "a relative path needs the agent's flag --frameworks_home",
                )),
            };
        };
        match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                let path = Path::new(rest.trim_prefix("localhost"));
                match path.is_absolute() {
                    true => Ok(Source::Host(path.to_owned())),
                    false => Err(String::from("a path must be absolute")),
                }
            }
            "http" | "https" => Address::parse(value).map(Source::Http),
            "ftp" | "ftps" => Ok(Source::Ftp(value.to_owned())),
            _ => Ok(Source::Hadoop(value.to_owned())),
        }
    }

    /// The permission bits for the fetched file: those of the source if it is a file on this host,
    /// and otherwise `0o666`.
    pub(super) fn mode(&self) -> u32 {
        let found = match self {
            Source::Host(path) => fs::metadata(path).ok(),
            _ => None,
        };
        found.map_or(0o666, |found| found.mode() & 0o777)
    }
}

/// The last part of a path or an address.
pub(super) fn base_name(value: &str) -> Option<&str> {
    let path = match value.split_once("://") {
        None => value,
        Some((scheme, rest)) => {
            let (_, path) = rest.split_once('/')?;
            match scheme.trim_start().to_ascii_lowercase().as_str() {
                "http" | "https" => path.split(['?', '#']).next().unwrap_or_default(),
                _ => path,
            }
        }
    };
    let name = path.rsplit('/').next().unwrap_or_default();
    (!matches!(name, "" | "." | "..")).then_some(name)
}

/// The size of a file of the host.
///
/// # Errors
/// When it is not a regular file. A device or a pipe may have no end, and would fill the disk or
/// block the fetch forever.
pub(super) fn size_of(path: &Path) -> Result<u64, String> {
    match fs::metadata(path) {
        Ok(found) if !found.is_file() => Err(String::from("it is not a regular file")),
        Ok(found) => Ok(found.len()),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_and_directories_are_not_copied() {
        for path in ["/dev/zero", "/proc", "/no/such/file"] {
            assert!(size_of(Path::new(path)).is_err(), "{path}");
        }
        assert!(size_of(Path::new(env!("CARGO_MANIFEST_PATH"))).is_ok());
    }

    #[test]
    fn a_file_keeps_its_name() {
        let names = [
            ("/a/b.tgz", Some("b.tgz")),
            ("http://h/a/b.zip?x=/y", Some("b.zip")),
            ("HTTP://h/grün.zip#a", Some("grün.zip")),
            ("file:///a/b", Some("b")),
            ("http://h", None),
            ("http://h/", None),
            ("/a/..", None),
        ];
        for (value, name) in names {
            assert_eq!(base_name(value), name, "{value}");
        }
    }

    #[test]
    fn addresses_have_sources() {
        let parse = |value| Source::parse(value, None);
        let host = |path: &str| Ok(Source::Host(PathBuf::from(path)));
        assert_eq!(parse(" /a/b"), host("/a/b"));
        assert_eq!(parse("file://localhost/a"), host("/a"));
        assert_eq!(parse("file:///a"), host("/a"));
        assert!(parse("file://other/a").is_err());
        assert!(parse("a/b").unwrap_err().contains("--frameworks_home"));
        let home = Some(Path::new("/home"));
        assert_eq!(Source::parse("a/b", home), host("/home/a/b"));
        assert!(matches!(parse("HTTPS://a/b"), Ok(Source::Http(_))));
        assert!(parse("http://a b/c").is_err());
        assert!(matches!(parse("ftp://a/b"), Ok(Source::Ftp(_))));
        assert!(matches!(parse("hdfs://a/b"), Ok(Source::Hadoop(_))));
    }
}
