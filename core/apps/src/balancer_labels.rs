//! Reads marathon-lb's labels of one port, for `tepui haproxy` and for the scheduler's hints.
//!
//! Any user who can create an app can set them. So every value is checked against a list of allowed
//! words or characters before it reaches the configuration.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

const BALANCES: [&str; 6] = [
    "roundrobin",
    "static-rr",
    "leastconn",
    "first",
    "source",
    "random",
];
const SUFFIXES: [&str; 9] = [
    "GROUP",
    "ENABLED",
    "PORT",
    "MODE",
    "BALANCE",
    "STICKY",
    "VHOST",
    "PATH",
    "TLS_SECRET",
];
const REDIRECT: &str = "REDIRECT_TO_HTTPS";
/// The maximum length of a value. HAProxy rejects very long lines, which would block the updates of
/// all apps.
const VALUE_BYTES_MAX: usize = 253;
const SECRET_BYTES_MAX: usize = 1024;

/// The settings of one port. `None` stands for a label that is not set.
#[derive(Debug, Default)]
pub struct PortLabels<'a> {
    /// False if the port must not be exposed.
    pub is_enabled: bool,
    /// The port to use instead of the service port.
    pub port: Option<u16>,
    /// `http` or `tcp`.
    pub mode: Option<&'static str>,
    /// HAProxy's balancing algorithm.
    pub balance: Option<&'static str>,
    /// Whether a cookie keeps each client on one instance.
    pub is_sticky: bool,
    /// The host names.
    pub hosts: Vec<&'a str>,
    /// The path prefixes.
    pub paths: Vec<&'a str>,
    /// The name of the secret that contains the port's certificate. This name is never written to
    /// HAProxy's configuration.
    pub secret: Option<&'a str>,
    /// Whether plain HTTP is redirected to HTTPS.
    pub redirects: bool,
}

/// A label whose value is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} must be {expected}")]
pub struct InvalidLabel {
    key: String,
    expected: String,
}

/// The labels whose name is one typo away from a supported label that is not set. No label of
/// marathon-lb is that close to another.
pub fn misspelled(labels: &BTreeMap<String, String>) -> impl Iterator<Item = InvalidLabel> {
    labels.keys().filter_map(|key| {
        let (index, suffix) = key.strip_prefix("HAPROXY_")?.split_once('_')?;
        index.parse::<u16>().ok()?;
        if SUFFIXES.contains(&suffix) {
            return None;
        }
        let suffix = suffix.to_ascii_uppercase();
        let mut known = SUFFIXES.into_iter();
        let meant = known.find(|known| is_within_one_edit(known.as_bytes(), suffix.as_bytes()))?;
        let meant = format!("HAPROXY_{index}_{meant}");
        if labels.contains_key(&meant) {
            return None;
        }
        Some(InvalidLabel {
            key: crate::plain_text(key),
            expected: format!("spelled {meant}"),
        })
    })
}

/// Whether two words differ by at most one added, removed or replaced byte, or one swap of
/// neighbours.
fn is_within_one_edit(one: &[u8], other: &[u8]) -> bool {
    let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    match (&one[common..], &other[common..]) {
        ([], rest) | (rest, []) => rest.len() <= 1,
        ([a, b, one @ ..], [c, d, other @ ..]) if a == d && b == c && one == other => true,
        (one, other) => one[1..] == other[1..] || one[1..] == *other || *one == other[1..],
    }
}

/// The values of the labels with this suffix, for all ports.
fn values<'a>(labels: &'a BTreeMap<String, String>, suffix: &str) -> impl Iterator<Item = &'a str> {
    let matching = labels
        .iter()
        .filter(move |(key, _)| key.starts_with("HAPROXY_") && key.ends_with(suffix));
    matching.map(|(_, value)| value.as_str())
}

/// The host names of all ports, in lower case.
pub fn host_names(labels: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    let names = values(labels, "_VHOST").flat_map(items);
    names.filter(|name| is_word(name)).map(str::to_lowercase)
}

/// The ports of load balancers that the labels request.
pub fn ports(labels: &BTreeMap<String, String>) -> impl Iterator<Item = u16> {
    values(labels, "_PORT").filter_map(|text| text.parse().ok())
}

/// The names of the secrets with the certificates of all ports.
pub fn certificate_secrets(labels: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    values(labels, "_TLS_SECRET").map(|name| name.trim_prefix('/'))
}

/// Whether a string is a single word for HAProxy, without quotes, comments, variables or an
/// option's dash.
pub fn is_word(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.,:/=@+*~-".contains(&byte);
    (1..=VALUE_BYTES_MAX).contains(&text.len())
        && !text.starts_with('-')
        && text.bytes().all(is_plain)
}

