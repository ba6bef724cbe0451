//! The definitions of many apps or jobs in one answer, for `tepui rehearse`.

use super::apps::definition;
use super::{Api, Call, Connection, Rows, Stop, Wanted};
use serde_json::{Value, json};

/// Each item has a `definition`. That of an app also has its `progress`.
pub(crate) fn definitions(
    to: &mut Connection<'_>,
    api: Api,
    wanted: &Wanted<'_>,
) -> Result<Rows<Value>, Stop> {
    let list = match api {
        Api::Marathon => "/v2/apps?embed=tepui&",
        Api::Chronos => "/scheduler/jobs/search?",
    };
    // One more than is asked for shows whether there is a next page.
    let (offset, limit) = (wanted.offset, wanted.limit + 1);
    let [reply] = to.ask([Call::get(format!("{list}offset={offset}&limit={limit}"))])?;
    let listed = match reply.read()? {
        Value::Object(mut keys) => keys.remove("apps").unwrap_or_default(),
        jobs => jobs,
    };
    let Value::Array(listed) = listed else {
        return Err(super::connection::unreadable().into());
    };
    let total = reply.total.unwrap_or(offset.saturating_add(listed.len()));
    let items = listed.into_iter().map(|mut one| match api {
        Api::Marathon => {
            // A rehearsal begins with the number of instances that the load needs now.
            let progress = one.get_mut("tepui").map(Value::take);
            json!({ "progress": progress, "definition": definition(one) })
        }
        Api::Chronos => json!({ "definition": one }),
    });
    Ok(wanted.rows(to.scheduler(), items.collect(), total))
}
