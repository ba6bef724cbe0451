//! Formats submissions, members and users as JSON.

use serde_json::{Value, json};
use tepui_core::time::Wall;
use tepui_jobs::format_utc;
use tepui_queue::{
    Indices, MemberState, MemberStatus, Submission, Summary, Template, UserStatus, Wait,
};
use tepui_workload::Constraint;

/// The maximum length of a list of ranges, in bytes. A longer one is cut, and ends with `…`.
const RANGES_BYTES_MAX: usize = 16 << 10;

/// The maximum number of hosts that are named for one member.
const HOSTS_MAX: usize = 16;

pub struct Row {
    pub summary: Summary,
    pub wait: Option<Wait>,
    /// The place among the submissions that could start now, from 1.
    pub position: Option<usize>,
}

pub struct Detail {
    pub row: Row,
    pub members: Vec<MemberStatus>,
    pub indices: Vec<(MemberState, Indices)>,
}

fn time(at: Option<Wall>) -> Option<String> {
    at.map(format_utc)
}

fn ranges(indices: &Indices) -> String {
    let mut text = indices.to_string();
    if text.len() > RANGES_BYTES_MAX {
        text.truncate(text[..RANGES_BYTES_MAX].rfind(',').unwrap_or(0));
        text.push_str(",…");
    }
    text
}

pub fn row(row: &Row) -> Value {
    let summary = &row.summary;
    let submission = &summary.submission;
    json!({
        "id": summary.id,
        "name": submission.name,
        "submitter": submission.owner,
        "status": summary.counts.state().name(),
        "isArray": submission.array.is_some(),
        "hosts": submission.hosts,
        "counts": summary.counts,
        "submitted": format_utc(summary.submitted),
        "started": time(summary.started),
        "finished": time(summary.finished),
        "position": row.position,
        "why": row.wait.as_ref().map(Wait::to_string),
        "expectedStart": time(row.wait.as_ref().and_then(Wait::expected_start)),
        "neverFits": summary.never_fits,
        "secrets": submission.template.spec.secrets.names(),
    })
}

pub fn detail(detail: &Detail, default_user: &str) -> Value {
    let mut shown = row(&detail.row);
    shown["definition"] = definition(&detail.row.summary.submission, default_user);
    shown["members"] = detail.members.iter().map(member).collect();
    let indices = detail.indices.iter();
    let indices = indices.map(|(state, indices)| (state.name(), ranges(indices)));
    shown["indices"] = Value::from_iter(indices);
    shown
}

/// The main settings, under the keys with which they are posted.
fn definition(submission: &Submission, default_user: &str) -> Value {
    let Template {
        spec,
        needs,
        constraints,
    } = &submission.template;
    let image = spec.container.as_ref().and_then(|one| one.image.as_ref());
    // An image has its own default user.
    let default_user = if image.is_some() { "" } else { default_user };
    let secrets = spec.secrets.sources.iter();
    let secrets = secrets.map(|(alias, source)| (alias.clone(), json!({ "source": source })));
    json!({
        "command": spec.command.value,
        "arguments": spec.command.arguments,
        "container": image.map(|image| json!({ "image": image })),
        "runAsUser": spec.command.user.as_deref().unwrap_or(default_user),
        "cpus": needs.cpus.to_f64(),
        "mem": needs.mem.to_f64(),
        "disk": needs.disk.to_f64(),
        "gpus": needs.gpus,
        "revocable": needs.accepts_revocable,
        "constraints": Vec::from_iter(constraints.iter().map(Constraint::parts)),
        "secrets": Value::from_iter(secrets),
        "maxCompletionTime": submission.time_limit().map(|limit| limit.as_secs_f64()),
        "retries": submission.retries,
        "array": submission.array.as_ref().map(ranges),
        "runningMax": submission.running_max,
        "key": submission.key,
    })
}

fn member(member: &MemberStatus) -> Value {
    let end = member.end.as_ref();
    json!({
        "index": member.index,
        "status": member.state.name(),
        "attempts": member.attempts,
        "taskId": member.task_ids.first(),
        "hostnames": Vec::from_iter(member.hostnames.iter().take(HOSTS_MAX)),
        "started": time(member.started),
        "ended": time(end.map(|end| end.at)),
        "ending": end.map(|end| end.how.name()),
        "exit": end.and_then(|end| end.exit),
        "message": end.map(|end| &end.message),
        "evictable": member.is_evictable,
    })
}

pub fn user(user: &UserStatus) -> Value {
    json!({
        "name": user.name,
        "cpuSeconds": user.usage.round(),
        "runningCpus": user.running_cpus,
        "submissions": user.submissions,
    })
}
