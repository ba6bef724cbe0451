//! Decides who sent a request, and whether that caller may reach its handler.

use super::{Admitted, Gate, Need, Proof, Rejected};
use crate::access::caller::{Caller, FORWARDED_FOR, parse_forwarded};
use crate::access::credential::{Credential, Denied, Identity};
use crate::access::owner;
use crate::access::permits::{Client, PERMITS_MAX};
use axum::http::StatusCode;
use axum::http::request::Parts;
use tepui_core::access::{Action, Mode, Object};
use tepui_http::secure::{Arrival, Name};

const RETIRED: &str = "The CA of this connection's certificate was retired. Connect again.";

impl Gate {
    /// Authenticates the caller of a connection. A credential takes precedence over a host's
    /// certificate. If the result [is open](Caller::is_open), [`owner::admit`] must agree too.
    ///
    /// # Errors
    /// If the cluster is secure and the credential or certificate is missing or invalid.
    pub async fn identify(
        &self,
        arrival: &Arrival,
        credential: Option<&Credential>,
    ) -> Result<Caller, Denied> {
        let mode = self.mode();
        let address = arrival.from.ip();
        let has_proof = arrival.is_tls && (credential.is_some() || arrival.peer.is_some());
        // While a cluster is being secured, nodes without an identity must keep working.
        if mode == Mode::Open || (mode == Mode::Securing && !has_proof) {
            return Ok(Caller::new(Identity::open(), address, None, self.refuse));
        }
        let plain_from = (!arrival.is_tls).then(|| address.to_canonical());
        let node = arrival.peer.as_ref().map(|peer| match &peer.name {
            Ok(_) if peer.is_retired() => Err(RETIRED),
            name => name.as_ref().map_err(|why| why.0.as_str()),
        });
        let (identity, node) = match (credential, node) {
            // A scheduler instance sends both its token and its certificate. The certificate
            // suffices, because it was issued for that token.
            (_, Some(Ok(name @ Name::Instance { .. }))) | (None, Some(Ok(name))) => {
                let identity = self.provider.identify(&name.into(), None).await?;
                (identity, Some(name.clone()))
            }
            (Some(credential), _) => (self.provider.identify(credential, plain_from).await?, None),
            (None, Some(Err(why))) => return Err(Denied::Refused(why.to_string())),
            (None, None) => {
                return Err(Denied::Refused(String::from(missing_credential_message(
                    arrival,
                ))));
            }
        };
        Ok(Caller::new(identity, address, node, self.refuse))
    }

    pub(super) async fn admit(
        &self,
        head: &Parts,
        arrival: &Arrival,
        need: Need,
    ) -> Result<Admitted, Rejected> {
        let mut proof = Proof {
            arrival: arrival.clone(),
            credential: None,
        };
        let mode = self.mode();
        let anonymous = || self.anonymous(arrival);
        let forbidden = |why| Rejected::new(anonymous(), StatusCode::FORBIDDEN, why);
        if mode == Mode::Open {
            let caller = self.admit_owner(arrival, need).await.map_err(forbidden)?;
            return Ok(Admitted {
                caller,
                proof,
                permit: None,
            });
        }
        if need == Need::Public {
            return Ok(Admitted {
                caller: anonymous(),
                proof,
                permit: None,
            });
        }
        // Until the caller is authenticated, the request counts towards the concurrency limit of
        // its IP address.
        let address_permit = self
            .permits
            .take(Client::Address(arrival.from.ip().to_canonical()))
            .ok_or_else(|| too_many(anonymous()))?;
        // The session cookie is accepted only over TLS.
        let port = arrival.is_tls.then(|| arrival.to.port());
        let mut identified = match Credential::in_headers(&head.headers, port) {
            Ok(credential) => {
                proof.credential = credential;
                self.identify(arrival, proof.credential.as_ref()).await
            }
            // While the cluster is being secured, requests without TLS need no credential yet, so a
            // malformed credential is ignored.
            Err(_) if mode == Mode::Securing && !arrival.is_tls => {
                self.identify(arrival, None).await
            }
            Err(why) => Err(why),
        };
        if identified.as_ref().is_ok_and(Caller::is_open)
            && let Err(owner::NotAdmitted(why)) = owner::admit(arrival).await
        {
            if need != Need::Anybody || !arrival.is_tls {
                return Err(forbidden(why));
            }
            identified = Err(Denied::Refused(why));
        }
        let caller = match identified {
            Ok(caller) => self.original_caller(caller, head)?,
            Err(_) if need == Need::Anybody && arrival.is_tls => {
                return Ok(Admitted {
                    caller: anonymous(),
                    proof,
                    permit: Some(address_permit),
                });
            }
            Err(Denied::Refused(why)) => {
                return Err(Rejected::new(anonymous(), StatusCode::UNAUTHORIZED, why));
            }
            Err(Denied::Unavailable(why)) => {
                return Err(Rejected::new(
                    anonymous(),
                    StatusCode::SERVICE_UNAVAILABLE,
                    why,
                ));
            }
        };
        if let Err(why) = check(&caller, need, head.uri.path()) {
            return Err(Rejected::new(caller, StatusCode::FORBIDDEN, why));
        }
        // Administrators have no limit: they must get through a flood, and masters forward the
        // requests of many clients.
        if caller.rights().is_admin() {
            return Ok(Admitted {
                caller,
                proof,
                permit: None,
            });
        }
        let client = Client::Principal(caller.identity().name.clone());
        match self.permits.take(client) {
            Some(permit) => Ok(Admitted {
                caller,
                proof,
                permit: Some(permit),
            }),
            None => Err(too_many(caller)),
        }
    }

