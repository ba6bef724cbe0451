//! Formats events and explanations as text.

use crate::causes::has;
use crate::words::moment;
use crate::{Event, Explanation, Input, Story, Weight};
use std::fmt::Write as _;
use tepui_render::plain;

/// The maximum number of links of a causal chain that are shown. `FIRST_SHOWN` of them come from
/// the start of the chain.
const LINKS_SHOWN: usize = 20;
const FIRST_SHOWN: usize = 7;
/// How many events of the history are shown in addition to the chain of causes. The next constant
/// limits the notes shown for each event.
pub(crate) const HISTORY_SHOWN: usize = 7;
const NOTES_SHOWN: usize = 4;

/// Kinds of messages that only store or confirm something. They are shown only near the end of a
/// chain.
const RECEIPTS: [&str; 4] = ["write", "stored", "acknowledge", "acknowledged"];

pub(crate) const OTHER_FAULTS: &str = "Other faults and requests:";

/// One event in a chain of causes, with the text that is shown for it.
pub(crate) struct Link<'a> {
    pub event: &'a Event,
    pub text: String,
}

impl Story {
    /// The name of the node of an event; empty for an action from outside.
    pub(crate) fn who(&self, event: &Event) -> &str {
        event.node.map_or("", |node| &self.nodes[node].name)
    }

    /// Describes an event's input and what the node reported. If any note is about `ids`, notes
    /// about other ids are omitted.
    pub(crate) fn describe(&self, event: &Event, ids: &[String]) -> String {
        let mut parts = Vec::new();
        let peer = event.peer.map(|peer| &self.nodes[peer].name);
        let text = self.with_names(&event.text);
        match (event.input, peer) {
            (Input::Message | Input::Offers, Some(peer)) => {
                parts.push(format!("from {peer}: {text}"));
            }
            (_, Some(peer)) => parts.push(format!("{text}: {peer}")),
            _ if text.is_empty() => {}
            _ => parts.push(text),
        }
        let concerns = |note: &String| ids.iter().any(|id| has(note, id));
        let selects = event.notes.iter().any(concerns);
        let is_shown = |note: &&String| !selects || concerns(note) || self.ids_in(note).is_empty();
        let mut shown = event.notes.iter().filter(is_shown);
        let first = shown.by_ref().take(NOTES_SHOWN);
        let mut notes: Vec<String> = first.map(|note| self.with_names(note)).collect();
        notes.extend(shown.next().map(|_| "and more".into()));
        parts.extend((!notes.is_empty()).then(|| notes.join("; ")));
        parts.join(" \u{2192} ")
    }

