//! What an app uses, now and during the last day.

use super::listing::if_missing;
use super::protocol::Question;
use super::{Connection, Stop, absolute};
use crate::answer::Refusal;
use crate::query::start;
use serde::{Deserialize, Serialize};
use tepui_usage_history::{
    APP_INSTANCES_MAX, AppSeries, AppUsage, MARKS_MAX, Range, VOLUMES_MAX, Values,
};

/// The longest name or sentence that is kept, in bytes.
const TEXT_BYTES_MAX: usize = 500;

/// The highest value that is kept. Sums of such values are still finite.
const VALUE_MAX: f32 = 1e12;

/// The end of the year 9999, in seconds since 1970.
const TIME_MAX: u64 = 253_402_300_799;

/// Asks for the usage of an app.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowUsage {
    pub id: String,
    /// Without one, the scheduler chooses the shortest range that covers the history.
    pub range: Option<Range>,
}

impl Question for ShowUsage {
    const NAME: &'static str = "usage";
    type Answer = AppUsage;
}

/// Asks for the usage of named volumes. The answer omits those that do not exist.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowVolumeUsage {
    /// At most [`Self::NAMES_MAX`] full names.
    pub names: Vec<String>,
    pub range: Option<Range>,
}

impl ShowVolumeUsage {
    pub const NAMES_MAX: usize = 16;
}

impl Question for ShowVolumeUsage {
    const NAME: &'static str = "volume-usage";
    type Answer = Vec<AppUsage>;
}

pub(crate) fn usage(
    to: &mut Connection<'_>,
    id: &str,
    range: Option<Range>,
) -> Result<AppUsage, Stop> {
    let id = absolute(id);
    let text = format!("There is no usage of the app {id}.");
    let missing = Refusal::NotFound(text, String::from("Check that the app exists."));
    let usage = to.query(&ShowUsage { id, range });
    let mut usage = usage.map_err(|stop| if_missing(stop, missing))?;
    bound(&mut usage);
    Ok(usage)
}

/// The usage of those of these named volumes that the scheduler reports.
pub fn of_volumes(
    to: &mut Connection<'_>,
    names: &[&str],
    range: Option<Range>,
) -> Result<Vec<AppUsage>, Stop> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let mut all = to.query(&ShowVolumeUsage {
        names: names.iter().map(|name| String::from(*name)).collect(),
        range,
    })?;
    all.truncate(names.len());
    all.iter_mut().for_each(bound);
    Ok(all)
}

/// Limits every list, string and number, because a scheduler's response is untrusted.
pub(super) fn bound(usage: &mut AppUsage) {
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
