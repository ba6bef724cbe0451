//! Percent-encoding.

use std::fmt::Write;

/// Encodes a text for one part of a path, or for a value in a query.
#[must_use]
pub fn encoded(text: &str) -> String {
    // A part of dots alone would mean the folder above.
    let is_dots = matches!(text, "." | "..");
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'~' | b':' => {
                out.push(char::from(byte));
            }
            b'.' if !is_dots => out.push('.'),
            _ => write!(out, "%{byte:02X}").unwrap_or_default(),
        }
    }
    out
}

#[test]
fn names_cannot_add_parameters_or_leave_their_folder() {
    assert_eq!(encoded("/a b&offset=1%"), "%2Fa%20b%26offset%3D1%25");
    assert_eq!([encoded(".."), encoded("a.é")], ["%2E%2E", "a.%C3%A9"]);
}
