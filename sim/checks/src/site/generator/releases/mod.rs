//! An operator who ships one project as `tepui run` does. Builds are broken, tags move or are
//! mistyped, the registry fails, and hosts are lost with their images.

pub(crate) mod file;
mod push;

use super::{path, pick};
use crate::operator::model::Order;
use crate::site::driver::overview::{PLENTY, agent_reports};
use crate::site::driver::requests::forced;
use crate::site::hosts::Hosts;
use crate::site::hosts::registry::is_pushed;
use crate::site::{Context, Site};
use file::{BUILT, File, PROJECT, STEP};
use push::Push;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Change, Command, ImageRequest, Intent, Mode, PathId, Presence, Pulls, Release, ReleaseOrder,
    ReleaseState, Request, Resolution, Services, StepOutcome,
};
use tepui_core::access::Rights;
use tepui_core::rng::Rng;
use tepui_workload::Agent;

/// What an order asks of one app.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub name: String,
    /// What the name meant. `None` if no agent could find that out.
    pub digest: Option<String>,
    pub instances: u32,
}

/// What the operator has ordered. A release's message is the index of its order.
#[derive(Clone, Debug)]
pub(crate) struct Shipment {
    pub at: Duration,
    pub apps: BTreeMap<PathId, Wanted>,
    /// Whether the registry has reported that one of the tags does not exist.
    pub has_wrong_tag: bool,
}

#[derive(Debug)]
enum Work {
    Push(Push),
    Run(File),
}

/// A host whose disk is gone, until the operator replaces it.
#[derive(Debug)]
struct LostHost {
    name: String,
    agent_id: String,
    returns_at: Duration,
}

#[derive(Debug)]
pub(crate) struct Releaser {
    pub shipments: Vec<Shipment>,
    /// The names that an order had without a digest, so that tasks may follow their tags.
    pub unresolved: BTreeSet<String>,
    rng: Rng,
    file: File,
    work: VecDeque<Work>,
    lost: Option<LostHost>,
}

/// The kept releases of the project, oldest first.
pub(crate) fn releases(leader: &Services) -> &[Arc<Release>] {
    let first = leader.releases(&path(PROJECT)).next();
    first.map_or(&[], |(_, all)| all)
}

/// The index of a release's [`Shipment`].
pub(crate) fn serial(release: &Release) -> usize {
    release.message.parse().expect("the operator has set it")
}

/// The last release before `release` that has succeeded.
pub(crate) fn last_good<'a>(leader: &'a Services, release: &Release) -> Option<&'a Release> {
    let mut all = releases(leader).iter().map(|one| &**one);
    all.rfind(|one| one.number < release.number && one.state == ReleaseState::Succeeded)
}

/// The last release that has changed definitions. `None` if that may have been dropped.
pub(crate) fn last_begun(leader: &Services) -> Option<&Release> {
    let all = releases(leader);
    let index = all.iter().rposition(|one| one.version.is_some())?;
    let later = all.last()?.number - all[index].number;
    (index + 1 + later as usize == all.len()).then(|| &*all[index])
}

/// The release that the project must run, by the outcomes that users see. `None` while it changes,
/// and after an outcome that promises nothing.
pub(crate) fn promised(leader: &Services) -> Option<&Release> {
    let last = last_begun(leader)?;
    match last.state {
        ReleaseState::Succeeded => Some(last),
        ReleaseState::RolledBack => last_good(leader, last),
        _ => None,
    }
}

fn agents_in_use(cx: &Context<'_>) -> Vec<Arc<Agent>> {
    let mut reports = agent_reports(cx, PLENTY).unwrap_or_default();
    reports.retain(|one| one.presence == Presence::InUse);
    reports.into_iter().map(|one| one.agent).collect()
}

fn listing(agents: Vec<Arc<Agent>>) -> Request {
    Request::Images(ImageRequest::Agents(agents))
}

impl Site {
    /// Lets the operator of releases act, one request at a time.
    pub(super) fn release(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let Some(releaser) = &mut self.generator.releaser else {
            return;
        };
        releaser.replace_host(cx, &mut self.hosts);
        if self.driver.pending().next().is_none() {
            for request in releaser.act(cx, leader, &mut self.hosts) {
                self.send_request(cx, request);
            }
        }
    }
}

impl Releaser {
    pub fn new(mut rng: Rng) -> Releaser {
        Releaser {
            shipments: Vec::new(),
            unresolved: BTreeSet::new(),
            file: File {
                is_pushed: rng.chance(1, 2),
                has_step: rng.chance(1, 2),
                ..File::default()
            },
            rng,
            work: VecDeque::new(),
            lost: None,
        }
    }

