//! Describes the users' requests for the timeline.

use super::apps::{Behaviour, build_of};
use tepui_apps::{App, AppChange, Change, Command, Force, Intent, PathId, Request, Selection};

pub(crate) fn request(request: &Request) -> String {
    match request {
        Request::Plan { intent: what, .. } => format!("preview: {}", intent(what)),
        Request::Apply {
            intent: what,
            rights,
            ..
        } if !rights.is_admin() => format!("{}, with limited permissions", intent(what)),
        Request::Apply { intent: what, .. } => intent(what),
        Request::Kill { tasks, wipe: false } => format!("kill {}", selection(tasks)),
        Request::Kill { tasks, wipe: true } => format!("kill and wipe {}", selection(tasks)),
        Request::Move(moves) => list(moves.iter().map(|(id, to)| format!("move {id} to {to:?}"))),
        Request::Spare(id, on) => format!("make a spare for {id} on {on}"),
        Request::Wipe(key) => format!("wipe {key}"),
        Request::ResetDelay(id) => format!("reset the delay of {id}"),
        Request::Subscribe(url) => format!("subscribe {url}"),
        Request::Unsubscribe(url) => format!("unsubscribe {url}"),
        other => format!("{other:?}"),
    }
}

fn intent(intent: &Intent) -> String {
    let mut text = match &intent.command {
        Some(Command::Cancel(id)) => format!("cancel deployment {id}"),
        Some(Command::Control(id, control)) => format!("{control:?} deployment {id}"),
        Some(other) => format!("{other:?}"),
        None => list(intent.changes.iter().map(change)),
    };
    if intent.force == Force::Always {
        text.push_str(", by force");
    }
    if intent.wipe {
        text.push_str(", and wipe");
    }
    text
}

fn change(change: &Change) -> String {
    match change {
        Change::Apps { apps, .. } => list(apps.iter().map(|(id, one)| app_change(id, one))),
        Change::DeleteApp(id) | Change::DeleteGroup(id) => format!("remove {id}"),
        Change::Restart(id) => format!("restart {id}"),
        Change::KillAndScale(tasks) => format!("kill {}, and scale down", selection(tasks)),
        Change::Group { group, .. } => {
            let apps = list(group.apps.iter().flatten().map(app));
            format!("put {} with [{apps}]", group.id)
        }
        Change::ScaleGroup(id, factor) => format!("scale {id} by {}", factor.to_f64()),
        Change::RevertGroup(id, version) => format!("revert {id} to {version}"),
        Change::Rollback(id) => format!("roll back deployment {id}"),
        Change::RestoreRelease(id, number) => format!("roll {id} back to release {number}"),
        Change::AutoRevert(id) => format!("auto-revert deployment {id}"),
        Change::Attach { volumes, replace } => format!("attach {volumes:?} for {replace:?}"),
    }
}

fn app_change(id: &PathId, change: &AppChange) -> String {
    match change {
        AppChange::Replace(new) => format!("put {}", app(new)),
        AppChange::Revert(version) => format!("revert {id} to {version}"),
        AppChange::Scale(instances) => format!("scale {id} to {instances}"),
        AppChange::Invalid(_) => format!("change {id} invalidly"),
    }
}

fn app(app: &App) -> String {
    let id = &app.id;
    let count = app.instances;
    let build = build_of(app);
    let behaviour = Behaviour::of(app);
    let labels = list(
        app.labels
            .iter()
            .map(|(key, value)| format!("{key}={value}")),
    );
    let rules = super::adaptive::describe(app);
    format!("{id} ({count} of build {build}, {behaviour:?}, labels: {labels}{rules})")
}

fn selection(tasks: &Selection) -> String {
    match tasks {
        Selection::Task(_, id) => id.to_string(),
        Selection::Tasks(ids) => list(ids.iter().map(ToString::to_string)),
        Selection::App { id, host } => {
            format!("{id} on {}", host.as_deref().unwrap_or("all hosts"))
        }
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
