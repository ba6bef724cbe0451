//! The course of a change: its plan, the user's confirmation, and the request that applies it.

use super::Common;
use super::wait::Watch;
use crate::act::{Consent, agree, description, rehearsal, verdict, would};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use crate::show::write_json;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};
use tepui_api::act::Preview;
use tepui_api::change::{Change, DataEffect, Done, Planned};
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::{ChangeOptions, ChangeRequest};
use tepui_api::time::SECOND;

/// How many plans of one change may go out of date before the command gives up.
const STALE_PLANS_MAX: usize = 3;

/// For how long to repeat a change whose answer was lost, as during an election.
const REPEAT_TIME: u64 = 60 * SECOND;

/// What a command asks of one scheduler.
pub(super) struct Intent {
    pub change: Change,
    pub force: bool,
}

/// An intent with its plan.
pub(super) struct Proposal {
    pub intent: Intent,
    pub planned: Planned,
}

impl Intent {
    pub const fn new(change: Change, force: bool) -> Intent {
        Intent { change, force }
    }

    /// Asks the scheduler what the change would do.
    pub fn plan(self, session: &mut Session<'_, '_>, common: &Common) -> Result<Proposal, Failure> {
        self.plan_after(session, common, &[])
    }

    /// Like [`Self::plan`], if the command deploys the definitions `earlier` first.
    pub fn plan_after(
        self,
        session: &mut Session<'_, '_>,
        common: &Common,
        earlier: &[Value],
    ) -> Result<Proposal, Failure> {
        let options = ChangeOptions {
            earlier: earlier.to_vec(),
            ..common.dry_run(self.force)
        };
        let planned = send(session, &self.change, &common.of, options)?;
        Ok(Proposal {
            intent: self,
            planned,
        })
    }
}

impl Proposal {
    /// The preview of each change.
    fn parts(&self) -> &[Planned] {
        match &self.planned.parts[..] {
            [] => std::slice::from_ref(&self.planned),
            parts => parts,
        }
    }

    /// Fails if a flag of the command forbids what is planned.
    fn check_flags(&self, session: &Session<'_, '_>, common: &Common) -> Result<(), Failure> {
        for (change, part) in self.intent.change.each().iter().zip(self.parts()) {
            let name = change.name();
            if common.only_new && !part.only_adds {
                let text = format!("{name} exists already. To update it, use `tepui run`");
                return Err(Failure::new(code::FAILED, session.shown(&text)));
            }
            if common.keep_data && part.deletes_data {
                let mut words = vec!["destroy", name];
                words.extend(matches!(change, Change::DestroyGroup { .. }).then_some("--group"));
                let text = format!(
                    "nothing was changed: this scheduler would also delete the volumes of {name} \
                     at once. To delete them too, run: {}",
                    crate::text::command(&words)
                );
                return Err(Failure::new(code::REFUSED, session.shown(&text)));
            }
        }
        Ok(())
    }

    /// Applies the confirmed plan, and prints the result. If the plan is out of date, the user sees
    /// the new one, and confirms that.
    pub fn apply(
        mut self,
        session: &mut Session<'_, '_>,
        common: &Common,
    ) -> Result<Done, Failure> {
        let mut stale_plans = 0;
        let done = loop {
            let options = ChangeOptions {
                force: self.intent.force,
                expect: self.planned.preview.expect.clone(),
                start_empty: self.planned.preview.needs_order.clone(),
                release: common.release.clone(),
                ..ChangeOptions::default()
            };
            let failure = match apply(session, &self.intent.change, &common.of, options) {
                Ok(done) => break done,
                Err(failure) => failure,
            };
            stale_plans += 1;
            if failure.cause != Some(ErrorCode::PreviewOutdated) || stale_plans == STALE_PLANS_MAX {
                return Err(failure);
            }
            self.renew(session, common)?;
        };
        for part in parts_of(&done) {
            let text = session.shown(&part.done);
            match self.intent.change {
                // Standard output is reserved for the run's own output.
                Change::RunJob { .. } if !common.consent.json => {
                    session.hint(format_args!("{text}"));
                }
                _ => report(session, common.consent, part, &text)?,
            }
            // Flush first, so that standard error cannot appear before this line in a log.
            session.around.out.flush()?;
            // Without a prompt, the user has not seen the preview.
            say_data(session, &part.data);
        }
        Ok(done)
    }

