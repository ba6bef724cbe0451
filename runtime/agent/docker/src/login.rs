//! Logins for registries, from Docker's `config.json`.

use crate::image;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bollard::auth::DockerCredentials;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;

const FILE_LENGTH_MAX: usize = 1 << 20;

/// Logins for any number of registries.
///
/// Read from the text of Docker's `config.json`, or of its older form `.dockercfg`, which lists the
/// registries at the top level. Marathon's users put such a file into the sandbox by a URI; the
/// agent may have one of its own. Credential helpers are not used.
#[derive(Clone, Default, PartialEq)]
pub struct Logins(BTreeMap<String, DockerCredentials>);

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

impl Logins {
    /// Reads the text of a `config.json` or `.dockercfg`.
    ///
    /// # Errors
    /// When the text is no such file, or has a login that cannot be decoded.
    pub fn parse(text: &[u8]) -> Result<Logins, String> {
        let invalid =
            |reason: &dyn fmt::Display| format!("invalid config.json of Docker: {reason}");
        if text.len() > FILE_LENGTH_MAX {
            return Err(invalid(&"it has more than 1 MiB"));
        }
        let mut value: serde_json::Value =
            serde_json::from_slice(text).map_err(|error| invalid(&error))?;
        let is_new = ["auths", "credHelpers", "credsStore"]
            .iter()
            .any(|key| value.get(key).is_some());
        let entries = match is_new {
            true => value.get_mut("auths").map(serde_json::Value::take),
            false => Some(value),
        };
        let entries = entries.filter(|entries| !entries.is_null());
        let entries: BTreeMap<String, Entry> = entries
            .map_or(Ok(BTreeMap::new()), serde_json::from_value)
            // The error of serde quotes the value, which may be a password.
            .map_err(|_| invalid(&"an entry has the wrong type"))?;
        let mut logins = BTreeMap::new();
        for (registry, entry) in entries {
            let login = entry
                .login()
                .map_err(|reason| invalid(&format_args!("the login for '{registry}' {reason}")))?;
            // Docker leaves an empty entry where a helper stores the login.
            if let Some(login) = login {
                logins.insert(registry, login);
            }
        }
        Ok(Logins(logins))
    }

    /// The login for an image. The most specific entry decides.
    pub(crate) fn of_image(&self, name: &str) -> Option<DockerCredentials> {
        let (host, path) = image::split(name);
        let name = format!("{host}/{path}");
        let covers = |registry: &str| {
            let rest = name.strip_prefix(registry);
            rest.is_some_and(|rest| rest.starts_with(['/', ':', '@']))
        };
        let fitting = self.0.iter().filter_map(|(key, login)| {
            let registry = registry_of(key);
            covers(&registry).then_some((registry.len(), login))
        });
        let (_, login) = fitting.max_by_key(|(length, _)| *length)?;
        Some(login.clone())
    }
}

impl Entry {
    fn login(self) -> Result<Option<DockerCredentials>, &'static str> {
        if !self.identitytoken.is_empty() {
            return Ok(Some(DockerCredentials {
                identitytoken: Some(self.identitytoken),
                ..DockerCredentials::default()
            }));
        }
        let (user, password) = match self.auth.is_empty() {
            true => (self.username, self.password),
            false => {
                let pair = STANDARD.decode(self.auth.trim()).ok();
                let pair = pair.and_then(|pair| String::from_utf8(pair).ok());
                let pair = pair.as_deref().and_then(|pair| pair.split_once(':'));
                let (user, password) =
                    pair.ok_or("has an 'auth' that is not base64 of user:password")?;
                // Docker itself pads some of them.
                (user.to_owned(), password.trim_end_matches('\0').to_owned())
            }
        };
        Ok((!user.is_empty()).then(|| DockerCredentials {
            username: Some(user),
            password: Some(password),
            ..DockerCredentials::default()
        }))
    }
}

/// Reduces `https://index.docker.io/v1/` and the like to the form that image names have.
fn registry_of(key: &str) -> String {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let key = key.trim_end_matches('/');
    let key = key
        .strip_suffix("/v1")
        .or(key.strip_suffix("/v2"))
        .unwrap_or(key);
    let (host, path) = key.split_at(key.find('/').unwrap_or(key.len()));
    match host {
        "index.docker.io" | "registry-1.docker.io" => format!("docker.io{path}"),
        _ => format!("{host}{path}"),
    }
}

/// Passwords must not reach the log.
impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(logins: &Logins, image: &str) -> Option<String> {
        logins.of_image(image)?.username
    }

    #[test]
    fn the_most_specific_entry_decides() {
        let text = br#"{"auths": {
            "https://index.docker.io/v1/": {"auth": "aHViOnNlY3JldA=="},
            "example.org": {"username": "all", "password": "a"},
            "example.org/team": {"username": "team", "password": "b"},
            "empty.org": {}}}"#;
        let logins = Logins::parse(text).unwrap();
        assert_eq!(user(&logins, "nginx:1").as_deref(), Some("hub"));
        assert_eq!(user(&logins, "example.org/a:1").as_deref(), Some("all"));
        assert_eq!(user(&logins, "example.org/team/a").as_deref(), Some("team"));
        assert_eq!(user(&logins, "example.org/teams/a").as_deref(), Some("all"));
        assert_eq!(user(&logins, "empty.org/a"), None);
        assert_eq!(user(&logins, "example.org.evil.net/a"), None);
        assert!(!format!("{logins:?}").contains("secret"));
    }

    #[test]
    fn the_older_form_is_read_and_damage_is_named() {
        let old = br#"{"quay.io": {"auth": "YTpi", "email": ""}}"#;
        assert_eq!(
            user(&Logins::parse(old).unwrap(), "quay.io/x/y").as_deref(),
            Some("a")
        );
        assert_eq!(
            Logins::parse(br#"{"credsStore": "x"}"#),
            Ok(Logins::default())
        );
        let damaged = Logins::parse(br#"{"auths": {"quay.io": {"auth": "!"}}}"#);
        assert!(damaged.unwrap_err().contains("quay.io"));
        let error = Logins::parse(br#"{"auths": {"x": "dTpQ"}}"#).unwrap_err();
        assert!(
            error.contains("wrong type") && !error.contains("dTpQ"),
            "{error}"
        );
    }
}
