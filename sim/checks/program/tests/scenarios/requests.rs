//! Checks that each request that an operator can send is either covered by the model, or listed as
//! excluded with a reason.

const LISTED: &str = include_str!("../../../src/operator/model/requests.txt");
const DRIVER: &str = concat!(
    include_str!("../../../src/site/driver/routing.rs"),
    include_str!("../../../src/site/hosts/calls.rs"),
    include_str!("../../../src/site/generator/vault.rs"),
    include_str!("../../../src/site/generator/releases/mod.rs"),
    include_str!("../../../src/site/driver/operations.rs"),
    include_str!("../../../src/site/driver/requests.rs"),
    include_str!("../../../src/site/hosts/mod.rs"),
    include_str!("../../../src/site/generator/jobs.rs"),
    include_str!("../../../src/site/hosts/balancer.rs"),
    include_str!("../../../src/site/invariants/group/host_work.rs"),
);

/// Extracts the names of the variants of the enum `name` from the Rust source text `source`.
pub(super) fn variants(source: &str, name: &str) -> Vec<String> {
    let (_, rest) = source.split_once(&format!("pub enum {name} {{")).unwrap();
    let (body, _) = rest.split_once("\n}").unwrap();
    let lines = body
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(char::is_uppercase));
    let name = |line: &str| line.chars().take_while(|c| c.is_alphanumeric()).collect();
    lines.map(name).collect()
}

#[test]
fn each_request_is_in_the_model_or_has_a_reason() {
    let masters = include_str!("../../../../../core/src/data/message/operator.rs");
    let services = include_str!("../../../../../core/apps/src/api/request.rs");
    let routing = include_str!("../../../../../core/apps/src/api/routing.rs");
    let backups = include_str!("../../../../../core/apps/src/api/backup.rs");
    let procedures = include_str!("../../../../../core/apps/src/api/procedure.rs");
    let jobs = include_str!("../../../../../core/jobs/src/api/request.rs");
    let enums = [
        ("MasterRequest", variants(masters, "Request")),
        ("Request", variants(services, "Request")),
        ("Change", variants(services, "Change")),
        ("RoutingRequest", variants(routing, "RoutingRequest")),
        ("BackupRequest", variants(backups, "BackupRequest")),
        ("ProcedureRequest", variants(procedures, "ProcedureRequest")),
        ("JobIntent", variants(jobs, "Intent")),
    ];
    let mut listed: Vec<&str> = Vec::new();
    for line in LISTED.lines().filter(|line| !line.starts_with('#')) {
        let (names, reason) = line.split_once(": ").expect("NAMES: REASON");
        assert!(reason.len() > 10, "{names} need a reason");
        listed.extend(names.split(", "));
    }
    let words: Vec<&str> = (DRIVER.split(|c: char| !c.is_alphanumeric() && c != ':')).collect();
    for (owner, variants) in enums {
        assert!(variants.len() > 3, "{owner} was not read");
        for variant in variants {
            let name = format!("{owner}::{variant}");
            let is_listed = listed.contains(&&*name);
            let is_modelled = words.contains(&&*name);
            assert!(
                is_listed || is_modelled,
                "add {name} to the model, or to requests.txt"
            );
            assert!(
                !(is_listed && is_modelled),
                "remove {name} from requests.txt"
            );
            listed.retain(|other| *other != name);
        }
    }
    assert_eq!(listed, [""; 0], "these requests do not exist");
}
