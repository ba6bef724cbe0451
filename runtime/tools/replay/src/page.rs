//! Builds the timeline of an incident from the part of the recordings whose format is stable across
//! releases.

use crate::incident::{Incident, Segment};
use crate::utc;
use tepui_explain::{Band, Event, Input, Node, Role, Series, State, Story, Weight};
use tepui_recorder::format::{FOLLOWS, LEADS, STOPPED};

const SERIES_MAX: usize = 32;

/// Converts the timestamp `at` to the time since `from`, the start of the timeline.
pub fn since(from: i64, at: i64) -> u64 {
    (at.saturating_sub(from).max(0) as u64).saturating_mul(1_000_000)
}

/// Builds the timeline of an incident. `messages` are the inputs that a replay has described, each
/// with the node's name, the time and the text.
pub fn story(incident: &Incident, messages: Vec<(String, i64, String)>) -> Story {
    let (from, until) = incident.span();
    let mut story = Story {
        title: format!("The recording from {}", utc(from)),
        notes: incident.contents(),
        end: since(from, until).max(1),
        ..Story::default()
    };
    for (index, segments) in incident.nodes().enumerate() {
        let name = segments[0].header.node.clone();
        let role = match segments[0].header.role.as_str() {
            "master" => Role::Master,
            "agent" => Role::Agent,
            _ => Role::Framework,
        };
        story.names.insert(name.clone(), index);
        let lane = index;
        story.nodes.push(Node {
            name,
            role,
            lane,
            ids: 0,
        });
        let mut lane = Lane {
            story: &mut story,
            node: index,
            from,
        };
        for (place, segment) in segments.iter().enumerate() {
            lane.add(segment, segments.get(place + 1));
        }
    }
    for (node, at, text) in messages {
        story.events.push(Event {
            at: since(from, at),
            node: story.names.get(&node).copied(),
            input: Input::Message,
            weight: Weight::Plain,
            text,
            ..Event::default()
        });
    }
    story.events.sort_by_key(|event| event.at);
    story.bands.sort_by_key(|band| band.from);
    name_leaders(&mut story);
    story
        .series
        .retain(|series| series.points.iter().any(|point| point.1 > 0));
    for series in &mut story.series {
        series.points.sort_by_key(|point| point.0);
    }
    story
}

/// Links each band in which an agent is registered to the master that led when the band began, so
/// that it is drawn in that master's colour.
fn name_leaders(story: &mut Story) {
    let mut leader = None;
    for band in &mut story.bands {
        match band.state {
            State::Leads if story.nodes[band.nodes[0]].role == Role::Master => {
                leader = Some(band.nodes[0]);
            }
            State::Follows => band.others.extend(leader),
            _ => {}
        }
    }
}

struct Lane<'a> {
    story: &'a mut Story,
    node: usize,
    from: i64,
}

impl Lane<'_> {
    fn add(&mut self, segment: &Segment, next: Option<&Segment>) {
        let all = &segment.all;
        self.story.dropped = self.story.dropped.saturating_add(all.lines_dropped);
        all.lines
            .iter()
            .for_each(|(at, text)| self.event(*at, text));
        let mut active = None;
        for (place, (at, name, value)) in all.gauges.iter().enumerate() {
            // Use the segment's start time for the first value. It describes the initial state, but
            // was recorded only with the first step.
            let at = if place == 0 { &segment.header.at } else { at };
            let state = match name.as_str() {
                LEADS => State::Leads,
                FOLLOWS => State::Follows,
                // Only the leader's counts describe the cluster.
                _ if matches!(active, Some((State::Leads, _))) => {
                    self.point(name, *at, *value);
                    continue;
                }
                _ => continue,
            };
            if let Some((state, began)) = active.take() {
                self.band(state, began, *at);
            }
            active = (*value > 0).then_some((state, *at));
        }
        let continued = next
            .filter(|next| next.header.started == segment.header.started)
            .filter(|_| segment.gap().is_none());
        if let Some((state, began)) = active {
            self.band(
                state,
                began,
                continued.map_or(all.until, |next| next.header.at),
            );
        }
        match (segment.gap(), next) {
            (Some(why), _) => self.event(all.until, &format!("a gap in the recording: {why}")),
            (None, Some(next)) if continued.is_none() => {
                let is_stopped = segment.end.as_deref() == Some(STOPPED);
                self.event(all.until, if is_stopped { "stopped" } else { "died" });
                self.band(State::Down, all.until, next.header.started);
                self.event(next.header.started, "started again");
            }
            (None, _) => {}
        }
    }

    fn event(&mut self, at: i64, text: &str) {
        self.story.events.push(Event {
            at: since(self.from, at).min(self.story.end),
            node: Some(self.node),
            weight: Weight::Notable,
            text: text.to_owned(),
            ..Event::default()
        });
    }

    fn band(&mut self, state: State, began: i64, ended: i64) {
        let [from, until] = [began, ended.max(began)].map(|at| since(self.from, at));
        let last = self.story.bands.last_mut();
        let is_same = |last: &&mut Band| last.state == state && last.nodes == [self.node];
        // If the node's state continues from the previous segment, extend that band instead of
        // starting a new one.
        match last.filter(is_same).filter(|last| last.until == from) {
            Some(last) => last.until = until,
            None => self.story.bands.push(Band {
                state,
                nodes: vec![self.node],
                others: Vec::new(),
                from,
                until,
                cause: None,
            }),
        }
    }

    fn point(&mut self, name: &str, at: i64, value: u64) {
        let all = &mut self.story.series;
        if all.len() < SERIES_MAX && !all.iter().any(|series| series.name == name) {
            all.push(Series {
                name: name.to_owned(),
                ..Series::default()
            });
        }
        if let Some(series) = all.iter_mut().find(|series| series.name == name) {
            series.points.push((since(self.from, at), value));
        }
    }
}
