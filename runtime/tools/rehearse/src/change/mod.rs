//! The change that is rehearsed, with all names resolved.

use crate::copy::Originals;
use crate::file::{definitions, is_group, is_job, same_program, stripped};
use crate::flags::{Flags, Programs};
use crate::strip::{self, PROGRAM};
use crate::twin::Twin;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_commands::code;
use tepui_core::rng::SplitMix64;
use tepui_node::cli::Failure;
use tepui_services::{App, PathId};
use tepui_what_if::Loss;

/// The most instances of a rehearsal. Larger ones take minutes, and more memory than most computers
/// have.
const TASKS_MAX: usize = 50_000;

/// The command of an app whose instances are to be replaced.
const NEW_PROGRAM: &str = "new program";

/// A host fails at any moment between two pings of the master.
const PING_INTERVAL: Duration = Duration::from_secs(15);

/// Machines that are drained or lost together.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    /// As in `web-7` or `rack=r1`.
    pub name: String,
    pub machines: Vec<usize>,
}

/// What happens to the cluster, and what must hold meanwhile.
#[derive(Clone, Debug)]
pub struct Change {
    /// Stripped definitions of apps and groups.
    pub definitions: Vec<Value>,
    /// The stripped definition of a job.
    pub job: Option<Value>,
    pub scale: Vec<(String, u32)>,
    /// Each changed app as it is afterwards. One that a group removes has no instances.
    pub after: BTreeMap<String, App>,
    pub drain: Hosts,
    /// The runs lose one of these after the other.
    pub losses: Vec<Hosts>,
    /// How long the first part of the change takes. Later parts happen within this time.
    pub span: Duration,
    pub programs: Programs,
    /// By app; the empty name stands for all.
    pub at_least: BTreeMap<String, u32>,
    pub within: Duration,
    /// For trials of what would help: a machine, and how many more like it there are.
    pub added: (usize, usize),
    /// For the same trials: no role has a limit.
    pub is_unlimited: bool,
    /// Instances that wait already compete for the room that the change frees.
    pub has_rivals: bool,
    /// Whether an app is new, or gets tasks that differ from its present ones.
    pub has_new_version: bool,
}

fn missing(message: String) -> Failure {
    let code = code::MISSING;
    Failure { message, code }
}

fn absolute(id: &str) -> String {
    format!("/{}", id.trim_matches('/'))
}

/// Whether the tasks of an app stay when it is defined as `new`.
fn keeps(mut old: App, new: &App) -> bool {
    // The scheduler has chosen the service ports that a file leaves open.
    let both = old.ports.iter_mut().zip(&new.ports);
    for (chosen, _) in both.filter(|(_, open)| open.service_port == 0) {
        chosen.service_port = 0;
    }
    old.same_tasks(new)
}

impl Change {
    /// `originals` is `None` for a saved copy.
    pub fn of(
        flags: &Flags,
        file: Option<&Value>,
        twin: &Twin,
        originals: Option<&Originals>,
    ) -> Result<Change, Failure> {
        let mut change = Change {
            definitions: Vec::new(),
            job: None,
            scale: Vec::new(),
            after: BTreeMap::new(),
            drain: hosts(&flags.drain, twin)?,
            losses: match &flags.lose_any {
                Some(field) => any(field, twin)?,
                None if flags.lose.is_empty() => Vec::new(),
                None => vec![hosts(&flags.lose, twin)?],
            },
            span: Duration::ZERO,
            programs: flags.programs.clone(),
            at_least: BTreeMap::new(),
            within: flags.within,
            added: (0, 0),
            is_unlimited: false,
            has_rivals: false,
            has_new_version: !flags.restart.is_empty(),
        };
        if let Some((path, file)) = flags.file.as_ref().zip(file) {
            let mut all = definitions(file).iter();
            let defined = all.try_for_each(|one| change.define(one, twin, originals));
            defined.map_err(|why| Failure::usage(format!("{}: {why}", path.display())))?;
        }
        change.add_named(flags, twin)?;
        let instances = change.after.values().map(|app| app.instances as usize);
        if instances.sum::<usize>() > TASKS_MAX {
            return Err(Failure::usage(format!(
                "a rehearsal has at most {TASKS_MAX} instances"
            )));
        }
        let is_broken = flags.programs.never_healthy || flags.programs.crashes_after.is_some();
        if is_broken && change.definitions.is_empty() {
            let text = "--never-healthy and --crashes-after describe a new version of an app: \
                        name its file, or use --restart";
            return Err(Failure::usage(text));
        }
        if is_broken && !change.has_new_version {
            let text = "--never-healthy and --crashes-after describe a new version of an app, and \
                        the file has none: change it, or use --restart";
            return Err(Failure::usage(text));
        }
        Ok(change)
    }

