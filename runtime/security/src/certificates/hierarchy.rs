//! The certificates above a host's own: the cluster's CAs, and those above an operator's CA.

use super::{AUTHORITIES_MAX, Pin, parse, subject_of, validity};
use rcgen::SubjectPublicKeyInfo;
use tepui_core::access;
use x509_parser::extensions::ParsedExtension;

/// The maximum number of certificates above an operator's CA that are stored.
const PARENTS_MAX: usize = 6;

/// The maximum number of certificates in a handshake. Java rejects longer chains.
const CHAIN_MAX: usize = 10;

/// Whether the certificate names itself as its issuer, as that of a root CA does.
#[must_use]
pub fn is_root(certificate: &[u8]) -> bool {
    is_issuer(certificate, certificate)
}

/// Compares only names. Clients check the signatures.
fn is_issuer(issuer: &[u8], certificate: &[u8]) -> bool {
    match (parse(issuer), parse(certificate)) {
        (Ok(issuer), Ok(certificate)) => issuer.subject().as_raw() == certificate.issuer().as_raw(),
        _ => false,
    }
}

/// Selects the certificates above `own` from `candidates`, its issuer first.
pub(super) fn parents_of(own: &[u8], candidates: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut parents: Vec<Vec<u8>> = Vec::new();
    let mut lowest = own;
    while !is_root(lowest) && parents.len() < PARENTS_MAX {
        let is_next = |one: &&Vec<u8>| is_issuer(one, lowest) && !parents.contains(one);
        let Some(parent) = candidates.iter().find(is_next) else {
            break;
        };
        parents.push(parent.clone());
        lowest = parent;
    }
    parents
}

/// How many CAs may follow below this certificate. `None` if there is no limit.
pub(super) fn path_limit(certificate: &[u8]) -> Option<u32> {
    let parsed = parse(certificate).ok()?;
    let constraints = parsed.basic_constraints().ok()??;
    constraints.value.path_len_constraint
}

/// The root that the `current` CA cross-signs in a rotation. `new` is the new CA's certificate
/// followed by its parents. An intermediate CA signs no root, because all programs that trust its
/// own root would then trust the other one too.
pub(super) fn root_to_cross_sign<'a>(current: &[u8], new: &'a [Vec<u8>]) -> Option<&'a [u8]> {
    let [.., below, root] = new else {
        return None;
    };
    let is_reached = new.iter().any(|one| is_issuer(current, one));
    if is_reached || !is_root(root) || !is_root(current) || path_limit(current).is_some() {
        return None;
    }
    let parsed = parse(root).ok()?;
    SubjectPublicKeyInfo::from_der(parsed.public_key().raw).ok()?;
    // The copy of a subject loses repeated attributes.
    let attributes = parsed.subject().iter_attributes().count();
    let is_exact = subject_of(&parsed)?.iter().count() == attributes;
    // OpenSSL accepts no other certificate of an issuer that is identified by its serial number.
    let below = parse(below).ok()?;
    let has_serial = below
        .iter_extensions()
        .any(|one| match one.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => id.authority_cert_serial.is_some(),
            _ => false,
        });
    (is_exact && !has_serial).then_some(root.as_slice())
}

/// The certificates above `authority`, its issuer first. The record's list continues after the root
/// with the root's cross-certificate, which is left out here.
#[must_use]
pub fn parents(authority: &access::Authority) -> &[access::Bytes] {
    let all = &authority.parents;
    let root = all.iter().position(|one| is_root(&one.0));
    &all[..root.map_or(all.len(), |index| index + 1)]
}

