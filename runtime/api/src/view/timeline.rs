use super::{List, list};
use crate::model::{Cluster, Event};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value};
use crate::time::Moment;

#[derive(Clone, Copy)]
struct EventEntry<'a>(&'a Event);

impl Row for EventEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("text", "text:quorum"),
        Field::searched("kind", "kind:operator"),
        Field::searched("by", "by:ana"),
        Field::of("agent", Kind::Text, "agent=d3f1-S7"),
        Field::of("framework", Kind::Text, "framework=d3f1-0002"),
        Field::of("task", Kind::Text, "task=cart.17"),
        Field::of("at", Kind::Time, "since:14:00 until:14:30"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let text = |text| Value::Text(text);
        let event = self.0;
        match field {
            "text" => Value::Text(&event.text),
            "kind" => Value::Text(event.kind.word()),
            "by" => event.by.as_deref().map_or(Value::Nothing, text),
            "agent" => event.agent_id.as_deref().map_or(Value::Nothing, text),
            "framework" => event.framework_id.as_deref().map_or(Value::Nothing, text),
            "task" => event.task_id.as_deref().map_or(Value::Nothing, text),
            "at" => Value::Time(event.at),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        ["", &self.0.id]
    }
}

/// Lists events, newest first by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn timeline(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<Event>, Problem> {
    let asked = asked.or_sorted_by("-at");
    let all = cluster.timeline().iter().map(EventEntry);
    list(all, &asked, now, &cluster.at, |EventEntry(event)| {
        event.clone()
    })
}

/// The fields that filters of events may name.
pub const FIELDS: &[Field] = EventEntry::FIELDS;
