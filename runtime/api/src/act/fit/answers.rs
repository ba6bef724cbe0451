//! Runs a capacity check on an export, and words its verdict.

use super::{AppQuestion, RoomAnswer, RoomQuestion};
use crate::text::counted;
use serde_json::Value;
use tepui_apps::{AppChange, Change, DeploymentId, Mode, PathId};
use tepui_capacity::{Capacity, Cause, Error, Outage, Preempted, Shortfall, Verdict, impact};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::words::some_of;
use tepui_export::{Export, Framework, Jobs, Task};
use tepui_jobs::Job;

/// The planner's step limit. It is far below the default, because a request is waiting for the
/// result.
const STEPS_MAX: u64 = 10_000_000;

/// How many times [`STEPS_MAX`] the checks of one list of changes may take together.
const BUDGETS_MAX: usize = 10;

type Failure = Box<dyn std::error::Error>;

impl RoomAnswer {
    fn of_failure(why: &Failure) -> RoomAnswer {
        let mut why = crate::text::ended(&why.to_string());
        if let Some(first) = why.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        RoomAnswer::cannot_tell(&why)
    }

    fn decided(fits: bool, sentence: String) -> RoomAnswer {
        RoomAnswer {
            fits: Some(fits),
            sentence: Some(sentence),
            ..RoomAnswer::default()
        }
    }

    /// Appends sentences about further consequences.
    fn add(&mut self, sentences: impl IntoIterator<Item = String>) {
        let all = Vec::from_iter(self.sentence.take().into_iter().chain(sentences));
        self.sentence = (!all.is_empty()).then(|| all.join(" "));
    }

    /// A change that stops a domain of another app does not fit, whatever the capacity.
    fn with_orphans(mut self, orphans: &[impact::Stop]) -> RoomAnswer {
        let finding = impact::Stop::of_orphans(orphans);
        if finding.as_ref().is_some_and(|one| one.is_severe) {
            if self.fits == Some(true) {
                self.sentence = None;
            }
            self.fits = Some(false);
            self.cannot_tell = false;
        }
        self.add(finding.map(|one| format!("Warning: {}", one.text)));
        self
    }

    /// `fits` is the sentence for a change that fits, with a colon after its verdict.
    fn of(verdict: Verdict, fits: &str, otherwise: fn(&[Shortfall]) -> String) -> RoomAnswer {
        let (fits, sentence) = match verdict {
            Verdict::Fits => (true, fits.to_owned()),
            Verdict::FitsByPreempting(victims) => {
                let tasks = Preempted::in_words(&victims);
                let fits = fits.replacen(':', &format!(" by stopping {tasks}:"), 1);
                let more = "More are stopped if waiting work takes free capacity meanwhile.";
                (true, format!("{fits} {more}"))
            }
            Verdict::DoesNotFit(shortfalls) => (false, otherwise(&shortfalls)),
            Verdict::CannotTell(reason) => return RoomAnswer::cannot_tell(&reason.to_string()),
        };
        RoomAnswer::decided(fits, sentence)
    }
}

impl RoomQuestion {
    /// Answers the capacity question for the cluster in `export`. The search is limited to
    /// `STEPS_MAX` steps, but the time to read the export is not limited.
    #[must_use]
    pub fn answer(&self, export: &Export) -> RoomAnswer {
        self.try_answer(export)
            .unwrap_or_else(|why| RoomAnswer::of_failure(&why))
    }

    fn try_answer(&self, export: &Export) -> Result<RoomAnswer, Failure> {
        let mut capacity = Capacity::of(export)?;
        capacity.set_steps(STEPS_MAX);
        self.ask(&mut capacity, export)
    }

