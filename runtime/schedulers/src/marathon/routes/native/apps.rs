//! Plans and applies changes of apps and deployments.

use crate::marathon::error::Error;
use crate::marathon::routes::call::Call;
use tepui_api::schedulers::protocol::{Order, Outcome, Plan};

pub async fn plan(_call: &Call, _order: Order) -> Result<Plan, Error> {
    Err(super::unknown())
}

pub async fn apply(_call: &Call, _order: Order) -> Result<Outcome, Error> {
    Err(super::unknown())
}
