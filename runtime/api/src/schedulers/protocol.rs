//! The protocol between a master and a scheduler of the same release.
//!
//! | request | carries | answer |
//! |---|---|---|
//! | `GET /tepui/v1/NAME?q=JSON` | a [`Question`] | its [`Question::Answer`] |
//! | `POST /tepui/v1/plan` | an [`Order`] | a [`Plan`] |
//! | `POST /tepui/v1/apply` | an [`Order`] | an [`Outcome`] |
//!
//! A refusal has a status of 400 or more, and a `message`.

use super::{Call, Connection, Reply, Stop, with_query};
use crate::change::{Change, Done, Noun, words};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tepui_workload::{Basis, KeyError, RequestKey};

/// The start of every path.
pub const PREFIX: &str = "/tepui/v1/";

/// The name of the route that plans an [`Order`].
pub const PLAN: &str = "plan";

/// The name of the route that applies an [`Order`].
pub const APPLY: &str = "apply";

/// The parameter that holds a [`Question`].
pub const QUESTION: &str = "q";

/// The header with which a scheduler marks each response below [`PREFIX`], even a refusal by its
/// gate. The value is its [`tepui_core::wire::VERSION`].
pub const VERSION_HEADER: &str = "x-tepui-protocol";

/// The status that the master's client gives to the reply of a scheduler of an earlier release.
pub const STATUS_OUTDATED: u16 = 426;

/// A request that only reads.
pub trait Question: Serialize + DeserializeOwned {
    /// The last part of its path.
    const NAME: &'static str;

    type Answer: Serialize + DeserializeOwned;
}

/// Changes that one scheduler plans together, and applies in one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    pub changes: Vec<Change>,
    /// Whether the changes may replace a deployment that is under way.
    pub force: bool,
    /// The volumes that may start empty, although the changes leave data behind.
    pub start_empty: Vec<String>,
    /// The basis of the plan that the user has confirmed.
    pub basis: Option<String>,
    /// An order with the key of an earlier one gets that one's result, and changes nothing.
    pub key: Option<String>,
    /// For a plan: the jobs among the definitions that are deployed first. It is empty if those
    /// are only apps, and `None` if no definition comes first.
    #[serde(default)]
    pub earlier_jobs: Option<Vec<serde_json::Value>>,
    /// For definitions of apps, and for the rollback of a project. `jobs_framework` is a name.
    #[serde(default)]
    pub release: super::releases::ReleaseOptions,
}

impl Order {
    /// The noun of the first change. Its handler refuses an order whose other changes do not fit.
    #[must_use]
    pub fn noun(&self) -> Noun {
        self.changes.first().map_or(Noun::Apps, Change::noun)
    }

    /// The basis that must still hold. A text that is no basis matches no plan, so its sender gets
    /// the current one.
    #[must_use]
    pub fn confirmed_basis(&self) -> Option<Basis> {
        let text = self.basis.as_ref()?;
        Some(text.parse().unwrap_or_else(|_| Basis::of(text)))
    }

    /// The key, with a fingerprint of the changes and of the options that apply to them. `caller`
    /// is the authenticated name, if there is one.
    pub fn request_key(&self, caller: Option<&str>) -> Result<Option<RequestKey>, KeyError> {
        let Some(text) = &self.key else {
            return Ok(None);
        };
        let request = match (&self.changes[..], self.noun()) {
            // The scheduler stores the fingerprint, so it must not depend on a credential.
            ([Change::EnableBackups(place)], _) => json(&(&place.url, place.take_over)),
            (changes, Noun::Apps) => json(&(changes, self.force, &self.start_empty, &self.release)),
            (changes, Noun::Volumes) => json(&(changes, self.force)),
            (changes, Noun::Jobs | Noun::Routing) => json(&changes),
        };
        RequestKey::new(caller.unwrap_or_default(), text, request.as_bytes()).map(Some)
    }
}

