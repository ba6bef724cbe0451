//! A made-up queue. Its list has the array 1, in which a member failed. It omits the gang 2, which
//! waits.

use super::{NOW, answer, refused};
use crate::change::Change;
use crate::change::words::jobs::{Effect, Part, Subject};
use crate::schedulers::queue::{
    Counts, ListSubmissions, Listed, Member, ShowSubmission, Submission, SubmissionDetail, User,
};
use crate::schedulers::{Call, Reply};
use crate::time::{HOUR, MINUTE, Moment};
use serde_json::json;
use tepui_jobs::QueueChange;

pub(super) fn reply(call: &Call) -> Option<Reply> {
    answer(call, |_: ListSubmissions| Some(list()))
        .or_else(|| answer(call, |asked: ShowSubmission| find(asked.id)))
}

/// The plan of a cancellation. A retry is refused.
pub(super) fn part(change: &Change) -> Result<Part, Reply> {
    let found = change.name().parse().ok().and_then(find);
    let row = found.ok_or_else(|| refused(404, "It does not exist"))?.row;
    let effect = match change {
        Change::RetrySubmission { .. } => return Err(refused(400, "No member has failed")),
        _ => Effect::Queue(QueueChange::Cancel {
            id: row.id,
            running: row.counts.running,
            waiting: row.counts.waiting,
        }),
    };
    let subject = Subject {
        name: row.name,
        is_new: false,
        submission: Some((row.id, row.submitter)),
    };
    Ok(Part {
        subject,
        effect,
        hints: Vec::new(),
    })
}

fn list() -> Listed {
    let user = User {
        name: "ana".into(),
        cpu_seconds: 5400.0,
        ..User::default()
    };
    Listed {
        total: 1,
        counts: [("failed".into(), 1)].into(),
        submissions: vec![array().row],
        users: vec![user],
    }
}

fn find(id: u64) -> Option<SubmissionDetail> {
    [array(), gang()].into_iter().find(|one| one.row.id == id)
}

fn array() -> SubmissionDetail {
    let member = |index: u32, status: &str, exit: i32| Member {
        index,
        status: status.into(),
        attempts: 1,
        ending: Some(status.into()),
        exit: Some(exit),
        task_id: Some(format!("ct:q1:1:render:{index}")),
        hostnames: vec!["agent-0004".into()],
        started: Some(Moment(NOW.0 - HOUR)),
        ended: Some(Moment(NOW.0 - 15 * MINUTE)),
        ..Member::default()
    };
    SubmissionDetail {
        row: Submission {
            id: 1,
            name: "render".into(),
            submitter: "ana".into(),
            status: "failed".into(),
            is_array: true,
            hosts: 1,
            counts: Counts {
                succeeded: 1,
                failed: 1,
                ..Counts::default()
            },
            submitted: Moment(NOW.0 - HOUR),
            finished: Some(Moment(NOW.0 - 15 * MINUTE)),
            ..Submission::default()
        },
        indices: [("failed".into(), "2".into())].into(),
        definition: json!({ "command": "./render <scene", "cpus": 1.0, "array": "1-2" }),
        members: vec![member(1, "succeeded", 0), member(2, "failed", 3)],
        ..SubmissionDetail::default()
    }
}

fn gang() -> SubmissionDetail {
    let why = "it is first in the queue, and waits for running members to end";
    SubmissionDetail {
        row: Submission {
            id: 2,
            name: "solve".into(),
            submitter: "ana".into(),
            status: "waiting".into(),
            hosts: 3,
            counts: Counts {
                waiting: 1,
                ..Counts::default()
            },
            submitted: Moment(NOW.0 - MINUTE),
            position: Some(1),
            why: Some(why.into()),
            expected_start: Some(Moment(NOW.0 + HOUR)),
            ..Submission::default()
        },
        definition: json!({
            "command": "mpirun ./solve", "cpus": 4.0, "maxCompletionTime": 5400.0,
        }),
        members: vec![Member {
            status: "waiting".into(),
            ..Member::default()
        }],
        ..SubmissionDetail::default()
    }
}
