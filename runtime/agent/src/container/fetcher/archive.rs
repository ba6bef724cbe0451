//! Which files are archives, and how they are extracted.

/// How an archive is extracted. Its content is the standard input of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Archive {
    /// This program extracts all files into its working directory.
    Files(&'static [&'static str]),
    /// A single compressed file.
    Gzip,
}

/// `unzip` cannot read from a pipe, so it needs the path of a file.
const INPUT: &str = "/proc/self/fd/0";

/// The endings of archives, and how each kind is extracted.
const ENDINGS: [(&str, Archive); 9] = [
    (".tar", Archive::Files(&["tar", "-xf", "-"])),
    (".tar.gz", Archive::Files(&["tar", "-xzf", "-"])),
    (".tgz", Archive::Files(&["tar", "-xzf", "-"])),
    (".tar.bz2", Archive::Files(&["tar", "-xjf", "-"])),
    (".tbz2", Archive::Files(&["tar", "-xjf", "-"])),
    (".tar.xz", Archive::Files(&["tar", "-xJf", "-"])),
    (".txz", Archive::Files(&["tar", "-xJf", "-"])),
    (".zip", Archive::Files(&["unzip", "-o", "-q", INPUT])),
    (".gz", Archive::Gzip),
];

impl Archive {
    /// `None` for a file that is no archive.
    pub(super) fn of(name: &str) -> Option<Archive> {
        // The longest matching ending: `.tar.gz` also ends with `.gz`.
        let fitting = ENDINGS.iter().filter(|(ending, _)| name.ends_with(ending));
        let longest = fitting.max_by_key(|(ending, _)| ending.len());
        longest.map(|(_, archive)| *archive)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_ending_counts() {
        assert!(matches!(Archive::of("a.tar.gz"), Some(Archive::Files(_))));
        assert_eq!(Archive::of("a.gz"), Some(Archive::Gzip));
        assert_eq!(Archive::of("a.gzip"), None);
    }
}
