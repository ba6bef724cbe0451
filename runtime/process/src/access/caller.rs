//! Who sent a request, and what that caller may do.

use super::credential::Identity;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tepui_core::access::{Action, HostId, Object, Rights};
use tepui_http::secure::Name;

/// The header that identifies the original caller of a forwarded request.
pub(super) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-tepui-for");

/// The maximum number of decisions that the audit log records for one request.
const DECISIONS_MAX: usize = 16;

/// Builds an error response in the format that a server's clients expect.
pub type Refuse = fn(StatusCode, &str) -> Response;

pub(super) fn refuse_in_plain_text(status: StatusCode, why: &str) -> Response {
    (status, format!("{why}\n")).into_response()
}

/// The caller lacks a permission.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Forbidden {
    /// The action that was denied.
    pub action: Action,
    /// The explanation for the caller, which is also in the audit log.
    pub message: String,
}

/// The caller of one request or connection. In an insecure cluster it is unauthenticated and has
/// all permissions.
#[derive(Clone, Debug)]
pub struct Caller(Arc<CallerState>);

#[derive(Debug)]
struct CallerState {
    identity: Identity,
    address: IpAddr,
    node: Option<Name>,
    refuse: Refuse,
    decisions: Mutex<Vec<Decision>>,
}

/// A permission decision for the audit log: a change that was allowed, or any action that was
/// refused.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) action: Action,
    pub(super) object: String,
    pub(super) refusal: Option<String>,
}

impl Caller {
    pub(super) fn new(
        identity: Identity,
        address: IpAddr,
        node: Option<Name>,
        refuse: Refuse,
    ) -> Caller {
        let address = address.to_canonical();
        let decisions = Mutex::default();
        Caller(Arc::new(CallerState {
            identity,
            address,
            node,
            refuse,
            decisions,
        }))
    }

    /// Creates a caller for an identity that did not arrive through the HTTP access checks, such as
    /// the server itself.
    #[must_use]
    pub fn of(identity: Identity) -> Caller {
        Caller::new(
            identity,
            Ipv4Addr::UNSPECIFIED.into(),
            None,
            refuse_in_plain_text,
        )
    }

    /// The caller of a request. If the request did not pass a gate, the caller has no permissions.
    #[must_use]
    pub fn in_head(head: &Parts) -> Caller {
        let found = head.extensions.get::<Caller>().cloned();
        found.unwrap_or_else(|| Caller::of(Identity::anonymous()))
    }

