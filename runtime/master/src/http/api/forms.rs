//! Gives each form of the web UI one effect, although a double click or a reload sends it again.

use super::{UiRequest, ending, lead, now, sent, without_leader};
use crate::http::master::MasterHttp;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use tepui_api::routes::Method;
use tepui_api::time::Moment;
use tepui_api::{Answer, FormKey, Given};

/// How many submitted forms the leader remembers.
const FORMS_MAX: usize = 4096;

/// How long a repeated form gets the first response. After a double click, a browser shows only the
/// second one. The time is short, because the page may contain a new token.
const REPLAY_TIME: Duration = Duration::from_secs(5);

/// The forms that this master has received as the leader.
#[derive(Debug, Default)]
pub struct Forms(Mutex<Received>);

#[derive(Debug, Default)]
struct Received {
    /// The oldest is first.
    forms: VecDeque<Form>,
    /// When the newest form that was dropped from `forms` had arrived.
    forgotten_until: Option<Moment>,
}

#[derive(Debug)]
struct Form {
    /// Covers the caller and all fields, so a form with other values is another form.
    digest: u64,
    arrived_at: Moment,
    state: SharedState,
}

/// Locked while a request with the form is handled.
type SharedState = Arc<tokio::sync::Mutex<State>>;

#[derive(Debug)]
enum State {
    Unapplied,
    JustApplied(Page),
    /// The form was applied, or the leader cannot rule that out.
    Spent,
}

#[derive(Clone, Debug)]
struct Page {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Page {
    fn response(self) -> Response {
        (self.status, self.headers, Body::from(self.body)).into_response()
    }
}

impl Received {
    /// Returns the state of a form, and adds the form if it is unknown. `may_be_spent` tells from
    /// [`Self::forgotten_until`] whether an unknown form may have been applied.
    fn state(
        &mut self,
        digest: u64,
        now: Moment,
        may_be_spent: impl Fn(Option<Moment>) -> bool,
    ) -> SharedState {
        if let Some(form) = self.forms.iter().find(|form| form.digest == digest) {
            return Arc::clone(&form.state);
        }
        if may_be_spent(self.forgotten_until) {
            return Arc::new(State::Spent.into());
        }
        if self.forms.len() == FORMS_MAX {
            self.forgotten_until = self.forms.pop_front().map(|form| form.arrived_at);
        }
        let state: SharedState = Arc::new(State::Unapplied.into());
        self.forms.push_back(Form {
            digest,
            arrived_at: now,
            state: Arc::clone(&state),
        });
        state
    }
}

/// Whether an earlier leader, or a record that was dropped, may have had the form with this key.
fn is_too_old(key: FormKey, elected_at: Moment, forgotten_until: Option<Moment>) -> bool {
    key.elected_at != elected_at || forgotten_until.is_some_and(|end| key.rendered_at <= end)
}

fn key_of(asked: &UiRequest) -> Option<FormKey> {
    if asked.method != Method::Post || !asked.head.uri.path().starts_with("/ui/") {
        return None;
    }
    FormKey::in_form(std::str::from_utf8(&asked.body).ok()?)
}

/// Handles a request as the leader, unless it repeats a form that was applied.
pub(super) async fn lead_once_per_form(master: &MasterHttp, asked: &UiRequest) -> Response {
    let Some(key) = key_of(asked) else {
        return lead(master, asked).await;
    };
    master.mirror.is_ready(master).await;
    let Some(elected_at) = master.mirror.read(|cluster| cluster.about.elected_at) else {
        return without_leader(master, asked).await;
    };
    let mut hasher = DefaultHasher::new();
    (&asked.actor.name, &asked.head.uri, &asked.body).hash(&mut hasher);
    // The schedulers store the keys of their changes, so those outlast a leader.
    let is_stored = asked.head.uri.path() == "/ui/change";
    let may_be_spent = |forgotten| !is_stored && is_too_old(key, elected_at, forgotten);
    let state = (master.mirror.forms().0.lock()).state(hasher.finish(), now(), may_be_spent);
    let master = master.clone();
    let asked = asked.clone();
    // A second click closes the connection of the first, which must not interrupt its change.
    let answering = tepui_spawn::spawn(async move { answer(&master, &asked, &state).await });
    answering.await.unwrap_or_else(|_| ending())
}

async fn answer(master: &MasterHttp, asked: &UiRequest, shared: &SharedState) -> Response {
    let mut state = shared.lock().await;
    match &*state {
        State::Unapplied => {}
        State::JustApplied(page) => return page.clone().response(),
        State::Spent => {
            let given = Some(&Given::SpentForm);
            return match master.mirror.read(|all| asked.answer(all, given, None)) {
                Some(Answer::Done(response)) => sent(response),
                _ => ending(),
            };
        }
    }
    let response = lead(master, asked).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_page = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    let status = response.status();
    // The user may send a refused form again.
    if status != StatusCode::SEE_OTHER && !(status == StatusCode::OK && is_page) {
        return response;
    }
    let (head, body) = response.into_parts();
    let page = Page {
        status,
        headers: head.headers,
        // The page is already in memory.
        body: to_bytes(body, usize::MAX).await.unwrap_or_default(),
    };
    *state = State::JustApplied(page.clone());
    let shared = Arc::clone(shared);
    drop(tepui_spawn::spawn(async move {
        tokio::time::sleep(REPLAY_TIME).await;
        *shared.lock().await = State::Spent;
    }));
    page.response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_that_the_leader_may_have_forgotten_is_spent() {
        let mut received = Received::default();
        let mut is_spent = |digest: u64, key: &str| {
            let key = FormKey::in_form(&format!("key={key}")).unwrap();
            let may_be_spent = |forgotten| is_too_old(key, Moment(1), forgotten);
            let state = received.state(digest, Moment(5), may_be_spent);
            matches!(*state.try_lock().unwrap(), State::Spent)
        };
        assert!(is_spent(0, "0-2-7"), "another leader has rendered it");
        for digest in 0..=FORMS_MAX as u64 {
            assert!(!is_spent(digest, "1-2-7"));
        }
        assert!(is_spent(0, "1-2-7"));
        assert!(!is_spent(0, "1-6-7"));
        assert_eq!(received.forms.len(), FORMS_MAX);
    }
}
