//! Formats submissions, members and users as JSON.

use serde_json::{Value, json};
use tepui_api::schedulers::queue as api;
use tepui_api::time::Moment;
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

fn ranges(indices: &Indices) -> String {
    let mut text = indices.to_string();
    if text.len() > RANGES_BYTES_MAX {
        text.truncate(text[..RANGES_BYTES_MAX].rfind(',').unwrap_or(0));
        text.push_str(",…");
    }
    text
}

pub fn row(row: &Row) -> api::Submission {
    let summary = &row.summary;
    let submission = &summary.submission;
    let secrets = submission.template.spec.secrets.names().into_iter();
    let counts = summary.counts;
    api::Submission {
        id: summary.id,
        name: submission.name.to_string(),
        submitter: submission.owner.clone(),
        status: counts.state().name().into(),
        is_array: submission.array.is_some(),
        hosts: submission.hosts,
        counts: api::Counts {
            waiting: counts.waiting,
            running: counts.running,
            succeeded: counts.succeeded,
            failed: counts.failed,
            cancelled: counts.cancelled,
        },
        submitted: summary.submitted.into(),
        started: summary.started.map(Moment::from),
        finished: summary.finished.map(Moment::from),
        position: row.position,
        why: row.wait.as_ref().map(Wait::to_string),
        expected_start: row
            .wait
            .as_ref()
            .and_then(Wait::expected_start)
            .map(Moment::from),
        never_fits: summary.never_fits,
        held: matches!(row.wait, Some(Wait::Held(_))),
        secrets: Vec::from_iter(secrets.map(String::from)),
    }
}

pub fn detail(detail: &Detail, default_user: &str) -> api::SubmissionDetail {
    let indices = detail.indices.iter();
    let indices = indices.map(|(state, indices)| (state.name().into(), ranges(indices)));
    api::SubmissionDetail {
        row: row(&detail.row),
        members: detail.members.iter().map(member).collect(),
        indices: indices.collect(),
        definition: definition(&detail.row.summary.submission, default_user),
        ..api::SubmissionDetail::default()
    }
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

fn member(member: &MemberStatus) -> api::Member {
    let end = member.end.as_ref();
    api::Member {
        index: member.index,
        status: member.state.name().into(),
        attempts: member.attempts,
        task_id: member.task_ids.first().map(ToString::to_string),
        hostnames: member.hostnames.iter().take(HOSTS_MAX).cloned().collect(),
        started: member.started.map(Moment::from),
        ended: end.map(|end| end.at.into()),
        ending: end.map(|end| end.how.name().into()),
        exit: end.and_then(|end| end.exit),
        message: end.map(|end| end.message.clone()),
        evictable: member.is_evictable,
    }
}

pub fn user(user: &UserStatus) -> api::User {
    api::User {
        name: user.name.clone(),
        cpu_seconds: user.usage.round(),
        running_cpus: user.running_cpus,
        submissions: user.submissions,
    }
}
