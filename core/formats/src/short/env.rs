//! `env`: a map, or a list of `NAME=VALUE`. A value can name a secret.

use super::Expanded;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::{Map, Value};

impl Expanded {
    /// Turns `env` into a map, and declares the secrets that it names.
    pub(super) fn env(&mut self) {
        if let Some(Value::Array(items)) = self.definition.get_mut("env") {
            let items = core::mem::take(items);
            self.definition["env"] = Value::Object(self.assignments(&items));
        }
        let variables = self.definition["env"].as_object().into_iter().flatten();
        let mut secrets: Vec<(String, String)> = Vec::new();
        for (name, value) in variables {
            if let Some(secret) = value["secret"].as_str() {
                secrets.push((format!("/env/{name}"), secret.into()));
            }
        }
        for (path, secret) in secrets {
            self.use_secret(&secret, &path);
        }
    }

    fn assignments(&mut self, items: &[Value]) -> Map<String, Value> {
        let mut variables = Map::new();
        for (index, item) in items.iter().enumerate() {
            let path = format!("/env({index})");
            // Do not quote the item, which may be a password.
            let Some((name, value)) = item.as_str().and_then(|text| text.split_once('=')) else {
                let why = "must be NAME=VALUE. For a secret, write env as a map: \
                           `env: {NAME: {secret: shop/db}}`";
                self.refuse(&path, why);
                continue;
            };
            if name.is_empty() || name.contains(char::is_whitespace) {
                self.refuse(&path, "must be NAME=VALUE, without spaces before the =");
            } else if variables.insert(name.into(), value.into()).is_some() {
                self.refuse(&path, "repeats an earlier variable: set it once");
            }
        }
        variables
    }
}
