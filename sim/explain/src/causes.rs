//! Finds the causal chain of a failure by walking backwards from it, one event at a time.
//!
//! There are four kinds of links:
//! - An input is caused by the event that sent the message, set the timer or started the write.
//! - A timeout is caused by the fault that made the other node unresponsive.
//! - Offers, timers and writes only allow a node to act. The cause is then the last event on that
//!   node about the same task.
//! - When a node repeats the state of a task, the cause is the event in which it stored that state.

use crate::text::HISTORY_SHOWN;
use crate::words::{belongs, moment, words};
use crate::{Band, Event, Failure, Input, Role, State, Story, Weight};
use std::collections::BTreeSet;

/// The maximum number of links in a causal chain, and of events in [`Explanation::history`].
const LINKS_MAX: usize = 300;
const HISTORY_MAX: usize = 30;
/// The maximum number of ids, and of nodes, that are listed as involved in a failure.
const THINGS_MAX: usize = 6;
/// The shortest gap between two messages that counts as an interruption, in nanoseconds.
const SILENCE_MIN: u64 = 200_000_000;

/// The causes of a failure. Numbers are indices into the story's events and nodes.
#[derive(Clone, Debug, Default)]
pub struct Explanation {
    /// The tasks, apps and other ids that the failure names.
    pub ids: Vec<String>,
    /// The indices of the nodes that the failure's description mentions.
    pub nodes: Vec<usize>,
    /// The events from the root cause to the failure. Each string explains how the event follows
    /// from the previous one. It is empty if the link is a message, a timer or a write.
    pub chain: Vec<(usize, String)>,
    /// The last events about the ids and nodes involved, and the faults of the nodes in the chain.
    pub history: Vec<usize>,
}

impl Story {
    /// Explains the failure. Empty if the run passed.
    #[must_use]
    pub fn explain(&self) -> Explanation {
        let Some(failure) = &self.failure else {
            return Explanation::default();
        };
        let end = self.events.partition_point(|event| event.at <= failure.at);
        let named = self.nodes_in(&failure.found);
        let lane = failure.node.map(|node| self.nodes[node].lane);
        let mut nodes = Vec::new();
        let mut ids = Vec::new();
        for node in lane.into_iter().chain(named) {
            push_new(&mut nodes, node);
        }
        let mut all = self.ids_in(&failure.found);
        all.extend(failure.subject.clone());
        // If the failure message names only an app, take the task id from the failing event.
        if all.iter().all(|id| is_group(id))
            && let Some(event) = failure.event
        {
            let event = &self.events[event];
            let texts = std::iter::once(&event.text).chain(&event.notes);
            let mut tasks = texts.flat_map(|text| self.ids_in(text));
            let task = tasks.find(|id| !is_group(id) && all.iter().any(|app| belongs(id, app)));
            all.splice(0..0, task);
        }
        for id in all {
            let is_known = |event: &Event| event.mentions(&id);
            if ids.len() < THINGS_MAX && self.events[..end].iter().rev().any(is_known) {
                push_new(&mut ids, id);
            }
        }
        let mut explanation = Explanation {
            ids,
            nodes,
            ..Explanation::default()
        };
        if let Some(last) = self.last_link(failure, &explanation, end) {
            explanation.chain = self.chain(last, explanation.ids.first().cloned());
        }
        explanation.history = self.history(&explanation, end);
        explanation
    }

    /// The event that caused the failure, or else the last event about the ids and nodes involved.
    fn last_link(&self, failure: &Failure, about: &Explanation, end: usize) -> Option<usize> {
        let last = |test: &dyn Fn(&Event) -> bool| self.events[..end].iter().rposition(test);
        let is_notable = |event: &Event| event.weight == Weight::Notable && event.node.is_some();
        let on_node = |event: &Event| event.node.is_some_and(|node| about.nodes.contains(&node));
        // When simulated users report a missed deadline, their report is a symptom and not the
        // cause, so skip that event.
        let is_report = |event: &Event| {
            let report = event.text.strip_prefix("users: ");
            report.is_some_and(|report| failure.found.starts_with(report))
        };
        let by_id = || {
            let id = about.ids.first()?;
            let is_listed = |event: &Event| event.is_news() || !is_group(id);
            last(&|event| is_listed(event) && event.mentions(id) && !is_report(event))
        };
        let by_node = || last(&|event| is_notable(event) && on_node(event));
        let exact = failure
            .event
            .filter(|index| !is_report(&self.events[*index]));
        exact.or_else(by_id).or_else(by_node)
    }

