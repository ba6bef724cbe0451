//! Adds an overview to the report of an incident: what happened to its apps, and what the recording
//! lacks.

use crate::incident::{Incident, Segment};
use crate::observe::Observed;
use crate::page::since;
use crate::utc;
use std::collections::BTreeMap;
use std::ops::Range;
use tepui_apps::PathId;
use tepui_explain::overview::{self, Happening, Overview};
use tepui_explain::{Band, Series, State, Story, unknown};

const MASTER: &str = "master";
const SERVICE: &str = "service";
const CRON: &str = "cron";

/// Adds the overview. `shown` is the time range of the report. `why_partial` completes the sentence
/// "Only a part of the recording was replayed, because".
pub fn add(
    story: &mut Story,
    incident: &Incident,
    observed: Observed,
    shown: (i64, i64),
    why_partial: Option<&str>,
) {
    let start = incident.span().0;
    let shown = since(start, shown.0)..=since(start, shown.1);
    // A node has the same index here and in the story.
    let nodes: Vec<&[Segment]> = incident.nodes().collect();
    let terms = |role: &str| -> Vec<Range<u64>> {
        let own = leaderships(story).filter(|band| nodes[band.nodes[0]][0].header.role == role);
        own.map(|band| band.from..band.until).collect()
    };
    let of_masters = terms(MASTER);
    let of_services = terms(SERVICE);

    let mut missing = Vec::new();
    if of_masters.is_empty() {
        missing
            .push("No leading master is in this recording, so the report lacks lost hosts.".into());
    }
    if of_services.is_empty() {
        missing.push(WITHOUT_SERVICES.into());
    }
    if let Some(why) = why_partial {
        missing.push(format!(
            "Only a part of the recording was replayed, because {why}. So the report may lack \
             deployments, failures and lost hosts."
        ));
    }
    if observed.is_cut {
        missing
            .push("Too much happened for one page: choose a time with --from and --until.".into());
    }
    if incident.segments.iter().any(|one| one.gap().is_some()) {
        missing.push("The recording has gaps. The list of its nodes says when.".into());
    }
    if terms(CRON).is_empty() {
        story.notes.push(WITHOUT_CRON.into());
    }

    let mut all = elections(story, &nodes, start);
    all.retain(|(at, _)| shown.contains(at));
    all.extend((observed.happenings.into_iter()).map(|(at, what)| (since(start, at), what)));
    overview::put_in_order(&mut all);

    let agents = story
        .series
        .iter()
        .find(|series| series.name == "agents")
        .map_or(&[][..], |series| &series.points);
    let failovers = unknown::for_masters(&of_masters, agents, story.end);
    for series in &mut story.series {
        series.unknown.clone_from(&failovers);
    }
    story
        .series
        .push(overview::failed_tasks(&all, *shown.start()));
    let failovers = unknown::between(&of_services, story.end);
    story
        .series
        .extend(of_apps(observed.serving, start, &failovers));

    let in_utc = |at: u64| utc(start.saturating_add((at / 1_000_000) as i64));
    story.overview = Some(Overview::new(&all, missing, &in_utc));
}

const WITHOUT_SERVICES: &str = "No leader of `tepui service` is in this recording, so the report \
    lacks deployments, rollbacks, the curves of apps, and why tasks failed. Start its instances \
    with --recording_size, and gather with --scheduler.";

const WITHOUT_CRON: &str = "No leader of `tepui cron` is in this recording, so the report lacks \
    failed and missed runs of jobs.";

fn leaderships(story: &Story) -> impl Iterator<Item = &Band> {
    story.bands.iter().filter(|band| band.state == State::Leads)
}

fn elections(story: &Story, nodes: &[&[Segment]], start: i64) -> Vec<(u64, Happening)> {
    let mut all = Vec::new();
    for band in leaderships(story) {
        let segments = nodes[band.nodes[0]];
        // Report no election if the node already leads when its recording starts, or when the
        // recording resumes after a gap. That election took place earlier.
        let after_gaps = segments.windows(2).filter(|pair| pair[0].gap().is_some());
        let mut beginnings = after_gaps.map(|pair| &pair[1]).chain([&segments[0]]);
        if beginnings.any(|one| since(start, one.header.at) == band.from) {
            continue;
        }
        let header = &segments[0].header;
        let of = match header.role.as_str() {
            MASTER => String::from("the masters"),
            role => format!("`tepui {role}`"),
        };
        let node = header.node.clone();
        all.push((band.from, Happening::NewLeader { node, of }));
    }
    all
}

/// Builds one time series per app from the recorded `counts`, leaving out counts that repeat the
/// previous one.
fn of_apps(mut counts: Vec<(i64, PathId, u64)>, start: i64, unknown: &[Range<u64>]) -> Vec<Series> {
    counts.sort_by_key(|(at, ..)| *at);
    let mut apps: BTreeMap<PathId, Vec<(u64, u64)>> = BTreeMap::new();
    for (at, app, count) in counts {
        let points = apps.entry(app).or_default();
        // Skip unchanged counts: each segment begins by repeating the counts of all apps.
        if points.last().is_none_or(|(_, last)| *last != count) {
            points.push((since(start, at), count));
        }
    }
    let series = |(app, points)| Series {
        name: format!("serving {app}"),
        is_latency: false,
        points,
        unknown: unknown.to_vec(),
    };
    apps.into_iter().map(series).collect()
}
