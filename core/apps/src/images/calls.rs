//! Sends each agent its whole list, and learns from the response what the agent has.

use super::records::{ImageRecord, SOURCES_MAX};
use super::{Images, Turn};
use crate::api::{
    CopyReport, ImageCall, ImageCallId, ImageFetch, ImageId, ImageWork, KEEP_TIMEOUT, KeepResult,
    KeptImage, Output,
};
use crate::plain_text;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::time::{Time, doubled};
use tepui_workload::Agent;

/// An agent holds its response for a second while it fetches. This pause only limits one that
/// does not.
const FETCHING_INTERVAL: Duration = Duration::from_millis(250);
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
const UNABLE_INTERVAL: Duration = Duration::from_secs(600);
/// See [`Contact::Down`].
const DOWN_AFTER: Duration = Duration::from_secs(4);
/// See [`Contact::Lost`].
const LOST_AFTER: Duration = Duration::from_secs(60);
/// For how long an agent is called only to tell it that its list is empty.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// After this many failures in a row, a release fails and another host is tried.
const FAILURES_MAX: u32 = 2;

/// Whether an agent responds. The better state is the smaller one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Contact {
    /// It responds, or has not been called yet.
    Up,
    /// It has not responded for some seconds, so nothing waits for it.
    Down,
    /// It has not responded for a minute, or is gone, so its copies are replaced.
    Lost,
    /// It cannot keep images.
    Unable,
}

/// Whether an agent has an image. The better source is the smaller one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Presence {
    Present,
    /// An earlier leader has assigned it, and the agent has yet to respond.
    Unknown,
    Missing,
}

/// What the call in progress asks about an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Asked {
    Check,
    Fetch,
    Unpack,
}

/// An image on one agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "ImageCopy")]
pub(super) struct Copy {
    pub presence: Presence,
    pub is_unpacked: bool,
    /// Set while the agent fetches or unpacks it.
    pub progress: Option<String>,
    /// How many attempts have failed in a row.
    pub failures: u32,
    pub failure: Option<String>,
    retry_at: Time,
    asked: Option<Asked>,
}

impl Copy {
    pub fn new(presence: Presence) -> Copy {
        Copy {
            presence,
            is_unpacked: false,
            progress: None,
            failures: 0,
            failure: None,
            retry_at: Time::ZERO,
            asked: None,
        }
    }

    pub fn has_failed(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    fn forget_failures(&mut self) {
        self.failures = 0;
        self.failure = None;
        self.retry_at = Time::ZERO;
    }

    fn on_report(&mut self, asked: Asked, report: CopyReport, now: Time) {
        self.progress = None;
        if report == CopyReport::Present {
            self.presence = Presence::Present;
            self.is_unpacked |= asked == Asked::Unpack;
            self.forget_failures();
            return;
        }
        let is_unpacking = asked == Asked::Unpack && matches!(report, CopyReport::Fetching(_));
        if !is_unpacking {
            self.presence = Presence::Missing;
        }
        self.is_unpacked = false;
        let why = match report {
            CopyReport::Fetching(progress) => {
                self.progress = Some(plain_text(&progress));
                return;
            }
            CopyReport::Failed(why) => plain_text(&why),
            _ if asked == Asked::Check => return,
            _ => String::from("the agent has not started to fetch it"),
        };
        self.retry_at = now + doubled(RETRY_FIRST, self.failures, RETRY_MAX);
        self.failures = self.failures.saturating_add(1);
        self.failure = Some(why);
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct RunningCall {
    id: ImageCallId,
    started: Time,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "ImageHost")]
pub(super) struct Host {
    pub agent: Arc<Agent>,
    pub contact: Contact,
    pub copies: BTreeMap<ImageId, Copy>,
    /// `None` until it has responded.
    pub free_bytes: Option<u64>,
    /// When the first of the calls started that have failed in a row.
    pub silent_since: Option<Time>,
    call: Option<RunningCall>,
    /// Whether its list has changed since the last call started.
    is_outdated: bool,
}

/// An assigned host of an image.
#[derive(Clone, Copy)]
pub(super) struct Assigned<'a> {
    pub host: &'a Host,
    pub copy: &'a Copy,
}

impl Assigned<'_> {
    pub fn is_up(&self) -> bool {
        self.host.contact == Contact::Up
    }