/// What an [`Order`] would do. It has no secret value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Plan {
    Apps(Box<words::apps::Plan>),
    Jobs(Box<words::jobs::Plan>),
    Routing(Box<words::routing::Plan>),
    Volumes(Box<words::volumes::Plan>),
}

/// The result of applying an [`Order`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Outcome {
    Applied(Box<Done>),
    /// Nothing has changed, because the order's basis no longer holds, or its `start_empty` lacks a
    /// volume. This is the current plan.
    Unconfirmed(Plan),
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the protocol's maps have keys of text")
}

impl Call {
    pub fn question<Q: Question>(question: &Q) -> Call {
        let path = format!("{PREFIX}{}", Q::NAME);
        Call::get(with_query(&path, &[(QUESTION, &json(question))]))
    }

    fn order(route: &str, order: &Order) -> Call {
        Call {
            body: json(order),
            ..Call::new("POST", format!("{PREFIX}{route}"), None)
        }
    }

    /// Whether this call applies an [`Order`].
    #[must_use]
    pub fn applies(&self) -> bool {
        self.path.strip_prefix(PREFIX) == Some(APPLY)
    }

    /// Whether the response to this call shows that the scheduler runs an earlier release.
    /// `version` is the value of its [`VERSION_HEADER`].
    #[must_use]
    pub fn is_unknown_to(&self, status: u16, version: Option<u16>) -> bool {
        // A gate refuses an unknown path with 403, unless the caller is an administrator.
        let is_refused = matches!(status, 403 | 404);
        let is_current = version.is_some_and(|version| version >= tepui_core::wire::VERSION);
        self.path.starts_with(PREFIX) && is_refused && !is_current
    }

    /// Whether the scheduler contacts a CA or a storage server before it responds to this call.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let is_slow = |change: &Change| {
            matches!(
                change,
                Change::EnableAcme(_) | Change::EnableBackups(_) | Change::DisableBackups {}
            )
        };
        self.applies()
            && serde_json::from_str::<Order>(&self.body)
                .is_ok_and(|order| order.changes.iter().any(is_slow))
    }

    /// The timeline's sentence about this call, if it has changed something.
    #[must_use]
    pub fn event(&self, reply: &Reply) -> Option<String> {
        if !self.applies() {
            return self.image_event(reply);
        }
        match reply.read() {
            Ok(Outcome::Applied(done)) if !done.repeated && !done.done.is_empty() => {
                Some(done.done)
            }
            _ => None,
        }
    }
}

impl Connection<'_> {
    pub fn query<Q: Question>(&mut self, question: &Q) -> Result<Q::Answer, Stop> {
        let [reply] = self.ask([Call::question(question)])?;
        Ok(reply.read()?)
    }

    pub fn plan(&mut self, order: &Order) -> Result<Plan, Stop> {
        let [reply] = self.ask([Call::order(PLAN, order)])?;
        reply.check_group()?;
        Ok(reply.read()?)
    }

    pub fn apply(&mut self, order: &Order) -> Result<Outcome, Stop> {
        let [reply] = self.ask([Call::order(APPLY, order)])?;
        reply.check_group()?;
        Ok(reply.read()?)
    }
}

#[test]
fn only_a_refusal_without_the_version_comes_from_an_earlier_release() {
    use tepui_core::wire::{PREVIOUS, VERSION};
    let call = Call::question(&super::network::ShowNetwork);
    for (status, version, expected) in [
        (404, None, true),
        (403, None, true),
        (403, Some(PREVIOUS), true),
        (403, Some(VERSION), false),
        (404, Some(VERSION), false),
        // The client must still be asked for the password, or to wait for a leader.
        (401, None, false),
        (503, None, false),
    ] {
        assert_eq!(call.is_unknown_to(status, version), expected, "{status}");
    }
    assert!(!Call::get("/ping".into()).is_unknown_to(404, None));
}
