//! Admits a peer by its certificate or token, and follows its permissions while it is connected.

use super::{AgentName, Connections, Entry, NO_NAME, name, subscriber};
use axum::http::StatusCode;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Access, HostId, Mode};
use tepui_core::ids::Peer;
use tepui_core::message::agent::ToMaster;
use tepui_core_master::{Input, MasterNode, Subscriber};
use tepui_http::secure::{Arrival, Name};
use tepui_process::access::{Caller, Credential, Denied, Gate, How, Identity, owner};
use tepui_process::cli::security;
use tepui_process::driver::Handle;
use tepui_process::net::{Hello, Kind};
use tokio::sync::{Notify, watch};

/// How often the security mode and the expiry of tokens are checked. Changes of the registry need
/// no polling, because they trigger a check at once.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Admits peers, and disconnects them when their credentials become invalid.
#[derive(Clone, Debug)]
pub struct PeerGuard {
    /// Checks certificates and tokens.
    pub gate: Gate,
    /// The registry's hosts, principals and tokens.
    pub access: watch::Receiver<Access>,
    /// The admitted peers.
    pub connections: Connections,
}

impl PeerGuard {
    /// Disconnects revoked hosts and unauthenticated peers, and audits the core's refusals. One
    /// task does this for all connections, so that a joining host does not wake all agents' tasks.
    pub async fn run(mut self) {
        let shared = Arc::clone(&self.connections.0);
        let mut checked = None;
        let mut checked_hosts = Arc::default();
        loop {
            let identity = security::identity();
            let mode = self.gate.mode();
            let access = self.access.borrow_and_update().clone();
            // Also watch the identity: this process learns of a retired CA later than the registry
            // does.
            let now = Some((mode, identity.clone()));
            // Changes of secrets, principals and tokens disconnect no host.
            if checked != now || !Arc::ptr_eq(&checked_hosts, &access.hosts) {
                checked = now;
                checked_hosts = Arc::clone(&access.hosts);
                let mut cut = Vec::new();
                shared.open.lock().retain(|_, entry| {
                    let Some(why) = entry.disconnect_reason(mode, &access) else {
                        return true;
                    };
                    entry.cut.notify_one();
                    cut.push((entry.caller.clone(), entry.kind, why));
                    false
                });
                for (caller, kind, why) in cut {
                    self.audit(&caller, kind, Some(why));
                }
            }
            let denials = std::mem::take(&mut *shared.denials.lock());
            for [name, action, why] in denials {
                let how = if name.starts_with("host ") {
                    How::Certificate
                } else {
                    How::Token
                };
                let caller = Caller::of(Identity {
                    name,
                    how,
                    ..Identity::anonymous()
                });
                self.gate
                    .audit(&caller, &action, StatusCode::FORBIDDEN, Some(&why));
            }
            let revocations = std::mem::take(&mut *shared.revocations.lock());
            let results = std::mem::take(&mut *shared.results.lock());
            // An insecure cluster has no audit log.
            if identity.is_some() {
                let log = self.gate.audit_log();
                for (id, host) in revocations {
                    let known = access.hosts.get(&host);
                    let described = known.map(|known| crate::security::describe_host(host, known));
                    let described = described.unwrap_or_else(|| format!("host {host}"));
                    let text = format!("operation {id}: Revoked {described}");
                    log.record("tepui master", "revoke_host", text);
                }
                for result in results {
                    log.record("tepui master", "end_operation", result);
                }
            }
            tokio::select! {
                changed = self.access.changed() => if changed.is_err() { return },
                () = shared.has_denials.notified() => {}
                () = tokio::time::sleep(CHECK_EVERY), if identity.is_some() => {}
                () = security::identified(), if identity.is_none() => {}
            }
        }
    }

    fn audit(&self, caller: &Caller, kind: Kind, why: Option<&str>) {
        let request = format!("connection as {}", name(kind));
        self.gate
            .audit(caller, &request, StatusCode::FORBIDDEN, why);
    }

