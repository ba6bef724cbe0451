//! Says which data a change leaves behind, and which volumes start empty.

use super::{Change, NAMED, Plan};
use crate::act::Preview;
use crate::query::start;
use crate::schedulers::named::{ChangedVolume, LeftBehind, StartsEmpty};
use crate::schedulers::named_volumes::{group_of, mounted_by, size};
use crate::schedulers::rollout::seconds;
use crate::schedulers::volumes::{Volume, Volumes};
use crate::schedulers::{ChangeReport, Connection, Stop, with_query};
use crate::text::command;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// The maximum number of volumes that a preview names in each of its lists.
const VOLUMES_MAX: usize = 100;

/// What a change means for the data of one named volume, or of one app's own volumes.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DataEffect {
    /// The name of the named volume, or the app.
    pub owner: String,
    /// Whether `owner` is a named volume.
    pub named: bool,
    /// `left-behind`, `starts-empty`, `stays` after its app is destroyed, or `earlier-data` for a
    /// kept volume that a new one may have been meant to continue.
    pub effect: String,
    /// The effect in words, as in the preview's `effects`.
    pub text: String,
}

impl Preview {
    /// Explains why the change is refused, unless `start_empty` has all of `needs_order`.
    #[must_use]
    pub fn missing_order(&self, start_empty: &[String]) -> Option<String> {
        let mut missing = self.needs_order.clone();
        missing.retain(|owner| !start_empty.contains(owner));
        if missing.is_empty() {
            return None;
        }
        let owners = missing.join(", ");
        let flags = missing.join(" --start-empty ");
        Some(format!(
            "The change is refused, because it leaves data behind while {owners} would start \
             empty. If you want that, add `--start-empty {flags}`."
        ))
    }
}

impl Plan {
    /// Tells the scheduler that the user accepts all of the preview's `needs_order`.
    pub fn allow_empty(&mut self) {
        let owners = self.planned.preview.needs_order.iter();
        let query = Vec::from_iter(owners.map(|owner| ("startEmpty", owner.as_str())));
        self.call.path = with_query(&self.call.path, &query);
    }

    fn say_data(&mut self, owner: &str, named: bool, effect: &str, text: String) {
        self.say(text.clone());
        self.planned.data.push(DataEffect {
            owner: start(owner, 300).to_string(),
            named,
            effect: effect.to_string(),
            text,
        });
    }
}

fn subject(owner: &str, is_named: bool) -> String {
    let of = if is_named { "" } else { "of " };
    format!("The volume {of}{}", start(owner, 300))
}

/// Lists some words after `preposition`, with a leading space. Empty without any word.
fn listed(preposition: &str, words: &BTreeSet<&str>) -> String {
    if words.is_empty() {
        return String::new();
    }
    let first = words.iter().take(NAMED).map(|word| start(word, 100));
    let more = if words.len() > NAMED { " and more" } else { "" };
    format!(" {preposition} {}{more}", Vec::from_iter(first).join(", "))
}

fn at(paths: &[String]) -> String {
    listed("at", &paths.iter().map(String::as_str).collect())
}

fn definition_text(volume: &ChangedVolume) -> String {
    let name = start(&volume.name, 300);
    let [before, after] =
        [volume.previous_size_mib, volume.size_mib].map(|mib| mib.map_or("no size".into(), size));
    match &*volume.action {
        "add" => format!("Adds the volume {name} ({after})."),
        "remove" => format!("Removes the volume {name} from its group."),
        _ if before != after => format!("Changes the volume {name} from {before} to {after}."),
        _ => format!("Changes the settings of the volume {name}."),
    }
}

fn left_text(left: &LeftBehind, wipes: bool) -> String {
    let hosts = listed("on", &left.copies.iter().map(|copy| &*copy.host).collect());
    let fate = match (&*left.fate, left.keep_seconds) {
        _ if wipes && !left.named => String::from("Its data is DELETED."),
        ("defined", _) => String::from("It stays in its group, with its data."),
        ("kept", _) if left.named => {
            String::from("It stays unused until you wipe it, or define it again.")
        }
        ("kept", _) => String::from("It is kept until you wipe it."),
        ("expires", Some(keep)) => format!("It is deleted after {}.", seconds(keep as f64)),
        ("deleted", _) => String::from("Its data is DELETED."),
        _ => String::from("`tepui volumes` shows what becomes of it."),
    };
    let subject = subject(&left.owner, left.named);
    format!("{subject}{}{hosts} is left behind. {fate}", at(&left.paths))
}

