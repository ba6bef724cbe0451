//! Addresses of the form `host:port`, and this host's name.

/// Reads `host:port`, also from the forms `http://host:port/` and `https://host:port/`.
///
/// # Errors
/// Says what is missing.
pub fn parse(text: &str) -> Result<String, String> {
    let bare = text
        .strip_prefix("http://")
        .or(text.strip_prefix("https://"));
    let text = bare.unwrap_or(text);
    let text = text.strip_suffix('/').unwrap_or(text);
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && !host.contains('/') => {
            match port.parse::<u16>() {
                Ok(port) if port > 0 => Ok(String::from(text)),
                _ => Err(format!("'{port}' is not a port from 1 to 65535")),
            }
        }
        _ => Err(format!("'{text}' must be HOST:PORT")),
    }
}

pub use tepui_http::server::host_name;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_may_have_the_form_that_browsers_show() {
        for text in ["host:1", "http://host:1", "https://host:1/"] {
            assert_eq!(parse(text).as_deref(), Ok("host:1"), "{text}");
        }
        for bad in ["ftp://host:1", "http://host", "host", "host:0", ":1"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_address_needs_both_parts() {
        assert!(parse("h:5050").is_ok() && parse("[::1]:5050").is_ok());
        for bad in ["h", "h:", ":5050", "h:0", "h:65536", "h:x"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
