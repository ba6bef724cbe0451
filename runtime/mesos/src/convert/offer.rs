//! Converts offers, inverse offers and filters between the Mesos v1 API and Tepui's own types.

use super::resources::Form;
use super::{agent, attributes, ids, resources, time};
use crate::v1;
use tepui_core::model::{Capabilities, Filters, InverseOffer, Offer, Unavailability};

/// Converts an offer for a framework with these capabilities.
///
/// As in Mesos, frameworks without `MULTI_ROLE` receive no `allocation_info`: they have only one
/// role, and older client libraries do not launch tasks on resources with unknown fields.
#[must_use]
pub fn to_framework(offer: &Offer, capabilities: Capabilities) -> v1::Offer {
    let mut sent = to_v1(offer, Form::of_framework(capabilities));
    if !capabilities.multi_role {
        sent.allocation_info = None;
        for resource in &mut sent.resources {
            resource.allocation_info = None;
        }
    }
    sent
}

/// Converts an offer to the v1 API's message, without omitting any field.
#[must_use]
pub fn to_v1(offer: &Offer, form: Form) -> v1::Offer {
    let role = offer.role.as_str().to_owned();
    let allocated = offer.resources.unallocated().allocated_to(&offer.role);
    v1::Offer {
        id: Some(ids::offer_id_to_v1(&offer.id)),
        framework_id: Some(ids::framework_id_to_v1(&offer.framework_id)),
        agent_id: Some(ids::agent_id_to_v1(&offer.agent_id)),
        hostname: Some(offer.hostname.clone()),
        url: Some(agent::agent_url(&offer.hostname, offer.port)),
        domain: offer.domain.as_ref().map(agent::domain_to_v1),
        resources: resources::to_v1(&allocated, form),
        attributes: attributes::to_v1(&offer.attributes),
        executor_ids: offer
            .executor_ids
            .iter()
            .map(ids::executor_id_to_v1)
            .collect(),
        unavailability: offer.unavailability.map(unavailability_to_v1),
        allocation_info: Some(v1::resource::AllocationInfo { role: Some(role) }),
    }
}

/// Converts an inverse offer for its framework.
#[must_use]
pub fn inverse_to_v1(offer: &InverseOffer, form: Form) -> v1::InverseOffer {
    v1::InverseOffer {
        id: Some(ids::offer_id_to_v1(&offer.id)),
        url: Some(agent::agent_url(&offer.hostname, offer.port)),
        framework_id: Some(ids::framework_id_to_v1(&offer.framework_id)),
        agent_id: Some(ids::agent_id_to_v1(&offer.agent_id)),
        unavailability: Some(unavailability_to_v1(offer.unavailability)),
        resources: resources::to_v1(&offer.resources, form),
    }
}

/// Converts the time during which a machine is unavailable because of maintenance.
#[must_use]
pub fn unavailability_to_v1(unavailability: Unavailability) -> v1::Unavailability {
    let nanoseconds = unavailability.duration_nanos;
    v1::Unavailability {
        start: Some(v1::TimeInfo {
            nanoseconds: Some(unavailability.start_nanos),
        }),
        duration: nanoseconds.map(|nanoseconds| v1::DurationInfo {
            nanoseconds: Some(nanoseconds),
        }),
    }
}

/// Converts a period of unavailability from Mesos' v1 message to the core's model. The inverse of
/// [`unavailability_to_v1`].
#[must_use]
pub fn unavailability_to_core(info: &v1::Unavailability) -> Unavailability {
    let start = info.start.as_ref().and_then(|start| start.nanoseconds);
    let duration = info.duration.as_ref();
    Unavailability {
        start_nanos: start.unwrap_or(0),
        duration_nanos: duration.and_then(|duration| duration.nanoseconds),
    }
}

/// Converts a framework's filters: how long declined resources are not offered again. Returns the
/// default if the time is missing or invalid.
#[must_use]
pub fn filters_to_core(filters: Option<&v1::Filters>) -> Filters {
    let seconds = filters.and_then(|filters| filters.refuse_seconds);
    match seconds.and_then(time::seconds_to_core) {
        Some(refuse) => Filters {
            refuse: refuse.min(time::DURATION_MAX),
        },
        None => Filters::DEFAULT,
    }
}