/// The chain that a host presents in handshakes. `authorities` are the cluster's CAs, oldest first,
/// and end with the issuer of `own`.
///
/// The chain has two paths. `own` is followed by the cross-certificates that link it to each
/// previous CA, for hosts and tokens that trust only such a CA. Then come the operator's newest
/// intermediate CA and its parents, for programs that trust the operator's root. That root's
/// cross-certificate leads such programs on to a previous CA.
#[must_use]
pub fn chain(own: Vec<u8>, authorities: &[access::Authority]) -> Vec<Vec<u8>> {
    let mut newest = authorities.iter().rev().take(AUTHORITIES_MAX).peekable();
    let mut chain = vec![own];
    let mut intermediate = None;
    let mut of_roots: Vec<&[u8]> = Vec::new();
    while let Some(authority) = newest.next() {
        if intermediate.is_none() && !is_root(&authority.certificate.0) {
            intermediate = Some(authority);
        }
        match &authority.cross {
            // The cross-certificate contains the CA's public key, so clients that pin this CA
            // accept it too.
            Some(cross) if newest.peek().is_some() => {
                chain.push(cross.0.to_vec());
                let of_root = authority.parents.get(parents(authority).len());
                of_roots.extend(of_root.map(|one| &*one.0));
            }
            _ => {
                chain.push(authority.certificate.0.to_vec());
                break;
            }
        }
    }
    // OpenSSL takes the first issuer that matches, so the root follows its cross-certificate.
    let above = intermediate.into_iter().flat_map(with_parents);
    let (root, below): (Vec<&[u8]>, Vec<&[u8]>) = above.partition(|one| is_root(one));
    for certificate in below.into_iter().chain(of_roots).chain(root) {
        // Hosts reject a chain if they cannot read one of its certificates.
        let is_readable = Pin::of(certificate).is_some();
        if is_readable && !chain.iter().any(|sent| sent == certificate) {
            chain.push(certificate.to_vec());
        }
    }
    chain.truncate(CHAIN_MAX);
    chain
}

fn with_parents(authority: &access::Authority) -> impl Iterator<Item = &[u8]> {
    let all = std::iter::once(&authority.certificate).chain(parents(authority));
    all.map(|certificate| &*certificate.0)
}

/// When other programs stop accepting the certificates that `authority` issues: the earliest expiry
/// of its own certificate and those above it.
#[must_use]
pub fn expiry(authority: &access::Authority) -> Option<u64> {
    let periods = with_parents(authority).filter_map(|one| validity(one).ok());
    periods.map(|period| period.until).min()
}

/// Why the CA files of other programs will not verify the cluster after a rotation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopiesBreak {
    /// The new CA is an intermediate CA without its root, so the path leads to the current CA.
    #[error(
        "--ca_file does not contain the root certificate, so programs such as curl and Python may \
         reject the cluster if they trust only your root. Append the root and all certificates \
         below it to the file before the rotation."
    )]
    NoRoot,
    /// The new CA is an intermediate CA, the copies contain no certificate above it, and the
    /// current CA cannot cross-sign its root.
    #[error(
        "Programs such as curl and Python will reject the cluster if they trust only a copy of its \
         current CA certificate. They follow the new CA to its issuer, '{issuer}'. Add your root \
         certificate to their CA files before the rotation."
    )]
    OtherRoot {
        /// The name of the new CA's issuer.
        issuer: String,
    },
    /// The new CA can be reached only through the current CA, which may not sign other CAs.
    #[error(
        "Programs such as curl and Python will reject the cluster if they trust only its current \
         CA or a root above it, because '{limited}' has a path length limit (pathlen) that allows \
         no further CA. Give them the output of `tepui authority` after the rotation."
    )]
    PathLength {
        /// The name of the CA with the limit.
        limited: String,
    },
}

/// Checks whether programs that trust `copy`, the output of `tepui authority`, will accept the
/// cluster after a rotation. `new` is the new CA's certificate followed by its parents, and empty
/// if the leader generates the CA.
///
/// # Errors
/// If they will not.
pub fn check_copies(copy: &[Vec<u8>], new: &[Vec<u8>]) -> Result<(), CopiesBreak> {
    if let Some(certificate) = new.first()
        && !is_root(certificate)
    {
        let is_unlimited = copy.first().is_some_and(|one| path_limit(one).is_none());
        if is_unlimited && !new.iter().any(|one| is_root(one)) {
            return Err(CopiesBreak::NoRoot);
        }
        let is_reached = |trusted: &Vec<u8>| new.iter().any(|one| is_issuer(trusted, one));
        let signs_root = |trusted: &Vec<u8>| root_to_cross_sign(trusted, new).is_some();
        if copy.iter().any(is_reached) || copy.iter().all(signs_root) {
            return Ok(());
        }
        let issuer = parse(certificate).map(|parsed| parsed.issuer().to_string());
        let issuer = issuer.unwrap_or_default();
        return Err(CopiesBreak::OtherRoot { issuer });
    }
    for (height, certificate) in copy.iter().enumerate() {
        let Ok(parsed) = parse(certificate) else {
            continue;
        };
        // This certificate has `height` CAs below it now, and the new CA is one more.
        if path_limit(certificate).is_some_and(|limit| limit as usize <= height) {
            let limited = parsed.subject().to_string();
            return Err(CopiesBreak::PathLength { limited });
        }
    }
    Ok(())
}