/// Describes the named volumes whose definitions change, and the effects on all data. `current` is
/// the JSON of the changed app, or null.
pub(super) fn describe(
    plan: &mut Plan,
    to: &mut Connection<'_>,
    change: &Change,
    current: &Value,
    report: &ChangeReport,
) -> Result<(), Stop> {
    for volume in report.volumes.iter().take(VOLUMES_MAX) {
        plan.say(definition_text(volume));
    }
    let wipes = matches!(change, Change::Destroy { wipe: true, .. });
    for left in report.left_behind.iter().take(VOLUMES_MAX) {
        plan.say_data(
            &left.owner,
            left.named,
            "left-behind",
            left_text(left, wipes),
        );
    }
    for empty in report.starts_empty.iter().take(VOLUMES_MAX) {
        let subject = subject(&empty.owner, empty.named);
        let text = format!("{subject}{} starts empty.", at(&empty.paths));
        plan.say_data(&empty.owner, empty.named, "starts-empty", text);
    }
    let counts = [
        report.volumes.len(),
        report.left_behind.len(),
        report.starts_empty.len(),
    ];
    if counts.into_iter().any(|count| count > VOLUMES_MAX) {
        plan.say(format!("Only the first {VOLUMES_MAX} volumes are named."));
    }
    let doubtful = report.starts_empty.iter().filter(|empty| empty.needs_order);
    let owners = doubtful.map(|empty| start(&empty.owner, 300).to_string());
    // The scheduler refuses the change if there are more.
    plan.planned.preview.needs_order = owners.take(VOLUMES_MAX).collect();
    if let Change::Destroy { .. } = change {
        let even = if wipes { ", even with --wipe" } else { "" };
        for name in mounted_by(current).into_iter().take(VOLUMES_MAX) {
            let subject = subject(name, true);
            let text = format!("{subject} belongs to its group, and keeps its data{even}.");
            plan.say_data(name, true, "stays", text);
        }
    }
    let mut unexplained = Vec::from_iter(report.starts_empty.iter().take(VOLUMES_MAX));
    unexplained.retain(|empty| empty.renamed_from.is_none());
    if !unexplained.is_empty() {
        let mut all = match Volumes::read(to) {
            // The change must not depend on this advice.
            Err(Stop::Refused(_)) => Volumes::default(),
            read => read?,
        };
        // A volume that this change defines again is no candidate.
        let is_defined = |name: &str| {
            report
                .volumes
                .iter()
                .any(|one| one.name == name && one.action == "add")
        };
        all.named.retain(|one| !is_defined(&one.name));
        for empty in unexplained {
            say_earlier_data(plan, empty, &all);
        }
    }
    Ok(())
}

/// Whether a kept volume of an app has the paths of a new one. The short form names a volume's
/// directory after the end of its path, and the list of volumes has only that directory.
fn has_same_paths(kept: &Volume, empty: &StartsEmpty) -> bool {
    fn end(path: &str) -> Option<&str> {
        path.trim_end_matches('/').rsplit('/').next()
    }
    let old = BTreeSet::from_iter(kept.paths.iter().map(|one| end(&one.container_path)));
    !old.is_empty() && old == empty.paths.iter().map(|path| end(path)).collect()
}

/// Names a volume in the same group that an earlier change has left behind, as the first half of a
/// rename does.
fn say_earlier_data(plan: &mut Plan, empty: &StartsEmpty, all: &Volumes) {
    let new = start(&empty.owner, 300);
    let is_near = |owner: &str| group_of(owner) == group_of(new);
    let mut unused = all.named.iter().filter(|one| one.is_unused());
    if let Some(old) = unused.find(|one| empty.named && is_near(&one.name)) {
        let old = start(&old.name, 300);
        let rename = command(["volumes", "rename", old, new]);
        let text = format!(
            "The volume {old} is unused. To keep using its data, run `{rename}` before you define \
             {new}."
        );
        return plan.say_data(old, true, "earlier-data", text);
    }
    let kept = all.volumes.iter().filter(|one| one.state == "kept");
    let similar = kept.filter(|one| is_near(&one.app) && has_same_paths(one, empty));
    let Some(old) = similar.max_by_key(|one| (one.app == new, one.kept_since)) else {
        return;
    };
    let app = start(&old.app, 300);
    let remedy = if app == new && !empty.named {
        format!("`{}`", command(["volumes", "undelete", app]))
    } else {
        let save = command(["volumes", "save", start(&old.id, 300), "data.tar"]);
        let restore = command(["volumes", "restore", new, "data.tar"]);
        format!("`{save}`, and `{restore}` after this change")
    };
    let text =
        format!("{app} has a kept volume with the same path. To use its data, run {remedy}.");
    plan.say_data(app, false, "earlier-data", text);
}