    /// Adds what flags say about single apps.
    fn add_named(&mut self, flags: &Flags, twin: &Twin) -> Result<(), Failure> {
        let unknown = |id: &str| missing(format!("there is no app {id}: `tepui apps` lists them"));
        let restarts = flags.restart.iter().map(|id| (id, None));
        for (id, count) in restarts.chain(flags.scale.iter().map(|(id, n)| (id, Some(*n)))) {
            let id = absolute(id);
            let service = twin.apps.get(&id).ok_or_else(|| unknown(&id))?;
            let mut app = service.app.clone();
            match count {
                Some(count) => {
                    if let Some(rules) = app
                        .autoscale
                        .filter(|r| count > 0 && r.bounded(count) != count)
                    {
                        let (least, most) = rules.awake().into_inner();
                        let text = format!("autoscale allows {least} to {most} instances of {id}");
                        return Err(Failure::usage(text));
                    }
                    app.instances = count;
                    self.scale.push((id.clone(), count));
                }
                None => {
                    // A restart keeps the version, and so has no canaries. It wakes a sleeping app.
                    (app.rollout.canaries, app.rollout.auto_promote) = (0, None);
                    if let Some(rules) = app.autoscale.filter(|_| service.defined > 0) {
                        app.instances = rules.bounded(app.instances);
                    }
                    let mut definition = strip::apps()(&service.definition, NEW_PROGRAM);
                    strip::settle(&mut definition, &app);
                    self.definitions.push(definition);
                }
            }
            if self.after.insert(id.clone(), app).is_some() {
                return Err(Failure::usage(format!(
                    "{id} is changed twice: name it once"
                )));
            }
        }
        for (id, count) in &flags.at_least {
            let id = if id.is_empty() {
                String::new()
            } else {
                absolute(id)
            };
            if !id.is_empty() && !twin.apps.contains_key(&id) && !self.after.contains_key(&id) {
                return Err(unknown(&id));
            }
            self.at_least.insert(id, *count);
        }
        Ok(())
    }

    fn define(
        &mut self,
        file: &Value,
        twin: &Twin,
        originals: Option<&Originals>,
    ) -> Result<(), String> {
        if twin.roles[usize::from(is_job(file))].is_none() {
            return Err(
                "no scheduler for it is visible: start `tepui service` for apps, \
                        or `tepui cron` for jobs"
                    .into(),
            );
        }
        if is_job(file) {
            tepui_definitions::job(file)?;
            let mut job = strip::jobs()(file);
            job["disabled"] = false.into();
            return match self.job.replace(job) {
                Some(_) => {
                    Err("a rehearsal has at most one job: put the others in other files".into())
                }
                None => Ok(()),
            };
        }
        let id = file["id"].as_str();
        let id = id.ok_or("an app or a group needs an \"id\", a job a \"name\"")?;
        let original = |id: &PathId| {
            let old = originals.and_then(|all| tepui_definitions::apps(all.get(id.as_str())?).ok());
            old.unwrap_or_default()
        };
        for mut app in tepui_definitions::apps(file)? {
            let old = twin.apps.get(app.id.as_str());
            // As in the scheduler, the same `instances` leave the number that the load has chosen.
            let kept =
                old.filter(|old| old.app.autoscale.is_some() && old.defined == app.instances);
            if let Some((old, rules)) = kept.zip(app.autoscale).filter(|_| app.instances > 0) {
                app.instances = rules.bounded(old.app.instances);
            }
            self.has_new_version |= !original(&app.id).into_iter().any(|old| keeps(old, &app));
            self.after.insert(app.id.to_string(), app);
        }
        let read = |id: &PathId| {
            let new = self.after.get(id.as_str())?;
            let is_same = original(id).iter().any(|old| same_program(old, new));
            Some((new, if is_same { PROGRAM } else { NEW_PROGRAM }))
        };
        let definition = stripped(file, &PathId::root(), &read);
        self.definitions.push(definition);
        // A group replaces all that it contained.
        let prefix = format!("{}/", absolute(id).trim_end_matches('/'));
        let members = twin
            .apps
            .iter()
            .filter(|(id, _)| is_group(file) && id.starts_with(&prefix));
        for (id, service) in members {
            let removed = || App {
                instances: 0,
                ..service.app.clone()
            };
            self.after.entry(id.clone()).or_insert_with(removed);
        }
        Ok(())
    }

    /// Whether apps or jobs are changed.
    pub fn deploys(&self) -> bool {
        !self.after.is_empty() || self.job.is_some()
    }

    /// Whether agents are drained or lost.
    pub fn removes_hosts(&self) -> bool {
        !self.losses.is_empty() || !self.drain.machines.is_empty()
    }

    /// The first part of the change and the rest, if something happens in the middle of it.
    pub fn parts(&self) -> Option<[Change; 2]> {
        let (mut first, mut rest) = (self.clone(), self.clone());
        first.losses.clear();
        if self.deploys() {
            first.drain = Hosts::default();
            (rest.definitions, rest.job, rest.scale, rest.after) = Default::default();
        } else {
            rest.drain = Hosts::default();
        }
        ((first.deploys() || first.removes_hosts()) && rest.removes_hosts())
            .then_some([first, rest])
    }