    /// Returns the chain of events that led to the event `last`. `focus` is the id of the task or
    /// app that `last` is about.
    fn chain(&self, last: usize, mut focus: Option<String>) -> Vec<(usize, String)> {
        let mut chain = Vec::new();
        let mut next = Some(last);
        // The task state that the current event sent to the next event in the chain, if any.
        let mut sent: Option<&str> = None;
        while chain.len() < LINKS_MAX
            && let Some(index) = next
        {
            let stored = focus
                .as_ref()
                .zip(sent)
                .and_then(|(id, state)| self.stored_in(index, id, state))
                .map(|cause| (cause, String::new()));
            let is_repeated = stored.is_some();
            let (cause, how) = stored.or_else(|| self.cause_of(index, &mut focus)).unzip();
            let text = &self.events[index].text;
            sent = focus.as_ref().and_then(|id| state_in(text, id));
            // Do not trace a normal startup state back to where it was stored, because that
            // explains nothing. The reason why the state was resent may be relevant, so the walk
            // follows that instead.
            let normal = ["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"];
            sent = sent.filter(|state| !is_repeated && !normal.contains(state));
            chain.push((index, how.unwrap_or_default()));
            next = cause;
        }
        chain.reverse();
        chain
    }

    /// Finds the first event before `index` in which the same node had the task in this state.
    /// Returns `None` if the event's own input carries the state.
    fn stored_in(&self, index: usize, id: &str, state: &str) -> Option<usize> {
        let has_state = |event: &Event| {
            let mut notes = event.notes.iter().filter(|note| has(note, id));
            let noted = notes.rfind(|note| note.contains("TASK_"));
            let received = state_in(&event.text, id).map(|other| other == state);
            // A note writes a state change as `TASK_RUNNING -> TASK_LOST`, so use only the new
            // state after the arrow.
            let noted = noted.and_then(|note| note.rsplit("-> ").next());
            noted.map(|note| note.contains(state)).or(received)
        };
        let event = &self.events[index];
        let before = self.events[..index].iter().enumerate().rev();
        let own = before.filter(|(_, other)| other.node == event.node && other.mentions(id));
        let states = own.filter_map(|(index, other)| Some((index, has_state(other)?)));
        let first = states.take_while(|(_, is_same)| *is_same).last();
        let is_passed_on = state_in(&event.text, id) == Some(state);
        if is_passed_on {
            return None;
        }
        first.map(|(index, _)| index)
    }

    fn cause_of(&self, index: usize, focus: &mut Option<String>) -> Option<(usize, String)> {
        let event = &self.events[index];
        event.node?;
        let parent = event.parent.map(|parent| (parent, String::new()));
        if let Some(silence) = self.silence(index) {
            return Some(silence);
        }
        if matches!(event.input, Input::Message | Input::Other) {
            // A message about another task, such as a replacement, shifts the focus to that task.
            if !focus.as_ref().is_some_and(|id| has(&event.text, id))
                && let Some(id) = self.ids_in(&event.text).into_iter().next()
                && !id.starts_with('#')
            {
                *focus = Some(id);
            }
            return parent;
        }
        // Look for an earlier event about the same task, but only after the event that started this
        // timer or write. If there is none in that range, the starting event is the more direct
        // cause.
        let floor = if event.input == Input::Offers {
            None
        } else {
            event.parent
        };
        let earlier = focus.as_ref().and_then(|id| {
            let floor = floor.map_or(0, |parent| parent + 1);
            self.earlier(floor, index, id)
        });
        earlier.map(|earlier| (earlier, String::new())).or(parent)
    }

    /// Finds the last event between `floor` and `index` that happened on the same node as the event
    /// `index`, and that meets one of these conditions: it is about the task `id`, it stopped
    /// another task of the same app instance, or it is an external request.
    fn earlier(&self, floor: usize, index: usize, id: &str) -> Option<usize> {
        let node = self.events[index].node;
        let instance = id.rsplit_once('.').map_or(id, |(instance, _)| instance);
        let found = self.events[floor..index].iter().rposition(|event| {
            let is_request = event.peer.is_none() && event.input == Input::Other;
            let ends_other = || words(&event.text).any(|word| belongs(word, instance));
            event.node == node
                && (event.mentions(id)
                    || event.weight == Weight::Notable && (is_request || ends_other()))
        });
        found.map(|place| floor + place)
    }

