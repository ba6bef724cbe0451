//! Makes the scheduler's calls about images. The images themselves go directly from one agent to
//! another.
//!
//! Pull secrets and the credentials of the place for backups never pass through the scheduler's
//! state. They are read from the leading master for each call.

mod client;
mod resolve;

pub use resolve::{first_able, resolve};

use crate::instance::{Instance, Subscription, Update};
use crate::marathon::agent_jobs::place::call_master;
use axum::http::Method;
use client::{AgentRequest, CallError, LoginError};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    CopyReport, IMAGE_PLACE_TIMEOUT, ImageCall, ImageId, ImagePlaceWork, ImageRequest, ImageWork,
    KeepResult, KeptImage, Output, Request, Services,
};
use tepui_process::http::images::{
    self as protocol, Cause, Details, ImageState, Keep, Kept, Login,
};
use tepui_process::http::images::{PlaceOrder, PlaceWork};
use tepui_spawn::SpawnBoxed;
use tepui_workload::Agent;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The maximum number of lists that are sent at a time.
const RUNNING_MAX: usize = 512;
/// The maximum number of queued calls. The scheduler repeats those that are dropped.
const WAITING_MAX: usize = 200_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// With the time for a pull secret, this is about [`tepui_apps::KEEP_TIMEOUT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);
const MASTER_TIMEOUT: Duration = Duration::from_secs(10);
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
/// How many failures are remembered as logged.
const LOGGED_MAX: usize = 10_000;

/// Starts a tokio task that makes the calls until the instance stops. `scheduler` is the
/// framework's name, under which agents keep this scheduler's list.
pub fn start(instance: &Instance<Services>, scheduler: &str) {
    let driver = Arc::new(Driver {
        instance: instance.clone(),
        scheduler: scheduler.into(),
        running: Semaphore::new(RUNNING_MAX),
        logged: Mutex::default(),
    });
    let mut outputs = driver.subscribe();
    tepui_spawn::spawn(async move {
        let mut calls = JoinSet::new();
        loop {
            match outputs.next().await {
                Some(Update::Output(output)) => {
                    while calls.try_join_next().is_some() {}
                    let driver = Arc::clone(&driver);
                    calls.spawn_boxed(async move {
                        if let Output::Images(call) = &*output {
                            driver.make(call).await;
                        }
                    });
                }
                // An agent stops its work on the place when the connection closes.
                Some(Update::Elected | Update::Deposed) => calls.abort_all(),
                None if driver.instance.statuses().has_changed().is_err() => return,
                None => outputs = driver.subscribe(),
            }
        }
    });
}

/// Reads a few agents that are in use from the leading master, and tells the scheduler about them.
/// This is for a leader that has had no offer yet. The list is empty if no master responds.
pub async fn list_agents(instance: &Instance<Services>) -> Vec<Arc<Agent>> {
    let Some(master) = instance.status().master else {
        return Vec::new();
    };
    let listed = timeout(LISTING_TIMEOUT, super::routes::agents_in_use(&master)).await;
    let agents = listed.ok().and_then(Result::ok).unwrap_or_default();
    if !agents.is_empty() {
        let request = ImageRequest::Agents(agents.clone());
        let _ = instance.ask(Request::Images(request)).await;
    }
    agents
}

struct Driver {
    instance: Instance<Services>,
    scheduler: String,
    running: Semaphore,
    /// For each piece of work that has failed, the cause that was logged.
    logged: Mutex<BTreeMap<String, String>>,
}

type Logins<'a> = BTreeMap<&'a str, Result<Login, LoginError>>;

fn key_of(id: &ImageId) -> String {
    match &id.login {
        Some(login) => format!("{} {login}", id.name()),
        None => id.name(),
    }
}

fn login_of<'a>(id: &ImageId, logins: &'a Logins<'_>) -> Option<&'a Result<Login, LoginError>> {
    logins.get(id.login.as_deref()?)
}

