use super::Reference;

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

#[test]
fn names_are_completed() {
    let cases = [
        ("nginx", "docker.io/library/nginx:latest"),
        ("owner/tool:1.2", "docker.io/owner/tool:1.2"),
        ("index.docker.io/nginx", "docker.io/library/nginx:latest"),
        ("docker.io/library/nginx", "docker.io/library/nginx:latest"),
        ("localhost/a", "localhost/a:latest"),
        ("127.0.0.1:5000/a/b:c", "127.0.0.1:5000/a/b:c"),
        ("[::1]:5000/a", "[::1]:5000/a:latest"),
        ("GHCR.io/a/b__c--d.e", "ghcr.io/a/b__c--d.e:latest"),
    ];
    for (text, full) in cases {
        let reference: Reference = text.parse().unwrap();
        assert_eq!(reference.to_string(), full);
        assert_eq!(full.parse::<Reference>().unwrap(), reference);
    }
}

#[test]
fn a_digest_decides_over_a_tag() {
    let reference: Reference = format!("quay.io/a:1@{DIGEST}").parse().unwrap();
    assert_eq!(reference.target(), DIGEST);
    assert_eq!(reference.to_string(), format!("quay.io/a:1@{DIGEST}"));
    let reference: Reference = format!("a@{DIGEST}").parse().unwrap();
    assert_eq!(
        reference.to_string(),
        format!("docker.io/library/a@{DIGEST}")
    );
}

#[test]
fn docker_hub_is_served_by_another_host() {
    let reference: Reference = "nginx".parse().unwrap();
    assert_eq!(reference.endpoint(), "registry-1.docker.io");
    let reference: Reference = "localhost:5000/nginx".parse().unwrap();
    assert_eq!(reference.endpoint(), "localhost:5000");
}

#[test]
fn invalid_names_are_rejected() {
    let long = "a".repeat(2000);
    let cases = [
        "",
        "/",
        "a//b",
        "a/",
        "Nginx",
        "a b",
        "a:",
        "a:b:c",
        "a:-1",
        "../../etc",
        "a/../b",
        "a/.",
        "x.io:0/a",
        "x.io:99999/a",
        "x_y.io/a",
        "[::1/a",
        "[x]:1/a",
        "[::1]5/a",
        "a@sha256:12",
        "a@md5:12",
        "a___b",
        "a..b",
        "-a",
        "a\n",
        "docker://a",
        &long,
    ];
    for text in cases {
        assert!(text.parse::<Reference>().is_err(), "{text:?} was accepted");
    }
}
