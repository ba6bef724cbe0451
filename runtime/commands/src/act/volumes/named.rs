//! Finds out whether an argument means an app or a named volume, and lists named volumes.

use super::{Listed, Volume, host_names, is_chosen};
use crate::act::steps::{absolute, failed};
use crate::failure::Failure;
use crate::find::short;
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, clock, mib};
use std::collections::BTreeSet;
use tepui_api::schedulers::named_volumes::NamedVolume;
use tepui_api::schedulers::storage::Backup;

/// The prefixes that tell an app and a named volume of the same name apart.
pub const APP: &str = "app:";
pub const VOLUME: &str = "volume:";

/// What an argument means.
#[derive(Debug, PartialEq, Eq)]
pub enum Meaning {
    /// An app with volumes of its own, the ID of such a volume, or nothing that is listed.
    Own(String),
    /// The name of a named volume, or the ID of a copy.
    Named(String),
    /// An app, and the named volumes that it mounts. There is at least one.
    Mounted(String, Vec<String>),
}

impl Meaning {
    /// `backups` are those of both kinds, for commands that work after their volume is gone.
    pub fn of(argument: &str, listed: &Listed, backups: &[Backup]) -> Result<Meaning, Failure> {
        if let Some(name) = argument.strip_prefix(VOLUME) {
            return Ok(Meaning::Named(absolute(name)));
        }
        let named = &listed.named_volumes;
        if !argument.is_empty() && named.iter().any(|one| one.id == argument) {
            return Ok(Meaning::Named(argument.to_owned()));
        }
        let given = argument.trim_prefix(APP);
        let name = absolute(given);
        let is_volume = !argument.starts_with(APP)
            && (named.iter().any(|one| one.owner() == name)
                || backups.iter().any(|one| one.volume.as_ref() == Some(&name)));
        let has_own = listed.volumes.iter().any(|one| one.app_id == name)
            || backups.iter().any(|one| one.app_id == name);
        let is_mounted = |one: &&Volume| {
            let mut apps = one.named.iter().flat_map(|details| &details.apps);
            apps.any(|app| app.id == name)
        };
        let mounted = named.iter().filter(is_mounted);
        let mounted = Vec::from_iter(mounted.map(|one| one.owner().to_owned()));
        // If the app mounts only the volume of its name, both mean the same data.
        if is_volume && (has_own || mounted.iter().any(|other| *other != name)) {
            let name = short(&name);
            return Err(Failure::missing(format!(
                "{name} is both an app and a volume: write {APP}{name} or {VOLUME}{name}"
            )));
        }
        if is_volume {
            return Ok(Meaning::Named(name));
        }
        if mounted.is_empty() {
            return Ok(Meaning::Own(given.to_owned()));
        }
        Ok(Meaning::Mounted(name, mounted))
    }

    /// For a command that must not reach the volumes of a group through one of its apps.
    pub fn without_mounts(self) -> Meaning {
        match self {
            Meaning::Mounted(app, _) => Meaning::Own(app),
            other => other,
        }
    }

    pub const fn is_named(&self) -> bool {
        !matches!(self, Meaning::Own(_))
    }

    /// The names or IDs that are meant. There is at least one.
    pub fn all(&self) -> &[String] {
        match self {
            Meaning::Own(name) | Meaning::Named(name) => std::slice::from_ref(name),
            Meaning::Mounted(_, volumes) => volumes,
        }
    }

    pub fn only(&self) -> Result<&str, Failure> {
        match self {
            Meaning::Mounted(app, volumes) if volumes.len() > 1 => Err(Failure::missing(format!(
                "{} mounts several volumes: name one of {}",
                short(app),
                short(&volumes.join(", "))
            ))),
            _ => Ok(&self.all()[0]),
        }
    }
}

/// The copies of the named volumes, with each name in the place of an app. Code for the volumes of
/// apps can then find them.
pub fn as_owned(listed: &Listed) -> Vec<Volume> {
    let owned = |one: &Volume| Volume {
        app_id: one.owner().to_owned(),
        ..one.clone()
    };
    listed.named_volumes.iter().map(owned).collect()
}

/// Resolves the ID of a copy, or a name to the copy that it stands for.
pub fn copy<'v>(all: &'v [Volume], name: &str) -> Result<&'v Volume, Failure> {
    let mut found = Vec::from_iter(
        all.iter()
            .filter(|one| one.id == name || one.owner() == name),
    );
    if found.iter().any(|one| one.is_current()) {
        found.retain(|one| one.is_current());
    }
    let name = short(name);
    match found[..] {
        [one] if one.id.is_empty() => Err(failed(format!("the volume {name} has no data yet"))),
        [one] => Ok(one),
        [] => Err(unknown(&name)),
        _ => Err(several(&name)),
    }
}

pub fn unknown(name: &str) -> Failure {
    Failure::missing(format!(
        "there is no volume {}: see `tepui volumes`",
        short(name)
    ))
}

pub fn several(name: &str) -> Failure {
    Failure::missing(format!(
        "the volume {name} has several earlier copies: specify one by its ID. `tepui volumes` \
         lists them"
    ))
}