    /// Checks that a native connection may act as the kind of node that its hello claims.
    ///
    /// # Errors
    /// The message for the peer. A secure cluster audits the refusal.
    pub(crate) async fn admit(
        &self,
        peer: Peer,
        hello: &Hello,
        arrival: &Arrival,
    ) -> Result<Admitted, String> {
        let refuse = |caller: &Caller, why: String| {
            if self.connections.is_new_refusal(caller, &why) {
                self.audit(caller, hello.kind, Some(&why));
            }
            why
        };
        let nameless = |why: Denied| refuse(&self.gate.anonymous(arrival), why.to_string());
        let has_token =
            hello.kind == Kind::Scheduler && arrival.is_tls && !hello.credential.is_empty();
        let credential = has_token.then(|| Credential::parse(hello.credential.as_bytes()));
        let credential = credential.transpose().map_err(nameless)?;
        let caller = match self.gate.identify(arrival, credential.as_ref()).await {
            Ok(caller) => caller,
            // The gate's message is meant for HTTP clients, and would wrongly suggest a token.
            Err(_) if hello.kind != Kind::Scheduler && arrival.peer.is_none() => {
                self.gate.anonymous(arrival)
            }
            Err(why) => return Err(nameless(why)),
        };
        if caller.is_open() {
            let admitted = owner::admit(arrival).await;
            admitted.map_err(|refused| refused.to_string())?;
        }
        if let Some(needed) = missing_credential(hello.kind, &caller) {
            let why = format!(
                "This cluster is secure: to connect as {}, {needed}.",
                name(hello.kind)
            );
            return Err(refuse(&caller, why));
        }
        if !caller.is_open() && !matches!(hello.kind, Kind::Master(_)) {
            self.founded().await?;
        }
        Ok(self.watch(peer, hello.kind, caller, (arrival.clone(), credential)))
    }

    /// Waits until the registry contains the initial state from `tepui init`. Before that the core
    /// behaves as in an insecure cluster: a scheduler would get no principal, and its tasks would
    /// belong to no app or job.
    async fn founded(&self) -> Result<(), String> {
        let mut access = self.access.clone();
        let founded = access.wait_for(|access| access.mode != Mode::Open);
        match tokio::time::timeout(CHECK_EVERY, founded).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(String::from("This master has not read its log yet.")),
        }
    }

    /// Registers a connection whose caller has authenticated with `proof`.
    pub(crate) fn watch(
        &self,
        peer: Peer,
        kind: Kind,
        caller: Caller,
        proof: (Arrival, Option<Credential>),
    ) -> Admitted {
        let cut = Arc::new(Notify::new());
        let entry = Entry {
            kind,
            from: proof.0.from,
            certificate: proof.0.peer.clone(),
            caller: caller.clone(),
            cut: Arc::clone(&cut),
            agent: None,
        };
        let mut open = self.connections.0.open.lock();
        // Check once before registering the connection: `run` may have handled a change after the
        // caller was authenticated, and will not check again until the next change.
        let mode = self.gate.mode();
        let access = self.access.borrow().clone();
        match entry.disconnect_reason(mode, &access) {
            Some(_) => cut.notify_one(),
            None => drop(open.insert(peer, entry)),
        }
        Admitted {
            guard: self.clone(),
            peer,
            subscriber: Mutex::new(match kind {
                Kind::Scheduler => subscriber(&caller),
                _ => None,
            }),
            caller,
            proof,
            cut,
        }
    }
}

/// The credential that the caller lacks in order to connect as a node of this `kind`, if any.
fn missing_credential(kind: Kind, caller: &Caller) -> Option<&'static str> {
    match (kind, caller.node()) {
        _ if caller.is_open() => None,
        (Kind::Master(claimed), Some(Name::Master { id, .. })) if claimed.0 == *id => None,
        (Kind::Master(_), _) => {
            Some("a host needs the certificate of that master. Add the host with `tepui join`")
        }
        (Kind::Agent, Some(Name::Master { .. } | Name::Agent { .. })) => None,
        (Kind::Agent, _) => Some("a host needs a certificate. Start the agent with --join_token"),
        (Kind::Scheduler, Some(Name::Agent { .. })) => {
            Some("an agent's certificate is not enough. Give the scheduler a token")
        }
        (Kind::Scheduler, _) => None,
        (Kind::Executor, _) => Some("use the address of the agent"),
    }
}

/// One admitted connection. It stays in the list of open connections until this value is dropped.
#[derive(Debug)]
pub struct Admitted {
    guard: PeerGuard,
    peer: Peer,
    caller: Caller,
    proof: (Arrival, Option<Credential>),
    subscriber: Mutex<Option<Arc<Subscriber>>>,
    cut: Arc<Notify>,
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.guard.connections.0.open.lock().remove(&self.peer);
    }
}