    /// The caller's name, permissions and authentication method.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// The authenticated name. `None` in an insecure cluster, and for an anonymous caller.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        Some(self.0.identity.name.as_str()).filter(|name| !name.is_empty())
    }

    /// Whether the caller was admitted without authentication, because the cluster is insecure.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.0.identity.how == super::How::Open
    }

    /// The original client's address, even if another server forwarded the request.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.0.address
    }

    /// The name in the caller's own certificate. `None` for a forwarded request.
    #[must_use]
    pub fn node(&self) -> Option<&Name> {
        self.0.node.as_ref()
    }

    /// The host whose certificate the caller has.
    #[must_use]
    pub fn host(&self) -> Option<HostId> {
        match self.node()? {
            Name::Master { host, .. } | Name::Agent { host } => Some(HostId(*host)),
            Name::Instance { .. } => None,
        }
    }

    /// What the caller may do.
    #[must_use]
    pub fn rights(&self) -> &Rights {
        &self.0.identity.rights
    }

    /// Whether the caller may view everything, so that responses need no filtering.
    #[must_use]
    pub fn sees_all(&self) -> bool {
        self.rights().sees_all()
    }

    /// Whether `action` is allowed. This is for filters: nothing is audited.
    #[must_use]
    pub fn may(&self, action: Action, object: &Object<'_>) -> bool {
        self.rights().allows(action, object)
    }

    /// Like [`Caller::may`], but records changes and refusals in the audit log.
    ///
    /// # Errors
    /// A 403 response if the caller lacks the permission.
    pub fn require(&self, action: Action, object: &Object<'_>) -> Result<(), Response> {
        let decided = self.decide(action, object);
        decided.map_err(|why| (self.0.refuse)(StatusCode::FORBIDDEN, &why.message))
    }

    /// Like [`Caller::require`], for handlers that build their own responses.
    ///
    /// # Errors
    /// If the caller lacks the permission.
    pub fn decide(&self, action: Action, object: &Object<'_>) -> Result<(), Forbidden> {
        if self.may(action, object) {
            if !action.is_read() {
                self.note(action, object, None);
            }
            return Ok(());
        }
        let verb = action.verbs()[0].name();
        let without_user = Object {
            user: None,
            ..*object
        };
        let missing = if self.may(action, &without_user) {
            String::from("that user in its --users")
        } else {
            format!("the verb '{verb}' there")
        };
        let what = format!("{} on {object}: that needs {missing}", action.name());
        let message = self.forbid(action, object, &what);
        Err(Forbidden { action, message })
    }

    /// Audits a refusal that the handler has decided, and returns the message for the caller.
    /// `what` completes the sentence "NAME may not".
    #[must_use]
    pub fn forbid(&self, action: Action, object: &Object<'_>, what: &str) -> String {
        let name = self.name().unwrap_or("An unauthenticated caller");
        let why = format!("{name} may not {what}. `tepui whoami` shows your permissions.");
        self.note(action, object, Some(why.clone()));
        why
    }

    /// Audits a change that was authorized by a secret in the request, not by the caller's
    /// permissions.
    pub fn record(&self, done: &str) {
        self.record_as(Action::Administer, done);
    }

    /// Audits a change that the handler has allowed. `done` describes it.
    pub fn record_as(&self, action: Action, done: &str) {
        self.note(action, &Object::CLUSTER, None);
        self.specify(done);
    }

    /// Replaces the object in the latest audited decision with `done`, a description of what was
    /// actually done.
    pub fn specify(&self, done: &str) {
        if let Some(latest) = self.0.decisions.lock().last_mut() {
            done.clone_into(&mut latest.object);
        }
    }

    /// Keeps only the refusals of this request for the audit log, because it changes nothing.
    pub fn audit_only_refusals(&self) {
        let mut decisions = self.0.decisions.lock();
        decisions.retain(|decision| decision.refusal.is_some());
    }

    fn note(&self, action: Action, object: &Object<'_>, refusal: Option<String>) {
        if self.is_open() {
            return;
        }
        let mut decisions = self.0.decisions.lock();
        // At the limit, overwrite the last entry: a refusal is always a request's last decision,
        // and must be logged.
        decisions.truncate(DECISIONS_MAX - 1);
        let object = object.to_string();
        decisions.push(Decision {
            action,
            object,
            refusal,
        });
    }

    pub(super) fn take_decisions(&self) -> Vec<Decision> {
        std::mem::take(&mut self.0.decisions.lock())
    }

    /// Replaces the credentials in `headers` with this caller's identity, so that the next server
    /// acts for the caller without receiving its secret.
    pub fn pass_on(&self, headers: &mut HeaderMap) {
        headers.remove(FORWARDED_FOR);
        // In an insecure cluster, leave the client's credentials in place: schedulers may check a
        // password of their own.
        if self.is_open() {
            return;
        }
        headers.remove(header::AUTHORIZATION);
        headers.remove(header::COOKIE);
        let json = serde_json::to_vec(&(&self.0.identity, self.0.address)).expect("plain data");
        let value = HeaderValue::try_from(STANDARD.encode(json)).expect("base64 is text");
        headers.insert(FORWARDED_FOR, value);
    }
}

/// Reads what [`Caller::pass_on`] has written.
pub(super) fn parse_forwarded(value: &HeaderValue) -> Option<(Identity, IpAddr)> {
    serde_json::from_slice(&STANDARD.decode(value).ok()?).ok()
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Caller, Infallible> {
        Ok(Caller::in_head(head))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::access::Verb;

    #[test]
    fn a_refusal_names_what_is_missing() {
        let rights = Arc::new(Rights {
            may: vec![Verb::Run],
            apps: vec!["/shop/%".into()],
            ..Rights::default()
        });
        let caller = Caller::of(Identity {
            rights,
            ..Identity::anonymous()
        });
        for (app, missing) in [("/shop/web", "--users"), ("/bank", "the verb 'run'")] {
            let object = Object {
                user: Some("nobody"),
                ..Object::app(app)
            };
            let why = caller.decide(Action::RunTasks, &object).unwrap_err();
            assert!(why.message.contains(missing), "{why}");
        }
    }
}
