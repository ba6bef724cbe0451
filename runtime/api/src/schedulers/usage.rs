//! What an app uses, now and during the last day.

use super::apps::path;
use super::{Call, Connection, Reply, Stop, with_query};
use crate::query::start;
use tepui_usage_history::{
    APP_INSTANCES_MAX, AppSeries, AppUsage, MARKS_MAX, Range, VOLUMES_MAX, Values,
};

/// The longest name or sentence that is kept, in bytes.
const TEXT_BYTES_MAX: usize = 500;

/// The highest value that is kept. Sums of such values are still finite.
const VALUE_MAX: f32 = 1e12;

/// The end of the year 9999, in seconds since 1970.
const TIME_MAX: u64 = 253_402_300_799;

/// Returns `None` if the app is unknown. Without a `range`, the scheduler chooses the shortest one
/// that covers the app's history.
pub fn usage(
    to: &mut Connection<'_>,
    id: &str,
    range: Option<Range>,
) -> Result<Option<AppUsage>, Stop> {
    let query = [("range", range.map_or("", Range::name))];
    let [reply] = to.ask([Call::get(with_query(&path("usage", id), &query))])?;
    read(reply)
}

/// The usage of each of these named volumes. Those that the scheduler does not report are `None`.
pub fn of_volumes(
    to: &mut Connection<'_>,
    names: &[&str],
    range: Option<Range>,
) -> Result<Vec<Option<AppUsage>>, Stop> {
    let query = [("volume", "true"), ("range", range.map_or("", Range::name))];
    let call = |name: &&str| Call::get(with_query(&path("usage", name), &query));
    let replies = to.ask_all(names.iter().map(call).collect())?.into_iter();
    Ok(replies.map(|reply| read(reply).ok().flatten()).collect())
}

fn read(reply: &Reply) -> Result<Option<AppUsage>, Stop> {
    if reply.status == 404 {
        return Ok(None);
    }
    let mut usage = reply.read()?;
    bound(&mut usage);
    Ok(Some(usage))
}

/// Limits every list, string and number, because a scheduler's response is untrusted.
fn bound(usage: &mut AppUsage) {
    let steps = usage.range.steps();
    let number = |value: &mut f32| *value = value.clamp(0.0, VALUE_MAX);
    let text = |text: &mut String| text.truncate(start(text, TEXT_BYTES_MAX).len());
    let values = |values: &mut Values| {
        values.resize(steps, None);
        values.iter_mut().flatten().for_each(number);
    };
    text(&mut usage.app);
    usage.step_secs = usage.range.step_secs();
    usage.start = usage.start.min(TIME_MAX);
    let requested = &mut usage.requested;
    number(&mut requested.cpus);
    number(&mut requested.mem);
    let current = &mut usage.current;
    let optional = [
        &mut requested.mem_limit,
        &mut current.instances,
        &mut current.cpus,
        &mut current.cpus_max,
        &mut current.mem,
        &mut current.mem_max,
        &mut current.requests,
    ];
    optional.into_iter().flatten().for_each(number);
    all_series(&mut usage.series).into_iter().for_each(values);
    usage.instances.truncate(APP_INSTANCES_MAX);
    for instance in &mut usage.instances {
        text(&mut instance.task_id);
        text(&mut instance.host);
        values(&mut instance.cpus);
        values(&mut instance.mem);
        values(&mut instance.volume_used);
        values(&mut instance.requests);
    }
    usage.volumes.truncate(VOLUMES_MAX);
    for volume in &mut usage.volumes {
        text(&mut volume.id);
        text(&mut volume.path);
        text(&mut volume.host);
        volume.task_id.iter_mut().for_each(text);
        number(&mut volume.used);
        number(&mut volume.size);
    }
    usage.marks.truncate(MARKS_MAX);
    for mark in &mut usage.marks {
        text(&mut mark.version);
        mark.at = mark.at.min(TIME_MAX);
    }
    usage.verdicts.truncate(2);
    for verdict in &mut usage.verdicts {
        text(&mut verdict.text);
        verdict.suggested.iter_mut().for_each(number);
    }
}

fn all_series(series: &mut AppSeries) -> [&mut Values; 12] {
    [
        &mut series.instances,
        &mut series.cpus,
        &mut series.cpus_max,
        &mut series.cpus_requested,
        &mut series.mem,
        &mut series.mem_max,
        &mut series.rss_max,
        &mut series.mem_requested,
        &mut series.volume_used,
        &mut series.volume_size,
        &mut series.requests,
        &mut series.restarts,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_with_wrong_lengths_and_numbers_is_bounded() {
        let response = serde_json::json!({
            "range": "day",
            "step_secs": 0,
            "series": { "cpus": [-1.0, 1e30], "mem": vec![1; 1000] },
            "instances": vec![serde_json::json!({ "host": "é".repeat(1000) }); 100],
        });
        let mut usage: AppUsage = serde_json::from_value(response).unwrap();
        bound(&mut usage);
        assert_eq!(usage.step_secs, 300);
        assert_eq!(usage.series.cpus[..3], [Some(0.0), Some(VALUE_MAX), None]);
        let lengths = all_series(&mut usage.series).map(|values| values.len());
        assert_eq!(lengths, [288; 12]);
        assert_eq!(usage.instances.len(), APP_INSTANCES_MAX);
        assert!(usage.instances[0].host.len() <= TEXT_BYTES_MAX);
    }
}
