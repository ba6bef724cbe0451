//! The parameters of queries and forms.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::convert::Infallible;

/// The parameters of a query or of a form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// Parses the query of a request.
    #[must_use]
    pub fn of(query: Option<&str>) -> Parameters {
        Parameters::read(query.unwrap_or_default())
    }

    /// Parses text such as `a=1&b=2`.
    #[must_use]
    pub fn read(text: &str) -> Parameters {
        Parameters(
            form_urlencoded::parse(text.as_bytes())
                .into_owned()
                .collect(),
        )
    }

    /// The value of a parameter.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The name of the JSONP callback.
    #[must_use]
    pub fn jsonp(&self) -> Option<&str> {
        self.get("jsonp")
    }
}

/// As an argument of a handler, these are the parameters of the request's query.
impl<S: Sync> FromRequestParts<S> for Parameters {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Parameters, Infallible> {
        Ok(Parameters::of(head.uri.query()))
    }
}

/// Decodes the escapes in a part of a query: `%2F` and the like, and `+` for a space.
#[must_use]
pub fn unescaped(text: &str) -> String {
    let text = text.replace('+', " ");
    percent_decode_str(&text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_read_as_it_was_meant() {
        let read = Parameters::read("path=%2Ftmp%2Fa+b&offset=-1&&flag&bad=%zz&utf=%C3%A9");
        assert_eq!(read.get("path"), Some("/tmp/a b"));
        assert_eq!(read.get("offset"), Some("-1"));
        assert_eq!(read.get("flag"), Some(""));
        assert_eq!(read.get("bad"), Some("%zz"));
        assert_eq!(read.get("utf"), Some("é"));
        assert_eq!(read.get("none"), None);
    }
}
