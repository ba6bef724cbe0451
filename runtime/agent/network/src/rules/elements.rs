//! Writes the elements of the sets and maps that `table.nft` and `vxlan.nft` describe.

use std::net::IpAddr;
use tepui_network::host::Element;

pub fn set(element: &Element) -> &'static str {
    match element {
        Element::Service { .. } => "services",
        Element::Backend { .. } => "backends",
        Element::Zone { .. } => "zones",
        Element::Allowed { .. } => "allowed",
        Element::Public(_) => "public",
        Element::Segmented { .. } => "segmented",
        Element::Segment { .. } => "segments",
        Element::SegmentAllowed { .. } => "segments_allowed",
        Element::Hairpin(_) => "hairpins",
        Element::Member(IpAddr::V4(_)) => "members4",
        Element::Member(IpAddr::V6(_)) => "members6",
    }
}

pub fn key(element: &Element) -> String {
    match element {
        Element::Service { address, .. } | Element::Public(address) => address.to_string(),
        Element::Backend { to, index } => format!("{} . {index}", to.service),
        Element::Zone { container, .. } => container.to_string(),
        Element::Allowed { zone, container } | Element::Segmented { zone, container } => {
            format!("{zone} . {container}")
        }
        Element::Segment {
            container, index, ..
        } => format!("{container} . {index}"),
        Element::SegmentAllowed { segment, container } => format!("{segment} . {container}"),
        Element::Hairpin(container) => format!("{container} . {container}"),
        Element::Member(address) => address.to_string(),
    }
}

/// The key, and for a map also the value.
pub fn text(element: &Element) -> String {
    let key = key(element);
    match element {
        Element::Service { backends, .. } => format!("{key} : goto one_of_{backends}"),
        Element::Backend { to, .. } => format!("{key} : {}", to.backend),
        Element::Zone { zone, .. } => format!("{key} : {zone}"),
        Element::Segment { segment, .. } => format!("{key} : {segment}"),
        _ => key,
    }
}

pub fn backend_count(element: &Element) -> Option<usize> {
    match element {
        Element::Service { backends, .. } => Some(*backends),
        _ => None,
    }
}
