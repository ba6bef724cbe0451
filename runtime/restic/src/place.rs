//! Where the backups are, and what opens them.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Component, Path};
use tepui_security::seal::ClusterKey;

const URL_BYTES_MAX: usize = 512;
const CREDENTIALS_BYTES_MAX: usize = 256 << 10;

/// S3-compatible storage, an SFTP server or a mounted directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// In restic's notation, without a final slash.
    pub url: String,
    /// What the storage requires.
    #[serde(default)]
    pub credentials: Credentials,
}

/// What the storage requires. Every later release must be able to read this.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Credentials {
    /// For S3.
    pub access_key_id: Option<String>,
    /// For S3.
    pub secret_access_key: Option<String>,
    /// For S3 with temporary credentials.
    pub session_token: Option<String>,
    /// For S3.
    pub region: Option<String>,
    /// For S3: the PEM certificates that verify the server, instead of the host's trust store.
    pub trusted_roots: Option<String>,
    /// For SFTP: a private key without a passphrase.
    pub ssh_key: Option<String>,
    /// For SFTP: lines of a `known_hosts` file.
    pub known_hosts: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

/// Why a [`Place`] cannot be used. The message quotes neither its URL nor its credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPlace(&'static str);

/// The parts of a URL.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location<'a> {
    Directory(&'a Path),
    /// The server, as `HOST:PORT`.
    S3(String),
    Sftp {
        user: &'a str,
        host: &'a str,
        port: u16,
    },
}

const FORMS: InvalidPlace = InvalidPlace(
    "the place must be s3:https://HOST/BUCKET[/PATH], sftp:USER@HOST:/PATH, or the absolute path \
     of a mounted directory",
);

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !text.is_empty() && !text.starts_with('-') && text.bytes().all(is_allowed)
}

fn is_host(text: &str) -> bool {
    match text.strip_circumfix('[', ']') {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => is_name(text),
    }
}

fn host_and_port(server: &str, usual: u16) -> Result<(&str, u16), InvalidPlace> {
    let (host, port) = match server.rsplit_once(':') {
        Some((host, port)) if !server.ends_with(']') => (host, port.parse().map_err(|_| FORMS)?),
        _ => (server, usual),
    };
    is_host(host).then_some((host, port)).ok_or(FORMS)
}

fn s3_location(rest: &str) -> Result<Location<'_>, InvalidPlace> {
    if rest.starts_with("//") {
        return Err(InvalidPlace(
            "the place must name the server too, as in s3:https://s3.amazonaws.com/BUCKET",
        ));
    }
    let (usual, rest) = match rest.strip_prefix("http://") {
        Some(rest) => (80, rest),
        None => (443, rest.trim_prefix("https://")),
    };
    let (server, path) = rest.split_once('/').ok_or(FORMS)?;
    if rest.contains('@') {
        return Err(InvalidPlace(
            "the place must not contain credentials: set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY instead",
        ));
    }
    if !is_name(path.split('/').next().unwrap_or_default()) || path.contains(['?', '#', '%']) {
        return Err(FORMS);
    }
    let (host, port) = host_and_port(server, usual)?;
    Ok(Location::S3(format!("{host}:{port}")))
}

fn sftp_location(rest: &str) -> Result<Location<'_>, InvalidPlace> {
    let (user, server) = rest.trim_start_matches("//").split_once('@').ok_or(FORMS)?;
    if user.contains(':') {
        return Err(InvalidPlace(
            "the place must not contain a password: SFTP needs --ssh-key-file",
        ));
    }
    let separator = if rest.starts_with("//") { '/' } else { ':' };
    let (server, path) = server.split_once(separator).ok_or(FORMS)?;
    let (host, port) = host_and_port(server, 22)?;
    if !is_name(user) || path.is_empty() || path.starts_with('~') {
        return Err(FORMS);
    }
    let host = host.trim_matches(['[', ']']);
    Ok(Location::Sftp { user, host, port })
}

impl Place {
    /// Checks a place, and that it has exactly the credentials that its kind needs.
    ///
    /// # Errors
    /// If not.
    pub fn new(url: &str, credentials: Credentials) -> Result<Place, InvalidPlace> {
        let url = url.trim().trim_end_matches('/').to_owned();
        let place = Place { url, credentials };
        let given = &place.credentials;
        let for_s3 = [
            &given.access_key_id,
            &given.secret_access_key,
            &given.session_token,
            &given.region,
            &given.trusted_roots,
        ];
        let for_sftp = [&given.ssh_key, &given.known_hosts];
        let texts = || for_s3.into_iter().chain(for_sftp).flatten();
        if texts().map(String::len).sum::<usize>() > CREDENTIALS_BYTES_MAX
            || texts().any(|text| text.contains('\0'))
        {
            return Err(InvalidPlace(
                "the credentials must be text of at most 256 KiB",
            ));
        }
        let has_any = |all: &[&Option<String>]| all.iter().any(|one| one.is_some());
        let has_all = |all: &[&Option<String>]| {
            all.iter()
                .all(|one| one.as_ref().is_some_and(|text| !text.is_empty()))
        };
        let why = match place.location()? {
            // Without keys, restic would ask a cloud's metadata service for the host's own role.
            Location::S3(_) if !has_all(&for_s3[..2]) => {
                "S3 needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            }
            Location::Sftp { .. } if !has_all(&for_sftp) => {
                "SFTP needs --ssh-key-file and --known-hosts-file"
            }
            Location::Directory(_) | Location::Sftp { .. } if has_any(&for_s3) => {
                "access keys, a region and a CA are only for S3"
            }
            Location::Directory(_) | Location::S3(_) if has_any(&for_sftp) => {
                "an SSH key and known hosts are only for SFTP"
            }
            _ => return Ok(place),
        };
        Err(InvalidPlace(why))
    }

    pub(crate) fn location(&self) -> Result<Location<'_>, InvalidPlace> {
        let url = self.url.as_str();
        if url.len() > URL_BYTES_MAX || url.contains(char::is_control) {
            return Err(FORMS);
        }
        if let Some(rest) = url.strip_prefix("s3:") {
            return s3_location(rest);
        }
        if let Some(rest) = url.strip_prefix("sftp:") {
            return sftp_location(rest);
        }
        let path = Path::new(url);
        if !path.is_absolute() || path.components().any(|one| one == Component::ParentDir) {
            return Err(FORMS);
        }
        Ok(Location::Directory(path))
    }
}

