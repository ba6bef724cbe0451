//! The details of one app or job.

use super::{joined, milli, time};
use crate::session::Session;
use crate::show::Facts;
use crate::show::tasks::shown_id;
use crate::text::{command, cpus, day_clock, mib};
use tepui_api::schedulers::{AppDetail, Autoscale, JobDetail, Rollout, short_version};

/// The maximum number of instances, versions or runs in a detail view.
const SHOWN: usize = 10;

/// Joins the first few strings, one per line.
fn lines(texts: impl Iterator<Item = String>) -> String {
    texts.take(SHOWN).collect::<Vec<_>>().join("\n")
}

pub(super) fn app_facts(session: &Session<'_, '_>, view: &AppDetail) -> Facts {
    let app = &view.app;
    let now = session.now();
    let title = format!("{}  {}, {}", app.id, app.word(), app.summary());
    let mut facts = Facts::new(session.shown(&title));
    facts.add("why", app.progress.why_not_ready().unwrap_or_default());
    facts.add(
        "traffic",
        app.progress.not_reachable.clone().unwrap_or_default(),
    );
    facts.add("name", view.network_name.clone().unwrap_or_default());
    facts.add("published", view.urls.join("\n"));
    for (name, text) in view.settings() {
        facts.add(name, text);
    }
    let cpus = cpus(milli(app.cpus));
    let mem = mib(milli(app.mem));
    facts.add(
        "each",
        format!("{}, {mem}", tepui_api::text::counted(cpus, "CPU")),
    );
    if let Some(one) = &view.deployment {
        let since = time(&one.version, now);
        facts.add("deployment", format!("{}, since {since}", one.title()));
    }
    let progress = &app.progress;
    facts.add("phase", lines(progress.rollout.iter().map(Rollout::text)));
    facts.add(
        "load",
        lines(progress.autoscale.iter().map(Autoscale::text)),
    );
    let mut instances = Vec::from_iter(&view.instances);
    instances.sort_by_key(|one| one.service.identity.as_ref().map(|own| own.number));
    let instances = instances.into_iter().map(|one| {
        let endpoints = one.service.endpoints.join(" ");
        let place = if endpoints.is_empty() {
            &one.host
        } else {
            &endpoints
        };
        let containers = one
            .service
            .containers
            .iter()
            .map(|one| format!("{} {}", one.name, one.status()))
            .collect::<Vec<_>>()
            .join(", ");
        let id = shown_id(session, &one.id);
        joined(&[
            one.name(),
            &id,
            &one.status(),
            place,
            &containers,
            one.note(),
        ])
    });
    facts.add("instances", lines(instances));
    if view.instance_count > SHOWN {
        facts.add("", format!("and {} more", view.instance_count - SHOWN));
    }
    let volumes = view
        .volumes
        .iter()
        .map(|one| joined(&[&one.id, &one.state, &one.text()]));
    let current = view.named_volumes.iter().filter(|one| one.current);
    let named = current.map(|one| joined(&[&one.name, &one.state, &one.text()]));
    facts.add("data", lines(volumes.chain(named)));
    if let Some(last) = &progress.failed_deployment {
        let at = day_clock(last.at, now);
        let version = &last.version;
        let mut last = last.clone();
        let why = progress.why.as_deref().unwrap_or_default();
        last.reason.take_if(|reason| why.contains(reason.as_str()));
        facts.add(
            "failed deployment",
            format!("{at}, version {version} {}", last.text()),
        );
    }
    if let Some(last) = &view.last_failure {
        let at = day_clock(last.at, now);
        facts.add("last failure", joined(&[&at, &last.host, &last.message]));
        let id = shown_id(session, &last.task_id);
        facts.add("", command(&["logs", "--stderr", &id]));
    }
    let versions = view
        .history()
        .map(|(version, changes)| joined(&[version, &changes, &short_version(version)]));
    facts.add("versions", lines(versions));
    facts
}

pub(super) fn job_facts(session: &Session<'_, '_>, view: &JobDetail) -> Facts {
    let job = &view.row;
    let now = session.now();
    let mut facts = Facts::new(session.shown(&format!("{}  {}", job.name, job.word())));
    facts.add("about", job.description.as_str());
    facts.add(
        "waits",
        lines(job.waiting.iter().map(|one| one.text.clone())),
    );
    for (name, text) in view.settings() {
        facts.add(name, text);
    }
    facts.add("runs", job.trigger());
    if !job.disabled {
        facts.add("next", lines(view.next_runs.iter().map(|at| time(at, now))));
    }
    facts.add("children", view.children.join(", "));
    let runs = view.runs.iter().chain(&view.history);
    let each = runs.clone().map(|run| {
        joined(&[
            &day_clock(run.due, now),
            &run.status,
            &run.took(),
            &run.note(),
        ])
    });
    facts.add("last runs", lines(each));
    facts.add("takes", view.durations.text());
    if let Some(last) = runs.filter_map(|run| run.attempts.last()).next() {
        facts.add("output", command(&["logs", &last.task_id]));
    }
    facts
}
