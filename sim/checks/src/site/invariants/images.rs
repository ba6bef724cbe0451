//! Compares the images that hosts really have with those of the kept releases.

use super::Check;
use super::releases::{releaser, unsettled};
use crate::operator::model::Verdict;
use crate::site::generator::releases::releases;
use crate::site::hosts::Fact;
use crate::site::hosts::images::FREE_BYTES;
use crate::site::hosts::registry::is_pushed;
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{
    CopyReport, ImageCall, ImageRequest, ImageWork, KeepResult, Output, ReleaseState, Request,
    Services,
};
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::Now;

const STAY: &str = "images.kept-images-stay";
const COLLECTED: &str = "images.unused-images-are-collected";

/// The digests on each host.
type Disks = BTreeMap<String, BTreeSet<String>>;

#[derive(Debug, Default)]
pub(super) struct Copies {
    is_collection_checked: bool,
}

/// The digests of the releases to which the project can return.
fn kept<'a>(site: &'a Site, leader: &Services) -> BTreeSet<&'a String> {
    let begun = releases(leader).iter().filter(|one| one.version.is_some());
    let apps = begun.flat_map(|one| releaser(site).shipment_of(one).apps.values());
    apps.filter_map(|wanted| wanted.digest.as_ref()).collect()
}

/// Describes an image that is on too few hosts, although it can be copied.
fn shortage(site: &Site, leader: &Services) -> Option<String> {
    let hosts = &site.hosts;
    kept(site, leader).into_iter().find_map(|digest| {
        let count = hosts.copies_of(digest);
        let is_short = count == 1 || (count == 0 && hosts.registry.serves(digest));
        is_short.then(|| format!("the image {digest} is on {count} hosts"))
    })
}

/// Answers a call as an agent does that fetches nothing, and stores what it keeps in `later`.
fn keep(site: &Site, call: &ImageCall, later: &mut Disks) -> Request {
    let host = &call.agent.hostname;
    let is_itself = site.hosts.weather.has_id(host, call.agent.id.as_str());
    let result = match &call.work {
        ImageWork::Keep { images, uploads } if is_itself => {
            let present = site.hosts.stores.get(host).map(|one| &one.images);
            let disk = later.entry(host.clone());
            let disk = disk.or_insert_with(|| present.cloned().unwrap_or_default());
            disk.retain(|own| {
                uploads.contains(own) || images.iter().any(|one| one.id.digest == *own)
            });
            let reports = images
                .iter()
                .map(|one| match disk.contains(&one.id.digest) {
                    true => (one.id.clone(), CopyReport::Present),
                    false => (one.id.clone(), CopyReport::Fetching(String::new())),
                });
            KeepResult::Kept {
                images: reports.collect(),
                free_bytes: FREE_BYTES,
            }
        }
        _ => KeepResult::Replaced,
    };
    Request::Images(ImageRequest::Kept {
        id: call.id,
        agent_id: call.agent.id.clone(),
        result,
    })
}

/// What the hosts that the leader calls have some hours later. A copy of the leader skips that
/// time, because simulating it would take longer than the rest of the run.
fn hours_later(site: &Site, leader: &Services, mut now: Now) -> Disks {
    let mut leader = leader.clone();
    let mut later = Disks::new();
    for _ in 0..6 {
        let skipped = Duration::from_mins(40);
        now.mono = now.mono + skipped;
        now.wall.0 += skipped.as_millis() as i64;
        let mut step = Step::default();
        leader.on_tick(now, &mut step);
        while let Some(output) = step.outputs.pop() {
            if let Output::Images(call) = output {
                let mut next = Step::default();
                drop(leader.on_request(now, keep(site, &call, &mut later), &mut next));
                step.outputs.append(&mut next.outputs);
            }
        }
    }
    later
}

fn check_collection(site: &Site, cx: &mut Context<'_>, leader: &Services, now: Now) -> Verdict {
    let hosts = &site.hosts;
    let later = hours_later(site, leader, now);
    let kept = kept(site, leader);
    for digest in kept.iter().filter(|digest| hosts.copies_of(digest) > 0) {
        let has_it = |host: &&String| match later.get(*host) {
            Some(disk) => disk.contains(*digest),
            None => hosts.has_image(host, digest),
        };
        let count = hosts.stores.keys().filter(has_it).count();
        if count < 2 {
            return Err((STAY, format!("hours later, {digest} is on {count} hosts")));
        }
    }
    let mut needed = kept;
    // Only the release knows the digest that a name has kept while its registry was down.
    let listed = releases(leader).iter().flat_map(|one| &one.images);
    needed.extend(listed.map(|(_, digest)| digest));
    let tags = hosts.registry.tags.iter();
    needed.extend(tags.filter_map(|(name, digest)| is_pushed(name).then_some(digest)));
    for (host, disk) in &later {
        if let Some(digest) = disk.iter().find(|digest| !needed.contains(digest)) {
            return Err((COLLECTED, format!("hours later, {host} still has {digest}")));
        }
        if (hosts.stores.get(host)).is_some_and(|store| store.images.len() > disk.len()) {
            cx.probe("images.collected");
        }
    }
    Ok(())
}

impl Check for Copies {
    fn on_fact(&mut self, site: &mut Site, cx: &mut Context<'_>, fact: &Fact) -> Verdict {
        let (Fact::ImageDeleted(digest), Some(leader)) = (fact, services(cx)) else {
            return Ok(());
        };
        // The list may be older than a release that has not ended.
        let all = releases(leader).iter();
        let mut good = all.filter(|one| one.state == ReleaseState::Succeeded);
        let user = good.find(|one| {
            let mut apps = releaser(site).shipment_of(one).apps.values();
            apps.any(|wanted| wanted.digest.as_ref() == Some(digest))
        });
        match user {
            Some(release) if site.hosts.copies_of(digest) == 0 => {
                let number = release.number;
                let found = format!("the last copy of {digest} of release {number} is deleted");
                Err((STAY, found))
            }
            _ => Ok(()),
        }
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, now)) = services(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let is_due = cx.is_healed() && !self.is_collection_checked;
        if !is_due || unsettled(site, cx).is_some() || shortage(site, leader).is_some() {
            return Ok(());
        }
        self.is_collection_checked = true;
        check_collection(site, cx, leader, now)
    }

    fn at_end(&self, site: &Site, cx: &Context<'_>) -> Option<String> {
        let unchecked = || String::from("the collection of images is not checked yet");
        shortage(site, services(cx)?).or_else(|| (!self.is_collection_checked).then(unchecked))
    }
}
