//! Waits for a submission, or for one of its members.

use crate::act::schedulers::once::{Copied, SIGNAL_BASE, Streams};
use crate::act::schedulers::wait::Watch;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::queue::command;
use crate::show::schedulers::Scheduler;
use crate::show::write_json;
use std::time::Duration;
use tepui_api::schedulers::queue::{Address, Member, Submission, SubmissionDetail};
use tepui_api::time::SECOND;

/// The minimum time between two lines about an array's progress.
const PROGRESS_EVERY: u64 = 5 * SECOND;

/// While there is no output to show, the polls slow down by one pause for each such time, so that
/// many long waits cost the masters little.
const SLOWER_EVERY: u64 = 10 * SECOND;
const PAUSES_MAX: u64 = 8;

pub fn run(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    address: Address,
    timeout: Option<Duration>,
    is_json: bool,
) -> Result<(), Failure> {
    let mut watch = Watch::new(session.now(), timeout);
    let path = of.path("queue", &address.to_string());
    let ended = until_ended(session, &mut watch, &path, address, is_json);
    let (view, copied) = ended.map_err(|failure| match failure.code {
        code::TIMEOUT => {
            let again = command(of, "wait", address);
            let text = format!("--timeout expired; the submission continues: see `{again}`");
            Failure::new(code::TIMEOUT, text)
        }
        _ => failure,
    })?;
    if is_json {
        let body = watch.repeat(session, |at| at.get(&path))?;
        write_json(session, &body)?;
    }
    match only_member(&view, address) {
        Some(member) => result_of_member(session, member).and(copied.result()),
        None => result_of_array(session, of, &view.row),
    }
}

/// The member that is waited for. `None` for a whole array.
fn only_member(view: &SubmissionDetail, address: Address) -> Option<&Member> {
    if view.row.is_array && address.index.is_none() {
        return None;
    }
    view.members.first()
}

fn until_ended(
    session: &mut Session<'_, '_>,
    watch: &mut Watch,
    path: &str,
    address: Address,
    is_json: bool,
) -> Result<(SubmissionDetail, Copied), Failure> {
    let path = format!("{path}&brief=true");
    let began = session.now();
    let mut progress = String::new();
    let mut progress_at = began;
    let mut output = Output::default();
    session.around.world.follow_changes(true);
    loop {
        let view: SubmissionDetail = watch.read(session, &path)?;
        let now = session.now();
        let mut pauses = PAUSES_MAX.min(1 + now.since(began) / SLOWER_EVERY);
        let member = only_member(&view, address);
        let is_running = match member {
            Some(member) => member.status == "running",
            None => view.row.counts.running > 0,
        };
        let has_ended = match member {
            Some(member) => !is_running && member.status != "waiting",
            None => view.row.counts.unfinished() == 0,
        };
        match member {
            Some(member) if is_running => {
                progress = format!("Running on {}.", member.hostnames.join(", "));
            }
            Some(member) if !has_ended && member.attempts > 0 => {
                progress = format!("Queued again: {}", member.note());
            }
            None if !has_ended && now.since(progress_at) >= PROGRESS_EVERY => {
                progress = view.row.counts.text();
                progress_at = now;
            }
            _ => {}
        }
        let why = if is_running || has_ended {
            None
        } else {
            view.row.obstacle(now)
        };
        watch.show(session, progress.clone(), why.as_deref());
        if let Some(member) = member
            && !is_json
        {
            output.show(session, member, &view.scheduler.framework_id)?;
            if is_running {
                pauses = 1;
            }
        }
        if has_ended {
            return Ok((view, output.copied));
        }
        for _ in 0..pauses {
            watch.pause(session)?;
        }
    }
}

/// Shows the output of a member's attempts, one after another.
#[derive(Default)]
struct Output {
    /// The task of the latest attempt that was seen.
    task_id: Option<String>,
    /// `None` once all output of that task was shown.
    streams: Option<Streams>,
    /// What became of the output of the latest attempt that has ended.
    copied: Copied,
}

impl Output {
    fn show(
        &mut self,
        session: &mut Session<'_, '_>,
        member: &Member,
        framework: &str,
    ) -> Result<(), Failure> {
        if member.task_id != self.task_id {
            self.finish(session, framework)?;
            self.task_id.clone_from(&member.task_id);
            self.streams = Some(Streams::default());
        }
        if member.status != "running" {
            return self.finish(session, framework);
        }
        if let Some(streams) = &mut self.streams
            && member.started.is_some()
        {
            streams.show_new(session, self.task_id.as_deref(), framework);
        }
        Ok(())
    }

    fn finish(&mut self, session: &mut Session<'_, '_>, framework: &str) -> Result<(), Failure> {
        if let Some(streams) = self.streams.take() {
            self.copied = streams.show_rest(session, self.task_id.as_deref(), framework)?;
        }
        Ok(())
    }
}

fn result_of_member(session: &Session<'_, '_>, member: &Member) -> Result<(), Failure> {
    let note = session.shown(&member.note());
    let exit = member.exit.and_then(|exit| u8::try_from(exit).ok());
    match (member.status.as_str(), member.ending.as_deref(), exit) {
        ("succeeded", ..) => Ok(()),
        ("cancelled", ..) => Err(Failure::new(code::FAILED, "the submission was cancelled")),
        // The command has said why it failed.
        (_, Some("failed"), Some(exit @ 1..=SIGNAL_BASE)) => Err(Failure::new(exit, "")),
        (_, _, Some(exit @ 1..)) => Err(Failure::new(exit, note)),
        _ => Err(Failure::new(
            code::FAILED,
            format!("the command failed: {note}"),
        )),
    }
}

fn result_of_array(
    session: &mut Session<'_, '_>,
    of: &Scheduler,
    array: &Submission,
) -> Result<(), Failure> {
    let counts = array.counts.text();
    if array.counts.unsuccessful() == 0 {
        session.hint(format_args!("Done: {counts}."));
        return Ok(());
    }
    let [show, retry] = ["show", "retry"].map(|verb| command(of, verb, array.id));
    let text = format!("{counts}: see `{show}`, or run the rest again with `{retry}`");
    Err(Failure::new(code::FAILED, text))
}
