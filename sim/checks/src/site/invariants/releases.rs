//! Compares the images that processes really run with the operator's orders, and with the outcomes
//! that the releases of these orders report.

use super::Check;
use crate::operator::model::Verdict;
use crate::site::driver::Sent;
use crate::site::generator::path;
use crate::site::generator::releases::file::{PROJECT, STEP};
use crate::site::generator::releases::{
    Releaser, Shipment, last_begun, last_good, promised, releases, serial,
};
use crate::site::hosts::images::RunImage;
use crate::site::hosts::{Fact, Running};
use crate::site::{Context, Site, services};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{Answer, PathId, Release, ReleaseOrigin, ReleaseState, Reply, Services, Task};
use tepui_core::ids::TaskId;

const SUCCESS: &str = "releases.success-means-one-version";
const RETURNS: &str = "releases.a-failed-release-returns";
const IMAGES_FIRST: &str = "releases.images-come-first";
const WRONG_TAG: &str = "releases.a-wrong-tag-changes-nothing";
const DIGESTS: &str = "releases.tasks-keep-their-digest";

/// The longest time that the scheduler takes to notice that a host responds again.
const NOTICED_WITHIN: Duration = Duration::from_secs(25);

/// All numbers are those of orders, because a new leader may use a release's number again.
#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The term and the count of writes of the leader that was read last.
    read: (Option<u64>, u64),
    /// The apps that it had.
    defined: BTreeSet<PathId>,
    /// The order that it has promised to run.
    promised: Option<usize>,
    seen: BTreeSet<usize>,
    begun: BTreeSet<usize>,
    rolling_back: BTreeSet<usize>,
    ended: BTreeSet<usize>,
    /// The digests of the releases that have begun.
    introduced: BTreeSet<String>,
    /// The digests that any host has ever had.
    arrived: BTreeSet<String>,
    /// The tasks that have been unreachable. A release does not wait for them.
    strayed: BTreeSet<TaskId>,
}

/// A process of one of the project's services.
struct Instance<'a> {
    id: &'a TaskId,
    app: PathId,
    image: &'a RunImage,
    process: &'a Running,
}

pub(super) fn releaser(site: &Site) -> &Releaser {
    site.generator.releaser.as_ref().expect("the run has one")
}

fn instances(site: &Site) -> impl Iterator<Item = Instance<'_>> {
    site.hosts.processes.iter().filter_map(|(id, process)| {
        let image = process.image.as_ref()?;
        let app = PathId::of_task(id).filter(|app| app.as_str() != STEP)?;
        Some(Instance {
            id,
            app,
            image,
            process,
        })
    })
}

fn follows(site: &Site, instance: &Instance<'_>, shipment: &Shipment) -> bool {
    let image = instance.image;
    let Some(wanted) = shipment.apps.get(&instance.app) else {
        return false;
    };
    let is_loose = !image.is_pinned && releaser(site).unresolved.contains(&image.name);
    let digests = wanted.digest.as_ref().zip(image.digest.as_ref());
    wanted.name == image.name && (is_loose || digests.is_none_or(|(one, other)| one == other))
}

fn mismatch(instance: &Instance<'_>, release: &Release, shipment: &Shipment) -> String {
    format!(
        "{} runs {:?}, but release {} has {:?}",
        instance.id,
        instance.image,
        release.number,
        shipment.apps.get(&instance.app)
    )
}

fn has_broken_service(site: &Site, shipment: &Shipment) -> bool {
    let services = shipment.apps.iter().filter(|(id, _)| id.as_str() != STEP);
    let mut digests = services.filter_map(|(_, wanted)| wanted.digest.as_ref());
    digests.any(|digest| site.hosts.registry.is_broken(digest))
}