    /// Whether an external action led directly to the event, through messages and writes only.
    fn is_prompted(&self, index: usize) -> bool {
        let events = std::iter::successors(Some(&self.events[index]), |event| {
            if event.input == Input::Timer {
                return None;
            }
            let parent = event.parent?;
            Some(&self.events[parent]).filter(|parent| parent.node == event.sender())
        });
        let first = events.take(12).last().filter(|e| e.input == Input::Other);
        let cause = first.and_then(|first| first.parent);
        cause.is_some_and(|cause| self.events[cause].node.is_none())
    }

    /// If the node was waiting for a message that a fault blocked, returns the event of that fault
    /// and an explanation.
    fn silence(&self, index: usize) -> Option<(usize, String)> {
        let event = &self.events[index];
        let node = event.node?;
        if self.is_prompted(index) {
            return None;
        }
        let parent = event.parent.and_then(|parent| self.events[parent].node);
        // If the input names a peer but was not caused by it, then a fault held the message back,
        // or the connection timed out.
        let mut peers = Vec::from_iter(event.peer.filter(|peer| parent != Some(*peer)));
        let is_held = !peers.is_empty();
        if event.weight == Weight::Notable {
            peers.extend(event.notes.iter().flat_map(|note| self.nodes_in(note)));
            if event.input == Input::Timer && peers.is_empty() {
                peers = self.awaited_masters(index);
            }
        }
        let silent = peers
            .iter()
            .filter(|peer| **peer != node)
            .filter_map(|peer| {
                let heard = self.last_message(index, &|from| from == *peer);
                let since = heard.map(|heard| heard.at);
                let is_long = since.is_none_or(|since| since + SILENCE_MIN <= event.at);
                // Only a master waits for nodes that it has never received a message from. Other
                // nodes can only miss a peer that has sent something before.
                let waits = since.is_some() || self.nodes[node].role == Role::Master;
                let band = self.obstacle(node, *peer, since.unwrap_or(event.at), event.at)?;
                let cause = band.cause.filter(|cause| *cause < index)?;
                (is_held || is_long && waits).then_some((since, *peer, cause))
            });
        let (since, peer, cause) = silent.max()?;
        let peer = &self.nodes[peer].name;
        let since = since.map_or(String::new(), |at| format!(" since {}", moment(at)));
        Some((cause, format!("no message from {peer}{since}")))
    }

    /// The masters from which the event's node expects messages. A master expects them from all
    /// masters, and any other node from the master that last sent it a message.
    fn awaited_masters(&self, index: usize) -> Vec<usize> {
        let is_master = |node: usize| self.nodes[node].role == Role::Master;
        if self.events[index].node.is_some_and(is_master) {
            return (0..self.nodes.len())
                .take_while(|n| is_master(*n))
                .collect();
        }
        Vec::from_iter(self.last_message(index, &is_master).and_then(|e| e.peer))
    }

    /// Finds the last message that the event's node received earlier from a sender accepted by
    /// `from`.
    fn last_message(&self, index: usize, from: &dyn Fn(usize) -> bool) -> Option<&Event> {
        let node = self.events[index].node;
        self.events[..index].iter().rev().find(|event| {
            let is_message = matches!(event.input, Input::Message | Input::Offers);
            event.node == node && is_message && event.peer.is_some_and(from)
        })
    }

    /// Finds the fault that separated nodes `a` and `b` for the longest time between `since` and
    /// `now`.
    fn obstacle(&self, a: usize, b: usize, since: u64, now: u64) -> Option<&Band> {
        let has = |nodes: &[usize], node| nodes.binary_search(&node).is_ok();
        let hinders = |band: &&Band| {
            let reaches = |to| band.others.is_empty() || has(&band.others, to);
            let is_between = has(&band.nodes, a) && reaches(b) || has(&band.nodes, b) && reaches(a);
            band.state > State::Follows && band.from <= now && band.until >= since && is_between
        };
        // Among equally long faults, the earliest wins. A slow network counts only if there is no
        // other fault.
        self.bands.iter().rev().filter(hinders).max_by_key(|band| {
            let lasted = band.until.min(now) - band.from.max(since);
            (band.state != State::Slow, lasted)
        })
    }

