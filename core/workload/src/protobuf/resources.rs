//! Writes `Resource`.

use super::writer::Writer;
use tepui_core::resources::{Disk, DiskSourceKind, ReservationType, Resource, Value};

pub(super) fn resource(out: &mut Writer, item: &Resource) {
    let kind = &item.kind;
    out.text(1, &kind.name);
    value(out, &item.value);
    if let Some(info) = &kind.disk {
        out.message(7, |out| disk(out, info));
    }
    if let Some(role) = &kind.allocation {
        out.wrapped(11, role.as_str());
    }
    if let Some(provider) = &kind.provider {
        out.wrapped(12, provider);
    }
    for reservation in &kind.reservations {
        out.message(13, |out| {
            out.optional(1, reservation.principal.as_deref());
            let labels = reservation.labels.iter();
            out.labels(2, labels.map(|(key, value)| (&**key, Some(&**value))));
            out.text(3, reservation.role.as_str());
            let is_static = reservation.kind == ReservationType::Static;
            out.number(4, if is_static { 1_u8 } else { 2 });
        });
    }
}

fn value(out: &mut Writer, value: &Value) {
    match value {
        Value::Scalar(amount) => {
            out.number(2, 0_u8);
            out.message(3, |out| out.double(1, amount.to_f64()));
        }
        Value::Ranges(ranges) => {
            out.number(2, 1_u8);
            out.message(4, |out| {
                for range in ranges.as_slice() {
                    out.message(1, |out| {
                        out.number(1, range.begin);
                        out.number(2, range.end);
                    });
                }
            });
        }
        // Placements contain no sets.
        Value::Set(_) => out.number(2, 2_u8),
    }
}

fn disk(out: &mut Writer, disk: &Disk) {
    if let Some(volume) = &disk.volume {
        out.pair(1, &volume.id, volume.principal.as_deref());
        out.message(2, |out| {
            out.text(1, &volume.container_path);
            out.number(3, mode(volume.read_only));
        });
    }
    let Some(source) = &disk.source else { return };
    out.message(3, |out| {
        let (kind, root_field) = match source.kind {
            DiskSourceKind::Path => (1_u8, Some(2)),
            DiskSourceKind::Mount => (2, Some(3)),
            DiskSourceKind::Block => (3, None),
            DiskSourceKind::Raw => (4, None),
        };
        out.number(1, kind);
        if let Some(field) = root_field {
            out.message(field, |out| out.optional(1, source.root.as_deref()));
        }
        out.optional(4, source.id.as_deref());
    });
}

/// The value of `Volume.Mode`.
pub(super) fn mode(read_only: bool) -> u8 {
    if read_only { 2 } else { 1 }
}
