//! The definitions in the guide `databases.md` back up, test and restore their programs.

use super::image::PATH;
use super::{Image, Site, is_apart};
use std::fs;

const GUIDE: &str = include_str!("../../../docs/apps/databases.md");

/// A program, and the shell commands of its client.
struct Recipe {
    image: Image,
    /// The image that the guide names.
    official: &'static str,
    id: &'static str,
    /// Adds one order.
    add: &'static str,
    count: &'static str,
}

fn recipes() -> [Recipe; 4] {
    let [postgres, mariadb, redis, sqlite] =
        ["postgres", "mariadb", "redis", "sqlite"].map(Image::new);
    postgres
        .set("env", &format!("{PATH}:/usr/lib/postgresql/17/bin"))
        .set("env", "PG_MAJOR=17")
        .set("env", "PGDATA=/var/lib/postgresql/data")
        .set("stopsignal", "SIGINT")
        .set("cmd", "postgres");
    mariadb.set("cmd", "mariadbd");
    redis.set("workingdir", "/data").set("cmd", "redis-server");
    [
        Recipe {
            image: postgres,
            official: "postgres:17",
            id: "/shop/db",
            add: "psql -U postgres -c 'create table if not exists orders (n int)' \
                  -c 'insert into orders values (1)'",
            count: "psql -U postgres -Atc 'select count(*) from orders'",
        },
        Recipe {
            image: mariadb,
            official: "mariadb:11",
            id: "/blog/db",
            add: "mariadb -u blog -ptest blog -e \
                  'create table if not exists orders (n int); insert into orders values (1)'",
            count: "mariadb -u blog -ptest blog -Ne 'select count(*) from orders'",
        },
        Recipe {
            image: redis,
            official: "redis:8",
            id: "/shop/cache",
            add: "redis-cli rpush orders 1",
            count: "redis-cli llen orders",
        },
        Recipe {
            image: sqlite,
            official: "example/notes:1",
            id: "/notes/web",
            add: "sqlite3 /data/app.db \
                  'create table if not exists orders (n int); insert into orders values (1)'",
            count: "sqlite3 /data/app.db 'select count(*) from orders'",
        },
    ]
}

impl Recipe {
    fn follow(&self, site: &Site<'_>) {
        let cluster = &site.mesh.cluster;
        let mut blocks = GUIDE.split("```yaml\n").skip(1);
        let block = blocks.find(|one| one.contains(self.official)).unwrap();
        let [image, _] = self.image.push(&site.registry);
        let definition = block.split_once("```").unwrap().0;
        let path = cluster.path("app.yaml");
        let (app, backup) = definition.split_once("backup:").unwrap();
        let app = app.replace(self.official, &image);
        let deploy = |text: &str| {
            fs::write(&path, text).unwrap();
            site.change(&["run", path.to_str().unwrap()]);
        };
        deploy(&app);
        site.exec(self.id, &["sh", "-c", self.add]);
        deploy(&format!("{app}backup:{backup}"));
        let passed = format!("App {}: Its last restore test passed", self.id);
        crate::support::until("the scheduled test passes", || {
            let status = cluster.run(&["status", "--json"]).stdout;
            String::from_utf8_lossy(&status)
                .contains(&passed)
                .then_some(())
        });
        site.exec(self.id, &["sh", "-c", self.add]);
        site.change(&["volumes", "restore", self.id]);
        assert_eq!(site.exec(self.id, &["sh", "-c", self.count]), "1");
        site.change(&["scale", self.id, "0"]);
    }
}

#[test]
#[ignore = "takes minutes, and downloads Debian's packages"]
fn each_recipe_restores_its_database() {
    let programs = ["postgres", "mariadb", "redis", "sqlite"];
    if !is_apart(
        module_path!(),
        "each_recipe_restores_its_database",
        &programs,
    ) {
        return;
    }
    let recipes = recipes();
    Site::run(|site| {
        let cluster = &site.mesh.cluster;
        let password = cluster.path("password");
        fs::write(&password, "test").unwrap();
        for name in ["shop/db", "blog/db"] {
            cluster.says(&["secret", "set", name, "--file", password.to_str().unwrap()]);
        }
        for recipe in &recipes {
            recipe.follow(site);
        }
    });
}
