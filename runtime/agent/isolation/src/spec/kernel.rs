//! The version of the running kernel.

/// The first two numbers of the kernel's release.
#[must_use]
pub fn version() -> (u32, u32) {
    parse(&rustix::system::uname().release().to_string_lossy())
}

/// Parses the first two numbers of a kernel version. Any further numbers or text are ignored.
#[must_use]
pub(crate) fn parse(version: &str) -> (u32, u32) {
    let mut parts = version.split(|letter: char| !letter.is_ascii_digit());
    let mut next = || parts.next().and_then(|part| part.parse().ok()).unwrap_or(0);
    (next(), next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number() {
        assert!(parse("5.19.0-rc1") < parse("6.5") && parse("6.5") < parse("6.18.44-x"));
        assert!(version() > (3, 0));
    }
}
