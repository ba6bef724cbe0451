//! Names of images, such as `nginx`, `ghcr.io/owner/tool:1.2` or `127.0.0.1:5000/a@sha256:...`.

use crate::Error;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;

const LENGTH_MAX: usize = 1_024;

/// Validates an image name, and adds the default tag. The engine does the full validation; this
/// only ensures that the name cannot change the path of a request to it.
///
/// # Errors
/// If the name is too long, or has a character or a part that could change such a path.
pub fn full_image_name(name: &str) -> Result<String, Error> {
    let valid = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
    let is_path = name
        .split('/')
        .all(|part| part.starts_with(|c: char| c.is_ascii_alphanumeric()));
    if name.len() > LENGTH_MAX || !name.chars().all(valid) || !is_path {
        let start: String = name.chars().take(100).collect();
        return Err(Error::InvalidImageName { start });
    }
    let last = name.rsplit('/').next().unwrap_or(name);
    // Without a tag, the engine would pull all tags.
    Ok(if last.contains([':', '@']) {
        name.to_owned()
    } else {
        format!("{name}:latest")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_get_a_tag_and_cannot_change_a_request() {
        for (name, full) in [
            ("nginx", "nginx:latest"),
            ("nginx:1.2", "nginx:1.2"),
            ("127.0.0.1:5000/a/b", "127.0.0.1:5000/a/b:latest"),
            ("a@sha256:00", "a@sha256:00"),
        ] {
            assert_eq!(full_image_name(name).as_deref(), Ok(full));
        }
        for name in [
            "",
            "a/../b",
            "../containers/x",
            "a?b=c",
            "a#b",
            "/a",
            "a//b",
            "a b",
            "a%2f",
        ] {
            assert!(full_image_name(name).is_err(), "{name}");
        }
    }
}
