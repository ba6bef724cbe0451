//! Logins for registries, from Docker's `config.json`.

mod helper;

use crate::error::Error;
use crate::reference::Reference;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

const FILE_LENGTH_MAX: usize = 1 << 20;

/// Credentials for one registry.
#[derive(Clone, PartialEq, Eq)]
pub enum Login {
    /// A user name and password for HTTP Basic authentication.
    #[allow(missing_docs)]
    Password { user: String, password: String },
    /// A refresh token, exchanged for short-lived access tokens.
    IdentityToken(String),
}

impl Login {
    /// The value of the `Authorization` header for a password.
    pub(crate) fn basic(&self) -> String {
        let pair = match self {
            Login::Password { user, password } => format!("{user}:{password}"),
            Login::IdentityToken(token) => format!("<token>:{token}"),
        };
        format!("Basic {}", STANDARD.encode(pair))
    }
}

/// Credentials for any number of registries, in the format of Docker's `config.json` or of the
/// older `.dockercfg`, which lists the registries at the top level.
#[derive(Clone, Default)]
pub struct Credentials {
    logins: BTreeMap<String, Entry>,
    /// The credential helper for each registry.
    helpers: BTreeMap<String, String>,
    /// The credential helper for registries that have no entry in `helpers`.
    default_helper: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DockerConfig {
    auths: BTreeMap<String, Entry>,
    cred_helpers: BTreeMap<String, String>,
    creds_store: Option<String>,
}

impl Credentials {
    /// Parses a `config.json`. Credential helpers (`credHelpers`, `credsStore`) are ignored: the
    /// text may come from a framework, which must not start programs on the agent.
    ///
    /// # Errors
    /// If the format is wrong, or a login cannot be decoded.
    pub fn parse(text: &[u8]) -> Result<Credentials, Error> {
        Credentials::parse_with(text, false)
    }

    /// Reads the registry logins from the agent's own Docker `config.json`. The file is trusted, so
    /// the credential helpers that it names are used.
    ///
    /// # Errors
    /// If the file cannot be read, or for the same reasons as [`Credentials::parse`].
    pub fn read(path: &Path) -> Result<Credentials, Error> {
        let text = std::fs::read(path)
            .map_err(|error| Error::Credentials(format!("{}: {error}", path.display())))?;
        Credentials::parse_trusted(&text)
    }

    /// Parses a `config.json` from the agent's operator. Its credential helpers are used.
    ///
    /// # Errors
    /// If the format is wrong, or a login cannot be decoded.
    pub fn parse_trusted(text: &[u8]) -> Result<Credentials, Error> {
        Credentials::parse_with(text, true)
    }

    fn parse_with(text: &[u8], uses_helpers: bool) -> Result<Credentials, Error> {
        let invalid = |reason: &dyn fmt::Display| {
            Error::Credentials(format!("this is not a valid Docker config.json: {reason}"))
        };
        if text.len() > FILE_LENGTH_MAX {
            return Err(invalid(&"it has more than 1 MiB"));
        }
        let mut value: serde_json::Value = serde_json::from_slice(text).map_err(|e| invalid(&e))?;
        let new_form = ["auths", "credHelpers", "credsStore"];
        let config = if new_form.iter().any(|key| value.get(key).is_some()) {
            if let Some(keys) = value.as_object_mut() {
                keys.retain(|key, value| !value.is_null() && (uses_helpers || key == "auths"));
            }
            // Discard serde's error, because it quotes the value, which may be a password.
            serde_json::from_value(value).map_err(|_| invalid(&"an entry has the wrong type"))?
        } else {
            // Try to read the top-level object as a map of logins. If that fails, use no logins,
            // because a `config.json` without logins may have other settings there.
            DockerConfig {
                auths: serde_json::from_value(value).unwrap_or_default(),
                ..DockerConfig::default()
            }
        };
        for (registry, entry) in &config.auths {
            entry.login().map_err(|reason| {
                Error::Credentials(format!("the login for {registry} {reason}"))
            })?;
        }
        Ok(Credentials {
            logins: config.auths,
            helpers: config.cred_helpers,
            default_helper: config.creds_store.filter(|name| !name.is_empty()),
        })
    }

