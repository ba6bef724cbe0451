//! Says what a change does to instances, and what else follows from it.

use super::plan::{Effect, Pace, Part, Remark, Subject};
use crate::act::Preview;
use crate::change::{Change, NAMED};
use crate::query::start;
use crate::schedulers::rollout::seconds;
use crate::text::{command, counted, mib, of_cpus};
use crate::time::{Moment, SECOND};

/// Adds a sentence for each app whose instances start or stop, and counts the tasks that stop.
pub(super) fn say_effects(preview: &mut Preview, change: &Change, part: &Part, is_paused: bool) {
    let is_group = matches!(part.subject, Subject::Group);
    let is_rollback = matches!(change, Change::Rollback { .. });
    let mut sentences = Vec::new();
    for (app, effect) in &part.effects {
        let app = start(app, 300);
        let (ends, text) = match *effect {
            Effect::Awaited | Effect::Stop(0) => continue,
            Effect::Run => (0, format!("Runs the step {app} once.")),
            Effect::StopForStep => {
                let mut all = part.effects.iter();
                let is_counted = all.any(|(other, effect)| {
                    other == app && matches!(effect, Effect::Replace { .. } | Effect::Stop(_))
                });
                let text = format!("Stops {app} while a step writes to its volume.");
                (if is_counted { 0 } else { 1 }, text)
            }
            Effect::Start(_) if is_group && part.is_new => (0, format!("Starts {app}.")),
            Effect::Start(count) => (0, format!("Starts {} of {app}.", instances(count))),
            Effect::Stop(count) => (count, format!("Stops {} of {app}.", instances(count))),
            Effect::Replace { outdated, .. } if is_rollback => (
                outdated,
                format!("Replaces the instances of {app} that have the new definition."),
            ),
            // Surplus instances stop even while the update is paused.
            Effect::Replace { surplus, .. } if is_paused => (
                surplus,
                format!("Replaces the old instances of {app} when you resume it."),
            ),
            // No instance is replaced or stopped, and none is wanted afterwards.
            Effect::Replace {
                outdated: 0,
                surplus: 0,
                pace: None,
            } => continue,
            Effect::Replace { outdated: 0, .. } if !is_group && part.instances[0] == 0 => {
                let count = instances(part.instances[1]);
                (0, format!("Starts {count} of {app}."))
            }
            Effect::Replace { outdated, pace, .. } => {
                let pace = pace.filter(|_| !is_group).map(pace_text);
                let pace = pace.unwrap_or_default();
                (outdated, format!("Replaces all instances of {app}.{pace}"))
            }
            Effect::Remove { running: 0 } => (0, format!("Removes {app}. No instance runs.")),
            Effect::Remove { running } => (
                running,
                format!("Stops all instances of {app}, and removes it."),
            ),
        };
        preview.ends = preview.ends.saturating_add(ends as usize);
        sentences.push(text);
    }
    if sentences.len() > NAMED {
        let more = sentences.drain(NAMED..).count();
        sentences.push(format!("And {more} more changes."));
    }
    if sentences.is_empty() {
        sentences.push(String::from("No instance starts or stops."));
    }
    preview.effects.extend(sentences);
}

fn instances(count: u32) -> String {
    counted(count, "instance")
}

/// A sentence with a leading space.
fn pace_text(pace: Pace) -> String {
    match pace {
        Pace::StopsFirst => {
            String::from(" It is down during the update, because the old instance stops first.")
        }
        Pace::Within {
            ready_min,
            running_max,
            cpus,
            mem,
        } => format!(
            " During the update, at least {ready_min} will be ready and up to {running_max} will \
             run at once, using up to {} and {}.",
            of_cpus(cpus),
            mib(mem)
        ),
    }
}

