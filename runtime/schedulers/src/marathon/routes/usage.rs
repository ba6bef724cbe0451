//! `/v2/usage`: what apps and named volumes use. Marathon has no such path.

use super::call::{Answer, Call, existing, json};
use super::named::volume_id;
use crate::marathon::error::Error;
use crate::marathon::usage::RequestCounts;
use axum::http::header;
use axum::response::IntoResponse;
use std::collections::BTreeMap;
use std::slice;
use tepui_apps::{PathId, Services};
use tepui_core::access::Action;
use tepui_formats::marathon::read::Field;
use tepui_usage_history::{AppUsage, MARKS_MAX, Mark, Range};

/// The longest id of an app or a task in a load balancer's report.
const ID_BYTES_MAX: usize = 255;

pub async fn show(call: &Call, id: &str) -> Answer {
    let range = call.query.text("range").map(read_range).transpose()?;
    let usage = if call.query.flag("volume", false)? {
        let id = volume_id(id)?;
        let found = of_volumes(call, slice::from_ref(&id), range).await?.pop();
        found.ok_or_else(|| Error::unknown("Volume", id.shown()))?
    } else {
        of_app(call, id, range).await?
    };
    let body = serde_json::to_vec(&usage).expect("plain data can be encoded");
    Ok(json(body))
}

/// The usage of those of these named volumes that exist.
pub async fn of_volumes(
    call: &Call,
    ids: &[PathId],
    range: Option<Range>,
) -> Result<Vec<AppUsage>, Error> {
    for id in ids {
        call.require(Action::ViewApps, id)?;
    }
    let all = call.read(|services, _| services.named_volumes()).await?;
    let found = ids.iter().filter(|id| all.iter().any(|one| one.id == **id));
    let history = &call.api.settings.usage;
    Ok(found.map(|id| history.of_volume(id, range)).collect())
}

pub async fn of_app(call: &Call, id: &str, range: Option<Range>) -> Result<AppUsage, Error> {
    let id = existing("App", id)?;
    call.require(Action::ViewApps, &id)?;
    let read = call.read(move |services, now| match services.app(&id) {
        Some(app) => Ok((app.definition, marks(services, &id, now.wall.0 / 1_000))),
        None => Err(id),
    });
    let (definition, marks) = read.await?.map_err(|id| Error::unknown("App", id))?;
    let mut usage = call.api.settings.usage.of_app(&definition, range);
    usage.marks = marks;
    usage.marks.retain(|mark| mark.at >= usage.start);
    Ok(usage)
}

fn read_range(name: &str) -> Result<Range, Error> {
    Range::named(name).ok_or_else(|| {
        let name = tepui_http::excerpt(name);
        Error::bad_request(format!(
            "The parameter 'range' must be hour or day, not '{name}'."
        ))
    })
}

/// The app's newest versions of the last day, oldest first. `now` is in seconds.
fn marks(services: &Services, id: &PathId, now: i64) -> Vec<Mark> {
    let day = Range::Day.steps() as i64 * Range::Day.step_secs() as i64;
    let mut marks = Vec::new();
    let versions = services.app_versions(id).unwrap_or_default();
    for version in versions.into_iter().take(MARKS_MAX) {
        let at = version.0.0 / 1_000;
        if at < now - day {
            break;
        }
        if let Ok(definition) = services.app_at(id, version) {
            let changed_at = (definition.last_config_change_at).max(definition.restarted_at);
            marks.push(Mark {
                at: u64::try_from(at).unwrap_or(0),
                version: version.to_string(),
                replaces_tasks: changed_at == version,
            });
        }
    }
    marks.reverse();
    marks
}

/// Sends a page of the history to a follower, in the wire format.
pub fn page(call: &Call) -> Answer {
    let since = call.query.number("since", 0)? as u64;
    let after = call.query.text("after").unwrap_or_default();
    let body = call.api.settings.usage.page(since, after);
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response())
}

/// Reads `requests` of a load balancer's report. Invalid entries are skipped, because rejecting the
/// report would also discard its confirmations, which kills wait for.
pub fn read_requests(root: &Field<'_>) -> Option<RequestCounts> {
    let requests = root.value().get("requests")?;
    let seconds = requests["seconds"].as_f64()?;
    if seconds < 0.001 {
        return None;
    }
    let mut counts = BTreeMap::new();
    for key in ["apps", "tasks"] {
        for (id, count) in requests[key].as_object().into_iter().flatten() {
            if let Some(count) = count.as_u64()
                && id.len() <= ID_BYTES_MAX
            {
                counts.insert(id.clone(), count as f64);
            }
        }
    }
    Some(RequestCounts { seconds, counts })
}