    /// The caller of a request to an insecure cluster. The error is the message for the client.
    async fn admit_owner(&self, arrival: &Arrival, need: Need) -> Result<Caller, String> {
        let address = arrival.from.ip();
        match owner::admit(arrival).await {
            Ok(()) => Ok(Caller::new(Identity::open(), address, None, self.refuse)),
            Err(_) if need == Need::Public => Ok(self.anonymous(arrival)),
            Err(owner::NotAdmitted(why)) => Err(why),
        }
    }

    /// The caller on whose behalf `sender` forwarded the request, or `sender` itself if the request
    /// was not forwarded.
    fn original_caller(&self, sender: Caller, head: &Parts) -> Result<Caller, Rejected> {
        let Some(value) = head.headers.get(FORWARDED_FOR) else {
            return Ok(sender);
        };
        let is_trusted = match sender.node() {
            Some(Name::Master { .. }) => true,
            Some(Name::Instance { scheduler, .. }) => {
                self.scheduler.as_deref() == Some(scheduler)
                    && sender.may(Action::LeadSchedulers, &Object::scheduler(scheduler))
            }
            Some(Name::Agent { .. }) => false,
            None => sender.is_open(),
        };
        if is_trusted && let Some((identity, address)) = parse_forwarded(value) {
            return Ok(Caller::new(identity, address, None, self.refuse));
        }
        let reason = "Only masters and instances of this scheduler may call for others.";
        Err(Rejected::new(sender, StatusCode::FORBIDDEN, reason.into()))
    }
}

fn check(caller: &Caller, need: Need, path: &str) -> Result<(), String> {
    let only = |holds: bool, who: &str| {
        if holds || caller.is_open() {
            Ok(())
        } else {
            Err(format!("Only {who} of the cluster may call this."))
        }
    };
    let decide = |action, path: &str| {
        let decision = caller.decide(action, &Object::endpoint(path));
        decision.map_err(|forbidden| forbidden.message)
    };
    match need {
        Need::Public | Need::Anybody | Need::Named => Ok(()),
        Need::Node => only(caller.node().is_some(), "nodes"),
        Need::Master => only(
            matches!(caller.node(), Some(Name::Master { .. })),
            "masters",
        ),
        Need::Partly(action) if caller.rights().allows_some(action) => Ok(()),
        // Allow this without an audit entry: only the handler can tell whether an administrator's
        // request changes anything.
        Need::Whole(Action::Administer) if caller.rights().is_admin() => Ok(()),
        Need::Whole(action) => decide(action, path),
        // Do not mention the cluster as the object: that would suggest a wider permission than the
        // caller needs.
        Need::Partly(action) => {
            let name = action.name();
            let verb = action.verbs()[0].name();
            let what = format!("{name} anywhere: that needs the verb '{verb}' on what it concerns");
            Err(caller.forbid(action, &Object::endpoint(path), &what))
        }
        Need::Endpoint(path) => decide(Action::GetEndpoints, path),
    }
}

fn missing_credential_message(arrival: &Arrival) -> &'static str {
    if arrival.is_tls {
        "This cluster is secure: send a token, as 'Authorization: Bearer TOKEN'. \
             Commands read it from TEPUI_TOKEN, or store it with `tepui login`."
    } else {
        "This cluster is secure: use https and a token. Clients without TLS need a \
             principal with its secret, from a network that `tepui security plain` lists."
    }
}

fn too_many(caller: Caller) -> Rejected {
    let why = format!("You have {PERMITS_MAX} requests in progress. Wait for their answers.");
    Rejected::new(caller, StatusCode::TOO_MANY_REQUESTS, why)
}
