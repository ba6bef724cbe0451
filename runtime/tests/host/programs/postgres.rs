//! PostgreSQL with the layout that its official image has from version 18 on: the volume is the
//! parent of the data directory, and the entry point changes the owner only of the latter.

use super::image::PATH;
use super::{Client, Image, Site, is_apart};
use crate::support::until;
use serde_json::json;

const ID: &str = "/shop/db";

/// The version in Debian 13. `postgres/setup.sh` names it too.
const MAJOR: u32 = 17;

const ROWS_PER_ROUND: usize = 1000;

#[test]
#[ignore = "takes minutes, and downloads Debian's packages"]
fn postgres_keeps_its_rows() {
    if !is_apart(module_path!(), "postgres_keeps_its_rows", &["postgres"]) {
        return;
    }
    let image = Image::new("postgres");
    image
        .set("env", &format!("{PATH}:/usr/lib/postgresql/{MAJOR}/bin"))
        .set("env", &format!("PG_MAJOR={MAJOR}"))
        .set("env", &format!("PGDATA=/var/lib/postgresql/{MAJOR}/docker"))
        .set("volume", "/var/lib/postgresql")
        .set("stopsignal", "SIGINT")
        .set("cmd", "postgres");
    Site::run(|site| {
        let definition = json!({
            "id": ID, "cpus": 0.5, "mem": "512Mi", "port": 5432,
            "health": { "cmd": "pg_isready -h 127.0.0.1" },
            "env": { "POSTGRES_PASSWORD": "test" },
            "volumes": [{ "path": "/var/lib/postgresql", "size": "512Mi" }],
        });
        let app = site.install(&image, definition);
        // After SIGTERM instead of the image's signal, the server would wait for this session.
        site.deploy(&json!({
            "id": "/shop/client", "image": app.definition["image"], "cpus": 0.1, "mem": "64Mi",
            "cmd": "while sleep 0.5; do psql -c 'select pg_sleep(3600)'; done",
            "volumes": [{ "path": "/var/lib/postgresql", "size": "1Mi" }],
            "env": {
                "PGHOST": "db", "PGUSER": "postgres", "PGPASSWORD": "test",
                "PGCONNECT_TIMEOUT": "3",
            },
        }));
        let postgres = Postgres(site);
        // A crash empties an unlogged table, so its rows survive only clean stops.
        postgres.sql("create table logged (n int); create unlogged table unlogged (n int)");
        site.assert_keeps_data(&[app], &postgres);
    });
}

struct Postgres<'a>(&'a Site<'a>);

impl Postgres<'_> {
    fn sql(&self, text: &str) -> String {
        self.0.exec(ID, &["psql", "-U", "postgres", "-Atc", text])
    }
}

impl Client for Postgres<'_> {
    fn write(&self, round: usize) {
        for table in ["logged", "unlogged"] {
            self.sql(&format!(
                "insert into {table} select {round} from generate_series(1, {ROWS_PER_ROUND})"
            ));
        }
        until("the other app has a session", || {
            let sessions = self.sql("select 1 from pg_stat_activity where wait_event = 'PgSleep'");
            (!sessions.is_empty()).then_some(())
        });
    }

    fn check(&self, rounds: usize) {
        for table in ["logged", "unlogged"] {
            let counts = self.sql(&format!("select count(distinct n), count(*) from {table}"));
            let expected = format!("{rounds}|{}", rounds * ROWS_PER_ROUND);
            assert_eq!(counts, expected, "{table}");
        }
    }
}
