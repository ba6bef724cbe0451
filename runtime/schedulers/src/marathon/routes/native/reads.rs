//! Answers questions about apps and deployments.

use crate::marathon::error::Error;
use crate::marathon::routes::call::Call;
use axum::response::Response;

/// Answers the question with this name, if it belongs here.
pub async fn answer(_call: &Call, _name: &str) -> Result<Option<Response>, Error> {
    Ok(None)
}