    pub fn is_confirmed(&self) -> bool {
        self.is_up() && self.copy.presence == Presence::Present
    }
}

/// Which hosts of an image may fetch it.
#[derive(PartialEq)]
enum Fetchers<'a> {
    All,
    /// No host has an outside image, and its registry should send it only once.
    One(&'a AgentId),
    /// A host that may have it has yet to respond.
    NoneYet,
}

impl Images {
    /// The entry of an agent. A new one is called in this step.
    pub(super) fn host_mut(&mut self, agent: &Arc<Agent>) -> &mut Host {
        self.hosts.entry(agent.id.clone()).or_insert_with(|| {
            self.due.set(agent.id.clone(), Time::ZERO);
            Host {
                agent: Arc::clone(agent),
                contact: Contact::Up,
                copies: BTreeMap::new(),
                free_bytes: None,
                silent_since: None,
                call: None,
                is_outdated: false,
            }
        })
    }

    pub(super) fn contact(&self, agent_id: &AgentId) -> Contact {
        let host = self.hosts.get(agent_id);
        host.map_or(Contact::Up, |host| host.contact)
    }

    pub(super) fn assigned<'a>(
        &'a self,
        record: &'a ImageRecord,
    ) -> impl Iterator<Item = Assigned<'a>> + Clone {
        record.hosts.iter().map(|agent| {
            let host = &self.hosts[&agent.id];
            let copy = &host.copies[&record.id];
            Assigned { host, copy }
        })
    }

    /// Sends an agent its list as soon as no call to it is in progress.
    pub(super) fn update_list(&mut self, agent_id: &AgentId) {
        let Some(host) = self.hosts.get_mut(agent_id) else {
            return;
        };
        host.is_outdated = true;
        if host.call.is_none() {
            self.due.set(agent_id.clone(), Time::ZERO);
        }
    }

    /// Forgets the failures of an image, so that its hosts try again now.
    pub(super) fn retry(&mut self, id: &ImageId) {
        let image = self.images.get_mut(id).expect("it exists");
        image.in_place = super::place::Attempts::default();
        for agent in &image.record.hosts {
            let host = self.hosts.get_mut(&agent.id).expect("it has a copy");
            let copy = host.copies.get_mut(id).expect("it is assigned");
            copy.forget_failures();
        }
        self.touched.insert(id.clone());
    }

    fn fetchers<'a>(&'a self, record: &'a ImageRecord) -> Fetchers<'a> {
        let up = self.assigned(record).filter(Assigned::is_up);
        if record.id.is_pushed() || up.clone().any(|one| one.is_confirmed()) {
            return Fetchers::All;
        }
        if up.clone().any(|one| one.copy.presence == Presence::Unknown) {
            return Fetchers::NoneYet;
        }
        // After a failure, the next host takes its turn.
        let first = up.min_by_key(|one| {
            let is_asked = matches!(one.copy.asked, Some(Asked::Fetch | Asked::Unpack));
            (one.copy.progress.is_none() && !is_asked, one.copy.failures)
        });
        first.map_or(Fetchers::NoneYet, |one| Fetchers::One(&one.host.agent.id))
    }

    /// When a host should fetch or unpack an image, if at all.
    fn fetch_time(
        record: &ImageRecord,
        one: Assigned<'_>,
        fetchers: &Fetchers<'_>,
    ) -> Option<Time> {
        let agent_id = &one.host.agent.id;
        let has_work = match one.copy.presence {
            Presence::Unknown => false,
            _ if one.copy.progress.is_some() => true,
            Presence::Present => record.demanded.contains(agent_id) && !one.copy.is_unpacked,
            Presence::Missing => *fetchers == Fetchers::All || *fetchers == Fetchers::One(agent_id),
        };
        has_work.then_some(one.copy.retry_at)
    }

    /// Calls the hosts of an image earlier if they have something to fetch.
    pub(super) fn schedule_fetches(&mut self, id: &ImageId) {
        let record = &self.images[id].record;
        let fetchers = self.fetchers(record);
        let mut earlier = Vec::new();
        for one in self.assigned(record) {
            let host = one.host;
            // The other hosts have their intervals.
            let is_free = host.call.is_none() && host.silent_since.is_none() && one.is_up();
            if is_free
                && one.copy.progress.is_none()
                && let Some(at) = Images::fetch_time(record, one, &fetchers)
                && self.due.at(&host.agent.id).is_none_or(|due| at < due)
            {
                earlier.push((host.agent.id.clone(), at));
            }
        }
        for (agent_id, at) in earlier {
            self.due.set(agent_id, at);
        }
    }

    fn fetch_of(&self, id: &ImageId, host: &Host, now: Time) -> Option<ImageFetch> {
        let record = &self.images[id].record;
        let copy = &host.copies[id];
        let is_demanded = record.demanded.contains(&host.agent.id);
        if copy.presence == Presence::Present && (copy.is_unpacked || !is_demanded) {
            return None;
        }
        let fetchers = self.fetchers(record);
        if Images::fetch_time(record, Assigned { host, copy }, &fetchers)? > now {
            return None;
        }
        let mut sources = Vec::from_iter(self.assigned(record));
        sources.retain(|one| one.is_up() && one.host.agent.id != host.agent.id);
        sources.sort_by_key(|one| one.copy.presence);
        let sources = sources.iter().map(|one| Arc::clone(&one.host.agent));
        Some(ImageFetch {
            blobs: record.blobs.clone(),
            sources: sources.take(SOURCES_MAX).collect(),
            may_use_origin: !id.is_pushed(),
            // The other hosts wait for the first copy, so it is unpacked while they fetch.
            should_unpack: is_demanded && fetchers == Fetchers::All,
        })
    }

    pub(super) fn expire_calls(&mut self, turn: &mut Turn<'_>) {
        let mut waiting = Vec::new();
        while let Some(agent_id) = self.due.pop_due(turn.now.mono) {
            match self.hosts[&agent_id].call {
                Some(call) => self.on_kept(call.id, &agent_id, KeepResult::NoResponse, turn),
                None => waiting.push(agent_id),
            }
        }
        for agent_id in waiting {
            self.due.set(agent_id, Time::ZERO);
        }
    }

    pub(super) fn start_calls(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        while let Some(agent_id) = self.due.pop_due(now) {
            let id = self.next_call_id();
            let host = &self.hosts[&agent_id];
            let images = Vec::from_iter(host.copies.keys().map(|id| KeptImage {
                id: id.clone(),
                fetch: self.fetch_of(id, host, now),
            }));
            let uploads = Vec::from_iter(self.uploads_on(&agent_id).into_iter().cloned());
            let host = self.hosts.get_mut(&agent_id).expect("it has a timer");
            for (copy, image) in host.copies.values_mut().zip(&images) {
                copy.asked = Some(match &image.fetch {
                    None => Asked::Check,
                    Some(fetch) if fetch.should_unpack => Asked::Unpack,
                    Some(_) => Asked::Fetch,
                });
            }
            host.is_outdated = false;
            host.call = Some(RunningCall { id, started: now });
            self.due.set(agent_id, now + KEEP_TIMEOUT);
            turn.step.emit(Output::Images(ImageCall {
                id,
                agent: Arc::clone(&host.agent),
                work: ImageWork::Keep { images, uploads },
            }));
        }
    }

    fn uploads_on(&self, agent_id: &AgentId) -> BTreeSet<&String> {
        let own = self
            .uploads
            .values()
            .filter(|one| one.agent.id == *agent_id);
        own.map(|upload| &upload.blob.digest).collect()
    }

    pub(super) fn set_contact(&mut self, agent_id: &AgentId, contact: Contact) {
        if let Some(host) = self.hosts.get_mut(agent_id)
            && host.contact != contact
        {
            host.contact = contact;
            self.touched.extend(host.copies.keys().cloned());
            self.touched.extend(self.lacking.iter().cloned());
        }
    }

    /// Handles [`crate::ImageRequest::Kept`].
    pub fn on_kept(
        &mut self,
        id: ImageCallId,
        agent_id: &AgentId,
        result: KeepResult,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now.mono;
        let Some(host) = self.hosts.get_mut(agent_id) else {
            return;
        };
        let Some(call) = host.call.take_if(|call| call.id == id) else {
            return;
        };
        let since = *host.silent_since.get_or_insert(call.started);
        let silence = now.since(since);
        let contact = match result {
            KeepResult::Kept { images, free_bytes } => {
                host.free_bytes = Some(free_bytes);
                host.silent_since = None;
                self.set_contact(agent_id, Contact::Up);
                return self.on_response(agent_id, call, images, turn);
            }
            KeepResult::Unable => Contact::Unable,
            // An agent that is restarting has no id for a moment.
            KeepResult::Replaced if silence >= DOWN_AFTER => Contact::Lost,
            KeepResult::NoResponse if silence >= LOST_AFTER => Contact::Lost,
            KeepResult::NoResponse if silence >= DOWN_AFTER => host.contact.max(Contact::Down),
            KeepResult::NoResponse | KeepResult::Replaced => host.contact,
        };
        host.copies.values_mut().for_each(|copy| copy.asked = None);
        self.set_contact(agent_id, contact);
        let pause = match contact {
            Contact::Up => RETRY_FIRST,
            Contact::Down => DOWN_AFTER,
            Contact::Lost => IDLE_INTERVAL,
            Contact::Unable => UNABLE_INTERVAL,
        };
        self.due.set(agent_id.clone(), now + pause);
        // An image that lacks hosts would choose this agent again if it were forgotten.
        let is_candidate = !self.lacking.is_empty() && turn.pool.agent(agent_id).is_some();
        if silence >= FORGOTTEN_AFTER && !is_candidate {
            self.listed.retain(|agent| agent.id != *agent_id);
            self.forget_if_empty(agent_id);
        }
    }

    fn on_response(
        &mut self,
        agent_id: &AgentId,
        call: RunningCall,
        mut reports: BTreeMap<ImageId, CopyReport>,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now.mono;
        let host = self.hosts.get_mut(agent_id).expect("it was called");
        let mut arrived = Vec::new();
        let mut next = now + IDLE_INTERVAL;
        for (id, copy) in &mut host.copies {
            let was_present = copy.presence == Presence::Present;
            let asked = copy.asked.take();
            if let Some(asked) = asked {
                copy.on_report(
                    asked,
                    reports.remove(id).unwrap_or(CopyReport::Missing),
                    now,
                );
            }
            let is_present = copy.presence == Presence::Present;
            if is_present && !was_present {
                arrived.push(id.clone());
            }
            if copy.progress.is_some() {
                next = call.started + FETCHING_INTERVAL;
            }
            let is_demanded = self.images[id].record.demanded.contains(agent_id);
            let is_complete = is_present && (copy.is_unpacked || !is_demanded);
            if !is_complete || !was_present || asked != Some(Asked::Check) {
                self.touched.insert(id.clone());
            }
        }
        let is_outdated = host.is_outdated;
        self.due
            .set(agent_id.clone(), if is_outdated { now } else { next });
        if !is_outdated {
            self.forget_if_empty(agent_id);
        }
        for id in arrived {
            let record = &self.images[&id].record;
            if self.assigned(record).filter(Assigned::is_confirmed).count() == 1 {
                // The other hosts may have failed only because there was no source.
                self.retry(&id);
            }
            self.remove_uploads_of(&id, turn);
        }
    }

    fn forget_if_empty(&mut self, agent_id: &AgentId) {
        if self.hosts[agent_id].copies.is_empty() && self.uploads_on(agent_id).is_empty() {
            self.hosts.remove(agent_id);
            self.due.cancel(agent_id);
        }
    }
}