    fn ask(&self, capacity: &mut Capacity<'_>, export: &Export) -> Result<RoomAnswer, Failure> {
        match self {
            RoomQuestion::App {
                framework_id,
                id,
                change,
            } => {
                let scheduler = FrameworkId::new(framework_id)?;
                let id = PathId::parse(id)?;
                of_app(capacity, &scheduler, &id, change)
            }
            RoomQuestion::Group {
                framework_id,
                definition,
                replaced,
            } => {
                let scheduler = FrameworkId::new(framework_id)?;
                let replaced = replaced
                    .iter()
                    .map(|id| PathId::parse(id))
                    .collect::<Result<Vec<_>, _>>()?;
                let mut change = read_change(definition)?;
                capacity.keep_programs(&scheduler, &mut change, &replaced);
                // A refusal is left to the capacity check.
                let orphans = capacity.orphaned(&scheduler, &change).unwrap_or_default();
                let answer = of_change(capacity, &scheduler, &change, lacks_room_for_member)?;
                Ok(answer.with_orphans(&orphans))
            }
            RoomQuestion::Rollback {
                framework_id,
                deployment,
            } => {
                let scheduler = FrameworkId::new(framework_id)?;
                let change = Change::Rollback(DeploymentId::new(deployment));
                of_change(capacity, &scheduler, &change, lacks_room_for_member)
            }
            RoomQuestion::Run { framework_id, job } => {
                let scheduler = FrameworkId::new(framework_id)?;
                of_run(capacity, export, &scheduler, job)
            }
            RoomQuestion::Drain(ids) => of_drain(capacity, export, ids),
            RoomQuestion::After(earlier, question) => {
                for definition in earlier {
                    let is_job = tepui_formats::is_job(definition);
                    let scheduler = question.scheduler(export, is_job)?;
                    if !is_job {
                        let mut change = read_change(definition)?;
                        // The earlier definition's rolling update is not checked here. Only the
                        // capacity that it uses once it is deployed matters.
                        capacity.keep_programs(&scheduler, &mut change, &[]);
                        if capacity.assume(&scheduler, &change).is_err() {
                            capacity.assume(&scheduler, &without_domains(change))?;
                        }
                    } else if let Some(job) = read_job(export, &scheduler, definition)
                        && runs_at_once(definition)
                    {
                        capacity.assume_run(&scheduler, &job)?;
                    }
                }
                question.ask(capacity, export)
            }
            RoomQuestion::InOrder(questions) => {
                capacity.set_steps(STEPS_MAX * questions.len().min(BUDGETS_MAX) as u64);
                let mut each = Vec::new();
                let mut rest = RoomAnswer::default();
                for question in questions {
                    match question.ask(capacity, export) {
                        Ok(answer) => each.push(answer),
                        // What this change takes from the later ones is unknown too.
                        Err(why) => {
                            rest = RoomAnswer::of_failure(&why);
                            break;
                        }
                    }
                }
                Ok(RoomAnswer { each, ..rest })
            }
        }
    }

    /// Returns the scheduler that would deploy an earlier definition in the same file. `is_job`
    /// says whether that definition is a job.
    fn scheduler(&self, export: &Export, is_job: bool) -> Result<FrameworkId, Failure> {
        match self {
            RoomQuestion::App { framework_id, .. } | RoomQuestion::Group { framework_id, .. }
                if !is_job =>
            {
                return Ok(FrameworkId::new(framework_id)?);
            }
            RoomQuestion::Run { framework_id, .. } if is_job => {
                return Ok(FrameworkId::new(framework_id)?);
            }
            _ => {}
        }
        let all = export.frameworks.iter().filter(|one| match is_job {
            true => one.jobs().is_some(),
            false => one.apps().is_some(),
        });
        match &Vec::from_iter(all.filter_map(|one| one.info.id.clone()))[..] {
            [only] => Ok(only.clone()),
            _ => Err("the definitions before it in the file have no single scheduler".into()),
        }
    }
}

fn runs_at_once(job: &Value) -> bool {
    let is_set = |key: &str| !matches!(&job[key], Value::Null | Value::Bool(false));
    !["schedule", "parents", "manual", "disabled"]
        .into_iter()
        .any(is_set)
}

fn framework_of<'a>(export: &'a Export, scheduler: &FrameworkId) -> Option<&'a Framework> {
    let mut frameworks = export.frameworks.iter();
    frameworks.find(|one| one.info.id.as_ref() == Some(scheduler))
}

