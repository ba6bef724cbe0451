//! Authentication. A registry answers 401 with a challenge: either `Bearer` with the URL of a
//! server that issues tokens, or `Basic`.

use super::failure::Failure;
use crate::credentials::Login;
use crate::error::Error;
use hyper::Method;
use hyper::header::{
    AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, WWW_AUTHENTICATE,
};
use serde::Deserialize;
use std::fmt::Write as _;
use tepui_http::{Http, Request, Url, encoded};

const TOKEN_ANSWER_MAX: usize = 64 * 1024;
const CHALLENGES_MAX: usize = 16;
const PARAMETERS_MAX: usize = 16;

/// One authentication scheme of a `WWW-Authenticate` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Challenge {
    scheme: String,
    parameters: Vec<(String, String)>,
}

impl Challenge {
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        let named = |(key, _): &&(String, String)| key.eq_ignore_ascii_case(name);
        let found = self.parameters.iter().find(named);
        found.map(|(_, value)| value.as_str())
    }
}

pub(super) fn bearer(challenges: &[Challenge]) -> Option<&Challenge> {
    let bearer = |challenge: &&Challenge| challenge.scheme.eq_ignore_ascii_case("bearer");
    challenges.iter().find(bearer)
}

pub(super) fn is_basic(challenges: &[Challenge]) -> bool {
    let basic = |challenge: &Challenge| challenge.scheme.eq_ignore_ascii_case("basic");
    challenges.iter().any(basic)
}

/// Parses `Bearer realm="..",service="..", Basic realm=".."`, in one or several headers.
pub(super) fn challenges(headers: &HeaderMap) -> Vec<Challenge> {
    let mut found: Vec<Challenge> = Vec::new();
    for value in headers.get_all(WWW_AUTHENTICATE) {
        let mut rest = value.to_str().unwrap_or_default();
        loop {
            rest = rest.trim_start_matches([' ', '\t', ',']);
            let end = rest.find([' ', '\t', ',', '=']).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            if word.is_empty() {
                break;
            }
            // A word before '=' is a parameter of the current scheme, all others start a new
            // scheme.
            let Some(value) = after.strip_prefix('=') else {
                if found.len() == CHALLENGES_MAX {
                    return found;
                }
                found.push(Challenge {
                    scheme: word.to_owned(),
                    parameters: Vec::new(),
                });
                rest = after;
                continue;
            };
            let (value, after) = parameter_value(value);
            rest = after;
            if let Some(challenge) = found.last_mut()
                && challenge.parameters.len() < PARAMETERS_MAX
            {
                challenge.parameters.push((word.to_owned(), value));
            }
        }
    }
    found
}

/// Parses a value with or without quotes. Also returns the rest of the text.
fn parameter_value(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find([' ', ',']).unwrap_or(text.len()));
        return (value.to_owned(), rest);
    };
    let mut value = String::new();
    let mut characters = quoted.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return (value, &quoted[at + 1..]),
            '\\' => value.extend(characters.next().map(|(_, escaped)| escaped)),
            other => value.push(other),
        }
    }
    (value, "")
}

/// A request for a token for one repository.
pub(super) struct Token<'a> {
    pub(super) realm: &'a Url,
    pub(super) service: &'a str,
    /// Not copied from the challenge, so that a registry cannot request more rights than the pull
    /// needs.
    pub(super) scope: &'a str,
}

#[derive(Deserialize)]
struct TokenAnswer {
    token: Option<String>,
    access_token: Option<String>,
}

