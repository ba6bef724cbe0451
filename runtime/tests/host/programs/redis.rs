//! Redis keeps its data in memory, and saves it when it is stopped.

use super::{Client, Image, Site, is_apart};
use serde_json::json;

const ID: &str = "/shop/cache";

/// How long a save takes. An app without a volume would be killed after 10 seconds.
const SAVE_MICROSECONDS: usize = 12_000_000;

const KEYS_PER_ROUND: usize = 10;

#[test]
#[ignore = "takes minutes, and downloads Debian's packages"]
fn redis_finishes_a_long_save() {
    if !is_apart(module_path!(), "redis_finishes_a_long_save", &["redis"]) {
        return;
    }
    let image = Image::new("redis");
    image
        .set("volume", "/data")
        .set("workingdir", "/data")
        .set("cmd", "redis-server");
    Site::run(|site| {
        let definition = json!({
            "id": ID, "cpus": 0.5, "mem": "128Mi", "port": 6379,
            "health": { "cmd": "redis-cli ping | grep PONG" },
            "volumes": [{ "path": "/data", "size": "64Mi" }],
        });
        let app = site.install(&image, definition);
        site.assert_keeps_data(&[app], &Redis(site));
    });
}

struct Redis<'a>(&'a Site<'a>);

impl Redis<'_> {
    fn call(&self, words: &[&str]) -> String {
        self.0.exec(ID, &[&["redis-cli"], words].concat())
    }
}

impl Client for Redis<'_> {
    fn write(&self, round: usize) {
        let script = format!(
            "for n = 1, {KEYS_PER_ROUND} do redis.call('set', '{round}:' .. n, n) end return 'OK'"
        );
        assert_eq!(self.call(&["eval", &script, "0"]), "OK");
        let delay = (SAVE_MICROSECONDS / (KEYS_PER_ROUND * (round + 1))).to_string();
        let answer = self.call(&["config", "set", "rdb-key-save-delay", &delay]);
        assert_eq!(answer, "OK");
    }

    fn check(&self, rounds: usize) {
        let keys = self.call(&["dbsize"]);
        assert_eq!(keys, (KEYS_PER_ROUND * rounds).to_string());
        for round in 0..rounds {
            assert_eq!(self.call(&["get", &format!("{round}:7")]), "7");
        }
    }
}
