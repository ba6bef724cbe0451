//! Decides whether an app requests far more or far less than it uses.

use crate::report::{Fit, Range, Requested, Resource, Verdict};
use crate::series::Fold;

/// How many steps of five minutes a verdict requires. A shorter time is mostly the app's start.
const STEPS_MIN: usize = 12;

/// A request is too high if the usage stays below this fraction of it.
const UNUSED_BELOW: f32 = 0.25;

/// A request is too low if the usage reaches this multiple of it.
const EXCEEDED_FROM: f32 = 1.5;

/// A task is in danger of being killed from this fraction of its memory limit on.
const NEAR_LIMIT_FROM: f32 = 0.9;

/// The least savings for each instance that are worth a change.
const CPUS_SAVED_MIN: f32 = 0.2;
const MEM_SAVED_MIN: f32 = 128.0;

/// What an app has used since its tasks were last replaced, within the last day.
pub struct Evidence {
    /// The mean CPU usage in each step of five minutes.
    pub cpus: Vec<f32>,
    /// The highest CPU usage in each step.
    pub cpus_max: Vec<f32>,
    /// The highest memory usage in each step, including cached files.
    pub mem_max: Vec<f32>,
    /// The highest anonymous memory, including that of the last few minutes.
    pub rss_peak: Option<f32>,
}

pub fn of_cpus(requested: Requested, evidence: &Evidence) -> Verdict {
    let resource = Resource::Cpus;
    if evidence.cpus.len() < STEPS_MIN {
        return too_little_data(resource, "CPU");
    }
    let request = requested.cpus;
    let period = period(evidence.cpus.len());
    // Rare bursts, such as a start, do not decide the verdict: they only slow the app down.
    let sustained = percentile_95(&evidence.cpus);
    let peak = percentile_95(&evidence.cpus_max);
    let lower = round_up(2.0 * peak, 0.05);
    let (fit, suggested, text) = if sustained >= EXCEEDED_FROM * request {
        let higher = round_up(sustained, 0.05);
        let text = format!(
            "The app requests {request} CPUs, but an instance used {sustained:.2} at busy times in \
             {period}. It will slow down on a busy host: raise cpus to {higher}."
        );
        (Fit::TooLow, Some(higher), text)
    } else if peak < UNUSED_BELOW * request && request - lower >= CPUS_SAVED_MIN {
        let text = format!(
            "The app requests {request} CPUs, but an instance used only {peak:.2} at busy times in \
             {period}. Lower cpus to {lower} to free capacity."
        );
        (Fit::TooHigh, Some(lower), text)
    } else {
        let text = format!(
            "The app requests {request} CPUs, and an instance used {sustained:.2} at busy times in \
             {period}."
        );
        (Fit::Fits, None, text)
    };
    Verdict {
        resource,
        fit,
        suggested,
        text,
    }
}

pub fn of_mem(requested: Requested, evidence: &Evidence) -> Verdict {
    let resource = Resource::Mem;
    // One peak is enough to kill a task, so this verdict does not wait for more data.
    if let Some(verdict) = too_little_mem(requested, evidence) {
        return verdict;
    }
    if evidence.mem_max.len() < STEPS_MIN {
        return too_little_data(resource, "memory");
    }
    let request = requested.mem;
    let period = period(evidence.mem_max.len());
    // Cached files count here: a database becomes slow without them.
    let peak = Fold::Max.of(evidence.mem_max.iter().copied());
    let peak = peak.unwrap_or_default();
    let lower = round_up(2.0 * peak, 32.0);
    if peak < UNUSED_BELOW * request && request - lower >= MEM_SAVED_MIN {
        return Verdict {
            resource,
            fit: Fit::TooHigh,
            suggested: Some(lower),
            text: format!(
                "The app requests {request} MiB of memory, but an instance used at most {peak:.0} \
                 MiB in {period}. Lower mem to {lower} to free capacity."
            ),
        };
    }
    Verdict {
        resource,
        fit: Fit::Fits,
        suggested: None,
        text: format!(
            "The app requests {request} MiB of memory, and an instance used at most {peak:.0} MiB \
             in {period}."
        ),
    }
}

/// Cached files do not count here: they fill any limit, and the kernel reclaims them.
fn too_little_mem(requested: Requested, evidence: &Evidence) -> Option<Verdict> {
    let peak = evidence.rss_peak?;
    let request = requested.mem;
    let higher = round_up(EXCEEDED_FROM * peak, 32.0);
    let text = match requested.mem_limit {
        Some(limit) if peak >= NEAR_LIMIT_FROM * limit => {
            let fields = if limit > request {
                "mem and resourceLimits.mem"
            } else {
                "mem"
            };
            format!(
                "An instance used {peak:.0} MiB of memory without cached files, and its limit is \
                 {limit} MiB. A task that exceeds the limit is killed: look for a leak, or raise \
                 {fields} to {higher}."
            )
        }
        _ if peak >= EXCEEDED_FROM * request => format!(
            "The app requests {request} MiB of memory, but an instance used {peak:.0} MiB without \
             cached files. Its host may run out of memory: look for a leak, or raise mem to \
             {higher}."
        ),
        _ => return None,
    };
    Some(Verdict {
        resource: Resource::Mem,
        fit: Fit::TooLow,
        suggested: Some(higher),
        text,
    })
}

fn too_little_data(resource: Resource, name: &str) -> Verdict {
    Verdict {
        resource,
        fit: Fit::TooLittleData,
        suggested: None,
        text: format!(
            "There is too little data to judge the {name} request: that takes an hour of \
             measurements since the last deployment."
        ),
    }
}

/// Names the time that this many steps cover, so that users can judge how much a verdict means.
fn period(steps: usize) -> String {
    match steps as u64 * Range::Day.step_secs() / 3_600 {
        0 | 1 => String::from("one measured hour"),
        hours => format!("{hours} measured hours"),
    }
}

fn percentile_95(values: &[f32]) -> f32 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f32::total_cmp);
    let index = sorted.len().saturating_sub(1) * 95 / 100;
    sorted.get(index).copied().unwrap_or_default()
}

/// Rounds up to a multiple of `unit` that is not 0. `unit` has at most two decimals.
fn round_up(value: f32, unit: f32) -> f32 {
    let units = (value / unit).ceil().max(1.0);
    (units * unit * 100.0).round() / 100.0
}
