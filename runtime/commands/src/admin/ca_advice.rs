//! Warns the operator when other programs, such as curl, will not accept the cluster's CA.

use crate::failure::Failure;
use crate::session::Session;
use crate::text::plain;
use crate::world::Request;
use tepui_security::api::{self, NewAuthority};
use tepui_security::certificates;
use tepui_security::directory;

/// The certificates that other programs should trust, in PEM.
pub(super) fn current(session: &mut Session<'_, '_>) -> Result<String, Failure> {
    let request = Request::new(api::AUTHORITY, None, Some(session.timeout));
    std::io::read_to_string(session.open(&request)?).map_err(|error| session.broken(&error))
}

pub(super) fn warn_without_root(session: &mut Session<'_, '_>, pem: &str) {
    let all = certificates::from_pem(pem).unwrap_or_default();
    if !all.iter().any(|one| certificates::is_root(one)) {
        session.hint(format_args!(
            "This is an intermediate CA, and its --ca-file did not contain the root certificate. \
             Node.js and Python before 3.13 need that too: append it to this output."
        ));
    }
}

pub(super) fn warn_before_rotation(
    session: &mut Session<'_, '_>,
    new: &NewAuthority,
) -> Result<(), Failure> {
    let mut hierarchy = Vec::new();
    if new.own.is_some() {
        // The leader checks the CA too, and explains what is wrong with it.
        let Ok(authority) = directory::new_authority(new.own.as_ref()) else {
            return Ok(());
        };
        hierarchy.push(authority.certificate().to_vec());
        hierarchy.extend_from_slice(authority.parents());
    }
    let copy = certificates::from_pem(&current(session)?).unwrap_or_default();
    if let Err(why) = certificates::check_copies(&copy, &hierarchy) {
        session.hint(format_args!("Warning: {}", plain(&why.to_string())));
    }
    Ok(())
}