/// `id` is the app that the change is about.
pub(super) fn remark_text(remark: &Remark, id: &str, now: Moment) -> String {
    let text = match *remark {
        Remark::BackupsEnd => {
            "Warning: its volumes are no longer backed up. Existing backups stay."
        }
        Remark::BackupsExpire(keep) => &format!(
            "Warning: each existing scheduled backup is deleted once it has {}.",
            counted(keep, "newer backup")
        ),
        Remark::OfMember(ref member, ref remark) => &format!(
            "{}: {}",
            start(member, 300),
            remark_text(remark, member, now)
        ),
        Remark::LeavesNetwork => {
            "Leaves the cluster network: it no longer reaches other apps by name, and they no \
             longer reach it."
        }
        Remark::Resized => {
            "Each instance is resized on its agent, and keeps its volumes. The extra resources \
             are reserved before it stops; if they are not available, it keeps running unchanged."
        }
        Remark::GainsVolume => {
            "Each instance gets a new, empty volume. Once that exists, it cannot be removed from \
             the app, even by a rollback."
        }
        Remark::KeepsAddedVolume => {
            "A volume that was added later stays, with its data, if any instance has it."
        }
        Remark::KeepsAddedVolumeSettings => {
            "The volumes that were added later stay, and so do their settings."
        }
        Remark::KeepsGrownVolume => "A volume that has grown keeps its size.",
        Remark::Canaries {
            count,
            promote_seconds,
        } => &canaries_text(count, promote_seconds, id),
        Remark::Deadline {
            seconds: time,
            rolls_back,
        } => &deadline_text(time, rolls_back),
        Remark::StaysAsleep => "Requests no longer wake it.",
        Remark::Autoscaled => "It is autoscaled, so this only sets its initial instance count.",
        Remark::VolumesKept {
            seconds: time,
            reclaims_early,
        } => &retention_text(time, reclaims_early, now),
        Remark::VolumesWiped => "Its persistent volumes are deleted, with all their data.",
        Remark::VolumesNotKept => {
            "Its persistent volumes are deleted, with all their data: the scheduler runs without \
             --keep_volumes."
        }
        Remark::ReplacedVolumesStay(count) => &format!(
            "This does not delete {} with earlier data of {id}: see `{}`.",
            counted(count, "replaced volume"),
            command(["volumes", id])
        ),
        Remark::Progress(ref app) => &format!("Now {}: {}.", app.id, app.summary()),
    };
    text.to_string()
}

fn canaries_text(count: u32, promote_seconds: Option<f64>, id: &str) -> String {
    let then = match promote_seconds.map(seconds) {
        Some(time) => format!("follows once they have been ready for {time}"),
        None => format!("waits for `{}`", command(["promote", id])),
    };
    let count = counted(count, "new instance");
    format!("Starts with canaries: {count}. The rest {then}.")
}

fn deadline_text(time: f64, rolls_back: bool) -> String {
    let then = if rolls_back {
        "the app is rolled back to the last working version"
    } else {
        "the remaining old instances keep running"
    };
    let time = seconds(time);
    format!("Fails if {time} pass without another new instance becoming ready. Then {then}.")
}

fn retention_text(time: u64, reclaims_early: bool, now: Moment) -> String {
    let exception = if reclaims_early {
        ", unless another app needs their disk space"
    } else {
        ""
    };
    let until = Moment(now.0.saturating_add(time.saturating_mul(SECOND)));
    format!(
        "Its persistent volumes are kept for {}, until {} UTC{exception}. Until then you can \
         recover them.",
        seconds(time as f64),
        until.near(now),
    )
}

/// Says which addresses a group's apps publish, and which apps cannot move to another host.
pub(super) fn say_exposure(preview: &mut Preview, part: &Part) {
    let public = part.public.iter();
    let public = public.map(|(address, app)| format!("{address} to {app}"));
    say_list(preview, "Public, through the load balancers", public);
    let what = "Down while the host of their volumes is down";
    say_list(preview, what, part.bound.iter().cloned());
}

fn say_list(preview: &mut Preview, what: &str, mut items: impl Iterator<Item = String>) {
    let first = items.by_ref().take(3 * NAMED);
    let first = Vec::from_iter(first.map(|item| start(&item, 300).to_string()));
    let more = match items.count() {
        0 => String::new(),
        count => format!(", and {count} more"),
    };
    if !first.is_empty() {
        let list = first.join(", ");
        preview.effects.push(format!("{what}: {list}{more}."));
    }
}