/// Whether a label is meant for marathon-lb, but has no effect here.
pub fn is_unsupported(labels: &BTreeMap<String, String>, key: &str) -> bool {
    let Some(rest) = key.strip_prefix("HAPROXY_") else {
        return false;
    };
    let suffix = rest
        .split_once('_')
        .filter(|(index, _)| index.parse::<u16>().is_ok());
    let has_effect = |(index, suffix)| match suffix {
        // The redirect to HTTPS takes effect only if the port also has a `TLS_SECRET` label.
        // Definitions written for marathon-lb often have the redirect label alone, because their
        // certificate was configured elsewhere.
        REDIRECT => labels.contains_key(&format!("HAPROXY_{index}_TLS_SECRET")),
        _ => SUFFIXES.contains(&suffix),
    };
    rest != "GROUP" && !suffix.is_some_and(has_effect)
}

struct Reader<'a> {
    labels: &'a BTreeMap<String, String>,
    index: usize,
}

impl<'a> Reader<'a> {
    fn get<T>(
        &self,
        suffix: &str,
        expected: &str,
        parse: impl Fn(&'a str) -> Option<T>,
    ) -> Result<Option<T>, InvalidLabel> {
        let key = format!("HAPROXY_{}_{suffix}", self.index);
        let invalid = || InvalidLabel {
            key: key.clone(),
            expected: expected.into(),
        };
        let value = self.labels.get(&key);
        value
            .map(|text| parse(text).ok_or_else(invalid))
            .transpose()
    }

    fn one_of(
        &self,
        suffix: &str,
        words: &[&'static str],
    ) -> Result<Option<&'static str>, InvalidLabel> {
        let find = |text: &str| {
            words
                .iter()
                .copied()
                .find(|word| word.eq_ignore_ascii_case(text))
        };
        self.get(suffix, &format!("one of {}", words.join(", ")), find)
    }

    fn list(
        &self,
        suffix: &str,
        expected: &str,
        is_valid: impl Fn(&str) -> bool,
    ) -> Result<Vec<&'a str>, InvalidLabel> {
        let parse = |text: &'a str| {
            let items: Vec<&str> = items(text).collect();
            let are_valid = items.iter().all(|item| is_word(item) && is_valid(item));
            (are_valid && items.len() <= 64).then_some(items)
        };
        Ok(self.get(suffix, expected, parse)?.unwrap_or_default())
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ']).filter(|item| !item.is_empty())
}

/// The groups of load balancers that serve the port with this index.
pub fn groups(labels: &BTreeMap<String, String>, index: usize) -> impl Iterator<Item = &str> {
    let own = labels.get(&format!("HAPROXY_{index}_GROUP"));
    items(
        own.or(labels.get("HAPROXY_GROUP"))
            .map_or("", String::as_str),
    )
}

/// Whether the port with this index names a certificate, even if its labels are invalid.
pub fn has_secret(labels: &BTreeMap<String, String>, index: usize) -> bool {
    labels.contains_key(&format!("HAPROXY_{index}_TLS_SECRET"))
}

impl<'a> PortLabels<'a> {
    /// Reads the labels of one port.
    ///
    /// # Errors
    /// The first invalid label.
    pub fn read(labels: &'a BTreeMap<String, String>, index: usize) -> Result<Self, InvalidLabel> {
        let reader = Reader { labels, index };
        let is_host = |host: &str| !host.contains([':', '/', '=', '@', '+', '*', '~']);
        let is_path = |path: &str| path.starts_with('/');
        let number = |text: &str| text.parse().ok().filter(|port| *port != 0);
        let name = |text: &'a str| {
            let name = text.trim_prefix('/');
            let is_plain = name.bytes().all(|byte| byte.is_ascii_graphic());
            (is_plain && (1..=SECRET_BYTES_MAX).contains(&name.len())).then_some(name)
        };
        let secret = reader.get("TLS_SECRET", "the name of a secret", name)?;
        Ok(PortLabels {
            secret,
            redirects: secret.is_some()
                && reader.one_of(REDIRECT, &["true", "false"])? == Some("true"),
            is_enabled: reader.one_of("ENABLED", &["true", "false"])? != Some("false"),
            port: reader.get("PORT", "a number from 1 to 65535", number)?,
            mode: reader.one_of("MODE", &["http", "tcp"])?,
            balance: reader.one_of("BALANCE", &BALANCES)?,
            is_sticky: reader.one_of("STICKY", &["true", "false"])? == Some("true"),
            hosts: reader.list("VHOST", "up to 64 host names with commas", is_host)?,
            paths: reader.list("PATH", "up to 64 plain paths such as /shop", is_path)?,
        })
    }
}