/// What opens one repository in the place.
#[derive(Clone, Serialize, Deserialize)]
pub struct Access {
    /// The place.
    pub place: Place,
    /// The repository's path below it.
    pub repository: String,
    /// The repository's password.
    pub password: String,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({})", self.url())
    }
}

impl Access {
    /// The repository's location in restic's notation.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}/{}", self.place.url, self.repository)
    }

    /// Replaces the secret values that a server or restic may have quoted.
    pub(crate) fn redact(&self, text: &str) -> String {
        let given = &self.place.credentials;
        let of_storage = [
            &given.access_key_id,
            &given.secret_access_key,
            &given.session_token,
        ];
        let secrets = of_storage.into_iter().flatten().chain([&self.password]);
        // A value of a few letters is for a test, and would garble the message.
        let long = secrets.filter(|secret| secret.len() >= 6);
        long.fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
    }
}

/// The password of the repository with the cluster's state. All other passwords follow from it.
#[derive(Clone, Debug)]
pub struct RecoveryKey(ClusterKey);

impl RecoveryKey {
    /// A random key.
    #[must_use]
    pub fn generate() -> RecoveryKey {
        RecoveryKey(ClusterKey::generate())
    }

    /// Reads a key as people save it: in UTF-8 or UTF-16, in either case, and with any white space.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<RecoveryKey> {
        let text = tepui_documents::text(bytes).ok()?;
        ClusterKey::read(&String::from_iter(text.split_whitespace())).map(RecoveryKey)
    }

    /// The key as 64 hexadecimal digits.
    #[must_use]
    pub fn reveal(&self) -> String {
        self.0.reveal()
    }

    /// The password of the repository of an app, of a named volume or of the images, which opens no
    /// other one. `None` if no such repository can have this name.
    #[must_use]
    pub fn password_of(&self, repository: &str) -> Option<String> {
        let is_of_volume = repository.split_once('/').is_some_and(|(kind, name)| {
            ["apps", "volumes"].contains(&kind) && is_name(name) && !name.starts_with('.')
        });
        let is_valid = is_of_volume || repository == crate::api::IMAGES_REPOSITORY;
        is_valid.then(|| self.0.derive(repository).reveal())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::needless_pass_by_value, reason = "the callers stay short")]
    fn location_is(url: &str, expected: Option<Location<'_>>) {
        let place = Place {
            url: url.into(),
            credentials: Credentials::default(),
        };
        assert_eq!(place.location().ok(), expected, "{url}");
    }

    #[test]
    fn only_three_kinds_of_places_without_credentials_are_accepted() {
        let s3 = |server: &str| Some(Location::S3(server.into()));
        let sftp = |host, port| {
            let user = "me";
            Some(Location::Sftp { user, host, port })
        };
        location_is("s3:s3.example/bucket", s3("s3.example:443"));
        location_is("s3:http://[::1]:9000/bucket/a", s3("[::1]:9000"));
        location_is("sftp:me@nas:/backups", sftp("nas", 22));
        location_is("sftp://me@[::1]:23//backups", sftp("::1", 23));
        location_is("/mnt/a b", Some(Location::Directory(Path::new("/mnt/a b"))));
        for url in [
            "s3://bucket/path",
            "s3:https://key:secret@s3.example/bucket",
            "s3:https://s3.example",
            "sftp:nas:/backups",
            "sftp://me:password@nas/backups",
            "sftp:-oProxyCommand=x@nas:/backups",
            "rclone:remote:path",
            "backups",
            "/mnt/../etc",
            "",
        ] {
            location_is(url, None);
        }
        assert!(Place::new("s3:s3.example/bucket", Credentials::default()).is_err());
    }

    #[test]
    fn a_key_is_read_as_people_save_it_and_its_passwords_never_change() {
        let text = "0a".repeat(32);
        let utf_16 = [0xff, 0xfe]
            .into_iter()
            .chain(text.bytes().flat_map(|byte| [byte, 0]));
        for saved in [
            format!("\u{feff}{}\r\n", text.to_uppercase()).into_bytes(),
            format!(" {}\n{}\n", &text[..40], &text[40..]).into_bytes(),
            utf_16.collect(),
        ] {
            assert_eq!(RecoveryKey::read(&saved).unwrap().reveal(), text);
        }
        assert!(RecoveryKey::read(&text.as_bytes()[1..]).is_none());
        let key = RecoveryKey::read(text.as_bytes()).unwrap();
        let password = "5dd27bdc339603887cdd12fc9eea8ebbd25605970c1e6cc2e35fa5d633a8d4c0";
        assert_eq!(key.password_of("apps/shop_db").unwrap(), password);
        for name in ["cluster", "apps/../cluster", "apps/..", "other/db", "apps/"] {
            assert_eq!(key.password_of(name), None, "{name}");
        }
    }
}
