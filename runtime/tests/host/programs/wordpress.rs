//! WordPress with MariaDB. An upload is a file in one volume, and a row in the other.

use super::{Client, Image, Site, is_apart};
use crate::support::until;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

const ID: &str = "/blog/web";

const PASSWORD: &str = "test";

/// Keeps WordPress from looking for updates.
const SETTINGS: &str = "define('WP_HTTP_BLOCK_EXTERNAL', true); define('DISABLE_WP_CRON', true);";

#[test]
#[ignore = "takes minutes, and downloads Debian's packages"]
fn wordpress_keeps_its_uploads() {
    let programs = ["mariadb", "wordpress"];
    if !is_apart(module_path!(), "wordpress_keeps_its_uploads", &programs) {
        return;
    }
    let mariadb = Image::new("mariadb");
    mariadb
        .set("volume", "/var/lib/mysql")
        .set("cmd", "mariadbd");
    let wordpress = Image::new("wordpress");
    wordpress
        .copy("wp-config.php", "/usr/src/wordpress/wp-config-docker.php")
        .set("volume", "/var/www/html")
        .set("workingdir", "/var/www/html")
        .set("stopsignal", "SIGWINCH")
        .set("cmd", "apache2-foreground");
    Site::run(|site| {
        let database = json!({
            "id": "/blog/db", "cpus": 0.5, "mem": "512Mi", "port": 3306, "health": "tcp",
            "env": {
                "MARIADB_DATABASE": "blog", "MARIADB_USER": "blog", "MARIADB_PASSWORD": PASSWORD,
                "MARIADB_RANDOM_ROOT_PASSWORD": "1",
            },
            "volumes": [{ "path": "/var/lib/mysql", "size": "512Mi" }],
        });
        let web = json!({
            "id": ID, "cpus": 0.5, "mem": "512Mi", "port": 80, "health": "tcp",
            "env": {
                "WORDPRESS_DB_HOST": "db", "WORDPRESS_DB_NAME": "blog", "WORDPRESS_DB_USER": "blog",
                "WORDPRESS_DB_PASSWORD": PASSWORD, "WORDPRESS_CONFIG_EXTRA": SETTINGS,
            },
            "volumes": [{ "path": "/var/www/html", "size": "512Mi" }],
        });
        let database = site.install(&mariadb, database);
        let web = site.install(&wordpress, web);
        let blog = Blog(site);
        blog.set_up();
        site.assert_keeps_data(&[web, database], &blog);
    });
}

struct Blog<'a>(&'a Site<'a>);

impl Blog<'_> {
    /// Sends a request that must succeed, and returns the response's body.
    #[track_caller]
    fn request(&self, path: &str, flags: &[&str]) -> String {
        let url = format!("http://127.0.0.1{path}");
        let curl = ["curl", "--silent", "--show-error", "--fail-with-body", &url];
        self.0.exec(ID, &[&curl, flags].concat())
    }

    /// The name `db` leads to a new instance a moment after that instance has become healthy.
    fn until_database_is_reachable(&self) {
        let connect = "timeout 3 bash -c '</dev/tcp/db/3306'";
        until("WordPress can reach its database", || {
            let output = self
                .0
                .mesh
                .cluster
                .run(&["exec", ID, "--", "sh", "-c", connect]);
            output.status.success().then_some(())
        });
    }

    fn set_up(&self) {
        self.until_database_is_reachable();
        let form = format!(
            "weblog_title=Field+notes&user_name=ana&admin_email=ana@blog.example&\
             admin_password={PASSWORD}&admin_password2={PASSWORD}"
        );
        let page = self.request("/wp-admin/install.php?step=2", &["--data", &form]);
        assert!(page.contains("Success!"), "{page}");
    }

    /// Calls a method of the XML-RPC API as the administrator. `members` are those of its argument.
    fn call(&self, method: &str, members: &[(&str, &str)]) -> String {
        let member = |(name, value): &(&str, &str)| {
            format!("<member><name>{name}</name><value>{value}</value></member>")
        };
        let members: String = members.iter().map(member).collect();
        let values = ["1", "ana", PASSWORD, &format!("<struct>{members}</struct>")];
        let values = values.map(|value| format!("<param><value>{value}</value></param>"));
        let body = format!(
            "<methodCall><methodName>{method}</methodName><params>{}</params></methodCall>",
            values.concat()
        );
        let answer = self.request("/xmlrpc.php", &["--data-binary", &body]);
        assert!(answer.contains("<params>"), "{answer}");
        answer
    }
}

impl Client for Blog<'_> {
    fn write(&self, round: usize) {
        let name = format!("note{round}.txt");
        let bits = format!(
            "<base64>{}</base64>",
            STANDARD.encode(format!("round {round}"))
        );
        let members = [("name", &*name), ("type", "text/plain"), ("bits", &*bits)];
        self.call("wp.uploadFile", &members);
    }

    fn check(&self, rounds: usize) {
        self.until_database_is_reachable();
        let page = self.request("/", &[]);
        assert!(page.contains("<title>Field notes"), "{page}");
        let library = self.call("wp.getMediaLibrary", &[("number", "100")]);
        for round in 0..rounds {
            let name = format!("/note{round}.txt");
            let mut paths = library
                .split(['<', '>'])
                .filter_map(|text| text.strip_prefix("http://127.0.0.1"));
            let path = paths.find(|path| path.ends_with(&name));
            let path = path.unwrap_or_else(|| panic!("{name} is missing: {library}"));
            assert_eq!(self.request(path, &[]), format!("round {round}"));
        }
    }
}