    /// The links of the chain that are worth showing.
    pub(crate) fn links(&self, explanation: &Explanation) -> Vec<Link<'_>> {
        let chain = &explanation.chain;
        let is_about_log = explanation.ids.iter().any(|id| id.starts_with('#'));
        let mut links = Vec::new();
        for (place, (index, how)) in chain.iter().enumerate() {
            let event = &self.events[*index];
            // Log replication looks the same for every decision of the masters, so it is hidden
            // unless the failure is about the log.
            let is_replication = event.weight == Weight::Plain && event.text.contains(" #");
            let name = event.text.split(' ').next().unwrap_or_default();
            let is_receipt = event.notes.is_empty() && RECEIPTS.contains(&name);
            let is_dull = event.weight == Weight::Routine
                || is_replication && !is_about_log
                || is_receipt && place + RECEIPTS.len() < chain.len();
            // Always show an event that came a second or more after the previous one, such as a
            // long timer, because it shows that the node decided to wait.
            let before = self.events[chain[place.saturating_sub(1)].0].at;
            let is_dull = is_dull && event.at - before < 1_000_000_000;
            let text = match how.as_str() {
                "" if is_dull && place > 0 && place + 1 < chain.len() => continue,
                "" => self.describe(event, &explanation.ids),
                how => format!("{how}; {}", self.describe(event, &explanation.ids)),
            };
            links.push(Link { event, text });
        }
        if let Some(excess @ 1..) = links.len().checked_sub(LINKS_SHOWN) {
            links.drain(FIRST_SHOWN..FIRST_SHOWN + excess);
            let text = &mut links[FIRST_SHOWN].text;
            text.insert_str(0, &format!("(after {excess} more links) "));
        }
        links
    }

    /// The action from outside at which a chain begins, such as `20.000s power cut: agent-2`.
    fn root(&self, chain: &[(usize, String)]) -> Option<String> {
        let first = &self.events[chain.first()?.0];
        let text = || format!("{} {}", moment(first.at), self.with_names(&first.text));
        first.node.is_none().then(text)
    }

    /// The heading of the chain. It says what the chain leads to, and where it begins.
    pub(crate) fn chain_heading(&self, explanation: &Explanation) -> String {
        let is_exact = self.failure.as_ref().and_then(|f| f.event)
            == explanation.chain.last().map(|link| link.0);
        let what = match is_exact {
            true => "The chain of causes",
            false => "No single event failed. The chain to the last event concerned",
        };
        match self.root(&explanation.chain) {
            Some(root) => format!("{what} begins at {root}"),
            None if self.dropped > 0 => format!("{what} has no fault among the events kept"),
            None => format!("{what} has no fault in it"),
        }
    }

    /// The last history events that are not in the chain. Returns only external actions if
    /// `of_actions` is set, and otherwise only events of nodes.
    pub(crate) fn besides_chain(&self, explanation: &Explanation, of_actions: bool) -> Vec<&Event> {
        let in_chain = |index: &&usize| explanation.chain.iter().any(|link| link.0 == **index);
        let others = explanation
            .history
            .iter()
            .filter(|index| !in_chain(index))
            .map(|index| &self.events[*index]);
        let mut others = Vec::from_iter(others.filter(|event| event.node.is_none() == of_actions));
        others.split_off(others.len().saturating_sub(HISTORY_SHOWN))
    }

    /// Formats the ids and nodes that a failure names as a list.
    pub(crate) fn concerned(&self, explanation: &Explanation) -> String {
        let ids = explanation.ids.iter().map(|id| match id.starts_with('#') {
            true => format!("position {id} of the log"),
            false => id.clone(),
        });
        let nodes = explanation
            .nodes
            .iter()
            .map(|n| self.nodes[*n].name.clone());
        ids.chain(nodes).collect::<Vec<_>>().join(", ")
    }

    /// Formats the time of the failure, the ids and nodes involved, and the causal chain for a
    /// terminal. Empty if the run passed.
    #[must_use]
    pub fn text(&self) -> String {
        let Some(failure) = &self.failure else {
            return String::new();
        };
        let explanation = self.explain();
        let mut lines = vec![
            format!(
                "At {}: {}",
                moment(failure.at),
                self.with_names(&failure.found)
            ),
            format!("  expected:  {}", failure.expected),
        ];
        let concerned = self.concerned(&explanation);
        lines.extend((!concerned.is_empty()).then(|| format!("  concerned: {concerned}")));
        let reasons = failure.why.iter().map(|why| self.with_names(why));
        lines.extend(reasons.map(|why| format!("  why:       {why}")));
        let row = |event: &Event, text: &str| {
            let who = event.node.map_or("* action", |_| self.who(event));
            format!("{:>11}  {who:<16} {text}", moment(event.at))
        };
        for (heading, of_actions) in [
            ("The last other events about these things:", false),
            (OTHER_FAULTS, true),
        ] {
            let events = self.besides_chain(&explanation, of_actions);
            if !events.is_empty() {
                lines.extend([String::new(), heading.into()]);
            }
            let describe = |event| row(event, &self.describe(event, &explanation.ids));
            lines.extend(events.into_iter().map(describe));
        }
        if !explanation.chain.is_empty() {
            lines.push(String::new());
            lines.push(self.chain_heading(&explanation));
            let links = self.links(&explanation);
            lines.extend(links.iter().map(|link| row(link.event, &link.text)));
        }
        lines.iter().fold(String::new(), |mut text, line| {
            let _ = writeln!(text, "{}", plain(line));
            text
        })
    }
}
