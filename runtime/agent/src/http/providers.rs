//! Calls about resource providers. Agents support no type of provider. Adding one fails, and calls
//! about a missing provider are answered as in Mesos.

use super::answer::{inner, invalid};
use axum::http::StatusCode;
use axum::response::Response;
use tepui_mesos::media::Refusal;
use tepui_mesos::v1::ResourceProviderInfo;
use tepui_mesos::v1::agent::Call;
use tepui_mesos::v1::agent::call::Type;
use tepui_process::http::reply::empty;

/// Handles one call.
///
/// # Errors
/// If the call's field is missing, or the call would add or update a provider. The messages match
/// Mesos.
pub(super) fn serve(kind: Type, call: Call) -> Result<Response, Refusal> {
    let field = kind.name().to_lowercase();
    match kind {
        Type::AddResourceProviderConfig => {
            let part = inner(call.add_resource_provider_config, &field)?;
            Err(unknown(&part.info.unwrap_or_default(), &field))
        }
        Type::UpdateResourceProviderConfig => {
            let part = inner(call.update_resource_provider_config, &field)?;
            Err(unknown(&part.info.unwrap_or_default(), &field))
        }
        Type::RemoveResourceProviderConfig => {
            inner(call.remove_resource_provider_config, &field)?;
            Ok(empty(StatusCode::OK))
        }
        _ => {
            inner(call.mark_resource_provider_gone, &field)?;
            Ok(empty(StatusCode::OK))
        }
    }
}

fn unknown(info: &ResourceProviderInfo, field: &str) -> Refusal {
    if info.id.is_some() {
        return invalid(&format!("Expecting '{field}.info.id' to be unset"));
    }
    let kind = info.r#type.clone().unwrap_or_default();
    let name = info.name.clone().unwrap_or_default();
    Refusal::bad(format!(
        "Failed to validate resource provider config with type '{kind}' and name '{name}': \
         Unknown local resource provider type '{kind}'"
    ))
}
