//! The leading master's part in backups outside the cluster: it keeps the credentials and the
//! recovery key, and saves the cluster's state. The app scheduler decides when.
//!
//! The recovery key never leaves the masters. The scheduler gets the password of one repository at
//! a time, for the agent that works on it.

use crate::http::master::MasterHttp;
use crate::http::masters::saved_registry;
use crate::secrets::read;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::routing::post;
use std::path::PathBuf;
use tepui_api::time::Moment;
use tepui_core::access::Change;
use tepui_http::server::Routes;
use tepui_process::access::{Caller, Need};
use tepui_process::http::ending;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, json, text};
use tepui_restic::api::{self, Open, Save};
use tepui_restic::state::{self, Contents, SECRET, Saved, Stored};
use tepui_restic::{Access, Cause, Error, Place, RecoveryKey, Restic, StopFlag};
use tepui_security::seal::secret_context;
use tokio::sync::{Semaphore, oneshot};

/// One restic runs at a time, because all use the same directory.
static RUNNING: Semaphore = Semaphore::const_new(1);

pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route(api::OPEN, post(open))
        .route(api::CLOSE, post(close))
        .route(api::ACCESS, post(access))
        .route(api::SAVE, post(save))
        .route(api::REVOKED, post(revoked))
        .with_state(master)
}

/// A master's host has the key that unseals all secrets anyway.
pub fn need(path: &str) -> Option<Need> {
    [api::OPEN, api::CLOSE, api::ACCESS, api::SAVE, api::REVOKED]
        .contains(&path)
        .then_some(Need::Master)
}

fn refused(why: impl std::fmt::Display) -> Response {
    text(StatusCode::UNPROCESSABLE_ENTITY, why.to_string())
}

fn stored(master: &MasterHttp) -> Result<Option<Stored>, Response> {
    let access = master.security.access();
    let Some(secret) = access.secrets.get(SECRET) else {
        return Ok(None);
    };
    let value = master
        .security
        .unseal(&secret_context(SECRET), &secret.value);
    // The decoder's error could quote a key.
    let parsed = serde_json::from_slice(&value.map_err(IntoAnswer::into_answer)?);
    parsed.map_err(|_| refused(format!("the secret {SECRET} is not Tepui's own")))
}

/// The place with the recovery key, and this cluster's claim.
fn enabled(master: &MasterHttp) -> Result<(Place, RecoveryKey, u64), Response> {
    let complete = stored(master)?.and_then(|stored| {
        let key = RecoveryKey::read(stored.recovery_key.as_bytes())?;
        Some((stored.place?, key, stored.claim))
    });
    complete.ok_or_else(|| {
        refused("the masters have no credentials for the place. Run `tepui backups enable`")
    })
}

async fn store(master: &MasterHttp, stored: &Stored) -> Answered {
    let value = serde_json::to_vec(stored).expect("plain data");
    let sealed = master.security.seal(&secret_context(SECRET), &value).await;
    let change = Change::SetSecret {
        name: SECRET.into(),
        value: sealed.map_err(IntoAnswer::into_answer)?,
        at: master.clock.now().wall,
    };
    let changed = master.security.change(vec![change]).await;
    changed.map_err(IntoAnswer::into_answer)?;
    Ok(json(&(), None))
}

type Work<T> = Box<dyn FnOnce(&Restic<'_>) -> Result<T, Error> + Send>;

/// Runs `work` on a thread of its own, and stops restic if this future is dropped.
async fn with_restic<T: Send + 'static>(
    master: &MasterHttp,
    access: Access,
    work: Work<T>,
) -> Result<Result<T, Error>, Response> {
    if tepui_http::secure::is_trial() {
        return Err(refused("a trial cluster only reads backups"));
    }
    let permit = RUNNING.acquire().await.map_err(|_| ending())?;
    let work_dir = master.about.flags.get("work_dir").ok_or_else(ending)?;
    let scratch = PathBuf::from(work_dir).join("restic");
    let (stop, _connected) = StopFlag::guarded();
    let (done, result) = oneshot::channel();
    let started = std::thread::Builder::new().spawn(move || {
        let _permit = permit;
        let _ = done.send(work(&Restic {
            check: &|| stop.check(),
            ..Restic::new(&access, &scratch)
        }));
    });
    started.map_err(|_| ending())?;
    result.await.map_err(|_| ending())
}

fn list_or_create(restic: &Restic<'_>) -> Result<Vec<Saved>, Error> {
    restic.check_mounted(".")?;
    // `init` comes first, because only it reports a missing bucket or wrong credentials at once.
    let Err(failure) = restic.init() else {
        return Ok(Vec::new());
    };
    if failure.cause != Cause::Other {
        return Err(failure);
    }
    match restic.snapshots_with_lock() {
        Err(error) if error.cause == Cause::NoRepository => Err(failure),
        listed => Ok(state::saved(&listed?)),
    }
}

fn when(state: &Saved, master: &MasterHttp) -> String {
    let now = Moment::from(master.clock.now().wall);
    format!("{} UTC", Moment(state.taken_at.unsigned_abs()).near(now))
}

