//! Reads `publish`, `allowFrom` and `timeouts`, from their keys or from the labels that stand for
//! them.

use super::{Field, from_label};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, Listener, PathId, Publication, Routing, Site, TargetPort, Tls};

/// The label that contains `publish` as JSON, for clients that fail on unknown keys.
pub const PUBLISH_LABEL: &str = "TEPUI_PUBLISH";
/// The label that contains `allowFrom` as JSON, for clients that fail on unknown keys.
pub const ALLOW_FROM_LABEL: &str = "TEPUI_ALLOW_FROM";
/// The label that contains `timeouts` as JSON, for clients that fail on unknown keys.
pub const TIMEOUTS_LABEL: &str = "TEPUI_TIMEOUTS";

/// The entry of `allowFrom` that stands for all groups.
pub const ALL_GROUPS: &str = "*";

const SITE_KEYS: [&str; 9] = [
    "domain",
    "path",
    "port",
    "protocol",
    "tls",
    "redirectToHttps",
    "shareWith",
    "redirect",
    "stripPrefix",
];
const TCP_KEYS: [&str; 2] = ["tcpPort", "port"];
const TIMEOUT_KEYS: [&str; 3] = ["responseSeconds", "idleSeconds", "drainSeconds"];

/// Overwrites each of the three settings of `app` that is given. Call this after its labels were
/// read.
pub fn apply(json: &Field<'_>, app: &mut App) {
    let mut setting = |key: &str, label: &str, read: fn(&Field<'_>, &mut Routing)| {
        let label = app.labels.remove(label);
        let given = json.at(key);
        if !given.is_missing() {
            return read(&given, &mut app.routing);
        }
        if let Some(text) = label {
            from_label(json, key, &text, |given| read(given, &mut app.routing));
        }
    };
    setting("publish", PUBLISH_LABEL, publish);
    setting("allowFrom", ALLOW_FROM_LABEL, allow_from);
    setting("timeouts", TIMEOUTS_LABEL, timeouts);
}

/// The items of a list. Any other value counts as a list with one item.
fn one_or_many<'a>(field: &Field<'a>) -> Vec<Field<'a>> {
    match field.value() {
        Value::Null => Vec::new(),
        Value::Array(_) => field.items().collect(),
        _ => vec![field.clone()],
    }
}

fn publish(json: &Field<'_>, routing: &mut Routing) {
    routing.published = one_or_many(json).iter().filter_map(publication).collect();
}

fn publication(json: &Field<'_>) -> Option<Publication> {
    if let Some(domain) = json.value().as_str() {
        let site = Site {
            domain: domain.into(),
            ..Site::default()
        };
        return Some(Publication {
            listener: Listener::Domain(site),
            target: TargetPort::First,
        });
    }
    if !json.value().is_object() {
        json.invalid("must be a domain, or an object with a domain or a tcpPort");
        return None;
    }
    json.refuse_unknown(&[&SITE_KEYS[..], &["tcpPort"][..]].concat());
    let listener = if !json.at("tcpPort").is_missing() {
        Listener::Tcp(tcp_port(json)?)
    } else if !json.at("domain").is_missing() {
        Listener::Domain(site(json)?)
    } else {
        json.invalid("must have a domain or a tcpPort");
        return None;
    };
    let target = target_port(&json.at("port"))?;
    Some(Publication { listener, target })
}

fn tcp_port(json: &Field<'_>) -> Option<u16> {
    for key in SITE_KEYS {
        let field = json.at(key);
        if !TCP_KEYS.contains(&key) && !field.is_missing() {
            field.invalid(format!(
                "cannot be combined with tcpPort: an entry for TCP has only {}",
                TCP_KEYS.join(" and ")
            ));
        }
    }
    json.at("tcpPort").port()
}

fn site(json: &Field<'_>) -> Option<Site> {
    let protocols = [("http", false), ("h2c", true), ("grpc", true)];
    let tls = tls(&json.at("tls")).unwrap_or_default();
    let redirects = json.at("redirectToHttps").flag();
    if tls == Tls::Off && redirects == Some(true) {
        json.at("redirectToHttps")
            .invalid("cannot be true if tls is none: remove one of the two");
    }
    let partners = one_or_many(&json.at("shareWith"));
    Some(Site {
        domain: json.at("domain").string()?,
        path: json.at("path").name(),
        tls,
        allows_http: redirects == Some(false),
        is_http2: json.at("protocol").choice(&protocols).unwrap_or(false),
        shared_with: partners.iter().filter_map(group).collect(),
        redirect: json.at("redirect").string(),
        strips_prefix: json.at("stripPrefix").flag().unwrap_or(false),
    })
}

fn tls(json: &Field<'_>) -> Option<Tls> {
    let is_word = |word: &str| {
        let text = json.value().as_str();
        text.is_some_and(|text| text.eq_ignore_ascii_case(word))
    };
    if json.is_missing() || *json.value() == true || is_word("auto") {
        return Some(Tls::Automatic);
    }
    if *json.value() == false || is_word("none") {
        return Some(Tls::Off);
    }
    if json.at("secret").is_missing() {
        json.invalid("must be auto, none, or {secret: NAME} for your own certificate");
        return None;
    }
    json.refuse_unknown(&["secret"]);
    json.at("secret").string().map(Tls::Secret)
}

fn target_port(json: &Field<'_>) -> Option<TargetPort> {
    match json.value() {
        Value::Null => Some(TargetPort::First),
        // Templates often put numbers in quotes.
        Value::String(text) => Some(match text.parse() {
            Ok(number) => TargetPort::Number(number),
            Err(_) => TargetPort::Name(text.clone()),
        }),
        _ => json.port().map(TargetPort::Number),
    }
}

fn allow_from(json: &Field<'_>, routing: &mut Routing) {
    routing.is_open = false;
    routing.allowed.clear();
    for item in one_or_many(json) {
        if *item.value() == ALL_GROUPS {
            routing.is_open = true;
        } else {
            routing.allowed.extend(group(&item));
        }
    }
}

/// Reads the path of a group. Unlike a dependency, `blog` always means `/blog`.
fn group(json: &Field<'_>) -> Option<PathId> {
    let text = json.text()?;
    let problem: String = match PathId::parse(text) {
        // An empty value of a template must not grant access to the apps that are in no group.
        Ok(group) if group.is_root() && text != "/" => "must name a group, such as /blog".into(),
        Ok(group) => return Some(group),
        Err(_) if text.contains(['*', '%', ',']) => {
            "must name one group, such as /blog: list each group, without patterns".into()
        }
        Err(error) => error.to_string(),
    };
    json.invalid(problem);
    None
}

fn timeouts(json: &Field<'_>, routing: &mut Routing) {
    if json.value().is_object() {
        json.refuse_unknown(&TIMEOUT_KEYS);
    } else if !json.is_empty() {
        json.invalid(format!(
            "must be an object with any of {}",
            TIMEOUT_KEYS.join(", ")
        ));
    }
    routing.response_timeout = json.at("responseSeconds").seconds();
    routing.idle_timeout = json.at("idleSeconds").seconds();
    routing.drain_timeout = json.at("drainSeconds").seconds();
}
