//! Finds the innermost settings in which two definitions differ.

use super::{NAMED, published};
use crate::query::start;
use crate::schedulers::definitions::without_duplicates;
use crate::schedulers::editor::is_empty;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::mem::discriminant;
use tepui_apps::App;
use tepui_workload::Conventions;

/// The settings whose keys the user chooses.
const MAPS: [&str; 4] = ["env", "environment", "labels", "secrets"];

/// The settings that a plan never quotes from the user's text. A label can contain other settings,
/// even secret ones, and autoscaling overrides the number of instances.
const NOT_AS_WRITTEN: [&str; 3] = ["labels", "instances", "scaling"];

/// The maximum size of a setting's old and new value together, if a plan has them.
const SHOWN_BYTES_MAX: usize = 200;

/// A changed setting in a plan. It has no secret value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Setting {
    Image {
        old: String,
        new: String,
    },
    /// An absent value is null.
    Shown {
        path: String,
        old: Value,
        new: Value,
    },
    /// The path of a setting whose values are long, or may be secret.
    Hidden(String),
    /// The number of further settings.
    More(usize),
    Published(String),
    Unpublished(String),
    Redirected {
        address: String,
        to: String,
    },
    /// A setting of an address that stays published.
    OfAddress {
        address: String,
        key: String,
        old: String,
        new: String,
    },
    /// The number of further changes of `publish`.
    MorePublished(usize),
}

/// The first differences between two definitions that both include their defaults. If `written`,
/// the user's text of `new`, has a changed setting, the result has its spelling.
#[must_use]
pub fn settings(old: &Value, new: &Value, written: &Value) -> Vec<Setting> {
    let mut settings = published::changes(&old["publish"], &new["publish"]);
    if settings.len() > NAMED {
        let more = settings.drain(NAMED..).count();
        settings.push(Setting::MorePublished(more));
    }
    let mut differences = Vec::new();
    for key in different_keys(old, new) {
        if key == "publish" {
            continue;
        }
        // `new` omits an empty map, but the user who has emptied it should see what it loses.
        let is_map = MAPS.contains(&key.as_str()) && written[key].is_object();
        let after = match &new[key] {
            Value::Null if is_map && is_empty(&written[key]) => written,
            _ => new,
        };
        for mut one in below(key, [old, after]) {
            // This key comes and goes with the deadline, which has its own line.
            if one.path == "rollout.autoRevert" && (one.old.is_null() || one.new.is_null()) {
                continue;
            }
            let is_alike = discriminant(&written[key]) == discriminant(one.new);
            if one.path == *key && is_alike && !NOT_AS_WRITTEN.contains(&key.as_str()) {
                one.new = &written[key];
            }
            differences.push(one);
        }
    }
    settings.extend(differences.iter().take(NAMED).map(Difference::masked));
    if differences.len() > NAMED {
        settings.push(Setting::More(differences.len() - NAMED));
    }
    settings
}

/// Like [`settings`], for two versions of an app or a pod. `written` may be null.
#[must_use]
pub fn of_apps(old: &App, new: &App, written: &Value) -> Vec<Setting> {
    settings(&spelled(old, written), &spelled(new, written), written)
}

/// All settings of an app or a pod, each in one spelling. That is the older one if `written` has
/// only that.
fn spelled(app: &App, written: &Value) -> Value {
    let all = tepui_formats::write_app(app);
    let mut settings = without_duplicates(all.clone());
    // How the writer spells the same conventions depends on the app's other settings.
    let is_of_mesos = app.conventions() == Conventions::Mesos;
    settings["conventions"] = Value::from(is_of_mesos.then(|| Conventions::Mesos.name()));
    for (older, newer) in [("uris", "fetch"), ("ports", "portDefinitions")] {
        if !written[older].is_null() && written[newer].is_null() {
            settings[older] = all[older].clone();
            settings[newer] = Value::Null;
        }
    }
    settings
}

/// One sentence for each setting.
#[must_use]
pub fn in_words(settings: &[Setting]) -> Vec<String> {
    let sentence = |setting: &Setting| match setting {
        Setting::Image { old, new } => format!("Changes image {old} to {new}."),
        Setting::Shown { path, old, new } => match (old, new) {
            (_, Value::Null) => format!("Removes {path}, which is {old}."),
            (Value::Null, _) => format!("Sets {path} to {new}."),
            _ => format!("Changes {path} from {old} to {new}."),
        },
        Setting::Hidden(path) => format!("Changes {path}."),
        Setting::More(count) => format!("And {count} more settings."),
        Setting::Published(address) => format!("Publishes {address}."),
        Setting::Unpublished(address) => format!("Stops publishing {address}."),
        Setting::Redirected { address, to } => format!("Redirects {address} to {to}."),
        Setting::OfAddress {
            address,
            key,
            old,
            new,
        } => format!("Changes {key} of {address} from {old} to {new}."),
        Setting::MorePublished(count) => format!("And {count} more changes of publish."),
    };
    let sentences = settings.iter().map(sentence);
    sentences.map(|text| start(&text, 500).into()).collect()
}

/// An image's name, with only the start of its digest.
pub(crate) fn with_short_digest(name: &str) -> &str {
    const SHOWN: usize = "@sha256:".len() + 12;
    let end = name.find('@').and_then(|at| name.get(..at + SHOWN));
    end.unwrap_or(name)
}

