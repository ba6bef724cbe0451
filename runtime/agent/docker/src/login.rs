//! Logins for registries, from Docker's `config.json`.

use crate::image;
use bollard::auth::DockerCredentials;
use std::collections::BTreeMap;
use std::fmt;
use tepui_images::{Credentials, Login};

/// Logins for any number of registries.
///
/// Read from the text of Docker's `config.json`, or of its older form `.dockercfg`, which lists the
/// registries at the top level. Marathon's users put such a file into the sandbox by a URI; the
/// agent may have one of its own. Credential helpers are not used.
#[derive(Clone, Default, PartialEq)]
pub struct Logins(BTreeMap<String, DockerCredentials>);

impl Logins {
    /// Reads the text of a `config.json` or `.dockercfg`.
    ///
    /// # Errors
    /// When the text is no such file, or has a login that cannot be decoded.
    pub fn parse(text: &[u8]) -> Result<Logins, String> {
        let credentials = Credentials::parse(text).map_err(|error| error.to_string())?;
        // `Credentials` takes an unreadable `.dockercfg` for a config.json without logins.
        let value: serde_json::Value = serde_json::from_slice(text).unwrap_or_default();
        let mut entries = value.as_object().into_iter().flat_map(|all| all.values());
        if entries.any(|entry| entry.get("auth").is_some_and(|auth| !auth.is_string())) {
            return Err("invalid .dockercfg: an entry has the wrong type".to_owned());
        }
        let logins = credentials.logins().filter_map(|(registry, login)| {
            let mut sent = DockerCredentials::default();
            match login {
                Login::IdentityToken(token) => sent.identitytoken = Some(token),
                Login::Password { user, .. } if user.is_empty() => return None,
                Login::Password { user, password } => {
                    (sent.username, sent.password) = (Some(user), Some(password));
                }
            }
            Some((registry, sent))
        });
        Ok(Logins(logins.collect()))
    }

    /// The login for an image. The most specific entry decides.
    pub(crate) fn of_image(&self, name: &str) -> Option<DockerCredentials> {
        let (host, path) = image::split(name);
        let name = format!("{}/{path}", host.to_ascii_lowercase());
        let covers = |registry: &str| {
            let rest = name.strip_prefix(registry);
            rest.is_some_and(|rest| rest.starts_with(['/', ':', '@']))
        };
        let fitting = self.0.iter().filter(|(registry, _)| covers(registry));
        let (_, login) = fitting.max_by_key(|(registry, _)| registry.len())?;
        Some(login.clone())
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
        let mistyped = Logins::parse(br#"{"quay.io": {"auth": 5}}"#);
        assert!(mistyped.unwrap_err().contains("wrong type"));
        let damaged = Logins::parse(br#"{"auths": {"quay.io": {"auth": "!"}}}"#);
        assert!(damaged.unwrap_err().contains("quay.io"));
        let error = Logins::parse(br#"{"auths": {"x": "dTpQ"}}"#).unwrap_err();
        assert!(
            error.contains("wrong type") && !error.contains("dTpQ"),
            "{error}"
        );
    }
}
