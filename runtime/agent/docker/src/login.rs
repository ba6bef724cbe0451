//! Logins for registries, from Docker's `config.json`.

use bollard::auth::DockerCredentials;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tepui_images::{Credentials, Login, Reference};

/// The registry credentials for a pull: the operator's, and those that the task supplied.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    /// The agent's own logins, as they were when it started.
    of_agent: Credentials,
    /// The file to reread for each pull, because some credentials expire within hours.
    file: Option<PathBuf>,
    of_task: Option<Credentials>,
}

/// Why the operator's registry credentials cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The file cannot be read.
    #[error("{}: {error}", path.display())]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The contents are not a Docker configuration, or a login cannot be decoded.
    #[error(transparent)]
    Invalid(#[from] tepui_images::Error),
    /// The `auth` field of a `.dockercfg` entry is not a string.
    #[error("invalid .dockercfg: an entry has the wrong type")]
    WrongType,
}

impl Logins {
    /// Reads the operator's `config.json` or `.dockercfg`, now and for each pull.
    ///
    /// # Errors
    /// When it cannot be read, and as for [`Logins::parse`].
    pub fn read(path: &Path) -> Result<Logins, LoginError> {
        let text = fs::read(path).map_err(|error| LoginError::Read {
            path: path.to_owned(),
            error,
        })?;
        Ok(Logins {
            file: Some(path.to_owned()),
            ..Logins::parse(&text)?
        })
    }

    /// Parses the contents of the operator's `config.json` or `.dockercfg`. Its credential helpers
    /// are used.
    ///
    /// # Errors
    /// If the format is invalid, or a login cannot be decoded.
    pub fn parse(text: &[u8]) -> Result<Logins, LoginError> {
        let of_agent = Credentials::parse_trusted(text)?;
        // Reject an entry whose `auth` is not a string. `Credentials` does not detect this: it
        // reads such a malformed `.dockercfg` as a config.json without logins.
        let value: serde_json::Value = serde_json::from_slice(text).unwrap_or_default();
        let mut entries = value.as_object().into_iter().flat_map(|all| all.values());
        if entries.any(|entry| entry.get("auth").is_some_and(|auth| !auth.is_string())) {
            return Err(LoginError::WrongType);
        }
        Ok(Logins {
            of_agent,
            ..Logins::default()
        })
    }

    /// Returns a copy of these registry logins with a task's credentials added. A pull tries the
    /// task's credentials first.
    #[must_use]
    pub fn with_task(&self, of_task: Option<Credentials>) -> Logins {
        Logins {
            of_task,
            ..self.clone()
        }
    }

    /// The task's login for an image.
    pub(crate) fn of_task(&self, image: &str) -> Option<DockerCredentials> {
        for_engine(self.of_task.as_ref()?.stored(&image.parse().ok()?)?)
    }

    /// The agent's current login for an image. If the file or a helper fails, returns the login
    /// from startup together with the error, because public images need no login.
    pub(crate) async fn of_agent(
        &self,
        image: &str,
    ) -> (Option<DockerCredentials>, Option<String>) {
        // An invalid image name has no login. The pull then fails with the engine's explanation of
        // what is wrong.
        let Ok(reference) = image.parse::<Reference>() else {
            return (None, None);
        };
        let present = async {
            match &self.file {
                Some(path) => Credentials::read(path)?.login(&reference).await,
                None => self.of_agent.login(&reference).await,
            }
        };
        let (login, problem) = match present.await {
            Ok(login) => (login, None),
            Err(error) => (self.of_agent.stored(&reference), Some(error.to_string())),
        };
        (login.and_then(for_engine), problem)
    }
}

fn for_engine(login: Login) -> Option<DockerCredentials> {
    let mut sent = DockerCredentials::default();
    match login {
        Login::IdentityToken(token) => sent.identitytoken = Some(token),
        Login::Password { user, .. } if user.is_empty() => return None,
        Login::Password { user, password } => {
            (sent.username, sent.password) = (Some(user), Some(password));
        }
    }
    Some(sent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(logins: &Logins, image: &str) -> Option<String> {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime
            .unwrap()
            .block_on(logins.of_agent(image))
            .0?
            .username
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

    #[tokio::test]
    async fn a_file_is_read_for_each_pull_and_its_damage_is_survived() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |text: &str| fs::write(file.path(), text).unwrap();
        write(r#"{"auths": {"a.io": {"username": "first"}}}"#);
        let logins = Logins::read(file.path()).unwrap();
        for (text, user, has_problem) in [
            (r#"{"auths": {"a.io": {"username": "new"}}}"#, "new", false),
            (r#"{"auths": {"#, "first", true),
            (r#"{"credsStore": "not-installed"}"#, "first", true),
        ] {
            write(text);
            let (login, problem) = logins.of_agent("a.io/b").await;
            assert_eq!(login.unwrap().username.as_deref(), Some(user));
            assert_eq!(problem.is_some(), has_problem, "{problem:?}");
        }
    }

    #[test]
    fn the_older_form_is_read_and_damage_is_named() {
        let old = br#"{"quay.io": {"auth": "YTpi", "email": ""}}"#;
        assert_eq!(
            user(&Logins::parse(old).unwrap(), "quay.io/x/y").as_deref(),
            Some("a")
        );
        let mistyped = Logins::parse(br#"{"quay.io": {"auth": 5}}"#);
        assert!(mistyped.unwrap_err().to_string().contains("wrong type"));
        let damaged = Logins::parse(br#"{"auths": {"quay.io": {"auth": "!"}}}"#);
        assert!(damaged.unwrap_err().to_string().contains("quay.io"));
        let error = Logins::parse(br#"{"auths": {"x": "dTpQ"}}"#)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("wrong type") && !error.contains("dTpQ"),
            "{error}"
        );
    }
}