/// A setting with its old and new value. An absent value is null.
pub(crate) struct Difference<'a> {
    /// The path of the setting in the definition, such as
    /// `container.portMappings[0].containerPort`.
    pub path: String,
    pub old: &'a Value,
    pub new: &'a Value,
}

impl Difference<'_> {
    /// If the setting is the image name, describes the change, as in `image shop:v2 to shop:v3`.
    pub fn of_image(&self) -> Option<String> {
        let [old, new] = self.images()?;
        Some(format!("image {old} to {new}"))
    }

    fn images(&self) -> Option<[&str; 2]> {
        let is_image = ["container.docker.image", "container.image"].contains(&&*self.path);
        let is_image = is_image || self.path.ends_with("].image.id");
        let old = self.old.as_str()?;
        let new = self.new.as_str()?;
        is_image.then(|| [old, new].map(|name| start(with_short_digest(name), 200)))
    }

    fn masked(&self) -> Setting {
        if let Some([old, new]) = self.images() {
            return Setting::Image {
                old: old.to_string(),
                new: new.to_string(),
            };
        }
        let bytes = self.old.to_string().len() + self.new.to_string().len();
        if bytes >= SHOWN_BYTES_MAX || self.may_be_secret() {
            return Setting::Hidden(self.path.clone());
        }
        Setting::Shown {
            path: self.path.clone(),
            old: self.old.clone(),
            new: self.new.clone(),
        }
    }

    pub fn may_be_secret(&self) -> bool {
        let has = |part| self.path.contains(part);
        // A pod's `containers` are included because they contain environment variables and files.
        self.path.starts_with("env")
            || self.path == "containers"
            || self.path.starts_with("files")
            || self.path.starts_with("sealed")
            || has("].files")
            || has(".parameters")
            || has(".environment")
            || contains_secrets(self.old)
            || contains_secrets(self.new)
    }
}

/// Whether a setting that is added or removed as a whole contains parameters, variables, or a URL
/// with a login or a query.
fn contains_secrets(value: &Value) -> bool {
    match value {
        Value::String(text) => {
            (text.split_once("://")).is_some_and(|(_, rest)| rest.contains(['@', '?']))
        }
        Value::Array(items) => items.iter().any(contains_secrets),
        Value::Object(keys) => keys.iter().any(|(key, inner)| match key.as_str() {
            "parameters" | "environment" => {
                inner.as_array().is_some_and(|items| !items.is_empty())
                    || inner.as_object().is_some_and(|keys| !keys.is_empty())
            }
            _ => contains_secrets(inner),
        }),
        _ => false,
    }
}

/// The keys in which two objects differ.
pub(crate) fn different_keys<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a String> {
    let both = [old, new].into_iter().filter_map(Value::as_object);
    let keys = both.flat_map(serde_json::Map::keys);
    keys.filter(|key| old[*key] != new[*key]).collect()
}

/// The differences under one key of two definitions. Both must include their defaults.
pub(crate) fn below<'a>(key: &str, [old, new]: [&'a Value; 2]) -> Vec<Difference<'a>> {
    let whole = Difference {
        path: start(key, 40).to_string(),
        old: &old[key],
        new: &new[key],
    };
    let mut found = Vec::new();
    descend(whole, &mut found);
    found
}

/// Compares recursively. The JSON parser limits the depth.
fn descend<'a>(whole: Difference<'a>, found: &mut Vec<Difference<'a>>) {
    let path = start(&whole.path, 200);
    let old = whole.old;
    let new = whole.new;
    let parts: Vec<(String, &Value, &Value)> = match (old, new) {
        (Value::Object(_), Value::Object(_)) => (different_keys(old, new).into_iter())
            .map(|key| (format!("{path}.{}", start(key, 40)), &old[key], &new[key]))
            .collect(),
        (Value::Array(old), Value::Array(new))
            if old.len() == new.len() && new.iter().all(Value::is_object) =>
        {
            let pairs = old.iter().zip(new).enumerate();
            let part = |(index, (old, new))| (format!("{path}[{index}]"), old, new);
            pairs.map(part).collect()
        }
        _ => return found.push(whole),
    };
    for (path, old, new) in parts {
        if old != new {
            descend(Difference { path, old, new }, found);
        }
    }
}

#[test]
fn the_files_of_a_pod_stay_hidden_like_those_of_an_app() {
    use serde_json::json;
    let pod = |files: Value| {
        let container = json!({
            "name": "main",
            "resources": { "cpus": 0.1, "mem": 32 },
            "image": { "kind": "DOCKER", "id": "web" },
            "files": files,
        });
        let pod = json!({ "id": "/web", "containers": [container] });
        tepui_formats::apps(&pod).unwrap().remove(0)
    };
    let with = |content: &str| pod(json!([{ "path": "/etc/a.conf", "content": content }]));
    for (old, expected) in [
        (with("old"), "Changes containers[0].files[0].content."),
        (pod(json!([])), "Changes containers[0].files."),
    ] {
        let listed = in_words(&of_apps(&old, &with("hidden"), &Value::Null)).concat();
        assert!(listed.contains(expected), "{listed}");
        assert!(!listed.contains("hidden"), "{listed}");
    }
}