impl Releases {
    /// Reads the leader's releases, if it has written anything.
    fn follow(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((watched, leader)) = cx.leader().zip(services(cx)) else {
            return Ok(());
        };
        let version = (cx.term(), watched.writes);
        if std::mem::replace(&mut self.read, version) == version {
            return Ok(());
        }
        let views = leader.apps(&path(PROJECT));
        let tasks = views.iter().flat_map(|view| view.tasks.values());
        let unreachable = tasks.filter(|task| task.unreachable_since.is_some());
        self.strayed.extend(unreachable.map(|task| task.id.clone()));
        for release in releases(leader) {
            let order = serial(release);
            if self.seen.insert(order) {
                self.on_new(site, cx, release)?;
            }
            if release.version.is_some() && self.begun.insert(order) {
                self.on_begun(site, cx, leader, release)?;
            }
            if release.state == ReleaseState::RollingBack && self.rolling_back.insert(order) {
                cx.note(|| format!("release {} rolls back. {}", release.number, release.why));
            }
            if !release.state.is_open() && self.ended.insert(order) {
                self.on_ended(site, cx, leader, release)?;
            }
        }
        self.defined = BTreeSet::from_iter(views.iter().map(|one| one.definition.app.id.clone()));
        self.promised = promised(leader).map(serial);
        let invariant = match last_begun(leader).map(|one| one.state) {
            Some(ReleaseState::RolledBack) => RETURNS,
            _ => SUCCESS,
        };
        instances(site).try_for_each(|one| self.compare(site, leader, &one, invariant))
    }

    /// Checks that a process runs the promised release, unless the leader has given it up.
    fn compare(
        &self,
        site: &Site,
        leader: &Services,
        instance: &Instance<'_>,
        invariant: &'static str,
    ) -> Verdict {
        let Some(release) = promised(leader) else {
            return Ok(());
        };
        let shipment = releaser(site).shipment_of(release);
        let counts = leader
            .task(instance.id)
            .is_some_and(|one| one.kill.is_none());
        if counts && !self.strayed.contains(instance.id) && !follows(site, instance, shipment) {
            return Err((invariant, mismatch(instance, release, shipment)));
        }
        Ok(())
    }

    fn on_new(&self, site: &mut Site, cx: &mut Context<'_>, release: &Release) -> Verdict {
        let releaser = site.generator.releaser.as_mut().expect("the run has one");
        if releaser.shipment_of(release).has_wrong_tag {
            let found = format!("release {} has a tag that does not exist", release.number);
            return Err((WRONG_TAG, found));
        }
        if release.state == ReleaseState::Fetching {
            cx.probe("releases.waits-for-images");
        }
        let is_rollback = release.origin != ReleaseOrigin::Definitions;
        let Some(earlier) = self.promised.filter(|_| !is_rollback) else {
            return Ok(());
        };
        // A name that could not be looked up keeps its digest.
        let earlier = releaser.shipments[earlier].apps.clone();
        for (id, wanted) in &mut releaser.shipments[serial(release)].apps {
            if let Some(before) = earlier.get(id)
                && wanted.digest.is_none()
                && before.name == wanted.name
            {
                wanted.digest.clone_from(&before.digest);
            }
        }
        Ok(())
    }

    /// The definitions of a release are stored, so its apps may stop from now on.
    fn on_begun(
        &mut self,
        site: &Site,
        cx: &mut Context<'_>,
        leader: &Services,
        release: &Release,
    ) -> Verdict {
        cx.note(|| {
            format!(
                "release {} begins order {}",
                release.number,
                serial(release)
            )
        });
        let shipment = releaser(site).shipment_of(release);
        let digests = shipment.apps.values().filter_map(|one| one.digest.clone());
        let new = &digests.collect() - &self.introduced;
        self.introduced.extend(new.iter().cloned());
        let weather = &site.hosts.weather;
        let since = shipment.at.saturating_sub(NOTICED_WITHIN);
        for instance in instances(site) {
            let wanted = shipment.apps.get(&instance.app);
            let digest = wanted.and_then(|one| new.get(one.digest.as_ref()?));
            let is_replaced = instance.image.is_pinned
                && self.defined.contains(&instance.app)
                && leader.task(instance.id).is_some()
                && !self.strayed.contains(instance.id);
            let Some(digest) = digest.filter(|_| is_replaced) else {
                continue;
            };
            let number = release.number;
            if let Some(missing) = new.difference(&self.arrived).next() {
                let found = format!("release {number} begins before any host has {missing}");
                return Err((IMAGES_FIRST, found));
            }
            let host = &instance.process.host;
            let has_responded = weather.is_calm(since) && weather.is_steady(host, since);
            if has_responded && instance.process.started < shipment.at {
                cx.probe("releases.host-compared");
                if !site.hosts.has_image(host, digest) {
                    let found = format!("release {number} begins before {host} has {digest}");
                    return Err((IMAGES_FIRST, found));
                }
            }
        }
        Ok(())
    }

