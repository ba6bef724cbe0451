//! The agents' stores of images. They resolve names, follow the scheduler's lists, and fetch slowly
//! from each other or from the registry.

use super::registry::{blob, image_of, is_pushed};
use super::{Fact, Hosts, responds};
use crate::site::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    CopyReport, ImageCall, ImageCallId, ImageQuery, ImageRequest, ImageWork, KeepResult, KeptImage,
    Request, Resolution, ResolvedImage,
};
use tepui_core::executor::Watch;
use tepui_sim::replicated::{Process, Program};
use tepui_workload::Agent;

/// For how long an agent keeps an upload that no list names yet.
const UPLOAD_KEPT_FOR: Duration = Duration::from_secs(30);
/// For how long an agent holds its response while it fetches.
const HELD_FOR: Duration = Duration::from_secs(1);
pub(crate) const FREE_BYTES: u64 = 1 << 40;

#[derive(Debug, Default)]
pub(crate) struct Store {
    /// The digests of its complete images.
    pub images: BTreeSet<String>,
    /// When each fetch ends.
    fetches: BTreeMap<String, Duration>,
    /// Until when each new upload is kept.
    uploads: BTreeMap<String, Duration>,
    last_list: Option<ImageCallId>,
    /// How often the agent had started by its last list. A restart ends all fetches.
    starts: u64,
}

/// The image with which a process has started.
#[derive(Debug)]
pub(crate) struct RunImage {
    /// Its name, without a digest.
    pub name: String,
    pub is_pinned: bool,
    /// `None` if the pull has failed.
    pub digest: Option<String>,
}

fn is_itself(cx: &Context<'_>, agent: &Agent) -> bool {
    let node = cx.node(&agent.hostname);
    node.and_then(|node| cx.agent_id(node)) == Some(&agent.id)
}

impl Hosts {
    pub fn has_image(&self, host: &str, digest: &str) -> bool {
        let store = self.stores.get(host);
        store.is_some_and(|store| store.images.contains(digest))
    }

    pub fn copies_of(&self, digest: &str) -> usize {
        let all = self.stores.values();
        all.filter(|store| store.images.contains(digest)).count()
    }

    /// Whether `host` can read an image from `source` now.
    fn can_copy(&self, cx: &Context<'_>, host: &str, source: &str, digest: &str) -> bool {
        let pair = cx.node(host).zip(cx.node(source));
        self.has_image(source, digest)
            && cx.reserved_on(source).is_some()
            && pair.is_some_and(|(own, other)| cx.are_linked(own, other))
    }

    fn has_source(&self, cx: &Context<'_>, host: &str, all: &[Arc<Agent>], digest: &str) -> bool {
        let mut sources = all.iter();
        sources.any(|source| self.can_copy(cx, host, &source.hostname, digest))
    }

    /// Answers a query as the scheduler's driver does.
    pub fn resolve(&self, cx: &Context<'_>, query: &ImageQuery) -> Resolution {
        let mut hosts = query.agents.iter().map(|agent| &agent.hostname);
        let Some(host) = hosts.find(|host| responds(cx, host)) else {
            return Resolution::NoAgent;
        };
        let digest = match &query.digest {
            Some(digest) if self.has_source(cx, host, &query.sources, digest) => Some(digest),
            _ if self.registry.is_down || is_pushed(&query.image.name) => {
                return Resolution::Unreachable("no source responds".into());
            }
            Some(digest) => Some(digest),
            None => self.registry.tags.get(&query.image.name),
        };
        match digest {
            Some(digest) => Resolution::Found(ResolvedImage {
                digest: digest.clone(),
                blobs: vec![blob(digest)],
                ..ResolvedImage::default()
            }),
            None => Resolution::Invalid("the registry has no such tag".into()),
        }
    }

