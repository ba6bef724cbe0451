//! CPU architectures, as Kubernetes and Nomad name them.

/// The attribute with the architecture of a node, and of a type in a cloud's price list.
pub const ARCHITECTURE: &str = "kubernetes.io/arch";

/// Returns the CPU architecture of an AWS, Azure or Google Cloud machine type. All three providers
/// encode the architecture in the type's name.
pub(crate) fn of_type(name: &str) -> &'static str {
    let name = name.to_lowercase();
    let family = name.trim_prefix("standard_");
    let family = family.split(['.', '_']).next().unwrap_or_default();
    // The letters after the first number: `gd` of `m6gd`, `pls` of `d2pls`.
    let features = family.trim_start_matches(char::is_alphabetic);
    let features = features.trim_start_matches(char::is_numeric);
    let is_arm = if name.contains('.') {
        family == "a1" || features.starts_with('g') || family.starts_with("mac2")
    } else if name.contains("_v") {
        features.starts_with('p')
    } else {
        let series = ["t2a-", "c4a-", "n4a-", "a4x-"];
        series.iter().any(|series| name.starts_with(series))
    };
    if is_arm { "arm64" } else { "amd64" }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_of_types_tell_their_architecture() {
        let arm = "t4g.nano m6gd.large a1.large g5g.xlarge im4gn.large Standard_D2pls_v5 \
                   t2a-standard-1 c4a-highmem-2";
        let x86 = "t3a.nano g4dn.xlarge m7i-flex.large u-6tb1.metal Standard_D2as_v5 \
                   Standard_NP10s n2d-standard-2 a2-highgpu-1g";
        for (names, architecture) in [(arm, "arm64"), (x86, "amd64")] {
            for name in names.split(' ') {
                assert_eq!(super::of_type(name), architecture, "{name}");
            }
        }
    }
}