    fn on_ended(
        &self,
        site: &Site,
        cx: &mut Context<'_>,
        leader: &Services,
        release: &Release,
    ) -> Verdict {
        let Release { number, state, .. } = *release;
        cx.note(|| format!("release {number}: {}. {}", state.name(), release.why));
        let is_broken = has_broken_service(site, releaser(site).shipment_of(release));
        match state {
            ReleaseState::Succeeded if is_broken => {
                let found = format!("release {number} has succeeded with an image that crashes");
                return Err((SUCCESS, found));
            }
            ReleaseState::Succeeded if release.origin != ReleaseOrigin::Definitions => {
                cx.probe("releases.restored");
            }
            ReleaseState::RolledBack => cx.probe("releases.rolled-back"),
            ReleaseState::Failed if release.version.is_none() => cx.probe("releases.fetch-failed"),
            ReleaseState::Failed if is_broken && !self.rolling_back.contains(&serial(release)) => {
                if let Some(good) = last_good(leader, release) {
                    let found = format!("release {number} fails, and stays after {}", good.number);
                    return Err((RETURNS, found));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check for Releases {
    fn on_leader(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.follow(site, cx)
    }

    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        self.follow(site, cx)
    }

    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            Fact::ImageArrived(digest) => {
                self.arrived.insert(digest.clone());
            }
            Fact::Started(process) => {
                let id = Task::instance_of(&process.task.task_id);
                let started = instances(site).find(|one| *one.id == id);
                if let Some((instance, leader)) = started.zip(services(cx)) {
                    let image = instance.image;
                    if image.digest.as_ref() != site.hosts.registry.tags.get(&image.name) {
                        cx.probe("releases.started-after-a-moved-tag");
                    }
                    return self.compare(site, leader, &instance, DIGESTS);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// An order that makes no release is answered with the current one, which must have its images.
    fn on_answer(
        &mut self,
        site: &mut Site,
        cx: &mut Context<'_>,
        _: &Sent,
        answer: &Answer,
    ) -> Verdict {
        let changed = answer.as_ref().ok().and_then(Reply::changed);
        let planned = changed.and_then(|one| one.release.as_ref());
        let Some((planned, leader)) = planned.filter(|one| !one.is_new).zip(services(cx)) else {
            return Ok(());
        };
        let Ok(current) = leader.release(&planned.project, planned.number) else {
            return Ok(());
        };
        let releaser = releaser(site);
        let ordered = releaser.shipments.last().expect("it is answered");
        for (id, wanted) in &ordered.apps {
            let is_same = (releaser.shipment_of(current).apps.get(id)).is_some_and(|own| {
                let digests = own.digest.as_ref().zip(wanted.digest.as_ref());
                own.name == wanted.name && digests.is_none_or(|(one, other)| one == other)
            });
            if !is_same {
                let found = format!("{wanted:?} counts as unchanged since {}", current.number);
                return Err((SUCCESS, found));
            }
        }
        Ok(())
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        unsettled(site, cx)
    }
}

/// Describes why the project does not run exactly one release yet.
pub(super) fn unsettled(site: &Site, cx: &Context<'_>) -> Option<String> {
    let releaser = releaser(site);
    let Some(leader) = services(cx) else {
        return Some("the scheduler has no leader".into());
    };
    if let Some(open) = releases(leader).iter().find(|one| one.state.is_open()) {
        return Some(format!("release {} is {}", open.number, open.state.name()));
    }
    let is_idle = releaser.is_idle() && site.driver.pending().next().is_none();
    let is_content = is_idle && releaser.is_content(leader, &site.hosts);
    let Some(release) = promised(leader).filter(|_| is_content) else {
        return Some("the operator has yet to make a good release".into());
    };
    let shipment = releaser.shipment_of(release);
    if let Some(other) = instances(site).find(|one| !follows(site, one, shipment)) {
        return Some(mismatch(&other, release, shipment));
    }
    for (id, wanted) in shipment.apps.iter().filter(|(id, _)| id.as_str() != STEP) {
        let own = instances(site).filter(|one| one.app == *id && one.process.serves(cx.now()));
        let count = own.count();
        if count != wanted.instances as usize {
            return Some(format!(
                "{id} has {count} of {} instances",
                wanted.instances
            ));
        }
    }
    None
}