impl Admitted {
    /// Completes when the host is revoked, or when the cluster becomes secure and the peer is
    /// unauthenticated.
    pub(crate) async fn cut(&self) {
        self.cut.notified().await;
    }

    /// The scheduler's principal, with its latest permissions.
    pub(crate) fn subscriber(&self) -> Option<Arc<Subscriber>> {
        self.subscriber.lock().clone()
    }

    /// Overwrites the host that an agent claims in its registration with the connection's
    /// authenticated host. Also notes which agent uses the connection.
    pub(crate) fn stamped(&self, mut message: ToMaster) -> ToMaster {
        let info = match &mut message {
            ToMaster::Register { info, .. } => info,
            ToMaster::Reregister(report) => &mut Arc::make_mut(report).info,
            _ => return message,
        };
        Arc::make_mut(info).host = self.caller.host().map(|HostId(host)| host);
        if let Some(entry) = self.guard.connections.0.open.lock().get_mut(&self.peer) {
            entry.agent = Some(AgentName::of(info));
        }
        message
    }

    /// Waits until the permissions of the connected scheduler change.
    ///
    /// # Errors
    /// If the connection must be closed. The error says why.
    async fn next_rights(&self) -> Result<Arc<Subscriber>, String> {
        let Some(before) = self.subscriber() else {
            self.cut().await;
            return Err(String::from(if self.caller.is_open() {
                NO_NAME
            } else {
                "This host was revoked, or its CA was retired."
            }));
        };
        let (mut access, (arrival, credential)) = (self.guard.access.clone(), &self.proof);
        loop {
            access.mark_unchanged();
            match self.guard.gate.identify(arrival, credential.as_ref()).await {
                Ok(now) if *now.rights() != *before.rights => {
                    let rights = Arc::clone(&now.identity().rights);
                    let changed = Arc::new(Subscriber {
                        rights,
                        ..Subscriber::clone(&before)
                    });
                    *self.subscriber.lock() = Some(Arc::clone(&changed));
                    return Ok(changed);
                }
                Ok(_) | Err(Denied::Unavailable(_)) => {}
                Err(Denied::Refused(why)) => {
                    self.guard.audit(&self.caller, Kind::Scheduler, Some(&why));
                    return Err(why);
                }
            }
            let expires = self.caller.identity().token.is_some();
            tokio::select! {
                changed = access.changed() => changed.map_err(|_| "The master is stopping.")?,
                () = tokio::time::sleep(CHECK_EVERY), if expires => {}
            }
        }
    }

    /// Passes changes of a scheduler's permissions to the core. Returns the reason why its
    /// connection must be closed.
    pub(crate) async fn follow(&self, node: &Handle<MasterNode>) -> String {
        loop {
            match self.next_rights().await {
                Ok(subscriber) => {
                    let peer = self.peer;
                    node.input(Input::RightsChanged { peer, subscriber }).await;
                }
                Err(why) => return why,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, SocketAddr};
    use tepui_process::access::{Audit, Identifying, IdentityProvider};

    /// Stands in for the identity provider of a master that `tepui init` created. Such a master is
    /// secure from the start, even while its registry is empty.
    #[derive(Debug)]
    struct Founder;

    impl IdentityProvider for Founder {
        fn mode(&self) -> Mode {
            Mode::Secure
        }

        fn identify<'a>(&'a self, _: &'a Credential, _: Option<IpAddr>) -> Identifying<'a> {
            Box::pin(async { Ok(Identity::host(HostId(1), true)) })
        }
    }

    #[tokio::test]
    async fn a_scheduler_is_admitted_only_after_the_founding_is_stored() {
        let (registry, access) = watch::channel(Access::default());
        let guard = PeerGuard {
            gate: Gate::new(Arc::new(Founder), Audit::new(None)),
            access,
            connections: Connections::default(),
        };
        let hello = Hello {
            credential: "Bearer token".into(),
            ..Kind::Scheduler.into()
        };
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let arrival = Arrival {
            from: address,
            to: address,
            is_tls: true,
            peer: None,
            findings: Arc::default(),
        };
        let admit = || guard.admit(Peer::Inbound(1), &hello, &arrival);
        assert!(admit().await.unwrap_err().contains("has not read its log"));
        // `admit` is polled first, so the scheduler is already waiting when the cluster's initial
        // state is stored.
        let found = async { registry.send_modify(|access| access.mode = Mode::Secure) };
        let (admitted, ()) = tokio::join!(biased; admit(), found);
        admitted.unwrap();
    }
}
