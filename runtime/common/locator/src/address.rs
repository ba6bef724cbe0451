//! Addresses of the form `host:port`, and this host's name.

/// Why a string is not `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAddress {
    /// The port is not a number from 1 to 65535.
    #[error("'{0}' is not a port from 1 to 65535")]
    Port(String),
    /// The host or the port is missing.
    #[error("'{0}' must be HOST:PORT")]
    Format(String),
}

/// Parses `host:port`, `http://host:port/` or `https://host:port/`.
///
/// # Errors
/// If the host or the port is missing or invalid.
pub fn parse(text: &str) -> Result<String, InvalidAddress> {
    let bare = text
        .strip_prefix("http://")
        .or(text.strip_prefix("https://"));
    let text = bare.unwrap_or(text);
    let text = text.trim_suffix('/');
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && !host.contains('/') => {
            match port.parse::<u16>() {
                Ok(port) if port > 0 => Ok(String::from(text)),
                _ => Err(InvalidAddress::Port(port.to_owned())),
            }
        }
        _ => Err(InvalidAddress::Format(text.to_owned())),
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
