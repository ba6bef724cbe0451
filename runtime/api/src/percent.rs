//! Percent-encoding.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':');

/// Percent-encodes a string for use as a path segment or a query value.
#[must_use]
pub fn encoded(text: &str) -> String {
    match text {
        // Encode the dots, since `.` and `..` have a special meaning in paths.
        "." | ".." => text.replace('.', "%2E"),
        _ => utf8_percent_encode(text, RESERVED).to_string(),
    }
}

#[test]
fn names_cannot_add_parameters_or_leave_their_directory() {
    assert_eq!(encoded("/a b&offset=1%"), "%2Fa%20b%26offset%3D1%25");
    assert_eq!([encoded(".."), encoded("a.é")], ["%2E%2E", "a.%C3%A9"]);
}
