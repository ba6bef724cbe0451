//! Registry authentication. A registry returns 401 with a challenge: either `Bearer` with the URL
//! of a token server, or `Basic`.

use super::failure::Failure;
use super::{Client, REDIRECTS_MAX};
use crate::credentials::Login;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Method, StatusCode};
use serde::Deserialize;
use tepui_http::{Http, Request, Response, Url, encoded};

const TOKEN_ANSWER_MAX: usize = 64 * 1024;
const CHALLENGES_MAX: usize = 16;
const PARAMETERS_MAX: usize = 16;
const SCOPES_MAX: usize = 4;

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

/// The parameters for requesting an access token in response to a registry's authentication
/// challenge.
pub(super) struct Token<'a> {
    pub(super) realm: &'a Url,
    pub(super) challenge: &'a Challenge,
    /// The repository of the request that the registry rejected with this challenge.
    pub(super) repository: &'a str,
    pub(super) login: Option<&'a Login>,
    /// The client that has received the challenge.
    pub(super) http: &'a Http,
}

#[derive(Deserialize)]
struct TokenAnswer {
    token: Option<String>,
    access_token: Option<String>,
}

impl Token<'_> {
    /// Returns the value for the header `Authorization`.
    pub(super) async fn fetch(&self, client: &Client) -> Result<String, Failure> {
        let mut response = match self.login {
            Some(Login::IdentityToken(token)) => {
                let response = self.send(client, self.post(token)).await?;
                match response.status {
                    // This token server does not support OAuth.
                    StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
                        self.send(client, self.get()?).await?
                    }
                    _ => response,
                }
            }
            _ => self.send(client, self.get()?).await?,
        };
        let status = response.status;
        if !status.is_success() {
            let failure = response.failure(&format!("no token: status {status}"));
            if status.is_client_error() && !failure.temporary {
                let reason = format!("{} gives no token: status {status}", response.url);
                return Err(client.denied(&reason, self.login).into());
            }
            return Err(failure.into());
        }
        let body = response.read(TOKEN_ANSWER_MAX).await?;
        let answer: Result<TokenAnswer, _> = serde_json::from_slice(&body);
        let answer = answer.map_err(|error| Failure::permanent(self.realm, &error))?;
        // Some servers send both `token` and `access_token`, and leave one of them empty.
        let mut tokens = answer.token.into_iter().chain(answer.access_token);
        match tokens.find(|token| !token.is_empty()) {
            Some(token) => Ok(format!("Bearer {token}")),
            None => Err(Failure::permanent(self.realm, "its answer has no token")),
        }
    }

    /// Sends the token request, and follows redirects. The login goes only to the token server that
    /// the registry named, never to a redirect target.
    async fn send(&self, client: &Client, first: (Url, Request)) -> Result<Response, Failure> {
        let (mut url, mut request) = first;
        for _ in 0..=REDIRECTS_MAX {
            let response = self.http.send(&url, request.clone()).await?;
            let Some(next) = response.redirect()? else {
                return Ok(response);
            };
            client.check_scheme(&url, &next)?;
            if !next.same_origin(&url) {
                if !request.body.is_empty() {
                    let reason = format!("it redirects to {next}, which may not see the login");
                    return Err(Failure::permanent(&url, &reason));
                }
                request.headers.remove(AUTHORIZATION);
            }
            url = next;
        }
        Err(Failure::permanent(self.realm, "it redirects in a loop"))
    }

    /// The scopes to request a token for: the repository, plus the repositories that the challenge
    /// lists, because a registry may have other names for it. Each scope asks only for `pull`,
    /// whatever actions the challenge lists.
    fn scopes(&self) -> Vec<String> {
        let named = self.challenge.parameter("scope").unwrap_or_default();
        let named = named.split(' ').filter_map(|scope| {
            let (name, _actions) = scope.strip_prefix("repository:")?.rsplit_once(':')?;
            Some(name).filter(|name| *name != self.repository)
        });
        let names = [self.repository].into_iter().chain(named.take(SCOPES_MAX));
        let scope = |name| format!("repository:{name}:pull");
        names.map(scope).collect()
    }

    fn form(&self, scopes: &[String]) -> String {
        let service = self.challenge.parameter("service");
        let service = service.map(|service| format!("service={}", encoded(service)));
        let scopes = scopes
            .iter()
            .map(|scope| format!("scope={}", encoded(scope)));
        let fields: Vec<String> = service.into_iter().chain(scopes).collect();
        fields.join("&")
    }

    fn post(&self, refresh_token: &str) -> (Url, Request) {
        let form = format!(
            "{}&grant_type=refresh_token&client_id=tepui&refresh_token={}",
            self.form(&[self.scopes().join(" ")]),
            encoded(refresh_token)
        );
        let kind = HeaderValue::from_static("application/x-www-form-urlencoded");
        let request = Request {
            method: Method::POST,
            headers: HeaderMap::from_iter([(CONTENT_TYPE, kind)]),
            body: form.into(),
        };
        (self.realm.clone(), request)
    }

    fn get(&self) -> Result<(Url, Request), Failure> {
        let mut headers = HeaderMap::new();
        if let Some(login) = self.login {
            headers.insert(AUTHORIZATION, secret_header(&login.basic(), self.realm)?);
        }
        let target = &self.realm.target;
        let separator = if target.contains('?') { '&' } else { '?' };
        let target = format!("{target}{separator}{}", self.form(&self.scopes()));
        let url = self
            .realm
            .with_target(&target)
            .map_err(|error| Failure::permanent(self.realm, &error))?;
        Ok((url, Request::get(headers)))
    }
}

/// Converts `text` to an `Authorization` header value that is marked as sensitive. `url` is only
/// used in the error.
pub(super) fn secret_header(text: &str, url: &Url) -> Result<HeaderValue, Failure> {
    let mut value = HeaderValue::from_str(text).map_err(|error| Failure::permanent(url, &error))?;
    value.set_sensitive(true);
    Ok(value)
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
