//! Creates a secure cluster before its first master runs, also from the saved state of a lost one.

use super::{Directory, DirectoryError, json};
use crate::api::{HostIdentity, Issued, OPERATOR, OwnAuthority, Signer};
use crate::bytes::id_of;
use crate::certificates::{self, Authority, CertificateError, Pin, Subject, key_digest};
use crate::seal::{self, ClusterKey};
use crate::token::{self, Terms};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tepui_core::access::{self, Change, Grant, Host, HostId, Mode, Principal, Rights};
use tepui_core::ids::MasterId;
use tepui_http::secure::{Name, TRIAL_AUTHORITY};

const FOUNDING: &str = "founding.json";

/// The initial state of a new cluster.
#[derive(Serialize, Deserialize)]
pub struct Founding {
    /// The changes that the cluster's first leader stores in the log.
    pub changes: Vec<Change>,
    token: String,
}

impl Directory {
    /// The cluster's initial state. `None` once a master has stored it in the log.
    pub fn founding(&self) -> Result<Option<Founding>, DirectoryError> {
        self.read_json(FOUNDING)
    }

    /// Deletes the file with the initial state, which contains a copy of the operator's token.
    pub fn forget_founding(&self) {
        // Ignore a failure: the deletion is tried again at the next start.
        let _ = std::fs::remove_file(self.path().join(FOUNDING));
    }
}

/// Derives a host's ID from the digest of its key. A repeated join therefore finds the existing
/// record, and a host with an expired certificate is still recognized.
#[must_use]
pub fn host_id(key_digest: &[u8; 32]) -> HostId {
    HostId(id_of(key_digest))
}

/// The record of a host that joins now, with a certificate of this `authority`.
#[must_use]
pub fn new_host(
    names: Vec<String>,
    master: Option<MasterId>,
    key_digest: &[u8; 32],
    authority: u64,
) -> Host {
    Host {
        names,
        master,
        key: key_digest[..].into(),
        authority,
        joined: token::now(),
        revoked: None,
    }
}

/// Loads the operator's CA, or generates a new CA if there is none.
pub fn new_authority(own: Option<&OwnAuthority>) -> Result<Authority, CertificateError> {
    match own {
        Some(own) => Authority::from_pem(&own.certificate, &own.key, certificates::now()),
        None => Authority::new(certificates::now()),
    }
}

/// Creates a token for the principal [`OPERATOR`]. Also returns the two changes that add this
/// principal and its token to the cluster.
#[must_use]
pub fn operator(pin: Pin) -> (Issued, [Change; 2]) {
    let name = String::from(OPERATOR);
    let terms = Terms::new(Grant::Principal(name.clone()), "the first token");
    let (issued, add_token) = token::make(pin, terms);
    let principal = Principal {
        rights: Rights::all(),
        password: None,
    };
    (
        issued,
        [Change::SetPrincipal { name, principal }, add_token],
    )
}

/// Creates a cluster whose master 1 is this host, at `address`, and returns the operator's token.
/// `names` are the host's IP addresses and DNS names. Until that master is first elected, another
/// call returns the same token.
pub fn found(
    directory: &Directory,
    address: &str,
    names: &[String],
    own: Option<&OwnAuthority>,
    lifetime: Duration,
) -> Result<String, DirectoryError> {
    if directory.identity()?.is_some() {
        let path = directory.path().to_owned();
        let token = directory.founding()?.map(|founding| founding.token);
        return token.ok_or(DirectoryError::AlreadyInCluster { path });
    }
    let authority = new_authority(own)?;
    let public_key = directory.ensure_key()?.public();
    let cluster_key = ClusterKey::generate();
    directory.add_cluster_key(&cluster_key)?;
    let digest = key_digest(&public_key);
    let sealed = authority.key().to_der();
    let id = host_id(&digest);
    let sealed = cluster_key.seal(seal::AUTHORITY, &sealed);
    let host = new_host(names.to_vec(), Some(MasterId(1)), &digest, 1);
    let former = None;
    let key = cluster_key.id();
    let token = None;
    let record = authority.record(1, sealed.clone(), None);
    let mut changes = vec![
        Change::UseKey { former, key },
        Change::AddAuthority(record.clone()),
        Change::SetMode(Mode::Secure),
        Change::Join { token, id, host },
    ];
    let (Issued { token, .. }, more) = operator(authority.pin());
    changes.extend(more);
    // Validate the changes now. If the master rejected them later, all users would be locked out.
    let tried = access::Access::default().apply(&changes);
    tried.map_err(|why| DirectoryError::InvalidNames(why.to_string()))?;
    let subject = Subject {
        public_key: &public_key,
        name: &Name::Master { host: id.0, id: 1 },
        hosts: names,
    };
    let certificate = authority.issue(&subject, certificates::now(), lifetime)?;
    let identity = HostIdentity {
        chain: certificates::to_pem(&certificates::chain(certificate, &[record])),
        authorities: certificates::to_pem(&[authority.certificate()]),
        parents: certificates::to_pem(authority.parents()),
        mode: Mode::Secure,
        masters: vec![(1, address.to_owned())],
        signer: Some(Signer {
            key: sealed,
            names: names.to_vec(),
            lifetime_seconds: lifetime.as_secs(),
        }),
    };
    let founding = Founding { changes, token };
    let writer = directory.writer()?;
    writer.write(FOUNDING, &json(&founding))?;
    // Write the identity last: if it is missing, the next call starts from scratch.
    writer.identity(&identity)?;
    Ok(founding.token)
}

