//! Refuses changes after which no administrator could authenticate.
//!
//! Only the leader checks this, before it proposes a change. It cannot be a rule of
//! [`Access::apply`], because all releases must get the same result from the records in the log.

use super::tokens::WEB_UI_NOTE;
use tepui_core::access::{Access, Change, Grant, Token};
use tepui_core::message::operator::Refusal;
use tepui_core::time::Wall;

/// A token that expires sooner locks the administrators out before they are likely to notice.
const LIFETIME_MIN_MILLIS: i64 = 24 * 3_600_000;

fn is_admin(access: &Access, name: &str) -> bool {
    let principal = access.principals.get(name);
    principal.is_some_and(|principal| principal.rights.is_admin())
}

/// Whether an administrator has a password or a valid token. Login links and sessions of the web UI
/// do not count, because they end within hours.
fn has_admin_credential(access: &Access, now: Wall) -> bool {
    let is_of_admin = |token: &Token| match &token.grant {
        Grant::Principal(name) => is_admin(access, name) && token.note != WEB_UI_NOTE,
        Grant::Agent | Grant::Master | Grant::Login(_) => false,
    };
    let is_valid = |token: &Token| token.expires.is_none_or(|end| now < end);
    let mut principals = access.principals.values();
    let mut tokens = access.tokens.values();
    principals.any(|one| one.rights.is_admin() && one.password.is_some())
        || tokens.any(|token| is_of_admin(token) && is_valid(token))
}

/// Whether `changes` need [`check`].
pub(super) fn may_remove_credential(access: &Access, changes: &[Change]) -> bool {
    changes.iter().any(|change| match change {
        // The tokens that derive from a deleted one may belong to other principals.
        Change::DeleteToken { .. } | Change::DeletePrincipal { .. } => true,
        Change::SetPrincipal { name, .. } => is_admin(access, name),
        _ => false,
    })
}

pub(super) fn check(access: &Access, changes: &[Change], now: Wall) -> Result<(), Refusal> {
    let mut after = access.clone();
    // The registry refuses an invalid change with its own reason.
    let is_valid = after.apply(changes).is_ok();
    let locks_out = |at| has_admin_credential(access, at) && !has_admin_credential(&after, at);
    let tomorrow = Wall(now.0.saturating_add(LIFETIME_MIN_MILLIS));
    if is_valid && (locks_out(now) || locks_out(tomorrow)) {
        return Err(Refusal::Conflict(String::from(
            "No administrator would have a token or a password left in a day, so nobody could \
             manage the cluster. First run `tepui token create --principal NAME` for one that \
             remains.",
        )));
    }
    Ok(())
}