async fn open(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let order: Open = read(&master, &head, body).await?;
    let place = Place::new(&order.place.url, order.place.credentials).map_err(refused)?;
    let earlier = stored(&master)?;
    let text_of_key =
        (order.recovery_key.as_ref()).or(earlier.as_ref().map(|one| &one.recovery_key));
    let key = text_of_key.and_then(|text| RecoveryKey::read(text.as_bytes()));
    let key =
        key.ok_or_else(|| refused("the cluster has no recovery key. Add --recovery-key-file"))?;
    let access = state::access(place.clone(), &key);
    let states = with_restic(&master, access, Box::new(list_or_create)).await?;
    let states = states.map_err(refused)?;
    let own = earlier.map(|one| one.claim);
    let claim = match states.last() {
        Some(last) if Some(last.claim) == own => last.claim,
        Some(last) if own.is_none_or(|own| own < last.claim) && !order.takes_over => {
            return Err(refused(format!(
                "another cluster has saved its state there, last at {}. To restore that cluster, \
                 run `tepui init --restore` on an empty host. To use the place for this one \
                 instead, switch the other off, and add --take-over",
                when(last, &master)
            )));
        }
        _ => state::next_claim(&states, master.clock.now().wall.0),
    };
    caller.record(&format!("Set the place for backups to {}.", place.url));
    let new = Stored {
        place: Some(place),
        recovery_key: key.reveal(),
        claim,
    };
    store(&master, &new).await
}

async fn close(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    read::<()>(&master, &head, body).await?;
    let Some(earlier) = stored(&master)? else {
        return Ok(json(&(), None));
    };
    caller.record("Deleted the credentials of the place for backups.");
    let place = None;
    store(&master, &Stored { place, ..earlier }).await
}

async fn access(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let repository: String = read(&master, &head, body).await?;
    let (place, key, _) = enabled(&master)?;
    let password = key.password_of(&repository);
    caller.audit_only_refusals();
    let access = Access {
        password: password.ok_or_else(|| refused("no volume has such a repository"))?,
        place,
        repository,
    };
    Ok(json(&access, None))
}

async fn revoked(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    read::<()>(&master, &head, body).await?;
    enabled(&master)?;
    caller.audit_only_refusals();
    let revocation = master.security.unsaved_revocation();
    let waited = tokio::time::timeout(api::REVOKED_WAIT, revocation).await;
    Ok(json(&waited.is_ok(), None))
}

/// What a save writes and deletes.
struct Saving {
    claim: u64,
    taken_at: i64,
    contents: Contents,
    passwords: Vec<(String, String)>,
    expired: Vec<String>,
}

impl Saving {
    /// Returns all states, the newest last. If that is another cluster's, nothing was written.
    fn run(&self, restic: &Restic<'_>) -> Result<Vec<Saved>, Error> {
        let mut states = state::saved(&restic.snapshots()?);
        if states.last().is_some_and(|last| last.claim > self.claim) {
            return Ok(states);
        }
        let mut new = Saved {
            id: String::new(),
            claim: self.claim,
            serial: states
                .last()
                .map_or(0, |last| last.serial)
                .saturating_add(1),
            taken_at: self.taken_at,
        };
        state::save(restic, &mut new, &self.contents, &self.passwords)?;
        states.retain(|state| !self.expired.contains(&state.id));
        states.push(new);
        if !self.expired.is_empty() {
            let ids = Vec::from_iter(self.expired.iter().map(String::as_str));
            // The state is saved all the same, and a later save deletes what remains.
            if let Err(error) = restic.forget(&ids).and_then(|()| restic.prune()) {
                tracing::warn!("cannot delete earlier backups of the state: {error}");
            }
        }
        Ok(states)
    }
}

async fn save(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answered {
    let order: Save = read(&master, &head, body).await?;
    let (place, key, claim) = enabled(&master)?;
    caller.audit_only_refusals();
    let (registry, access) = saved_registry(&master, api::SAVE).await?;
    let keys = master.security.reveal_keys(&access);
    master.security.note_saved(access);
    let with_password = |name: String| Some((name.clone(), key.password_of(&name)?));
    let settings = master.about.flags.get("cluster_settings");
    let saving = Saving {
        claim,
        taken_at: master.clock.now().wall.0,
        contents: Contents {
            registry,
            keys: keys.map_err(IntoAnswer::into_answer)?,
            settings: settings.map_or("{}", String::as_str).into(),
        },
        passwords: order
            .repositories
            .into_iter()
            .filter_map(with_password)
            .collect(),
        expired: order.expired,
    };
    let work = Box::new(move |restic: &Restic<'_>| saving.run(restic));
    let states = match with_restic(&master, state::access(place, &key), work).await? {
        Err(error) if error.cause == Cause::Damaged => {
            return Err(refused(format!(
                "{error}. Rename the directory `cluster` in the place, and run `tepui backups \
                 enable` again"
            )));
        }
        result => result.map_err(refused)?,
    };
    match states.last().filter(|last| last.claim > claim) {
        None => Ok(json(&states, None)),
        Some(last) => Err(text(
            StatusCode::LOCKED,
            format!(
                "another cluster has taken the place over, and has saved its state there at {}. \
                 This one makes no backups. Give it its own place with `tepui backups enable`, or \
                 switch the other off, and add --take-over",
                when(last, &master)
            ),
        )),
    }
}
