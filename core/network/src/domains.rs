//! Tells which names of apps could also exist outside the cluster.

/// The top-level domains in IANA's root zone, apart from the internationalised ones.
const PUBLIC: &str = include_str!("top-level-domains.txt");

/// The public top-level domains that most of the internet uses, besides the country codes.
const ESTABLISHED: [&str; 9] = [
    "arpa", "biz", "com", "edu", "gov", "info", "int", "net", "org",
];

/// The top-level domains that providers and private networks commonly use.
const PRIVATE: [&str; 6] = ["corp", "home", "internal", "lan", "local", "localdomain"];

/// How likely it is that outside DNS has a name too, judging by its last label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// The name has one label, or its last label is not a top-level domain.
    None,
    /// The top-level domain is an ordinary word, such as `shop` or `dev`.
    Possible,
    /// The top-level domain is a country code, or one such as `com` or `internal`.
    Likely,
}

impl Overlap {
    /// Classifies a name in lower case, without a final dot.
    #[must_use]
    pub fn of(name: &str) -> Overlap {
        let Some((_, top)) = name.rsplit_once('.') else {
            return Overlap::None;
        };
        if ESTABLISHED.contains(&top) || PRIVATE.contains(&top) || top.starts_with("xn--") {
            Overlap::Likely
        } else if !PUBLIC.split_ascii_whitespace().any(|one| one == top) {
            Overlap::None
        } else if top.len() == 2 {
            Overlap::Likely
        } else {
            Overlap::Possible
        }
    }
}
