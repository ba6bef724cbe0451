//! Asks the scheduler of apps, and finds the agents that it names.

use super::super::schedulers::exchange;
use super::Asked;
use super::problem::Problem;
use axum::http::{StatusCode, header};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tepui_api::schedulers::images::{ImageAction, ImageChange, ImageHost, ImageResult};
use tepui_api::schedulers::protocol::{Question, STATUS_OUTDATED};
use tepui_api::schedulers::{Api, Call, Reply};
use tokio::time::{Instant, sleep, timeout};

/// How long the scheduler may take for one response.
const TIMEOUT: Duration = Duration::from_secs(9);

/// How long a call is repeated while the scheduler's instances elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Asked<'_> {
    pub(super) async fn query<Q, T>(&self, question: Q) -> Result<ImageResult<T>, Problem>
    where
        Q: Question<Answer = ImageResult<T>>,
        T: DeserializeOwned,
    {
        read(&self.call(Call::question(&question)).await?)
    }

    /// Returns once the change is stored.
    pub(super) async fn change(&self, action: ImageAction) -> Result<ImageResult<()>, Problem> {
        let change = ImageChange {
            repository: self.repository.into(),
            action,
        };
        let result: ImageResult<()> = read(&self.call(Call::image_change(&change)).await?)?;
        if result.is_ok()
            && let Some(done) = change.done()
        {
            self.record(&done);
        }
        Ok(result)
    }

    async fn call(&self, call: Call) -> Result<Reply, Problem> {
        let began = Instant::now();
        loop {
            match self.call_once(&call).await? {
                Ok(reply) => return Ok(reply),
                Err(why) if began.elapsed() >= ELECTION_TIMEOUT => {
                    return Err(Problem::unavailable(format!(
                        "The scheduler of apps, which manages images, is unavailable: {why}. \
                         Check that `tepui service` is running."
                    )));
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// The inner error is a failure that another attempt may not have.
    async fn call_once(&self, call: &Call) -> Result<Result<Reply, String>, Problem> {
        let mirror = &self.master.mirror;
        if !mirror.is_ready(self.master).await {
            return Err(Problem::no_leader());
        }
        let address = mirror.read(|cluster| {
            let all = Api::Marathon.schedulers(cluster);
            Some(all.first()?.address()?.to_owned())
        });
        let Some(address) = address.flatten() else {
            return Ok(Err("it has not registered".into()));
        };
        // Only in an insecure cluster does a scheduler check a password of its own.
        let login = match self.caller.is_open() {
            true => self.head.headers.get(header::AUTHORIZATION),
            false => None,
        };
        let reply = timeout(TIMEOUT, exchange(&address, &self.caller, call, login)).await;
        Ok(match reply {
            Ok(Ok(reply)) if reply.status >= 500 => Err(message(&reply)),
            Ok(reply) => reply,
            Err(_) => Err(format!("{address} does not respond")),
        })
    }

    /// The address under which the agent has registered. The master calls agents with its own
    /// permissions, so it takes no address from a scheduler.
    pub(super) async fn address_of(&self, host: &ImageHost) -> Result<String, Problem> {
        let mirror = &self.master.mirror;
        let find = || {
            let found = mirror.read(|cluster| {
                let agent = cluster.agent(&host.agent_id)?;
                (!agent.state.is_away()).then(|| agent.address.to_string())
            });
            found.flatten()
        };
        if find().is_none() {
            mirror.refresh().await;
        }
        let why = || format!("The agent on {} is not connected.", host.hostname);
        find().ok_or_else(|| Problem::unavailable(why()))
    }
}

fn message(reply: &Reply) -> String {
    let body: serde_json::Value = reply.parse().unwrap_or_default();
    match body["message"].as_str() {
        Some(message) => tepui_http::excerpt(message),
        None => format!("the scheduler returned status {}", reply.status),
    }
}

fn read<T: DeserializeOwned>(reply: &Reply) -> Result<T, Problem> {
    let outdated = || {
        Problem::conflict(
            "The scheduler of apps runs another release of Tepui than the leading master. Finish \
             the upgrade, and try again.",
        )
    };
    match reply.status {
        200 => reply.parse().map_err(|_| outdated()),
        401 => Err(Problem::of_status(StatusCode::UNAUTHORIZED, message(reply))),
        403 => Err(Problem::of_status(StatusCode::FORBIDDEN, message(reply))),
        STATUS_OUTDATED => Err(outdated()),
        _ => Err(Problem::conflict(message(reply))),
    }
}