impl Token<'_> {
    /// Returns the value for the header `Authorization`.
    pub(super) async fn fetch(
        &self,
        http: &Http,
        login: Option<&Login>,
    ) -> Result<String, Failure> {
        let (url, request) = self.request(login)?;
        let mut response = http.send(&url, request).await?;
        let status = response.status;
        let body = response.read(TOKEN_ANSWER_MAX).await?;
        if status.is_client_error() {
            // Redirects are not followed: the password would be sent to another server.
            let error = Error::Denied {
                image: self.scope.to_owned(),
                reason: format!("{} gives no token: status {status}", self.realm),
            };
            return Err(error.into());
        }
        if !status.is_success() {
            let reason = format!("no token: status {status}");
            return Err(Failure {
                temporary: status.is_server_error(),
                ..Failure::permanent(self.realm, &reason)
            });
        }
        let answer: Result<TokenAnswer, _> = serde_json::from_slice(&body);
        let answer = answer.map_err(|error| Failure::permanent(self.realm, &error))?;
        match answer.token.or(answer.access_token) {
            Some(token) if !token.is_empty() => Ok(format!("Bearer {token}")),
            _ => Err(Failure::permanent(self.realm, "its answer has no token")),
        }
    }

    fn request(&self, login: Option<&Login>) -> Result<(Url, Request), Failure> {
        let mut form = format!(
            "service={}&scope={}",
            encoded(self.service),
            encoded(self.scope)
        );
        let mut headers = HeaderMap::new();
        let mut insert = |name: HeaderName, value: &str| {
            let value = HeaderValue::from_str(value);
            let value = value.map_err(|error| Failure::permanent(self.realm, &error))?;
            headers.insert(name, value);
            Ok::<(), Failure>(())
        };
        if let Some(Login::IdentityToken(token)) = login {
            let _ = write!(
                form,
                "&grant_type=refresh_token&client_id=tepui&refresh_token="
            );
            form.push_str(&encoded(token));
            insert(CONTENT_TYPE, "application/x-www-form-urlencoded")?;
            let request = Request {
                method: Method::POST,
                headers,
                body: form.into(),
            };
            return Ok((self.realm.clone(), request));
        }
        if let Some(login) = login {
            insert(AUTHORIZATION, &login.basic())?;
        }
        let separator = if self.realm.target.contains('?') {
            '&'
        } else {
            '?'
        };
        let target = format!("{}{separator}{form}", self.realm.target);
        let url = self.realm.with_target(&target);
        let url = url.map_err(|error| Failure::permanent(self.realm, &error))?;
        let request = Request {
            method: Method::GET,
            headers,
            body: Default::default(),
        };
        Ok((url, request))
    }
}

#[cfg(test)]
mod tests {
    use super::{challenges, encoded};
    use hyper::header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE};

    fn parse(values: &[&str]) -> Vec<(String, Vec<(String, String)>)> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_str(value).unwrap());
        }
        let parsed = challenges(&headers).into_iter();
        parsed
            .map(|challenge| (challenge.scheme, challenge.parameters))
            .collect()
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        pairs.iter().map(own).collect()
    }

    #[test]
    fn challenges_are_split() {
        let one = r#"Bearer realm="https://a/token",service="a b",scope="x:y:pull,push""#;
        let expected = pairs(&[
            ("realm", "https://a/token"),
            ("service", "a b"),
            ("scope", "x:y:pull,push"),
        ]);
        assert_eq!(parse(&[one]), [("Bearer".to_owned(), expected)]);

        let basic = ("Basic".to_owned(), pairs(&[("realm", r#"a"b"#)]));
        let bearer = ("Bearer".to_owned(), pairs(&[("realm", "x")]));
        let both = [basic, bearer];
        assert_eq!(parse(&[r#"Basic realm="a\"b", Bearer realm=x"#]), both);
        assert_eq!(parse(&[r#"Basic realm="a\"b""#, "Bearer realm=x"]), both);
    }

    #[test]
    fn hostile_challenges_end() {
        for text in [
            "",
            ",,,",
            "=",
            "=a",
            "a=\"",
            "Bearer =x",
            "Basic realm=\"\\",
        ] {
            parse(&[text]);
        }
        let many = "a ".repeat(10_000);
        assert_eq!(parse(&[&many]).len(), super::CHALLENGES_MAX);
    }

    #[test]
    fn queries_are_encoded() {
        assert_eq!(encoded("a/b:pull&x=ü"), "a%2Fb%3Apull%26x%3D%C3%BC");
    }
}
