//! Says which data a change leaves behind, and which volumes start empty.

use super::plan::{Data, DefinedVolume, EarlierData, EmptyData, LeftData, VolumeChange};
use crate::act::Preview;
use crate::change::words::shown;
use crate::change::{NAMED, Planned};
use crate::query::start;
use crate::schedulers::named_volumes::size;
use crate::schedulers::rollout::seconds;
use crate::text::command;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tepui_apps::{DataFate, PathId};

/// The maximum number of volumes that a preview names in each of its lists.
const VOLUMES_MAX: usize = 100;

/// What a change means for the data of one named volume, or of one app's own volumes.
#[derive(Clone, Debug, Serialize, Deserialize)]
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

/// Adds the named volumes whose definitions change, and the effects on all data. `wipes` says
/// whether the change destroys an app together with its volumes.
pub(super) fn describe(planned: &mut Planned, data: &Data, wipes: bool) {
    let defined = data.defined.iter().take(VOLUMES_MAX);
    planned.preview.effects.extend(defined.map(definition_text));
    for left in data.left.iter().take(VOLUMES_MAX) {
        say(planned, &left.owner, "left-behind", left_text(left));
    }
    planned.deletes_data = data.left.iter().any(|left| left.fate == DataFate::Deleted);
    for empty in data.empty.iter().take(VOLUMES_MAX) {
        let subject = subject(&empty.owner);
        let text = format!("{subject}{} starts empty.", listed("at", &empty.paths));
        say(planned, &empty.owner, "starts-empty", text);
    }
    let counts = [data.defined.len(), data.left.len(), data.empty.len()];
    if counts.into_iter().any(|count| count > VOLUMES_MAX) {
        let text = format!("Only the first {VOLUMES_MAX} volumes are named.");
        planned.preview.effects.push(text);
    }
    let doubtful = data.empty.iter().filter(|empty| empty.needs_order);
    let owners = doubtful.map(|empty| shown(&empty.owner));
    // The scheduler refuses the change if there are more.
    planned.preview.needs_order = owners.take(VOLUMES_MAX).collect();
    let even = if wipes { ", even with --wipe" } else { "" };
    for owner in data.staying.iter().take(VOLUMES_MAX) {
        let subject = subject(owner);
        let text = format!("{subject} belongs to its group, and keeps its data{even}.");
        say(planned, owner, "stays", text);
    }
    for empty in data.empty.iter().take(VOLUMES_MAX) {
        say_earlier_data(planned, empty);
    }
}

fn say(planned: &mut Planned, owner: &PathId, effect: &str, text: String) {
    planned.preview.effects.push(text.clone());
    planned.data.push(DataEffect {
        owner: shown(owner),
        named: owner.is_named_volume(),
        effect: effect.to_string(),
        text,
    });
}

fn subject(owner: &PathId) -> String {
    let of = if owner.is_named_volume() { "" } else { "of " };
    format!("The volume {of}{}", shown(owner))
}

/// Lists some words after `preposition`, with a leading space. Empty without any word.
fn listed(preposition: &str, words: &[String]) -> String {
    let words = BTreeSet::from_iter(words);
    if words.is_empty() {
        return String::new();
    }
    let first = words.iter().take(NAMED).map(|word| start(word, 100));
    let more = if words.len() > NAMED { " and more" } else { "" };
    format!(" {preposition} {}{more}", Vec::from_iter(first).join(", "))
}

fn definition_text(volume: &DefinedVolume) -> String {
    let name = start(&volume.name, 300);
    let in_words = |mib: Option<u64>| mib.map_or("no size".into(), size);
    match volume.change {
        VolumeChange::Add(mib) => format!("Adds the volume {name} ({}).", in_words(mib)),
        VolumeChange::Remove => format!("Removes the volume {name} from its group."),
        VolumeChange::Change { from, to } if from == to => {
            format!("Changes the settings of the volume {name}.")
        }
        VolumeChange::Change { from, to } => {
            let [from, to] = [from, to].map(in_words);
            format!("Changes the volume {name} from {from} to {to}.")
        }
    }
}

fn left_text(left: &LeftData) -> String {
    let place = listed("at", &left.paths) + &listed("on", &left.hosts);
    let volume = match left.copies {
        0 | 1 => subject(&left.owner) + &place,
        count => format!(
            "Each of the {count} volumes of {}{place}",
            shown(&left.owner)
        ),
    };
    let fate = match left.fate {
        DataFate::Deleted => return format!("{volume} is removed. Its data is DELETED."),
        DataFate::StaysDefined => String::from("It stays in its group, with its data."),
        DataFate::KeptIndefinitely if left.owner.is_named_volume() => {
            String::from("It stays unused until you wipe it, or define it again.")
        }
        DataFate::KeptIndefinitely => String::from("It is kept until you wipe it."),
        DataFate::KeptFor(time) => format!("It is deleted after {}.", seconds(time.as_secs_f64())),
    };
    format!("{volume} is left behind. {fate}")
}

fn say_earlier_data(planned: &mut Planned, empty: &EmptyData) {
    let new = &*shown(&empty.owner);
    let (owner, text) = match &empty.earlier {
        None => return,
        Some(EarlierData::Unused(owner)) => {
            let old = &*shown(owner);
            let rename = command(["volumes", "rename", old, new]);
            let text = format!(
                "The volume {old} is unused. To keep using its data, run `{rename}` before you \
                 define {new}."
            );
            (owner, text)
        }
        Some(EarlierData::Kept { app: owner, id }) => {
            let app = &*shown(owner);
            let remedy = if *owner == empty.owner {
                format!("`{}`", command(["volumes", "undelete", app]))
            } else {
                let save = command(["volumes", "save", start(id, 300), "data.tar"]);
                let restore = command(["volumes", "restore", new, "data.tar"]);
                format!("`{save}`, and `{restore}` after this change")
            };
            let text = format!(
                "{app} has a kept volume with the same path. To use its data, run {remedy}."
            );
            (owner, text)
        }
    };
    say(planned, owner, "earlier-data", text);
}

#[test]
fn deleted_data_is_not_called_left_behind() {
    let left = LeftData {
        owner: PathId::parse("/db").unwrap(),
        paths: vec![String::from("/data")],
        hosts: vec![String::from("one")],
        copies: 1,
        fate: DataFate::Deleted,
    };
    let several = LeftData {
        copies: 2,
        ..left.clone()
    };
    assert!(left_text(&several).starts_with("Each of the 2 volumes of /db at /data on one is"));
    let data = Data {
        left: vec![left],
        ..Data::default()
    };
    let mut planned = Planned::default();
    describe(&mut planned, &data, false);
    let text = "The volume of /db at /data on one is removed. Its data is DELETED.";
    assert_eq!(planned.preview.effects, [text]);
    assert!(planned.deletes_data);
}
