//! Drives the shipped ACME client against a CA that never fails. The greedy team's domains point to
//! a server that never answers.

use crate::site::Context;
use crate::site::driver::watched;
use crate::site::hosts::ca::{Session, World};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_acme::{
    AddressProblem, Call, CallId, Client, Enrollment, Error, Input, Job, Output, Reply,
};
use tepui_apps::{ACME_SECRET_PREFIX, Answer, Request, Services};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_workload::SecretVersions;

/// How long a self-check waits for a server.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Certificates {
    rng: Rng,
    world: World,
    /// The client of the leader with this term.
    client: Option<(u64, Client)>,
    sessions: BTreeMap<Job, Session>,
    /// The calls that are not executed yet, each with the time at which that is due.
    calls: BTreeMap<Job, (Duration, CallId, Call)>,
    /// The calls that the scheduler has, by the ids of their requests.
    sent: BTreeMap<u64, CallId>,
    is_enrolling: bool,
    /// The secrets that this leader was told.
    listed: Option<BTreeMap<String, u64>>,
}

fn is_silent(call: &Call) -> bool {
    matches!(call, Call::Fetch { domain, .. } if domain.ends_with(".greedy.test"))
}

impl Certificates {
    pub fn new(rng: Rng) -> Certificates {
        Certificates {
            world: World::calm(rng.fork("world")),
            rng,
            client: None,
            sessions: BTreeMap::new(),
            calls: BTreeMap::new(),
            sent: BTreeMap::new(),
            is_enrolling: false,
            listed: None,
        }
    }

    pub fn has(&self, domain: &str) -> bool {
        self.world.secrets.contains_key(domain)
    }

    pub fn drive(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let Some((term, now)) = cx
            .term()
            .zip(cx.leader_now())
            .filter(|_| cx.is_subscribed())
        else {
            return;
        };
        if self.client.as_ref().is_none_or(|(own, _)| *own != term) {
            self.client = Some((
                term,
                Client::new(Rng::from_seed(self.rng.next_u64(), "client")),
            ));
            self.sessions.clear();
            self.calls.clear();
            self.sent.clear();
            self.is_enrolling = false;
            self.listed = None;
            self.handle(cx, Input::Leading(true));
        }
        self.list_secrets(cx, term);
        if leader.acme().is_none() && !std::mem::replace(&mut self.is_enrolling, true) {
            let enrollment = Enrollment {
                directory: Some("https://ca.invalid".into()),
                agrees_to_terms: true,
                ..Enrollment::default()
            };
            self.handle(cx, Input::Enable(enrollment));
        }
        self.handle(cx, Input::Timeout);
        while let Some((job, _)) = self.calls.iter().find(|(_, (at, ..))| *at <= cx.now()) {
            let job = job.clone();
            let (_, id, call) = self.calls.remove(&job).expect("it was just found");
            let result = match call {
                Call::Read(query) => Ok(query.answer(leader, now)),
                Call::Change(change) => match change.into_request(leader, now) {
                    Ok(request) => {
                        self.sent
                            .insert(cx.request_in(term, watched::Call::of(request)), id);
                        continue;
                    }
                    Err(error) => Err(error.into()),
                },
                _ if is_silent(&call) => Ok(Reply::Fetched(vec![Err(AddressProblem::Silent)])),
                _ => {
                    if matches!(call, Call::Fetch { .. }) {
                        self.world.reload(leader);
                    }
                    let session = self.sessions.entry(job).or_default();
                    self.world
                        .execute(cx, session, &call)
                        .expect("a calm CA answers")
                }
            };
            self.handle(cx, Input::Result(id, result));
        }
    }

    pub fn on_answer(&mut self, cx: &Context<'_>, id: u64, answer: &Result<Answer, Failure>) {
        let Some(call) = self.sent.remove(&id) else {
            return;
        };
        let result = match answer {
            Ok(Ok(_)) => Ok(Reply::Done),
            Ok(Err(error)) => Err(Error::Rejected(error.clone())),
            Err(failure) => Err(Error::Unavailable(failure.clone())),
        };
        self.handle(cx, Input::Result(call, result));
    }

    fn list_secrets(&mut self, cx: &mut Context<'_>, term: u64) {
        let secrets = self.world.secrets.iter();
        let versions = secrets
            .map(|(domain, issued)| (format!("{ACME_SECRET_PREFIX}{domain}"), issued.serial));
        let versions = BTreeMap::from_iter(versions);
        if self.listed.as_ref() != Some(&versions) {
            let request = Request::Secrets(SecretVersions::new(versions.clone()));
            cx.request_in(term, watched::Call::of(request));
            self.listed = Some(versions);
        }
    }

    fn handle(&mut self, cx: &Context<'_>, input: Input) {
        let Some(((_, client), now)) = self.client.as_mut().zip(cx.leader_now()) else {
            return;
        };
        let mut is_enabled = false;
        for output in client.handle(now, input) {
            match output {
                Output::Call(job, id, call) => {
                    let takes = if is_silent(&call) {
                        FETCH_TIMEOUT
                    } else {
                        Duration::ZERO
                    };
                    self.calls.insert(job, (cx.now() + takes, id, call));
                }
                Output::End(job) => {
                    self.calls.remove(&job);
                    self.sessions.remove(&job);
                }
                Output::Enabled(result) => {
                    self.is_enrolling = false;
                    is_enabled = result.is_ok();
                }
                Output::Log(..) => {}
            }
        }
        if is_enabled {
            self.handle(cx, Input::RoutesChanged);
        }
    }
}