    /// Stores an image on the first of `agents` that responds, and returns that agent.
    pub fn upload_image<'a>(
        &mut self,
        cx: &Context<'_>,
        agents: &'a [Arc<Agent>],
        digest: &str,
    ) -> Option<&'a Agent> {
        let mut all = agents.iter();
        let agent = all.find(|agent| responds(cx, &agent.hostname) && is_itself(cx, agent))?;
        let store = self.stores.entry(agent.hostname.clone()).or_default();
        store.images.insert(digest.into());
        let until = cx.now() + UPLOAD_KEPT_FOR;
        store.uploads.insert(digest.into(), until);
        self.facts.push(Fact::ImageArrived(digest.into()));
        Some(agent)
    }

    /// How long the driver waits for the result of a call.
    pub fn duration_of_list(&mut self, cx: &Context<'_>, call: &ImageCall) -> Duration {
        let host = &call.agent.hostname;
        if !responds(cx, host) {
            return self.rng.between(Duration::ZERO, Duration::from_secs(4));
        }
        let fetches =
            |one: &KeptImage| one.fetch.is_some() && !self.has_image(host, &one.id.digest);
        match &call.work {
            ImageWork::Keep { images, .. } if images.iter().any(fetches) => HELD_FOR,
            _ => self.rng.between(Duration::ZERO, Duration::from_millis(20)),
        }
    }

    /// Executes a call, and returns the report for the scheduler.
    pub fn keep_images(&mut self, cx: &mut Context<'_>, call: &ImageCall) -> Request {
        let ImageWork::Keep { images, uploads } = &call.work else {
            unreachable!("no run has both pushed images and a place for backups");
        };
        let host = &call.agent.hostname;
        let last_list = self.stores.get(host).and_then(|store| store.last_list);
        let result = if !responds(cx, host) || last_list > Some(call.id) {
            KeepResult::NoResponse
        } else if !is_itself(cx, &call.agent) {
            KeepResult::Replaced
        } else {
            let digests = images.iter().map(|image| &image.id.digest);
            self.accept_list(cx, call, &digests.chain(uploads).collect());
            let mut reports = BTreeMap::new();
            for image in images {
                reports.insert(image.id.clone(), self.advance_fetch(cx, host, image));
            }
            KeepResult::Kept {
                images: reports,
                free_bytes: FREE_BYTES,
            }
        };
        Request::Images(ImageRequest::Kept {
            id: call.id,
            agent_id: call.agent.id.clone(),
            result,
        })
    }

    /// Deletes all that is not `listed`.
    fn accept_list(&mut self, cx: &mut Context<'_>, call: &ImageCall, listed: &BTreeSet<&String>) {
        let host = &call.agent.hostname;
        let store = self.stores.entry(host.clone()).or_default();
        store.last_list = Some(call.id);
        let starts = cx.starts_of(cx.node(host).expect("it responds"));
        if std::mem::replace(&mut store.starts, starts) != starts {
            store.fetches.clear();
        }
        store.fetches.retain(|digest, _| listed.contains(digest));
        store.uploads.retain(|_, until| cx.now() < *until);
        let is_surplus = |own: &String| !listed.contains(own) && !store.uploads.contains_key(own);
        for digest in store.images.extract_if(.., is_surplus) {
            cx.note(|| format!("{host} deletes the image {digest}"));
            self.facts.push(Fact::ImageDeleted(digest));
        }
    }

    fn advance_fetch(&mut self, cx: &mut Context<'_>, host: &str, image: &KeptImage) -> CopyReport {
        let digest = &image.id.digest;
        if self.has_image(host, digest) {
            return CopyReport::Present;
        }
        let Some(fetch) = &image.fetch else {
            return CopyReport::Missing;
        };
        let has_peer = self.has_source(cx, host, &fetch.sources, digest);
        let has_origin = fetch.may_use_origin && self.registry.serves(digest);
        let store = self.stores.get_mut(host).expect("it has the list");
        if !has_peer && !has_origin {
            store.fetches.remove(digest);
            cx.note(|| format!("{host} cannot fetch the image {digest}"));
            cx.probe("images.fetch-failed");
            return CopyReport::Failed("no source responds".into());
        }
        let ends_at = store.fetches.entry(digest.clone()).or_insert_with(|| {
            let longest = Duration::from_secs(if self.rng.chance(1, 12) { 20 } else { 2 });
            // The agent has held its response for so long.
            (cx.now() + self.rng.between(Duration::ZERO, longest)).saturating_sub(HELD_FOR)
        });
        if cx.now() < *ends_at {
            return CopyReport::Fetching("a slow layer".into());
        }
        store.fetches.remove(digest);
        store.images.insert(digest.clone());
        cx.note(|| format!("{host} has fetched the image {digest}"));
        if !has_origin {
            cx.probe("images.fetched-without-a-registry");
        }
        self.facts.push(Fact::ImageArrived(digest.clone()));
        CopyReport::Present
    }

    /// Pulls the image of a process that has started, and lets a process fail whose image is broken
    /// or cannot be had. No list keeps such a pull, so it is no copy.
    pub fn pull_image(&mut self, cx: &mut Context<'_>, process: &Process) {
        let Some(full_name) = image_of(&process.task) else {
            return;
        };
        let host = &process.hostname;
        let name = full_name.split_once('@').map_or(full_name, |(own, _)| own);
        let is_pinned = name != full_name;
        let is_available = |digest: &&str| {
            let mut sources = self.stores.keys();
            let has_copy = sources.any(|source| self.can_copy(cx, host, source, digest));
            self.registry.serves(digest) || (has_copy && (is_pinned || is_pushed(name)))
        };
        let digest = self.registry.digest_of(full_name).filter(is_available);
        let fails = digest.is_none_or(|digest| self.registry.is_broken(digest));
        let is_local = digest.is_some_and(|digest| self.has_image(host, digest));
        let running = self.processes.get_mut(&process.task.task_id);
        let running = running.expect("it has started");
        running.image = Some(RunImage {
            name: name.into(),
            is_pinned,
            digest: digest.map(String::from),
        });
        if fails {
            running.healthy_at = Duration::MAX;
            let program = Program {
                exit: Some((cx.now() + Duration::from_millis(300), 1)),
                healthy: Duration::ZERO..Duration::MAX,
                stops_after: Duration::ZERO,
                watch: Watch::default(),
                check_timeout: Duration::ZERO,
            };
            cx.run_program(process, program);
        } else if !is_local {
            running.healthy_at += self.rng.between(Duration::ZERO, Duration::from_secs(3));
        }
    }
}