fn listed(image: &KeptImage, logins: &Logins<'_>) -> protocol::KeptImage {
    let login = login_of(&image.id, logins);
    let details = image.fetch.as_ref().map(|fetch| Details {
        credentials: login.and_then(|login| login.clone().ok()),
        blobs: Vec::from_iter(fetch.blobs.iter().map(|blob| protocol::Blob {
            digest: blob.digest.clone(),
            bytes: blob.bytes,
        })),
        sources: client::addresses(&fetch.sources),
        // Without the secret, the agent would use its own logins.
        may_use_origin: fetch.may_use_origin && login.is_none_or(Result::is_ok),
        should_unpack: fetch.should_unpack,
    });
    protocol::KeptImage {
        key: key_of(&image.id),
        name: image.id.name(),
        login: image.id.login.clone(),
        details,
    }
}

fn result_of(
    images: &[KeptImage],
    logins: &Logins<'_>,
    sent: Result<Kept, CallError>,
) -> KeepResult {
    let (mut kept, otherwise) = match sent {
        Ok(kept) => (kept, ImageState::Missing),
        Err(CallError::NoResponse(_)) => return KeepResult::NoResponse,
        Err(CallError::Failed(failure)) => match failure.cause {
            Cause::NotMine => return KeepResult::Unable,
            Cause::OtherAgent => return KeepResult::Replaced,
            Cause::Outdated => return KeepResult::NoResponse,
            // An agent that cannot even store its list must fail a release, and not be skipped.
            _ => (Kept::default(), ImageState::Failed(failure)),
        },
    };
    let mut reports = BTreeMap::new();
    for KeptImage { id, .. } in images {
        let state = kept.images.remove(&key_of(id));
        let report = match state.unwrap_or_else(|| otherwise.clone()) {
            ImageState::Present => CopyReport::Present,
            ImageState::Fetching(progress) => CopyReport::Fetching(progress),
            ImageState::Missing => CopyReport::Missing,
            ImageState::Failed(failure) => CopyReport::Failed(match login_of(id, logins) {
                Some(Err(error)) => format!("{failure}. Its registry was not tried: {error}"),
                _ => failure.message,
            }),
        };
        reports.insert(id.clone(), report);
    }
    KeepResult::Kept {
        images: reports,
        free_bytes: kept.free_bytes,
    }
}

impl Driver {
    fn subscribe(&self) -> Subscription<Output> {
        let is_call = |output: &Output| matches!(output, Output::Images(_));
        self.instance.subscribe(WAITING_MAX, None, is_call)
    }

    /// Logs a failure of `work`, unless the previous attempt has failed in the same way.
    fn log(&self, work: String, failure: Option<&str>) {
        let mut logged = self.logged.lock();
        let Some(why) = failure else {
            logged.remove(&work);
            return;
        };
        if logged.get(&work).is_none_or(|earlier| earlier != why) {
            tracing::warn!("cannot {work}: {why:?}");
            if logged.len() >= LOGGED_MAX {
                logged.clear();
            }
            logged.insert(work, why.into());
        }
    }

