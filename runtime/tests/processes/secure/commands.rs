//! Tests the commands that users and administrators run in a secure cluster.

use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::secure::{SecureCluster, basic};
use crate::support::{Running, free_ports, tepui, until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use tepui_testkit::identity::Identity;

/// Runs `command` with the words of `line` as arguments, and asserts that it exits with `code`.
/// Returns its standard output and its standard error.
#[track_caller]
pub(super) fn ends(mut command: Command, line: &str, code: i32) -> (String, String) {
    let output = command.args(line.split(' ')).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    (text(&output.stdout), text(&output.stderr))
}

#[track_caller]
pub(super) fn says(command: Command, line: &str) -> String {
    ends(command, line, 0).0
}

/// A `tepui` command for a user who has no stored token or context.
fn stranger(cluster: &SecureCluster) -> Command {
    let mut command = tepui();
    command.env("XDG_CONFIG_HOME", cluster.path("stranger"));
    command.env("TEPUI_MASTER", cluster.master());
    command
}

pub(super) fn holder(cluster: &SecureCluster, token: &str) -> Command {
    let mut command = stranger(cluster);
    command.env("TEPUI_TOKEN", token);
    command
}

fn names(lines: &str, key: &str) -> Vec<String> {
    let field = |line| serde_json::from_str::<Value>(line).unwrap()[key].clone();
    let fields = lines.lines().map(field);
    fields.map(|one| one.as_str().unwrap().into()).collect()
}

#[test]
fn client_commands_work_with_a_token_and_suggest_a_fix_without_one() {
    let mut cluster = SecureCluster::start(&[]);
    // Force tasks onto the second host, because only its agent is sent tickets.
    cluster.says(&["deactivate", "127.0.0.1", "--yes"]);
    cluster.join("agent", &["--set=agent.task_users=root"]);
    let master = cluster.master();
    let service = cluster.service();
    let operator = || cluster.command();
    let file = cluster.path("apps.json");
    let app = json!({
        "id": "/shop/web", "cmd": "echo open; sleep 600", "cpus": 0.1, "mem": 32,
        "portDefinitions": [{ "port": free_ports(1)[0] }],
    });
    fs::write(&file, json!({ "apps": [app] }).to_string()).unwrap();
    let import = format!(
        "import --marathon={} --to_service=http://{service}",
        file.display()
    );
    assert!(
        ends(stranger(&cluster), &import, 1)
            .1
            .contains("tepui login")
    );
    says(operator(), &import);
    until("the task has written", || {
        let output = cluster.run(&["logs", "/shop/web"]).stdout;
        String::from_utf8_lossy(&output)
            .contains("open")
            .then_some(())
    });
    assert_eq!(says(operator(), "exec /shop/web echo inside"), "inside");
    assert!(
        ends(operator(), "logs /nope/web", 3)
            .1
            .contains("app /nope/web: see")
    );
    assert_eq!(says(operator(), "execute --command=uname"), "Linux");
    assert!(says(operator(), "masters list").contains("leads"));
    assert!(says(operator(), "complete zsh -- tepui kill shop").starts_with("shop_web"));
    let audit = format!("audit --agent={} --json", cluster.hosts[1].ip);
    let actions = names(&says(operator(), &audit), "action");
    assert!(actions.iter().any(|one| one.starts_with("launch_nested")));

    for (line, code) in [
        ("status", 5),
        ("masters list", 5),
        ("execute --command=true", 5),
        ("exec shop_web true", 125),
    ] {
        let (_, why) = ends(stranger(&cluster), line, code);
        assert!(why.contains(&format!("tepui login {master}")), "{why}");
    }
    let viewer = says(operator(), "principal add viewer --may=view");
    for (line, code) in [("scale /shop/web 2 --yes", 5), ("exec shop_web true", 125)] {
        let (_, why) = ends(holder(&cluster, &viewer), line, code);
        assert!(why.contains("viewer may not"), "{why}");
    }
    let refusals = says(operator(), "audit --refused --principal=viewer --since=1h");
    assert!(refusals.contains("update_apps"), "{refusals}");
    discovery_works(&cluster, &viewer);
    let proxy = says(operator(), "principal add proxy --may=balance");
    dns_and_haproxy_follow_the_scheduler(&cluster, &proxy);
}

#[test]
fn single_commands_run_for_root_and_for_a_team_without_more_flags() {
    let cluster = SecureCluster::start(&[]);
    assert_ne!(says(cluster.command(), "execute --command=whoami"), "root");
    let team = |line| holder(&cluster, &says(cluster.command(), line));
    let shop = team("principal add shop --may=run --jobs=backup,shop-% --users=%");
    assert!(says(shop, "run -- printenv CHRONOS_JOB_NAME").starts_with("shop-run-"));
    let web = team("principal add web --may=run --apps=/web/%");
    assert!(ends(web, "run -- true", 5).1.contains("set web --jobs"));
}

fn dns_and_haproxy_follow_the_scheduler(cluster: &SecureCluster, token: &str) {
    // Debian installs HAProxy outside of the `PATH` of ordinary users.
    let has_haproxy = fs::exists("/usr/sbin/haproxy").unwrap() || available(&["haproxy"]);
    if !has_haproxy || !available(&["dig"]) {
        return;
    }
    let ports = free_ports(4);
    let service = cluster.service();
    let start = |line: String, log: &str| {
        let mut command = holder(cluster, token);
        command.args(line.split(' ')).arg("--ip=127.0.0.1");
        Running::start(&mut command, &cluster.path(log))
    };
    let events = format!("--marathon={service}");
    let file = cluster.path("haproxy.cfg");
    let health = ports[2];
    let output = file.display();
    let _running = [
        start(format!("dns --port={} {events}", ports[0]), "events.log"),
        start(
            format!("dns --port={} --master={}", ports[1], cluster.master()),
            "masters.log",
        ),
        start(
            format!("haproxy --group=* {events} --health_port={health} --output={output}"),
            "haproxy.log",
        ),
    ];
    until("HAProxy is registered", || {
        let all = cluster.operator().get(service, "/v2/balancers").json();
        all["balancers"][0].is_object().then_some(())
    });
    let app = json!({ "cmd": "sleep 600", "cpus": 0.1, "mem": 32,
                      "portDefinitions": [{ "port": ports[3] }] });
    cluster
        .operator()
        .call(service, "PUT", "/v2/apps/late", &app)
        .expect(201);
    for port in &ports[..2] {
        until("DNS names the new task's host", || {
            let mut dig = Command::new("dig");
            dig.args([
                "@127.0.0.1",
                "+short",
                "-p",
                &port.to_string(),
                "late.marathon.mesos",
            ]);
            let found = String::from_utf8(dig.output().unwrap().stdout).unwrap();
            (found.trim() == cluster.hosts[1].ip).then_some(())
        });
    }
    until("HAProxy listens for the new app", || {
        TcpStream::connect(("127.0.0.1", ports[3])).ok()
    });
}

fn discovery_works(cluster: &SecureCluster, viewer: &str) {
    let master = cluster.master();
    let service = cluster.service();
    let directory = |host: usize| cluster.hosts[host].path("security").display().to_string();
    for source in [
        format!("--master={master}"),
        format!("--marathon={service}"),
    ] {
        let line = format!("haproxy --group=* --once {source}");
        let by_token = says(holder(cluster, viewer), &line);
        let by_directory = format!("{line} --security_dir={}", directory(0));
        assert_eq!(says(stranger(cluster), &by_directory), by_token);
        assert!(by_token.contains(&cluster.hosts[1].ip), "{by_token}");
    }
    let port = free_ports(1)[0];
    let dns = format!("dns --ip=127.0.0.1 --port={port} --master={master}");
    let of_agent = format!("{dns} --security_dir={}", directory(1));
    assert!(
        ends(stranger(cluster), &of_agent, 2)
            .1
            .contains("--token_file")
    );
    let dns = Running::start(
        stranger(cluster).args(dns.split(' ')),
        &cluster.path("dns.log"),
    );
    until("the refusal has its cure", || {
        dns.log_text().contains("--token_file").then_some(())
    });
}

#[test]
fn a_login_is_stored_and_found_by_the_pin_also_after_a_rotation() {
    let cluster = SecureCluster::start(&[]);
    let master = cluster.master();
    let operator = || cluster.command();
    let token = says(operator(), "principal add ana --may=view --apps=shop/%");
    let join = says(operator(), "token create --join=agent --uses=2 --ttl=1h");
    let for_hosts = join.strip_prefix(&format!("tepui join {master} ")).unwrap();
    let login = |token: &str, code| {
        fs::write(cluster.path("token"), format!("{token}\n")).unwrap();
        let mut command = stranger(&cluster);
        command.stdin(File::open(cluster.path("token")).unwrap());
        ends(command, &format!("login {master} --name=prod"), code).1
    };
    let file = cluster.path("stranger/tepui/credentials.toml");
    let wrong = format!("{}{}", &token[..token.len() - 32], "0".repeat(32));
    for (text, code) in [(&token[..40], 2), (for_hosts, 2), (&wrong, 5)] {
        assert!(!login(text, code).contains(text) && !file.exists());
    }
    login(&token, 0);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(says(stranger(&cluster), "whoami --context=prod").contains("/shop/%"));
    let link = says(stranger(&cluster), "login --link");
    assert!(link.starts_with(&format!("https://{master}/#login=tepui_login_")));
    assert!(!says(operator(), "audit --json").contains("secure: use https"));

    let open = Cluster::with_masters(1, &[]);
    let elsewhere = format!("whoami --master={}", open.address(open.leader()));
    assert!(says(stranger(&cluster), &elsewhere).contains("does not require authentication"));
    let (_, why) = ends(holder(&cluster, &token), &elsewhere, 4);
    assert!(why.contains("does not speak TLS"), "{why}");

    let previous = says(operator(), "authority");
    assert_eq!(previous, cluster.authority().trim());
    ends(operator(), "authority rotate", 5);
    says(operator(), "authority rotate --yes");
    assert!(!says(operator(), "authority").contains(&previous));
    assert_eq!(
        names(&says(stranger(&cluster), "whoami --json"), "name"),
        ["ana"]
    );

    let id = names(&says(stranger(&cluster), "whoami --json"), "token").remove(0);
    assert!(says(operator(), "token list").contains(&id));
    says(operator(), &format!("token delete {id}"));
    assert!(ends(stranger(&cluster), "status", 5).1.contains("deleted"));
    let directory = cluster.hosts[0].path("security");
    let rescue = format!("login {master} --security_dir={}", directory.display());
    assert!(says(stranger(&cluster), &rescue).contains("as operator"));
    assert!(says(stranger(&cluster), "hosts").contains("master 1"));
}

#[test]
fn principals_come_from_flags_and_from_the_files_of_mesos() {
    let mut cluster = SecureCluster::new(None);
    let secrets = cluster.path("secrets");
    let acls = cluster.path("acls.json");
    fs::write(&secrets, "spark one\nold two\n").unwrap();
    let may_run = |user: &str| {
        let entry = json!({ "principals": { "values": ["spark"] }, "users": { "values": [user] } });
        let file = json!({ "permissive": false, "run_tasks": [entry, entry] });
        fs::write(&acls, file.to_string()).unwrap();
    };
    may_run("www");
    let flag = |name, path: &std::path::Path| format!("--set=master.{name}={}", path.display());
    cluster.init(&[&flag("credentials", &secrets), &flag("acls", &acls)]);
    let operator = || cluster.command();
    let is_known = |name: &str, secret: &str| {
        let client = Identity::default().authorized(&basic(name, secret));
        client.get(cluster.master(), "/security/whoami").status == 200
    };
    let who_can = |user: &str| {
        let line = format!("who-can run_tasks --user={user} --json");
        names(&says(operator(), &line), "name")
    };
    until("spark is stored", || {
        (who_can("www").len() == 2).then_some(())
    });
    assert!(
        cluster.hosts[0]
            .log("master")
            .contains("entry 2 of run_tasks is never reached")
    );
    assert!(!is_known("old", "two"));
    says(operator(), "security plain 127.0.0.0/8");
    assert!(is_known("old", "two") && !is_known("old", "one"));

    says(
        operator(),
        "principal add ci --may=run --jobs=ci-% --users=%",
    );
    ends(operator(), "principal add ci --may=view", 1);
    ends(operator(), "principal add boss --may=admin --apps=/a", 2);
    assert_eq!(who_can("www"), ["ci", "operator", "spark"]);
    assert_eq!(who_can("root"), ["operator"]);
    says(operator(), "principal set ci --users=root");
    may_run("root");
    let import = format!("principal import --acls=file://{}", acls.display());
    says(operator(), &format!("{import} --dry-run"));
    assert_eq!(who_can("root"), ["ci", "operator"]);
    assert!(ends(operator(), &import, 0).1.contains("never reached"));
    says(operator(), "principal delete ci --yes");
    assert_eq!(who_can("root"), ["operator", "spark"]);
    assert!(says(operator(), "audit Deleted").contains("Deleted principal ci"));

    fs::write(&secrets, "spark three\n").unwrap();
    cluster.hosts[0].restart_part("master");
    until("the files are stored again", || {
        let log = cluster.hosts[0].log("master");
        (log.matches("--acls are stored").count() == 2).then_some(())
    });
    assert!(is_known("spark", "three") && !is_known("spark", "one") && !is_known("old", "two"));
}

#[test]
fn an_open_master_refuses_the_flags_of_mesos_and_warns_of_their_variables() {
    let directory = crate::support::Directory::new();
    let work_dir = directory.path().display();
    let port = free_ports(1)[0];
    let line = format!("master --ip=127.0.0.1 --port={port} --work_dir={work_dir}/master");
    let (_, why) = ends(tepui(), &format!("{line} --acls={{}}"), 2);
    assert!(why.contains("tepui security"), "{why}");
    let mut command = tepui();
    command.args(line.split(' ')).env("MESOS_ACLS", "missing");
    let master = Running::start(&mut command, &directory.path().join("log"));
    until("it serves", || {
        master.log_text().contains("master serves").then_some(())
    });
    assert!(master.log_text().contains("--acls have no effect"));
}