    pub fn shipment_of(&self, release: &Release) -> &Shipment {
        &self.shipments[serial(release)]
    }

    pub fn is_idle(&self) -> bool {
        self.work.is_empty() && self.lost.is_none()
    }

    /// Whether the project can stay on the promised release, once all faults are healed.
    pub fn is_content(&self, leader: &Services, hosts: &Hosts) -> bool {
        let works = |wanted: &Wanted| {
            wanted.digest.as_ref().is_some_and(|digest| {
                let exists = hosts.registry.serves(digest) || hosts.copies_of(digest) > 0;
                exists && !hosts.registry.is_broken(digest)
            })
        };
        promised(leader).is_some_and(|one| self.shipment_of(one).apps.values().all(works))
    }

    fn act(&mut self, cx: &mut Context<'_>, leader: &Services, hosts: &mut Hosts) -> Vec<Request> {
        match self.work.pop_front() {
            Some(Work::Run(file)) => return self.run(cx, leader, hosts, &file),
            Some(Work::Push(push)) if push.is_done(leader) && cx.is_stored() => {
                cx.note(|| format!("{} is pushed as {}", push.digest, push.name));
                cx.probe("images.pushed");
                hosts.registry.tag(push.name, push.digest);
                return Vec::new();
            }
            Some(Work::Push(mut push)) => {
                let request = push.advance(cx, leader, hosts);
                self.work.push_front(Work::Push(push));
                return Vec::from_iter(request);
            }
            None => {}
        }
        let is_open = releases(leader).iter().any(|one| one.state.is_open());
        let needs_repair = cx.is_healed() && !is_open && !self.is_content(leader, hosts);
        let step = leader.app(&path(STEP)).filter(|_| needs_repair);
        if step.is_some_and(|one| one.step_outcome == Some(StepOutcome::Unknown)) {
            // As the refusal of each further release advises.
            return vec![forced(Change::Restart(path(STEP)))];
        }
        if self.file.tags.is_empty() || needs_repair {
            for app in BUILT {
                self.build(cx, hosts, app, false);
            }
            self.work.push_back(Work::Run(self.file.clone()));
        } else if !cx.is_healed() && self.rng.chance(1, if is_open { 24 } else { 4 }) {
            return Vec::from_iter(self.draw(cx, leader, hosts));
        }
        Vec::new()
    }

    /// Draws a request, a fault, or work for the next turns.
    fn draw(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        hosts: &mut Hosts,
    ) -> Option<Request> {
        let app = pick(&mut self.rng, &BUILT);
        if hosts.registry.is_down && self.rng.chance(1, 4) {
            cx.note(|| String::from("the registry is up"));
            hosts.registry.is_down = false;
        }
        match self.rng.below(20) {
            0..=6 => self.ship(cx, hosts, app),
            7 | 8 => {
                // A colleague moves the tag, and deploys nothing.
                let digest = hosts.registry.build(self.rng.chance(1, 4));
                self.publish(cx, hosts, self.file.image_name(app), digest);
            }
            9 => {
                let mut file = self.file.clone();
                (file.tags).insert(app, format!("typo-{}", self.shipments.len()));
                self.work.push_back(Work::Run(file));
            }
            10 => self.work.push_back(Work::Run(self.file.clone())),
            11 | 12 => return self.roll_back(cx, leader),
            13 | 14 => {
                cx.note(|| String::from("the registry is down"));
                hosts.registry.is_down = true;
            }
            15 | 16 if !cx.processes().is_empty() => {
                let all = Vec::from_iter(cx.processes().keys());
                cx.end_process(pick(&mut self.rng, &all), 1);
            }
            17 | 18 => self.lose_host(cx, hosts),
            _ => {
                let open = releases(leader).iter().rfind(|one| one.state.is_open())?;
                let id = open.deployment.clone();
                cx.note(|| format!("the operator ends release {}", open.number));
                // As `tepui rollback` does, which refuses to undo a project's rollback.
                let may_roll_back = open.state != ReleaseState::RollingBack;
                return Some(match self.rng.chance(1, 2) && may_roll_back {
                    true => forced(Change::Rollback(id)),
                    false => Request::command(Command::Cancel(id)),
                });
            }
        }
        None
    }

    /// Builds `changed` and some other apps, and runs the file.
    fn ship(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts, changed: &str) {
        for app in BUILT {
            let digest = &hosts.registry.tags[&self.file.image_name(app)];
            let chance = if hosts.registry.is_broken(digest) {
                3
            } else {
                1
            };
            if app == changed || self.rng.chance(chance, 4) {
                let is_broken = self.rng.chance(1, 5);
                self.build(cx, hosts, app, is_broken);
            }
        }
        self.file.has_worker ^= self.rng.chance(1, 4);
        self.file.has_step ^= self.rng.chance(1, 8);
        self.work.push_back(Work::Run(self.file.clone()));
    }

