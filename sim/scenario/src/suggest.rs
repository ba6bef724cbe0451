//! Finds what the user meant by a misspelt word, for "did you mean" in error messages.

/// The most similar of the known words. `None` if no word is similar enough.
pub fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    known
        .map(|candidate| (strsim::levenshtein(word, candidate), candidate))
        .min()
        .filter(|(distance, candidate)| *distance <= candidate.len().max(word.len()) / 2)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_finds_its_word() {
        let known = ["crash", "partition", "pause"];
        assert_eq!(nearest("partitoin", known.into_iter()), Some("partition"));
        assert_eq!(nearest("crsh", known.into_iter()), Some("crash"));
        assert_eq!(nearest("zzzzzzzz", known.into_iter()), None);
    }
}