    fn renew(&mut self, session: &mut Session<'_, '_>, common: &Common) -> Result<(), Failure> {
        session.hint(format_args!(
            "The preview was out of date, so it was not applied."
        ));
        // The earlier definitions are deployed by now.
        let options = common.dry_run(self.intent.force);
        self.planned = send(session, &self.intent.change, &common.of, options)?;
        self.check_flags(session, common)?;
        for part in self.parts() {
            let text = description(session, &part.preview, &would(&part.preview.title));
            session.hint(format_args!("{text}"));
            say_hints(session, part);
            require_order(session, part, &common.may_start_empty)?;
        }
        if !needs_consent(session, self.parts(), common) {
            return Ok(());
        }
        let question = Preview {
            title: String::from("Apply this instead?"),
            typed: self.planned.preview.typed.clone(),
            ..Preview::default()
        };
        agree(session, &question, common.consent)
    }
}

/// The result of each change.
pub(super) fn parts_of(done: &Done) -> &[Done] {
    match &done.parts[..] {
        [] => std::slice::from_ref(done),
        parts => parts,
    }
}

/// Prints the previews in a dry run, or else asks one question about all of them. Returns whether
/// to apply them.
pub(super) fn confirm(
    session: &mut Session<'_, '_>,
    proposals: &[Proposal],
    common: &Common,
) -> Result<bool, Failure> {
    let mut parts = Vec::new();
    for proposal in proposals {
        proposal.check_flags(session, common)?;
        for mut part in proposal.parts().iter().cloned() {
            complete_rehearsal(&mut part.preview, common, proposal.intent.force);
            parts.push(part);
        }
    }
    if common.consent.dry_run {
        return show(session, &parts, common).map(|()| false);
    }
    for part in &parts {
        say_hints(session, part);
        require_order(session, part, &common.may_start_empty)?;
    }
    if needs_consent(session, &parts, common) {
        agree(session, &question(&parts), common.consent)?;
    }
    Ok(true)
}

fn needs_consent(session: &Session<'_, '_>, parts: &[Planned], common: &Common) -> bool {
    let only_adds = parts.iter().all(|part| part.only_adds);
    !only_adds || common.always_asks || session.target.is_protected
}

fn question(parts: &[Planned]) -> Preview {
    if let [only] = parts {
        return only.preview.clone();
    }
    let mut effects = Vec::new();
    for Planned { preview, .. } in parts {
        effects.push(format!("{}:", preview.title.trim_end_matches('?')));
        effects.extend(preview.effects.iter().map(|effect| format!("  {effect}")));
    }
    Preview {
        title: format!("Deploy {} definitions?", parts.len()),
        effects,
        ..Preview::default()
    }
}

/// Prints all previews of a dry run, and ends with the worst verdict.
fn show(session: &mut Session<'_, '_>, parts: &[Planned], common: &Common) -> Result<(), Failure> {
    let consent = common.consent;
    let mut worst = Preview::default();
    for (index, part) in parts.iter().enumerate() {
        say_hints(session, part);
        if consent.json {
            report(session, consent, part, "")?;
        }
        require_order(session, part, &common.may_start_empty)?;
        let preview = &part.preview;
        if !consent.json {
            let mut text = description(session, preview, &would(&preview.title));
            // One command rehearses a whole file.
            let next = parts.get(index + 1);
            if next.is_none_or(|next| next.preview.rehearse != preview.rehearse) {
                text += &rehearsal(session, preview);
            }
            session.say(format_args!("{text}"))?;
        }
        worst.cannot_tell |= preview.cannot_tell;
        if preview.fits == Some(false) {
            worst.fits = Some(false);
        }
    }
    verdict(&worst, consent)
}

/// Adds what only the command knows to the arguments of `tepui rehearse`.
fn complete_rehearsal(preview: &mut Preview, common: &Common, force: bool) {
    match &common.source {
        _ if !preview.needs_file() => {}
        Some(file) => preview.rehearse[1].clone_from(file),
        // The definition was built from the command line, so there is no file to pass.
        None => preview.rehearse.clear(),
    }
    if force && !preview.rehearse.is_empty() {
        preview.rehearse.push("--force".into());
    }
}

/// Applies a change after the user confirms it. Returns `None` after a dry run.
pub(super) fn make(
    session: &mut Session<'_, '_>,
    change: &Change,
    common: &Common,
    force: bool,
) -> Result<Option<Done>, Failure> {
    let proposal = Intent::new(change.clone(), force).plan(session, common)?;
    if !confirm(session, std::slice::from_ref(&proposal), common)? {
        return Ok(None);
    }
    proposal.apply(session, common).map(Some)
}