/// The first host of a restored cluster.
#[derive(Debug)]
pub struct FirstHost<'a> {
    /// The address of its master.
    pub address: &'a str,
    /// Its IP addresses and DNS names.
    pub names: &'a [String],
    /// The lifetime of its certificate.
    pub lifetime: Duration,
    /// Whether the cluster is a trial. It then gets a CA of its own, and trusts no earlier one, so
    /// its nodes and those of the original cannot connect to each other.
    pub is_trial: bool,
}

/// Makes this host master 1 of the cluster with the saved `access`, whose cluster keys the
/// directory already has. Returns a token of the operator, and the changes that the saved state
/// needs: they revoke all earlier hosts, and make the cluster secure if it was not.
pub fn found_again(
    directory: &Directory,
    access: &access::Access,
    first: &FirstHost<'_>,
) -> Result<(String, Vec<Change>), DirectoryError> {
    let missing = || directory.damaged("a cluster key");
    let key_of = |id: u64| directory.cluster_key(id)?.ok_or_else(missing);
    let mut records = access.authorities.to_vec();
    let mut changes = Vec::new();
    if records.is_empty() || first.is_trial {
        let new = match first.is_trial {
            true => Authority::named(TRIAL_AUTHORITY, certificates::now())?,
            false => new_authority(None)?,
        };
        let key = key_of(access.key.ok_or_else(missing)?)?;
        let sealed = key.seal(seal::AUTHORITY, &new.key().to_der());
        let number = records.last().map_or(0, |latest| latest.number) + 1;
        records = vec![new.record(number, sealed, None)];
        changes.push(Change::AddAuthority(records[0].clone()));
        changes.push(Change::RetireAuthorities { before: number });
    }
    if first.is_trial {
        changes.push(Change::SetPlainNetworks(Vec::new()));
        // Each takes the tokens that were derived from it along.
        let tokens = access.tokens.iter().filter(|(_, one)| one.parent.is_none());
        changes.extend(tokens.map(|(id, _)| Change::DeleteToken { id: *id }));
    }
    let latest = records.last().expect("there is a CA");
    let sealed = latest.key.clone().ok_or_else(missing)?;
    let key = key_of(sealed.key)?.unseal(seal::AUTHORITY, &sealed);
    let authority = Authority::from_der(&latest.certificate.0, &key.ok_or_else(missing)?)?;
    let public_key = directory.ensure_key()?.public();
    let digest = key_digest(&public_key);
    let id = host_id(&digest);
    let at = token::now();
    changes.extend(access.hosts.keys().map(|id| Change::Revoke { id: *id, at }));
    changes.push(Change::SetMode(Mode::Secure));
    changes.push(Change::Join {
        token: None,
        id,
        host: new_host(
            first.names.to_vec(),
            Some(MasterId(1)),
            &digest,
            latest.number,
        ),
    });
    let (issued, [set_principal, add_token]) = operator(authority.pin());
    // An existing operator keeps the password.
    if !access
        .principals
        .get(OPERATOR)
        .is_some_and(|one| one.rights.is_admin())
    {
        changes.push(set_principal);
    }
    changes.push(add_token);
    let subject = Subject {
        public_key: &public_key,
        name: &Name::Master { host: id.0, id: 1 },
        hosts: first.names,
    };
    let certificate = authority.issue(&subject, certificates::now(), first.lifetime)?;
    let trusted = records.iter().filter(|record| record.key.is_some());
    let parents = Vec::from_iter(latest.parents.iter().map(|one| &*one.0));
    directory.writer()?.identity(&HostIdentity {
        chain: certificates::to_pem(&certificates::chain(certificate, &records)),
        authorities: certificates::to_pem(&Vec::from_iter(trusted.map(|one| &*one.certificate.0))),
        parents: certificates::to_pem(&parents),
        mode: Mode::Secure,
        masters: vec![(1, first.address.to_owned())],
        signer: Some(Signer {
            key: sealed,
            names: first.names.to_vec(),
            lifetime_seconds: first.lifetime.as_secs(),
        }),
    })?;
    Ok((issued.token, changes))
}
