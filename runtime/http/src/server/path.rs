//! Rewrites paths as Mesos does: empty parts are removed, and escaped parentheses are decoded.

use axum::http::{Request, Uri};
use std::borrow::Cow;

/// The index page of masters. Apart from `/`, it is the only path that keeps the slash at its end.
const INDEX: &str = "/master/";

/// Replaces the path of `request` by the one under which its endpoint is registered:
/// `/master//state/` becomes `/master/state`, and `/slave%281%29/state` becomes `/slave(1)/state`.
#[must_use]
pub fn listed<B>(mut request: Request<B>) -> Request<B> {
    if let Cow::Owned(path) = plain(request.uri().path()) {
        let mut parts = request.uri().clone().into_parts();
        let whole = match request.uri().query() {
            Some(query) => format!("{path}?{query}"),
            None => path,
        };
        parts.path_and_query = whole.parse().ok();
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn plain(path: &str) -> Cow<'_, str> {
    let ends_with_slash = path.len() > 1 && path.ends_with('/') && path != INDEX;
    if !ends_with_slash && !path.contains("//") && !path.contains("%2") {
        return Cow::Borrowed(path);
    }
    let path = path.replace("%28", "(").replace("%29", ")");
    let mut plain = String::with_capacity(path.len());
    for part in path.split('/').filter(|part| !part.is_empty()) {
        plain.push('/');
        plain.push_str(part);
    }
    if plain.is_empty() {
        plain.push('/');
    }
    Cow::Owned(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_found_as_in_mesos() {
        for (sent, listed_as) in [
            ("/", "/"),
            ("//", "/"),
            ("/master/", "/master/"),
            ("/master/frameworks/", "/master/frameworks"),
            ("/master//state", "/master/state"),
            ("/slave%281%29/state?a=%2F%2F", "/slave(1)/state?a=%2F%2F"),
            ("/quota/a%2Fb", "/quota/a%2Fb"),
            ("/state?path=//x/", "/state?path=//x/"),
        ] {
            let request = Request::get(sent).body(()).unwrap();
            assert_eq!(listed(request).uri().to_string(), listed_as, "{sent}");
        }
    }
}
