//! Finds the names of nodes, apps and tasks in strings.

use crate::Story;
use tepui_scenario::units::{parse_duration, show_duration};

/// Selects the lines of a timeline, and the lanes and messages of an HTML report.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Names and ids of nodes. An empty list selects all nodes.
    pub nodes: Vec<String>,
    /// The names of the apps, jobs and services to show. An empty list selects all of them.
    pub apps: Vec<String>,
    /// If set, lines from before this time are hidden.
    pub from: Option<u64>,
    /// Lines after this time are not shown.
    pub until: Option<u64>,
}

impl Filter {
    /// Whether the filter lets a timeline line through. `who` names the node that the line is
    /// about, and is empty for a fault.
    #[must_use]
    pub fn keeps(&self, at: u64, who: &str, text: &str) -> bool {
        let is_node = |word: &str| self.nodes.iter().any(|node| node == word);
        let is_named = |app: &String| Filter::names_app(who, text, app);
        (self.from.unwrap_or(0)..=self.until.unwrap_or(u64::MAX)).contains(&at)
            && (self.nodes.is_empty() || words(who).chain(words(text)).any(is_node))
            // The app filter keeps all faults: a fault names only nodes, but may affect any app.
            && (self.apps.is_empty() || who.is_empty() || self.apps.iter().any(is_named))
    }

    /// Whether a line names an app, or one of its tasks.
    #[must_use]
    pub fn names_app(who: &str, text: &str, app: &str) -> bool {
        words(who).chain(words(text)).any(|word| belongs(word, app))
    }
}

/// Splits `text` into words without punctuation. `FRAMEWORK/TASK` is two words, and `/team/shop` is
/// one.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    let words = text
        .split([' ', ',', ';', '(', ')', '\'', '"'])
        .map(|word| word.trim_end_matches([':', '.']));
    let parts = words.flat_map(|word| word.splitn(if word.starts_with('/') { 1 } else { 2 }, '/'));
    parts.filter(|word| !word.is_empty())
}

/// Whether a word is `group`, or the id of one of its tasks. The tasks of `/team/shop` begin with
/// `team_shop.`, and those of the job `backup` are named `ct:TIME:ATTEMPT:backup`.
pub(crate) fn belongs(word: &str, group: &str) -> bool {
    let group = group.trim_start_matches('/');
    let word = word.trim_start_matches('/');
    let same = |(a, b): (u8, u8)| a == b || (a, b) == (b'_', b'/');
    let begins = word.len() >= group.len() && word.bytes().zip(group.bytes()).all(same);
    begins && matches!(word.as_bytes().get(group.len()), None | Some(b'.'))
        || word.starts_with("ct:") && word.split(':').nth(3) == Some(group)
}

impl Story {
    /// The ids in `text` other than node ids: tasks, apps, updates, and log positions such as
    /// `#17`.
    pub(crate) fn ids_in(&self, text: &str) -> Vec<String> {
        let mut ids = Vec::new();
        let mut before = "";
        for word in words(text) {
            let is_id = word.contains(|c: char| c.is_ascii_digit())
                && word.contains(|c: char| c.is_ascii_alphabetic())
                && word.contains(['.', '-', ':'])
                && !(word.contains('T') && word.ends_with('Z'))
                && parse_duration(word).is_err();
            if ["position", "through"].contains(&before) && word.parse::<u64>().is_ok() {
                ids.push(format!("#{word}"));
            } else if (is_id || word.starts_with(['/', '#'])) && !self.names.contains_key(word) {
                ids.push(word.to_owned());
            }
            before = word;
        }
        ids
    }

    /// The nodes that `text` mentions by name or by id.
    pub(crate) fn nodes_in<'a>(&'a self, text: &'a str) -> impl Iterator<Item = usize> {
        words(text).filter_map(|word| self.names.get(word).copied())
    }

    /// The text with the names of nodes instead of their ids, and with shorter random ids.
    pub(crate) fn with_names(&self, text: &str) -> String {
        let mut parts: Vec<String> = Vec::new();
        for part in text.split(' ').filter(|part| !part.is_empty()) {
            // In `FRAMEWORK/TASK`, drop the framework id. The task id alone identifies the task.
            let task = part.split_once('/').filter(|(id, _)| is_drawn(id));
            let part = task.map_or(part, |(_, task)| task);
            let word = words(part).next().unwrap_or_default();
            let node = if is_drawn(word) {
                self.names.get(word)
            } else {
                None
            };
            let Some(node) = node else {
                parts.push(shortened(part));
                continue;
            };
            let name = &self.nodes[*node].name;
            // Keep the id if the node has had several, as an agent does after losing its disk,
            // because the name alone would be ambiguous.
            if self.nodes[*node].ids > 1 || words(text).any(|word| word == name) {
                parts.push(shortened(part));
                parts.extend(
                    words(text)
                        .all(|word| word != name)
                        .then(|| format!("({name})")),
                );
            } else {
                parts.pop_if(|last| last.eq_ignore_ascii_case("agent"));
                parts.push(part.replace(word, name));
            }
        }
        parts.join(" ")
    }
}

/// Whether an id begins with eight hex digits and a dash, as cluster ids and UUIDs do.
fn is_drawn(id: &str) -> bool {
    let (digits, _) = id.split_once('-').unwrap_or_default();
    digits.len() == 8 && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Shortens a UUID to its first part, and removes the cluster id from an agent id or an offer id.
fn shortened(word: &str) -> String {
    let dash = word.match_indices('-').map(|(at, _)| at).find(|at| {
        let start = at.checked_sub(8).and_then(|start| word.get(start..));
        start.is_some_and(is_drawn)
    });
    let Some(dash) = dash else {
        return word.to_owned();
    };
    let is_uuid = word
        .get(dash..dash + 28)
        .is_some_and(|rest| rest.matches('-').count() == 4);
    match is_uuid {
        true => format!("{}{}", &word[..dash], &word[dash + 28..]),
        false => format!("{}{}", &word[..dash - 8], &word[dash + 1..]),
    }
}

/// Formats a time in nanoseconds as seconds, such as `20.003s`.
pub(crate) fn moment(at: u64) -> String {
    format!("{:.3}s", at as f64 / 1e9)
}

/// Formats a duration in nanoseconds as text, such as `1.5s`.
pub(crate) fn span(nanos: u64) -> String {
    show_duration(std::time::Duration::from_nanos(nanos))
}

/// Replaces each word that contains a digit with `#`, and a list of such words with a single `#`.
/// Messages that differ only in their nodes, tasks and numbers then compare equal.
#[must_use]
pub fn without_numbers(text: &str) -> String {
    let is_number = |word: &str| word.contains(|c: char| c.is_ascii_digit());
    let words = words(text).map(|word| match is_number(word) {
        true => "#",
        // Remove plural endings too, because they depend on the number.
        false => word.trim_end_matches('s'),
    });
    let mut words: Vec<&str> = words.filter(|w| !["and", "more"].contains(w)).collect();
    words.dedup();
    words.join(" ")
}