impl Common {
    /// Like [`dry_run`], with the command's release.
    pub(super) fn dry_run(&self, force: bool) -> ChangeOptions {
        ChangeOptions {
            release: self.release.clone(),
            ..dry_run(force)
        }
    }
}

/// The options of a request for a preview.
pub fn dry_run(force: bool) -> ChangeOptions {
    ChangeOptions {
        force,
        dry_run: true,
        ..ChangeOptions::default()
    }
}

/// The body of a request for a change. Unless it is a dry run, it has a fresh key, so it has one
/// effect however often it is sent.
pub(super) fn request(
    change: &Change,
    of: &Scheduler,
    mut options: ChangeOptions,
) -> Result<String, Failure> {
    // A master closes the connection during a larger request, so its answer would be lost.
    const BYTES_MAX: usize = 1 << 20;
    options.framework = of.framework.clone().unwrap_or_default();
    if !options.dry_run {
        let random = || RandomState::new().hash_one(std::process::id());
        options.key = Some(format!("{:016x}{:016x}", random(), random()));
    }
    let request = ChangeRequest {
        change: change.clone(),
        options,
    };
    let body = serde_json::to_string(&request).expect("keys are strings");
    if body.len() > BYTES_MAX {
        let (name, parts) = match change {
            Change::All { .. } => ("the file", "files"),
            _ => (change.name(), "groups"),
        };
        let why = format!(
            "{} is too large: it has {} KiB with its aliases and variables replaced, and the \
             limit is 1 MiB. Remove what it repeats, or split it into several {parts}",
            crate::text::plain(name),
            body.len() >> 10
        );
        return Err(Failure::new(code::FAILED, why));
    }
    Ok(body)
}

pub fn send<T: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    change: &Change,
    of: &Scheduler,
    options: ChangeOptions,
) -> Result<T, Failure> {
    let answer = session.post("change", &request(change, of, options)?);
    answer.map_err(rejected)
}

/// Sends a change that was planned a moment ago, and repeats it while its answer may be lost.
pub fn apply(
    session: &mut Session<'_, '_>,
    change: &Change,
    of: &Scheduler,
    options: ChangeOptions,
) -> Result<Done, Failure> {
    let body = request(change, of, options)?;
    let began = session.now();
    let watch = Watch::new(began, None);
    let mut has_repeated = false;
    loop {
        let mut failure = match session.post("change", &body) {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let is_lost = match failure.cause {
            Some(ErrorCode::SchedulerUnreachable) => true,
            // A new leader reports the scheduler as missing until it subscribes again.
            Some(ErrorCode::NoScheduler) => has_repeated,
            _ => failure.code == code::NO_MASTER,
        };
        if !is_lost {
            return Err(rejected(failure));
        }
        if session.now().since(began) >= REPEAT_TIME {
            // The master's own message says this about a scheduler that does not answer.
            if failure.cause != Some(ErrorCode::SchedulerUnreachable) {
                failure.message +=
                    "\nThe change may have been applied: check before you try again.";
            }
            return Err(failure);
        }
        if !has_repeated {
            session.hint(format_args!("The change got no answer. Trying again."));
            has_repeated = true;
        }
        watch.pause(session)?;
    }
}

/// The command's failure after the request for a change has failed.
pub fn rejected(failure: Failure) -> Failure {
    match failure.code {
        // This is not a usage error: the scheduler rejected the change.
        code::USAGE => Failure::new(code::FAILED, failure.message),
        _ => failure,
    }
}

fn say_hints(session: &mut Session<'_, '_>, planned: &Planned) {
    for warning in &planned.hints {
        session.hint(format_args!("{}", session.shown(warning)));
    }
}

fn say_data(session: &mut Session<'_, '_>, effects: &[DataEffect]) {
    for effect in effects {
        session.hint(format_args!("{}", session.shown(&effect.text)));
    }
}

/// Refuses a change that would separate an app from its data without the user's explicit order.
fn require_order(
    session: &mut Session<'_, '_>,
    planned: &Planned,
    may_start_empty: &[String],
) -> Result<(), Failure> {
    let Some(refusal) = planned.preview.missing_order(may_start_empty) else {
        return Ok(());
    };
    say_data(session, &planned.data);
    Err(Failure::new(code::REFUSED, session.shown(&refusal)))
}

pub(super) fn report(
    session: &mut Session<'_, '_>,
    consent: Consent,
    view: &impl Serialize,
    text: &str,
) -> Result<(), Failure> {
    if consent.json {
        write_json(session, json!(view).to_string().as_bytes())
    } else {
        session.say(format_args!("{text}"))
    }
}
