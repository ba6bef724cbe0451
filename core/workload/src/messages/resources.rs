//! Converts the resources of a task's placement to Mesos' v1 messages.

use super::{labels, pairs, text, volume};
use alloc::boxed::Box;
use tepui_core::resources::{
    DiskSource, DiskSourceKind, Reservation, ReservationType, Resource, Value,
};
use tepui_mesos_v1::v1::resource::{self, disk_info, reservation_info};
use tepui_mesos_v1::v1::{self, value};

pub(super) fn resource(item: &Resource) -> v1::Resource {
    let kind = &item.kind;
    let disk = kind.disk.as_ref().map(|disk| {
        let own = disk.volume.as_ref();
        resource::DiskInfo {
            persistence: own.map(|own| disk_info::Persistence {
                id: text(&own.id),
                principal: own.principal.as_deref().and_then(text),
            }),
            volume: own.map(|own| volume(&own.container_path, own.read_only)),
            source: disk.source.as_ref().map(source),
        }
    });
    let role = kind.allocation.as_ref();
    let provider = kind.provider.as_ref();
    let mut out = v1::Resource {
        name: text(&kind.name),
        disk: disk.map(Box::new),
        allocation_info: role.map(|role| resource::AllocationInfo {
            role: text(role.as_str()),
        }),
        provider_id: provider.map(|id| v1::ResourceProviderId { value: text(id) }),
        reservations: kind.reservations.iter().map(reservation).collect(),
        revocable: kind.revocable.then(resource::RevocableInfo::default),
        ..Default::default()
    };
    out.r#type = Some(match &item.value {
        Value::Scalar(amount) => {
            let value = Some(amount.to_f64());
            out.scalar = Some(value::Scalar { value });
            value::Type::Scalar
        }
        Value::Ranges(ranges) => {
            let range = ranges
                .as_slice()
                .iter()
                .map(|range| value::Range {
                    begin: Some(range.begin),
                    end: Some(range.end),
                })
                .collect();
            out.ranges = Some(value::Ranges { range });
            value::Type::Ranges
        }
        // Set only the type and no value, because a placement never contains a set resource.
        Value::Set(_) => value::Type::Set,
    });
    out
}

fn reservation(level: &Reservation) -> resource::ReservationInfo {
    resource::ReservationInfo {
        r#type: Some(match level.kind {
            ReservationType::Static => reservation_info::Type::Static,
            ReservationType::Dynamic => reservation_info::Type::Dynamic,
        }),
        role: text(level.role.as_str()),
        principal: level.principal.as_deref().and_then(text),
        labels: labels(pairs(level.labels.iter().map(|pair| (&pair.0, &pair.1)))),
    }
}

fn source(source: &DiskSource) -> disk_info::Source {
    use disk_info::source::{Mount, Path, Type};
    let root = source.root.as_deref().and_then(text);
    let (kind, path, mount) = match source.kind {
        DiskSourceKind::Path => (Type::Path, Some(Path { root }), None),
        DiskSourceKind::Mount => (Type::Mount, None, Some(Mount { root })),
        DiskSourceKind::Block => (Type::Block, None, None),
        DiskSourceKind::Raw => (Type::Raw, None, None),
    };
    disk_info::Source {
        r#type: Some(kind),
        path,
        mount,
        id: source.id.as_deref().and_then(text),
        ..Default::default()
    }
}
