//! The jobs of releases: reads them for the app scheduler, and adopts them in the job scheduler.

use super::changes::{effort, now, parse, read_job};
use super::error::{Refusal, aside};
use super::intents::Wish;
use super::rights::forbidden;
use super::{Api, Defaults, read};
use crate::cli::CRON;
use crate::hints::Hints;
use crate::instance::{Unavailable, Update};
use crate::rights::may_launch;
use axum::http::StatusCode;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{ImageUse, InvalidJobs, ReleasedJobs};
use tepui_core::access::Object;
use tepui_core::message::handover::JobHandover;
use tepui_jobs::{Error, Intent, Job, Jobs, Output, Post, Request, Requester};
use tepui_process::access::{Caller, Identity};
use tepui_workload::DefaultUser;

/// The pause before a request is repeated that the scheduler could not handle.
const RETRY: Duration = Duration::from_secs(1);

/// Reads the jobs of an order for the job scheduler named `framework`, by default `chronos`. Checks
/// all that does not depend on that scheduler's state, which checks again when it adopts them.
/// `user` is the app scheduler's default user. Patterns in constraints make this slow, so do not
/// call it in a scheduler's loop.
pub(crate) fn released_jobs(
    definitions: &[Value],
    framework: &str,
    is_complete: bool,
    caller: &Caller,
    user: &DefaultUser,
) -> Result<ReleasedJobs, Refusal> {
    let invalid = |why: InvalidJobs| Refusal::from(why.to_string());
    let framework = if framework.is_empty() {
        CRON.api
    } else {
        framework
    };
    let scheduler = format!("{}/{framework}", CRON.command);
    let mut jobs = ReleasedJobs::new(scheduler, is_complete).map_err(invalid)?;
    for definition in definitions {
        let job = read::post(definition, &Defaults::default(), now())?.job;
        job.validate()?;
        permit(&job, caller, user)?;
        let text = serde_json::to_vec(definition).expect("JSON can be written");
        let added = jobs.add(job.name.as_str(), &text, image_of(&job));
        added.map_err(invalid)?;
    }
    Ok(jobs)
}

/// Checks the caller's permissions for stored jobs as [`released_jobs`] does, for a rollback.
pub(crate) fn permit_released_jobs(
    jobs: &ReleasedJobs,
    caller: &Caller,
    user: &DefaultUser,
) -> Result<(), Refusal> {
    if caller.rights().is_admin() {
        return Ok(());
    }
    for definition in jobs.definitions() {
        let job = read::post(&parse(definition)?, &Defaults::default(), now())?.job;
        permit(&job, caller, user)?;
    }
    Ok(())
}

fn image_of(job: &Job) -> Option<ImageUse> {
    let alias = job.secrets.pull_config.as_deref();
    let login = alias.and_then(|alias| job.secrets.name_of(alias));
    Some(ImageUse {
        name: job.container.as_ref()?.image.clone()?,
        login: login.map(String::from),
    })
}

fn permit(job: &Job, caller: &Caller, user: &DefaultUser) -> Result<(), Refusal> {
    let requester = Requester {
        name: caller.identity().name.clone(),
        rights: Arc::clone(&caller.identity().rights),
    };
    let allowed = requester.may_define(job);
    allowed.map_err(|denied| forbidden(caller, denied))?;
    // Only the job scheduler has its own default user, so that user's check is left to it.
    let unknown = DefaultUser::Named("nobody".into());
    let user = if job.user.is_none() { &unknown } else { user };
    let object = Object::job(job.name.as_str());
    let allowed = may_launch(caller, &object, &job.outline(), user);
    allowed.map_err(|message| Refusal(StatusCode::FORBIDDEN, message))
}

/// Starts the tokio task that adopts each handover while this instance leads.
pub(super) fn start(api: Api) {
    let subscribe = |api: &Api| {
        let wanted = |output: &Output| matches!(output, Output::Handovers);
        api.instance
            .subscribe(JobHandover::PENDING_MAX, None, wanted)
    };
    let mut updates = subscribe(&api);
    tepui_spawn::spawn(async move {
        while api.instance.statuses().has_changed().is_ok() {
            match updates.next().await {
                Some(Update::Output(_)) => {}
                Some(Update::Elected | Update::Deposed) => continue,
                None => updates = subscribe(&api),
            }
            while api.instance.leads() && adopt_all(&api).await.is_err() {
                tokio::time::sleep(RETRY).await;
            }
        }
    });
}

