//! Named volumes, for the commands that mention them beside other things.

use crate::failure::Failure;
use crate::session::Session;
use crate::text::command;
use tepui_api::schedulers::named_volumes::NamedVolume;
use tepui_api::schedulers::{AppsWithAlerts, with_query};

/// Reads the volumes whose names contain `part`. An empty `framework` is the default scheduler.
pub fn matching(
    session: &mut Session<'_, '_>,
    framework: &str,
    part: &str,
) -> Result<Vec<NamedVolume>, Failure> {
    let query = [("framework", framework), ("q", part)];
    let path = with_query("apps?volumes=true&limit=1", &query);
    Ok(session.view::<AppsWithAlerts>(&path)?.named_volumes)
}

/// The sentences of `tepui why`, if a named volume has this full name.
pub fn why(session: &mut Session<'_, '_>, name: &str) -> Option<Vec<String>> {
    if !name.starts_with('/') {
        return None;
    }
    let mut found = matching(session, "", name).ok()?.into_iter();
    let volume = found.find(|one| one.name == name)?;
    let mut sentences = vec![format!(
        "Volume {name} is {}: {}.",
        volume.state,
        volume.text()
    )];
    let users = volume.users();
    if volume.is_unused() {
        let wipe = command(&["volumes", "wipe", name]);
        sentences.push(format!(
            "It returns with its data when its group defines it again. `{wipe}` deletes it."
        ));
    } else if users.is_empty() {
        sentences.push(String::from("No app mounts it."));
    } else {
        sentences.push(format!("It is mounted by {users}."));
    }
    sentences.extend(volume.why);
    Some(sentences)
}