    async fn make(&self, call: &ImageCall) {
        let id = call.id;
        let result = match &call.work {
            ImageWork::Keep { images, uploads } => {
                // The scheduler repeats a call that has timed out, so none may wait for longer.
                let turn = timeout(tepui_apps::KEEP_TIMEOUT, self.running.acquire()).await;
                let Ok(_turn) = turn else { return };
                ImageRequest::Kept {
                    id,
                    agent_id: call.agent.id.clone(),
                    result: self.keep(call, images, uploads).await,
                }
            }
            ImageWork::Place(work) => {
                let result = self.work_on_place(&call.agent, work).await;
                let what = String::from("keep images in the place for backups");
                self.log(what, result.as_ref().err().map(String::as_str));
                ImageRequest::PlaceDone { id, result }
            }
        };
        // The scheduler would wait for hours for a lost result about the place.
        let is_rare = matches!(result, ImageRequest::PlaceDone { .. });
        let request = Request::Images(result);
        while self.instance.ask(request.clone()).await.is_err() && is_rare && self.instance.leads()
        {
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn keep(&self, call: &ImageCall, images: &[KeptImage], uploads: &[String]) -> KeepResult {
        let master = self.instance.status().master;
        let mut names = BTreeSet::new();
        for image in images.iter().filter(|image| image.fetch.is_some()) {
            names.extend(image.id.login.as_deref());
        }
        let mut reads = Vec::new();
        for name in names {
            let master = master.as_deref();
            reads.push(async move { (name, client::login(master, name).await) });
        }
        let logins = Logins::from_iter(futures_util::future::join_all(reads).await);
        let list = Keep {
            scheduler: self.scheduler.clone(),
            agent_id: call.agent.id.to_string(),
            term: call.id.term,
            serial: call.id.serial,
            images: images.iter().map(|image| listed(image, &logins)).collect(),
            uploads: uploads.to_vec(),
        };
        let request = AgentRequest {
            agent: &call.agent,
            method: Method::PUT,
            path: protocol::KEPT,
            connect_timeout: CONNECT_TIMEOUT,
            timeout: RESPONSE_TIMEOUT,
        };
        let sent = request.send(&list).await;
        let host = &call.agent.hostname;
        let failure = sent.as_ref().err().map(ToString::to_string);
        self.log(format!("keep images on {host}"), failure.as_deref());
        let result = result_of(images, &logins, sent);
        if let (
            KeepResult::Kept {
                images: reports, ..
            },
            None,
        ) = (&result, failure)
        {
            for image in images.iter().filter(|image| image.fetch.is_some()) {
                let work = || format!("copy {} to {host}", image.id.name());
                match &reports[&image.id] {
                    CopyReport::Failed(why) => self.log(work(), Some(why)),
                    CopyReport::Present => self.log(work(), None),
                    CopyReport::Fetching(_) | CopyReport::Missing => {}
                }
            }
        }
        result
    }

    async fn work_on_place(&self, agent: &Agent, work: &ImagePlaceWork) -> Result<(), String> {
        use tepui_restic::api::{ACCESS, IMAGES_REPOSITORY};
        let master = self.instance.status().master;
        let access = call_master(
            master.as_deref(),
            ACCESS,
            &IMAGES_REPOSITORY,
            MASTER_TIMEOUT,
        );
        let order = PlaceOrder {
            access: access.await.map_err(|error| error.why)?,
            work: match work.clone() {
                ImagePlaceWork::Save(digest, blobs) => PlaceWork::Save {
                    digest,
                    blobs: blobs.into_iter().map(|blob| blob.digest).collect(),
                },
                ImagePlaceWork::Restore(digest) => PlaceWork::Restore { digest },
                ImagePlaceWork::Retain(digests) => PlaceWork::Retain { digests },
            },
        };
        let request = AgentRequest {
            agent,
            method: Method::POST,
            path: protocol::PLACE,
            connect_timeout: CONNECT_TIMEOUT,
            timeout: IMAGE_PLACE_TIMEOUT,
        };
        let sent = request.send::<serde::de::IgnoredAny>(&order).await;
        sent.map(drop).map_err(|error| error.to_string())
    }
}

#[test]
fn without_its_pull_secret_an_image_comes_only_from_other_agents() {
    let image = KeptImage {
        id: ImageId {
            repository: "r.example/web".into(),
            digest: "sha256:0".into(),
            login: Some("shop/pull".into()),
        },
        fetch: Some(tepui_apps::ImageFetch {
            blobs: Vec::new(),
            sources: Vec::new(),
            may_use_origin: true,
            should_unpack: false,
        }),
    };
    let logins = Logins::from([("shop/pull", Err(LoginError::Unusable("No secret.".into())))]);
    assert!(!listed(&image, &logins).details.unwrap().may_use_origin);
    let full = CallError::Failed(protocol::Failure {
        cause: Cause::DiskFull,
        message: "the disk is full".into(),
    });
    let result = result_of(std::slice::from_ref(&image), &logins, Err(full));
    let KeepResult::Kept { images, .. } = result else {
        panic!("{result:?}");
    };
    let why = "the disk is full. Its registry was not tried: No secret.";
    assert_eq!(images[&image.id], CopyReport::Failed(why.into()));
}