    /// The hosts that a seed loses. Seeds begin at 1.
    pub fn lost(&self, seed: u64) -> Option<&Hosts> {
        let index = (seed - 1).checked_rem(self.losses.len() as u64)?;
        self.losses.get(index as usize)
    }

    /// Whether a machine is drained or lost in the run of a seed.
    pub fn removes(&self, machine: usize, seed: u64) -> bool {
        let mut all = self.lost(seed).into_iter().chain([&self.drain]);
        all.any(|hosts| hosts.machines.binary_search(&machine).is_ok())
    }

    /// When the change begins, and how long after that the drain and the loss happen.
    pub fn times(&self, seed: u64) -> [Duration; 3] {
        let mut random = SplitMix64::new(seed);
        let mut up_to = |most: Duration, is_drawn: bool| {
            let millis = random.draw() % (most.as_millis() as u64 + 1);
            Duration::from_millis(if is_drawn { millis } else { 0 })
        };
        let is_second = self.deploys() || !self.drain.machines.is_empty();
        [
            // Quotas are set in the first second.
            Duration::from_secs(1) + up_to(PING_INTERVAL, !self.losses.is_empty()),
            up_to(self.span, self.deploys() && !self.drain.machines.is_empty()),
            up_to(self.span, is_second && !self.losses.is_empty()),
        ]
    }

    /// The apps that are not changed, and have instances that wait.
    pub fn rivals<'a>(&self, twin: &'a Twin) -> Vec<&'a str> {
        let waits = twin.apps.iter().filter(|(id, service)| {
            // The instances of these apps wait for certain hosts, not for room.
            let is_bound = service.app.every_agent || service.app.is_resident();
            !is_bound && service.app.instances > twin.running(id) && !self.after.contains_key(*id)
        });
        waits.map(|(id, _)| &**id).collect()
    }

    /// How long a run goes on after the change is done, which can be before the first crash.
    pub fn aftermath(&self) -> Duration {
        let crashes = self.programs.crashes_after.filter(|_| self.deploys());
        crashes.map_or(Duration::ZERO, |[_, most]| most + Duration::from_secs(1))
    }

    /// How many instances of an app should serve at the end.
    pub fn wanted(&self, id: &str, twin: &Twin) -> u32 {
        match self.after.get(id) {
            Some(app) if !app.every_agent || app.instances == 0 => app.instances,
            _ => twin.running(id),
        }
    }

    /// How many instances of an app must always serve.
    pub fn floor(&self, id: &str, twin: &Twin) -> u32 {
        let most = self.wanted(id, twin).min(twin.running(id));
        let promised = self.after.get(id).map_or(most, |app| {
            let wanted = self.wanted(id, twin) as usize;
            let least = app.upgrade.min_healthy(wanted);
            // These are replaced in place, so one instance at a time does not serve.
            let in_place = app.every_agent || app.is_resident();
            (least.min(wanted.saturating_sub(in_place.into())) as u32).min(most)
        });
        match (self.at_least.get(id), self.at_least.get("")) {
            (Some(count), _) => *count,
            (None, Some(count)) => most.min(*count),
            (None, None) if self.removes_hosts() => promised.min(1),
            (None, None) => promised,
        }
    }
}

fn hosts(names: &[String], twin: &Twin) -> Result<Hosts, Failure> {
    let mut machines = Vec::new();
    for name in names {
        let (field, value) = name.split_once('=').unwrap_or(("host", name));
        let loss = Loss {
            field: field.into(),
            value: value.into(),
        };
        let found = loss.machines(&twin.snapshot.machines);
        machines.extend(found.map_err(|error| missing(error.to_string()))?);
    }
    machines.sort_unstable();
    machines.dedup();
    Ok(Hosts {
        name: names.join(", "),
        machines,
    })
}

/// One entry for each value of a field. Those with the most tasks come first, because the first
/// answer is from the first runs.
fn any(field: &str, twin: &Twin) -> Result<Vec<Hosts>, Failure> {
    let machines = &twin.snapshot.machines;
    tepui_what_if::values(machines, field).map_err(|error| missing(error.to_string()))?;
    let mut by_value: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, machine) in machines.iter().enumerate() {
        if let Some(value) = machine.value(field) {
            by_value.entry(value).or_default().push(index);
        }
    }
    let mut tasks = vec![0_usize; machines.len()];
    (twin.snapshot.running.iter()).for_each(|running| tasks[running.machine] += 1);
    let is_host = tepui_plan::cluster::is_host(field);
    let all = by_value.into_iter().map(|(value, machines)| Hosts {
        name: if is_host {
            value.into()
        } else {
            format!("{field}={value}")
        },
        machines,
    });
    let mut all: Vec<Hosts> = all.collect();
    all.sort_by_key(|hosts| Reverse(hosts.machines.iter().map(|one| tasks[*one]).sum::<usize>()));
    Ok(all)
}