async fn adopt_all(api: &Api) -> Result<(), Unavailable> {
    let next = |jobs: &Jobs, _| jobs.next_handover().cloned();
    while let Some(handover) = api.instance.read(next).await? {
        let JobHandover { id, number, .. } = *handover;
        let project = &handover.project;
        let caller = Caller::of(Identity {
            name: handover.author.clone(),
            rights: Arc::new(handover.rights.clone()),
            ..Identity::anonymous()
        });
        let author = Api {
            caller,
            ..api.clone()
        };
        match adopt(author, Arc::clone(&handover)).await? {
            Ok(()) => tracing::info!("adopted the jobs of release {number} of {project}"),
            Err(Refusal(_, refusal)) => {
                tracing::warn!("refused the jobs of release {number} of {project}: {refusal}");
                let request = Request::RefuseHandover { id, refusal };
                drop(api.instance.ask(request).await?);
            }
        }
    }
    Ok(())
}

/// The inner error is final. After the outer one, the handover may still wait.
async fn adopt(api: Api, handover: Arc<JobHandover>) -> Result<Result<(), Refusal>, Unavailable> {
    let id = handover.id;
    let posts = match read_posts(api.clone(), handover).await {
        Ok(posts) => posts,
        Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, _)) => return Err(Unavailable::NotLeading),
        Err(refusal) => return Ok(Err(refusal)),
    };
    let wish = Wish::from(Intent::Post(posts.clone()));
    if let Err(refusal) = api.check_segments(&wish) {
        return Ok(Err(refusal));
    }
    let author = api.clone();
    let answer = api.instance.ask_prepared(move |jobs: &Jobs, _| {
        author.authorize(jobs, &wish).map_err(Err)?;
        Ok(Request::Adopt { id, posts })
    });
    match answer.await {
        Ok(Ok(_)) => Ok(Ok(())),
        Ok(Err(Error::Forbidden(denied))) => Ok(Err(forbidden(&api.caller, denied))),
        Ok(Err(error)) => Ok(Err(error.into())),
        Err(full @ Unavailable::Full { .. }) => Ok(Err(full.into())),
        Err(other) => Err(other),
    }
}

async fn read_posts(api: Api, handover: Arc<JobHandover>) -> Result<Vec<Post>, Refusal> {
    let efforts = handover.jobs.iter().map(|job| effort(&job.definition.0));
    let bytes = efforts.fold(0, usize::saturating_add);
    aside(bytes, move || {
        let mut posts = Vec::new();
        for job in &handover.jobs {
            let definition = parse(&job.definition.0)?;
            posts.push(read_job(&api, &definition, now(), &Hints::default())?);
        }
        Ok(posts)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tepui_core::access::{Rights, Verb};

    fn team(jobs: &str) -> Caller {
        let rights = Arc::new(Rights {
            may: vec![Verb::Run],
            apps: vec!["/shop/%".into()],
            jobs: vec![jobs.into()],
            ..Rights::default()
        });
        Caller::of(Identity {
            rights,
            ..Identity::anonymous()
        })
    }

    #[test]
    fn a_release_takes_only_jobs_that_its_author_could_post() {
        let user = DefaultUser::Framework;
        let read = |key: &str, value: Value| {
            let mut job = json!({
                "name": "shop-report", "schedule": "0 3 * * *", "networkGroup": "/shop",
                "container": { "type": "MESOS", "image": "tepui.internal/shop/web:v1" },
            });
            job[key] = value;
            released_jobs(&[job], "chronos", true, &team("shop-%"), &user)
        };
        let jobs = read("retries", json!(1)).unwrap();
        assert_eq!(jobs.image_uses().len(), 1);
        assert!(permit_released_jobs(&jobs, &team("shop-%"), &user).is_ok());
        assert!(permit_released_jobs(&jobs, &team("bank-%"), &user).is_err());
        for (key, value, status) in [
            ("schedule", json!("often"), 400),
            ("name", json!("bank-report"), 403),
            ("runAsUser", json!("root"), 403),
            ("networkGroup", json!("/bank"), 403),
            (
                "container",
                json!({ "type": "MESOS", "image": "tepui.internal/bank/web:v1" }),
                403,
            ),
        ] {
            assert_eq!(read(key, value).unwrap_err().0, status, "{key}");
        }
    }
}