    fn history(&self, about: &Explanation, end: usize) -> Vec<usize> {
        let involved = about
            .chain
            .iter()
            .filter_map(|link| self.events[link.0].node);
        let mut lanes: BTreeSet<usize> = involved.map(|node| self.nodes[node].lane).collect();
        lanes.extend(&about.nodes);
        let causes: BTreeSet<usize> = self
            .bands
            .iter()
            .filter(|band| {
                let hit = smaller_side(band);
                band.state > State::Follows && hit.iter().any(|node| lanes.contains(node))
            })
            .filter_map(|band| band.cause)
            .collect();
        let is_agent = |node: usize| self.nodes[node].role == Role::Agent;
        // If there are only a few actions, list all of them. Such a scenario is typically shrunk,
        // so every action is needed for the failure, whichever nodes it affects.
        let mut actions = self.events[..end].iter().filter(|e| e.node.is_none());
        let has_few_actions = actions.nth(HISTORY_SHOWN).is_none();
        let concerns = |index: &usize| {
            let event = &self.events[*index];
            // Too many messages mention an app to list them all, so list only the significant
            // events about an app.
            let has_task = about.ids.iter().any(|id| !is_group(id));
            let is_news = event.is_news() && (event.node.is_none() || !has_task);
            let is_listed = |id: &str| is_news || !is_group(id);
            let is_about = |id: &String| is_listed(id) && event.mentions(id);
            if causes.contains(index) || about.ids.iter().any(is_about) {
                return true;
            }
            let Some(node) = event.node else {
                return has_few_actions
                    || self.nodes_in(&event.text).any(|node| lanes.contains(&node));
            };
            let named = || event.notes.iter().flat_map(|note| self.nodes_in(note));
            // If the failure involves one agent, skip what the master reports about other agents.
            let is_own = about.nodes.contains(&node)
                && !(about.nodes.iter().copied().any(is_agent) && named().any(is_agent));
            event.weight == Weight::Notable
                && about.ids.iter().all(|id| id.starts_with('#'))
                && (is_own || named().any(|node| about.nodes.contains(&node)))
        };
        let last = (0..end).rev().filter(concerns).take(100 * HISTORY_MAX);
        let mut history = Vec::from_iter(last);
        let mut seen = BTreeSet::new();
        history.reverse();
        // Drop periodic reconciliations and health checks, which would otherwise fill the limited
        // history.
        history.retain(|index| {
            let event = &self.events[*index];
            let is_periodic = event.text.contains("reconcil") || event.text.starts_with("health");
            !is_periodic || seen.insert((event.node, &event.text))
        });
        // Keep only the newest `HISTORY_MAX` faults and the newest `HISTORY_MAX` other events. The
        // two kinds are counted separately.
        let mut counts = [0, 0];
        history.reverse();
        history.retain(|index| {
            let count = &mut counts[usize::from(self.events[*index].node.is_none())];
            *count += 1;
            *count <= HISTORY_MAX
        });
        history.reverse();
        history
    }
}

/// The nodes on whose timelines a band is drawn. For a network partition, these are the nodes on
/// its smaller side.
pub(crate) fn smaller_side(band: &Band) -> &[usize] {
    match band.state == State::Cut && band.others.len() < band.nodes.len() {
        true => &band.others,
        false => &band.nodes,
    }
}

fn push_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if list.len() < THINGS_MAX && !list.contains(&item) {
        list.push(item);
    }
}

/// The state that a message reports for a task, as in `web.1 is TASK_LOST`.
fn state_in<'a>(text: &'a str, id: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("{id} is "))?;
    words(rest).next()
}

/// Whether `text` mentions `id`. The id of a task also counts as a mention of its app.
pub(crate) fn has(text: &str, id: &str) -> bool {
    let is_id = |word| word == id || is_group(id) && belongs(word, id);
    // Most strings fail the substring test, which is much faster than splitting them into words.
    text.contains(id.rsplit('/').next().unwrap_or(id)) && words(text).any(is_id)
}

/// Whether `id` identifies an app or a job, as opposed to a single task.
fn is_group(id: &str) -> bool {
    id.starts_with('/') || id.len() < 32 && !id.contains(['.', ':', '#'])
}

impl Event {
    fn mentions(&self, id: &str) -> bool {
        self.weight > Weight::Routine
            && (has(&self.text, id) || self.notes.iter().any(|note| has(note, id)))
    }

    fn is_news(&self) -> bool {
        self.weight == Weight::Notable
            && !self.text.contains("(reconciliation)")
            && !self.text.starts_with("reregister")
    }

    /// The node that normally causes this event: the peer for a message, otherwise the node itself.
    /// The parent event is on this node unless a fault has interfered.
    fn sender(&self) -> Option<usize> {
        self.peer.or(self.node)
    }
}
