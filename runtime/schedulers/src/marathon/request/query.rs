//! The parameters of a request.

use crate::marathon::error::Error;

/// Parameters in the order of the URL. A name may occur several times.
#[derive(Clone, Debug, Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn of(query: Option<&str>) -> Query {
        let pairs = form_urlencoded::parse(query.unwrap_or_default().as_bytes());
        Query(pairs.into_owned().collect())
    }

    /// All values of a parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(known, _)| known == name);
        named.map(|(_, value)| value.as_str())
    }

    pub fn text<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).next()
    }

    /// Parses a boolean parameter. It is case-insensitive, because marathon-python sends `True`.
    pub fn flag(&self, name: &str, default: bool) -> Result<bool, Error> {
        match self.text(name) {
            None => Ok(default),
            Some(value) if value.eq_ignore_ascii_case("true") => Ok(true),
            Some(value) if value.eq_ignore_ascii_case("false") => Ok(false),
            Some(value) => Err(Error::bad_request(format!(
                "The parameter '{name}' must be true or false, not '{value}'."
            ))),
        }
    }

    pub fn number(&self, name: &str, default: usize) -> Result<usize, Error> {
        self.text(name).map_or(Ok(default), |value| {
            value.parse().map_err(|_| {
                Error::bad_request(format!(
                    "The parameter '{name}' must be a whole number, not '{value}'."
                ))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_repeat_and_are_decoded() {
        let query = Query::of(Some("embed=a&status%5B%5D=x+y&embed=b%2&&force=True&n=-1"));
        assert_eq!(query.all("embed").collect::<Vec<_>>(), ["a", "b%2"]);
        assert_eq!(query.text("status[]"), Some("x y"));
        assert_eq!(query.flag("force", false), Ok(true));
        assert_eq!(query.flag("scale", false), Ok(false));
        assert_eq!(query.flag("embed", false).unwrap_err().status, 400);
        assert_eq!(query.number("n", 0).unwrap_err().status, 400);
    }
}