    /// The login for an image that is stored in the configuration itself, without using helpers.
    pub fn stored(&self, reference: &Reference) -> Option<Login> {
        best(&self.logins, reference)?.login().ok()?
    }

    /// A secret string that is equal for all callers with the same login for the image's registry.
    /// `None` if there is no login, so that the image is pulled anonymously.
    pub(crate) fn secret(&self, reference: &Reference) -> Option<String> {
        Some(self.stored(reference)?.basic())
    }

    /// A secret string that is equal for all callers with the same logins for all registries.
    /// `None` if there are no entries.
    pub(crate) fn all_secrets(&self) -> Option<String> {
        let line = |(key, entry): (&String, &Entry)| {
            let login = entry.login().ok().flatten().map(|login| login.basic());
            format!("{:?} {login:?}\n", registry_of(key))
        };
        (!self.logins.is_empty()).then(|| self.logins.iter().map(line).collect())
    }

    /// The login for an image. The most specific entry decides.
    ///
    /// # Errors
    /// If a credential helper fails.
    pub async fn login(&self, reference: &Reference) -> Result<Option<Login>, Error> {
        // Use the registry's own credential helper if it has one. An empty helper name means that
        // no helper is used for this registry, not even the default one.
        if let Some(program) = best(&self.helpers, reference) {
            if program.is_empty() {
                return Ok(self.stored(reference));
            }
            return helper::ask(program, reference).await;
        }
        let login = match best(&self.logins, reference) {
            // Docker leaves an empty entry for a registry whose login is stored by a credential
            // helper. Such an entry yields `None`.
            Some(entry) => entry.login().map_err(Error::Credentials)?,
            None => None,
        };
        match (&login, &self.default_helper) {
            (None, Some(program)) => helper::ask(program, reference).await,
            _ => Ok(login),
        }
    }
}

impl Entry {
    fn login(&self) -> Result<Option<Login>, String> {
        if !self.identitytoken.is_empty() {
            return Ok(Some(Login::IdentityToken(self.identitytoken.clone())));
        }
        if self.auth.is_empty() {
            let login = Login::Password {
                user: self.username.clone(),
                password: self.password.clone(),
            };
            return Ok((!self.username.is_empty()).then_some(login));
        }
        let pair = STANDARD.decode(self.auth.trim()).ok();
        let pair = pair.and_then(|pair| String::from_utf8(pair).ok());
        let pair = pair.as_deref().and_then(|pair| pair.split_once(':'));
        let (user, password) = pair.ok_or("has an 'auth' that is not base64 of user:password")?;
        Ok(Some(Login::Password {
            user: user.to_owned(),
            // Docker pads some passwords with zero bytes.
            password: password.trim_end_matches('\0').to_owned(),
        }))
    }
}

/// The entry with the longest key that is a prefix of the image's name.
fn best<'a, T>(entries: &'a BTreeMap<String, T>, reference: &Reference) -> Option<&'a T> {
    let name = format!("{}/{}/", reference.host(), reference.repository());
    let fits = |(key, entry): (&String, &'a T)| {
        let key = registry_of(key);
        name.starts_with(&format!("{key}/"))
            .then_some((key.len(), entry))
    };
    let fitting = entries.iter().filter_map(fits);
    fitting
        .max_by_key(|(length, _)| *length)
        .map(|(_, entry)| entry)
}

/// Normalizes a key of Docker's login configuration, such as `https://index.docker.io/v1/`, to the
/// way image names spell that registry (`docker.io`).
fn registry_of(key: &str) -> String {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let key = key.trim_end_matches('/');
    let key = key
        .strip_suffix("/v1")
        .or(key.strip_suffix("/v2"))
        .unwrap_or(key);
    let (host, path) = key.split_at(key.find('/').unwrap_or(key.len()));
    let host = host.to_ascii_lowercase();
    match host.as_str() {
        "index.docker.io" | "registry-1.docker.io" => format!("docker.io{path}"),
        _ => format!("{host}{path}"),
    }
}

/// Shows only the registries, never passwords.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.logins.keys()).finish()
    }
}

#[cfg(test)]
mod tests;