/// The copies of the volumes that are in the group or are mounted by the app on the command line.
pub fn chosen<'v>(listed: &'v Listed, wanted: Option<&str>) -> Vec<&'v Volume> {
    let all = &listed.named_volumes;
    let is_wanted = |one: &&Volume| {
        let mut apps = one.named.iter().flat_map(|details| &details.apps);
        is_chosen(one.owner(), wanted) || apps.any(|app| is_chosen(&app.id, wanted))
    };
    let names = BTreeSet::from_iter(all.iter().filter(is_wanted).map(Volume::owner));
    all.iter()
        .filter(|one| names.contains(one.owner()))
        .collect()
}

fn amount(count: u64) -> String {
    mib(i64::from(u32::try_from(count).unwrap_or(u32::MAX)) * 1000)
}

pub fn table(session: &mut Session<'_, '_>, copies: &[&Volume]) -> Result<(), Failure> {
    let head = |title| Head {
        title,
        is_number: matches!(title, "SIZE" | "USED"),
    };
    // Only an earlier copy needs an ID, and only such a copy can expire.
    let has_earlier = copies.iter().any(|one| !one.is_current());
    let mut heads = vec!["VOLUME", "STATE", "AGENT", "SIZE", "USED", "MOUNTED BY"];
    if has_earlier {
        heads.extend(["KEPT UNTIL", "ID"]);
    }
    let heads = heads.into_iter().map(head).collect();
    let mut table = Table::new(heads, None, session.around.has_colour);
    let now = session.now();
    let names = host_names(session);
    let mut rows = Vec::new();
    let mut hints = Vec::new();
    for copy in copies {
        let one = NamedVolume::from(*copy);
        let used = match one.size_mib {
            _ if copy.paths.iter().any(|path| path.missing.is_some()) => String::from("missing"),
            Some(_) if !copy.paths.is_empty() => super::used(copy),
            _ => one.used_mib.map(amount).unwrap_or_default(),
        };
        let mut texts = vec![
            one.name.clone(),
            one.state.clone(),
            (names.get(&one.agent_id).cloned()).unwrap_or_else(|| copy.place()),
            one.size_mib.map_or("none".into(), amount),
            used,
            one.users(),
        ];
        if has_earlier {
            texts.push(one.kept_until.map(|at| clock(at, now)).unwrap_or_default());
            texts.push(if one.current {
                String::new()
            } else {
                one.id.clone()
            });
        }
        let tone = if copy.is_kept() {
            Tone::Quiet
        } else {
            Tone::Plain
        };
        let cell = |text: String| Cell::new(if text.is_empty() { "-".into() } else { text }, tone);
        rows.push(texts.into_iter().map(cell).collect());
        hints.extend(one.why.map(|why| format!("{}: {why}", one.name)));
    }
    table.write(session.around.out, rows)?;
    if copies.iter().any(|one| one.state == "unused") {
        hints.push(String::from(
            "An unused volume returns with its data when its group defines it again. `tepui \
             volumes wipe VOLUME` deletes it.",
        ));
    }
    // Otherwise the hints would appear above the table.
    session.around.out.flush()?;
    for text in hints {
        session.hint(format_args!("{}", session.shown(&text)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn listed() -> Listed {
        let named = |id: &str, name: &str, current: bool, apps: &[&str]| {
            let apps = Vec::from_iter(apps.iter().map(|app| json!({ "id": app })));
            json!({ "id": id, "name": name, "named": { "current": current, "apps": apps } })
        };
        let listed = json!({
            "volumes": [{ "id": "own.1", "app_id": "/s/cache" }],
            "named_volumes": [
                named("a.1", "/s/cache", true, &["/s/web"]),
                named("b.1", "/s/db", true, &["/s/db", "/s/web"]),
                named("b.0", "/s/db", false, &[]),
                named("c.1", "/s/web", true, &[]),
                named("d.1", "/s/files", true, &["/s/cms"]),
            ],
        });
        serde_json::from_value(listed).unwrap()
    }

    #[test]
    fn a_name_that_can_mean_different_data_needs_a_prefix() {
        let meaning = |argument| Meaning::of(argument, &listed(), &[]).map_err(|why| why.message);
        for both in ["/s/cache", "s/web"] {
            assert!(
                meaning(both)
                    .unwrap_err()
                    .contains("is both an app and a volume")
            );
        }
        assert_eq!(meaning("app:/s/cache"), Ok(Meaning::Own("/s/cache".into())));
        assert_eq!(
            meaning("volume:s/cache"),
            Ok(Meaning::Named("/s/cache".into()))
        );
        assert_eq!(meaning("s/db"), Ok(Meaning::Named("/s/db".into())));
        assert_eq!(meaning("own.1"), Ok(Meaning::Own("own.1".into())));
        assert_eq!(meaning("/s/cms").unwrap().only().ok(), Some("/s/files"));
        assert!(meaning("app:/s/web").unwrap().only().is_err());
        assert!(!meaning("/s/cms").unwrap().without_mounts().is_named());
    }

    #[test]
    fn a_name_stands_for_the_current_copy() {
        let all = listed().named_volumes;
        let id = |name| copy(&all, name).ok().map(|one| &*one.id);
        assert_eq!(
            [id("/s/db"), id("b.0"), id("/s/cms")],
            [Some("b.1"), Some("b.0"), None]
        );
    }
}