fn jobs_of<'a>(export: &'a Export, scheduler: &FrameworkId) -> Option<&'a Jobs> {
    framework_of(export, scheduler)?.jobs()
}

fn read_job(export: &Export, scheduler: &FrameworkId, definition: &Value) -> Option<Job> {
    let size = jobs_of(export, scheduler).and_then(|jobs| jobs.default_size);
    tepui_formats::job_with_size(definition, size, export.taken_at).ok()
}

fn of_run(
    capacity: &Capacity<'_>,
    export: &Export,
    scheduler: &FrameworkId,
    definition: &Value,
) -> Result<RoomAnswer, Failure> {
    // Leave an invalid job to the scheduler, which rejects it with a better message.
    let Some(job) = read_job(export, scheduler, definition) else {
        return Ok(RoomAnswer::default());
    };
    let waits = |all: &[Shortfall]| format!("Does not fit now: a run would wait. {}", all[0].why);
    let fits = "Fits: there is capacity for a run now.";
    Ok(RoomAnswer::of(capacity.run(scheduler, &job)?, fits, waits))
}

fn read_change(definition: &Value) -> Result<Change, Failure> {
    match tepui_formats::app_or_group(definition) {
        Ok((change, _)) => Ok(change),
        Err(_) => Err("the definition cannot be read".into()),
    }
}

fn has_domains(change: &Change) -> bool {
    let mut found = false;
    let mut change = change.clone();
    change.each_app(&mut |app| found |= !app.routing.published.is_empty());
    found
}

/// A domain needs no capacity. In the export, it may still belong to another app of the same file,
/// which gives it up.
fn without_domains(mut change: Change) -> Change {
    change.each_app(&mut |app| app.routing.published.clear());
    change
}

fn of_app(
    capacity: &mut Capacity<'_>,
    scheduler: &FrameworkId,
    id: &PathId,
    question: &AppQuestion,
) -> Result<RoomAnswer, Failure> {
    let read = |definition| -> Result<_, Failure> {
        if let Change::Apps { mut apps, .. } = read_change(definition)?
            && let Some((_, AppChange::Replace(app))) = apps.pop()
        {
            return Ok(app);
        }
        Err("the definition cannot be read".into())
    };
    let single = |change| Change::Apps {
        apps: vec![(id.clone(), change)],
        mode: Mode::Put,
    };
    let scale = |count| (single(AppChange::Scale(count)), count as usize, false);
    let present = capacity.instances(scheduler, id);
    let mut leaves_network = false;
    let (change, count, replaces) = match question {
        AppQuestion::Destroy => scale(0),
        AppQuestion::Scale(count) => scale(*count),
        AppQuestion::Adjust(definition) => scale(read(definition)?.instances),
        AppQuestion::Restart => (Change::Restart(id.clone()), present, true),
        AppQuestion::Define(definition) => {
            let app = read(definition)?;
            let count = app.instances as usize;
            leaves_network = capacity.is_on_network(scheduler, id) && !app.network.is_cluster();
            (single(AppChange::Replace(app)), count, true)
        }
    };
    let mut answer = RoomAnswer::default();
    if replaces || count > present {
        answer = of_change(capacity, scheduler, &change, lacks_room)?;
    }
    if (count == 0 || leaves_network) && present > 0 {
        let dependents = capacity.dependents(scheduler, id);
        answer.add(impact::Stop::dependents_in_words(id.as_str(), &dependents));
    }
    Ok(answer)
}

