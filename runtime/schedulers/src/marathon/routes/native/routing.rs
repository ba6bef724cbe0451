//! Questions and orders about the network, load balancers, certificates and the backup place.

use crate::marathon::error::Error;
use crate::marathon::routes::call::Call;
use axum::response::Response;
use tepui_api::schedulers::protocol::{Order, Outcome, Plan};

/// Answers the question with this name, if it belongs here.
pub async fn answer(_call: &Call, _name: &str) -> Result<Option<Response>, Error> {
    Ok(None)
}

pub async fn plan(_call: &Call, _order: Order) -> Result<Plan, Error> {
    Err(super::unknown())
}

pub async fn apply(_call: &Call, _order: Order) -> Result<Outcome, Error> {
    Err(super::unknown())
}
