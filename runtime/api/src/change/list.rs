//! Lists of changes, which one scheduler applies in one step.

use super::{Change, Done, NAMED, Planned};
use crate::act::Preview;
use crate::answer::{Context, Refusal, Stop};
use crate::query::start;
use crate::text::counted;
use serde_json::Value;
use std::collections::BTreeSet;

/// The maximum number of changes in a list.
pub const CHANGES_MAX: usize = 1000;

impl Change {
    /// The changes of a list, or else this change.
    #[must_use]
    pub fn each(&self) -> &[Change] {
        match self {
            Change::All { changes } => changes,
            _ => std::slice::from_ref(self),
        }
    }

    /// The definition of the app, pod, group or job that the change deploys.
    #[must_use]
    pub const fn definition(&self) -> Option<&Value> {
        match self {
            Change::PutApp { definition }
            | Change::PutPod { definition }
            | Change::PutGroup { definition }
            | Change::PutJob { definition } => Some(definition),
            _ => None,
        }
    }

    /// Applies [`Self::checked`] to each change, and refuses a list that is not valid as a whole.
    pub(crate) fn checked_each(&self) -> Result<Vec<Change>, Refusal> {
        let Change::All { changes } = self else {
            return Ok(vec![self.checked()?]);
        };
        if !(1..=CHANGES_MAX).contains(&changes.len()) {
            let count = changes.len();
            let text = format!("The list has {count} changes, but must have 1 to {CHANGES_MAX}.");
            return Err(Refusal::Invalid(text));
        }
        let is_alike = |one: &Change| one.definition().is_some() && one.api() == self.api();
        if !changes.iter().all(is_alike) {
            let text = "A list must have only put-app, put-pod and put-group, or only put-job. \
                        Send the other changes separately.";
            return Err(Refusal::Invalid(text.to_string()));
        }
        let checked = |one: &Change| match one.checked() {
            Err(Refusal::Invalid(text)) => {
                let name = start(one.name(), 200);
                Err(Refusal::Invalid(format!("{name}: {text}")))
            }
            other => other,
        };
        changes.iter().map(checked).collect()
    }
}

impl Planned {
    /// The preview of an order: that of its only change, or else that of its list.
    #[must_use]
    pub fn of_order(parts: Vec<Planned>) -> Planned {
        match <[Planned; 1]>::try_from(parts) {
            Ok([only]) => only,
            Err(parts) => Planned::of_parts(parts),
        }
    }

    /// The preview of a list. Each part's `expect` is the basis of the whole plan.
    #[must_use]
    pub fn of_parts(parts: Vec<Planned>) -> Planned {
        let mut whole = Planned {
            only_adds: true,
            ..Planned::default()
        };
        whole.preview.title = format!("Apply {}?", counted(parts.len(), "change"));
        whole.preview.button = String::from("Apply");
        for part in &parts {
            let preview = &mut whole.preview;
            preview.expect.clone_from(&part.preview.expect);
            preview.ends = preview.ends.saturating_add(part.preview.ends);
            preview.needs_order.extend(part.preview.needs_order.clone());
            whole.only_adds &= part.only_adds;
            whole.deletes_data |= part.deletes_data;
            whole.balancers = whole.balancers.or(part.balancers);
            whole.hints.extend(part.hints.clone());
            whole.data.extend(part.data.clone());
        }
        let mut seen = BTreeSet::new();
        (whole.preview.needs_order).retain(|owner| seen.insert(owner.clone()));
        whole.parts = parts;
        whole
    }

    /// Adds the capacity verdict about `changes`, as if the definitions `earlier` were deployed. A
    /// list gets the worst verdict of its parts, and their sentences.
    pub(crate) fn add_capacity(
        &mut self,
        context: &Context<'_>,
        earlier: &[Value],
        changes: &[Change],
    ) -> Result<(), Stop> {
        if self.parts.is_empty() {
            if !earlier.is_empty() {
                self.preview.ask_after(earlier.to_vec());
            }
            return self.preview.add_room(context);
        }
        let previews = self.parts.iter_mut().map(|part| &mut part.preview);
        let definitions = changes.iter().map(Change::definition);
        Preview::add_rooms(previews.zip(definitions), earlier, context)?;
        let previews = Vec::from_iter(self.parts.iter().map(|part| &part.preview));
        let whole = &mut self.preview;
        for preview in &previews {
            let question = preview.title.trim_end_matches('?');
            whole.effects.push(format!("{question}:"));
            whole.effects.extend(preview.effects.clone());
        }
        let is_short = previews.iter().any(|one| one.fits == Some(false));
        whole.cannot_tell = !is_short && previews.iter().any(|one| one.cannot_tell);
        let has_verdict = previews.iter().any(|one| one.fits.is_some());
        whole.fits = (has_verdict && !whole.cannot_tell).then_some(!is_short);
        Ok(())
    }
}

impl Done {
    /// The result of an order: that of its only change, or else that of its list.
    #[must_use]
    pub fn of_order(parts: Vec<Done>) -> Done {
        match <[Done; 1]>::try_from(parts) {
            Ok([only]) => only,
            Err(parts) => Done::of_parts(parts),
        }
    }

    /// The result of a list.
    #[must_use]
    pub fn of_parts(parts: Vec<Done>) -> Done {
        let named = parts.iter().take(NAMED).map(|part| part.done.as_str());
        let mut done = Vec::from_iter(named).join(" ");
        if parts.len() > NAMED {
            done += &format!(" And {} more.", parts.len() - NAMED);
        }
        Done {
            done,
            deployment: parts.iter().find_map(|part| part.deployment.clone()),
            version: parts.iter().filter_map(|part| part.version.clone()).max(),
            apps: parts.iter().flat_map(|part| part.apps.clone()).collect(),
            release: parts.iter().find_map(|part| part.release.clone()),
            repeated: parts.iter().any(|part| part.repeated),
            data: parts.iter().flat_map(|part| part.data.clone()).collect(),
            parts,
            ..Done::default()
        }
    }
}

#[test]
fn a_list_has_only_definitions_for_one_scheduler() {
    use serde_json::json;
    let app = json!({ "do": "put-app", "definition": { "id": "a", "cmd": "x" } });
    let job = json!({ "do": "put-job", "definition": { "name": "j", "command": "x" } });
    let misspelled = json!({ "do": "put-app", "definition": { "id": "b", "cpu": 1 } });
    let nested = json!({ "do": "all", "changes": [app] });
    for (changes, wanted) in [
        (json!([]), "has 0 changes"),
        (json!(vec![&app; CHANGES_MAX + 1]), "has 1001 changes"),
        (json!([app, job]), "must have only"),
        (json!([app, nested]), "must have only"),
        (json!([app, misspelled]), "b: cpu is unknown"),
    ] {
        let changes = serde_json::from_value(changes).unwrap();
        let refusal = Change::All { changes }.checked_each().unwrap_err();
        assert!(
            refusal.form_problem().unwrap().contains(wanted),
            "{refusal:?}"
        );
    }
}