fn of_change(
    capacity: &mut Capacity<'_>,
    scheduler: &FrameworkId,
    change: &Change,
    otherwise: fn(&[Shortfall]) -> String,
) -> Result<RoomAnswer, Failure> {
    let prediction = match capacity.predict(scheduler, change, true) {
        Err(Error::Refused(tepui_apps::Error::TooManyDeployments(most))) => {
            let sentence = format!(
                "Does not fit now: the scheduler allows {} at once. Wait until one finishes.",
                counted(most, "deployment")
            );
            return Ok(RoomAnswer::decided(false, sentence));
        }
        Err(Error::Refused(_)) if has_domains(change) => {
            let change = without_domains(change.clone());
            return of_change(capacity, scheduler, &change, otherwise);
        }
        other => other?,
    };
    if prediction.instances == 0 {
        return Ok(RoomAnswer::default());
    }
    let all = counted(prediction.instances, "instance");
    let fits = format!("Fits: there is capacity for {all}.");
    let mut answer = RoomAnswer::of(prediction.verdict, &fits, otherwise);
    if answer.fits == Some(true) {
        let jobs = capacity.crowded_out_jobs(scheduler, change)?;
        let warning = format!(
            "Warning: afterwards there is no capacity for runs of {}, so they would be missed.",
            some_of(&jobs)
        );
        answer.add((!jobs.is_empty()).then_some(warning));
    }
    Ok(answer)
}

fn lacks_room_for_member(shortfalls: &[Shortfall]) -> String {
    let sentences = lacks_room(shortfalls);
    format!("{sentences} This concerns {}.", shortfalls[0].name)
}

fn lacks_room(shortfalls: &[Shortfall]) -> String {
    let Shortfall {
        wanted,
        missing,
        old,
        cause,
        why,
        ..
    } = &shortfalls[0];
    if *cause == Cause::Blocked {
        return format!("Does not fit: no new instance would become ready. {why}");
    }
    if *old > 0 && missing == wanted {
        return format!(
            "Does not fit: no old instance may stop before a new one is ready, and no new one \
             can start. {why}"
        );
    }
    let all = counted(*wanted, "instance");
    let room = wanted - missing;
    format!("Does not fit: there is capacity for {room} of {all}. {why}")
}

fn of_drain(
    capacity: &Capacity<'_>,
    export: &Export,
    ids: &[String],
) -> Result<RoomAnswer, Failure> {
    let agents = ids
        .iter()
        .map(|id| AgentId::new(id))
        .collect::<Result<Vec<_>, _>>()?;
    let others = export.frameworks.iter().filter(|one| one.apps().is_none());
    let tasks = others.flat_map(|one| &one.tasks);
    let stopped = Vec::from_iter(tasks.filter(|task| agents.contains(&task.agent_id)));
    let may_wait = |task: &&Task| task.role().is_some_and(|role| export.always_yields(role));
    let fits = if stopped.iter().any(may_wait) {
        "Fits: other agents have capacity for every task that is not preemptible. Only the \
         constraints of apps are checked."
    } else if !stopped.is_empty() {
        "Fits by size: other agents have capacity for every task. Only the constraints of apps \
         are checked."
    } else {
        "Fits: other agents have capacity for every app instance."
    };
    let waits = |all: &[Shortfall]| {
        let missing = counted(all.iter().map(|one| one.missing).sum::<usize>(), "task");
        let name = &all[0].name;
        let why = &all[0].why;
        format!("Does not fit: {missing} could not be placed, such as {name}. {why}")
    };
    let verdict = capacity.outage_of_all_tasks(&agents, Outage::Drain);
    let impact = capacity.impact(&agents, Outage::Drain, &verdict);
    let mut answer = RoomAnswer::of(verdict, fits, waits);
    // The prediction skips apps that run on every agent, and those that have no ready instance.
    let mut tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
    let is_bound = |task: &Task| task.resources.has_volumes() || !task.mounts.is_empty();
    if answer.fits == Some(true)
        && tasks.any(|task| agents.contains(&task.agent_id) && is_bound(task))
    {
        let sentence = "Does not fit: the tasks with volumes wait for their agent. Other agents \
                        have capacity for the rest.";
        answer = RoomAnswer::decided(false, sentence.to_owned());
    }
    answer.add(impact.warnings());
    answer.add(failing_runs(export, &agents));
    Ok(answer)
}

/// A warning about the runs that a drain of `agents` ends for good.
pub(in crate::act) fn failing_runs(export: &Export, agents: &[AgentId]) -> Option<String> {
    let jobs = tepui_capacity::runs_without_retry(export, agents);
    let names = some_of(&jobs);
    let warning = format!("Warning: the current run of {names} fails, because retries is 0.");
    (!jobs.is_empty()).then_some(warning)
}