    /// Builds an image, and names it in the file. There are few tags, so they often move.
    fn build(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts, app: &'static str, broken: bool) {
        (self.file.tags).insert(app, format!("v{}", self.rng.below(3)));
        let digest = hosts.registry.build(broken);
        self.publish(cx, hosts, self.file.image_name(app), digest);
    }

    fn publish(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts, name: String, digest: String) {
        let is_broken = hosts.registry.is_broken(&digest);
        cx.note(|| format!("{digest} is built for {name}; broken: {is_broken}"));
        if is_pushed(&name) {
            self.work.push_back(Work::Push(Push::new(name, digest)));
        } else {
            hosts.registry.tag(name, digest);
        }
    }

    fn intent(&self, change: Change) -> Intent {
        let mut order = ReleaseOrder::of(path(PROJECT));
        order.message = self.shipments.len().to_string();
        Intent {
            release: Some(Box::new(order)),
            ..Intent::of(change, false)
        }
    }

    fn run(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        hosts: &Hosts,
        file: &File,
    ) -> Vec<Request> {
        let group = file.group();
        let apps = group.apps.clone().expect("it lists them");
        let mode = Mode::Put;
        let mut intent = self.intent(Change::Group { group, mode });
        let mut requests = Vec::new();
        let mut answers = Vec::new();
        for mut query in leader.image_queries(&intent, &Rights::all()) {
            if query.agents.is_empty() {
                query.agents = agents_in_use(cx);
                requests = vec![listing(query.agents.clone())];
            }
            let answer = hosts.resolve(cx, &query);
            answers.push((query.image, answer));
        }
        let mut shipment = Shipment {
            at: cx.now(),
            apps: BTreeMap::new(),
            has_wrong_tag: false,
        };
        for app in apps {
            let name = String::from(app.image().expect("each app has one"));
            let answer = answers.iter().find(|(used, _)| used.name == name);
            let answer = answer.map(|(_, answer)| answer);
            let digest = hosts.registry.tags.get(&name).cloned();
            let is_known = is_pushed(&name) || matches!(answer, Some(Resolution::Found(_)));
            if matches!(answer, Some(Resolution::Invalid(_))) {
                cx.probe("releases.wrong-tag");
                shipment.has_wrong_tag = true;
            } else if !is_known {
                self.unresolved.insert(name.clone());
            }
            let wanted = Wanted {
                name,
                digest: digest.filter(|_| is_known),
                instances: app.instances,
            };
            shipment.apps.insert(app.id, wanted);
        }
        cx.note(|| format!("order {}: {shipment:?}", self.shipments.len()));
        self.shipments.push(shipment);
        intent.pulls = Pulls::Resolved(answers);
        requests.push(Request::apply(intent));
        requests
    }

    fn roll_back(&mut self, cx: &mut Context<'_>, leader: &Services) -> Option<Request> {
        let project = path(PROJECT);
        let all = releases(leader);
        let target = match self.rng.chance(1, 2) {
            true => leader.rollback_target(&project)?,
            false => all.get(self.rng.below(all.len().max(1) as u64) as usize)?,
        };
        // Otherwise its number may be given to another release.
        if !cx.is_stored() {
            return None;
        }
        let intent = self.intent(Change::RestoreRelease(project, target.number));
        cx.note(|| format!("order {}: back to {}", self.shipments.len(), target.number));
        self.shipments.push(Shipment {
            at: cx.now(),
            ..self.shipment_of(target).clone()
        });
        Some(Request::apply(intent))
    }

    fn lose_host(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts) {
        let row = pick(&mut self.rng, &hosts.weather.rows());
        let now = cx.now();
        if self.lost.is_some() || !hosts.weather.is_steady(&row.name, now) {
            return;
        }
        let Some(agent_id) = row.agent_id else { return };
        cx.probe("images.host-lost");
        hosts.execute(cx, &Order::ReplaceDisk(row.name.clone()));
        hosts.weather.disturb(&row.name, now);
        let longest = Duration::from_secs(pick(&mut self.rng, &[10, 10, 90]));
        self.lost = Some(LostHost {
            name: row.name,
            agent_id,
            returns_at: now + self.rng.between(Duration::ZERO, longest),
        });
    }

    fn replace_host(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts) {
        let is_due = |lost: &mut LostHost| lost.returns_at <= cx.now() || cx.is_healed();
        if let Some(LostHost { name, agent_id, .. }) = self.lost.take_if(is_due) {
            hosts.execute(cx, &Order::MarkGone { agent_id });
            hosts.execute(cx, &Order::PowerOn(name));
        }
    }
}
