//! Prepares the `jobs` workload of a scenario, with its steps and assertions.

use crate::DefinitionError;
use crate::sources::{self, Source};
use crate::{START, bad, submissions, unmodelled, validator};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use tepui_core::frameworks::Script;
use tepui_core::message::directives::Directives;
use tepui_core::model::VolumeDirectory;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_formats::{Hints, chronos};
use tepui_jobs::{Config, Intent, Job, Post, Schedule, Trigger};
use tepui_sim::replicated::ReplicatedLogic;
use tepui_sim::scenario::{AppStep, BadSetting, Behaviour, Jobs, Scenario, apply};
use tepui_sim_workloads::own::{JobScript, JobSettings, JobVersion};
use tepui_workload::SecretVersions;

/// Parses a job.
///
/// # Errors
/// Reports the first field that Chronos' API cannot parse.
pub fn job(json: &Value) -> Result<Job, DefinitionError> {
    let (job, _) = with_hints(json).map_err(DefinitionError::InvalidJob)?;
    Ok(job)
}

fn with_hints(json: &Value) -> Result<(Job, Hints), String> {
    let read = chronos::read::definition(json, START.wall);
    let (mut job, hints) = read.map_err(|error| error.to_string())?;
    // A job without a trigger is due when it is posted, but the parser has fixed its time at
    // `START`. Parse the schedule again, because a step may post the job long after the run starts.
    if let Trigger::Schedule(schedule) = &mut job.trigger
        && Ok(&*schedule) == Schedule::once(START.wall).as_ref()
    {
        *schedule = Schedule::parse(schedule.text(), "").map_err(|why| why.to_string())?;
    }
    Ok((job, hints))
}

/// Parses jobs and looks up the behaviour of each. `lists` are searched in order, and the first
/// matching entry is used.
fn read(
    validator: &mut tepui_jobs::Jobs,
    sources: &[Source],
    lists: &[&BTreeMap<String, Behaviour>],
    hints: &mut Vec<String>,
) -> Result<Vec<JobVersion>, String> {
    let mut jobs = Vec::new();
    for source in sources {
        let (job, mut new) = with_hints(&source.json).map_err(|why| source.error(&why))?;
        new.extend(unmodelled::of_job(&job));
        source.keep_hints(new, hints)?;
        let name = &job.name;
        let mut lists = lists.iter();
        let how = lists
            .find_map(|list| sources::behaviour(list, name.as_str()))
            .unwrap_or_default();
        let is_script = !job.command.trim().is_empty() && Script::parse(&job.command).is_ok();
        if how.runs_for.is_none() && !(job.shell && is_script) {
            return Err(format!(
                "the simulator cannot run the command of '{name}': say how long it takes, as in \
                 `behave: {{ {name}: {{ runs_for: 1min }} }}`"
            ));
        }
        if how.has_keys_of_apps() {
            return Err(format!(
                "behave: '{name}' is a job: it has only `runs_for`, `fails` and `stops_after`"
            ));
        }
        jobs.push((Arc::new(job), how));
    }
    assume_volumes(validator, &jobs);
    let posts = jobs.iter().map(|(job, _)| Post::from(Job::clone(job)));
    let answer = validator.on_request(
        START,
        Intent::Post(posts.collect()).into(),
        &mut Step::default(),
    );
    answer.map(|_| jobs).map_err(|error| error.to_string())
}

/// Lets the validator accept the named volumes of `jobs`. Only the run shows whether they exist.
fn assume_volumes(validator: &mut tepui_jobs::Jobs, jobs: &[JobVersion]) {
    let mounts = jobs.iter().flat_map(|(job, _)| job.mounts());
    let names = BTreeSet::from_iter(mounts.map(|mount| mount.volume.clone()));
    if names.is_empty() {
        return;
    }
    let directives = Directives {
        volumes: Some(Arc::new(VolumeDirectory {
            unplaced: names.into_iter().collect(),
            ..VolumeDirectory::default()
        })),
        ..Directives::default()
    };
    validator.on_directives(START, &directives, &mut Step::default());
}

pub(crate) fn logic(
    scenario: &Scenario,
    entry: &Jobs,
    directory: &Path,
) -> Result<ReplicatedLogic, BadSetting> {
    let settings = apply(&JobSettings::default(), &entry.settings)?;
    Ok(settings.logic(script(scenario, entry, directory).map_err(bad)?))
}

fn script(scenario: &Scenario, entry: &Jobs, directory: &Path) -> Result<JobScript, String> {
    let mut validator = validator(&Config::default());
    let sources = sources::of_workload(scenario, directory, &entry.files, &entry.definitions, true)
        .map_err(|error| error.to_string())?;
    if let Some(other) = sources.iter().find(|source| !source.is_job()) {
        return Err(other.error("a job has a \"name\" and no \"id\": list apps in `apps`"));
    }
    let mut hints = Vec::new();
    let first = read(&mut validator, &sources, &[&entry.behave], &mut hints)?;
    let mut steps = BTreeMap::new();
    for (index, step) in sources::steps(scenario) {
        let AppStep::Deploy(step) = step else {
            continue;
        };
        let mut sources = sources::collect(directory, &step.files, &step.definitions)
            .map_err(|error| error.to_string())?;
        sources::check_step(scenario, &sources, &step.behave)?;
        sources.retain(Source::is_job);
        if !sources.is_empty() {
            let lists = [&step.behave, &entry.behave];
            steps.insert(index, read(&mut validator, &sources, &lists, &mut hints)?);
        }
    }
    let all: Vec<&Job> = first
        .iter()
        .chain(steps.values().flatten())
        .map(|(job, _)| &**job)
        .collect();
    let names: Vec<String> = all.iter().map(|job| job.name.to_string()).collect();
    sources::check_behave(&entry.behave, &names)?;
    let mut on_time = BTreeMap::new();
    for (name, within) in &scenario.expect.on_time {
        let job = all
            .iter()
            .find(|job| job.name.as_str() == name)
            .ok_or_else(|| sources::unknown("on_time", name, &names))?;
        if job.trigger.schedule().is_none() {
            return Err(format!("on_time: '{name}' has no schedule"));
        }
        on_time.insert(job.name.clone(), within.0);
    }
    let mut no_overlap = BTreeSet::new();
    for name in &scenario.expect.no_overlap {
        let job = all
            .iter()
            .find(|job| job.name.as_str() == name)
            .ok_or_else(|| sources::unknown("no_overlap", name, &names))?;
        no_overlap.insert(job.name.clone());
    }
    let secrets = all.iter().flat_map(|job| job.secrets.names());
    let secrets = SecretVersions::new(secrets.map(|name| (name.to_owned(), 1)).collect());
    Ok(JobScript {
        first,
        steps,
        secrets,
        hints,
        on_time,
        no_overlap,
        submissions: submissions::script(scenario)?,
    })
}
