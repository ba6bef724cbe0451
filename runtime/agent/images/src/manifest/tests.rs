use super::{choose, parse_config, parse_manifest, sha256};
use crate::digest::Digest;
use tepui_oci::Content;

fn digest(name: &str) -> String {
    Digest::of(name.as_bytes()).to_string()
}

fn image(config_type: &str, layers: usize) -> String {
    let layer = format!(r#"{{"digest":"{}","size":1}}"#, digest("layer"));
    let layers = vec![layer; layers].join(",");
    let config = digest("config");
    format!(
        r#"{{"schemaVersion":2,"layers":[{layers}],
            "config":{{"mediaType":"{config_type}","digest":"{config}","size":2}}}}"#
    )
}

const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";

#[test]
fn manifests_are_told_apart() {
    let parsed = parse_manifest(image(CONFIG_TYPE, 2).as_bytes()).unwrap();
    assert!(matches!(parsed, Content::Image { layers, .. } if layers.len() == 2));
    let index = br#"{"schemaVersion":2,"manifests":[]}"#;
    assert_eq!(parse_manifest(index).unwrap(), Content::Index(vec![]));
}

#[test]
fn unusable_manifests_are_rejected() {
    let both = image(CONFIG_TYPE, 1).replace(r#""layers""#, r#""manifests":[],"layers""#);
    let short = image(CONFIG_TYPE, 1).replace("sha256:", "sha512:");
    let negative = image(CONFIG_TYPE, 1).replace(r#""size":1"#, r#""size":-1"#);
    let foreign = image(CONFIG_TYPE, 1).replace(r#""size":1"#, r#""size":1,"urls":["a"]"#);
    let cases = [
        ("", "EOF"),
        (&foreign, "foreign layer"),
        (r#"{"schemaVersion":2}"#, "neither"),
        (r#"{"schemaVersion":1,"fsLayers":[]}"#, "schema 1"),
        (&both, "neither"),
        (&short, "digest length"),
        (&negative, "invalid value"),
        (
            &image("application/vnd.cncf.helm.config.v1+json", 1),
            "not a container image",
        ),
        (&image(CONFIG_TYPE, 0), "no layers"),
        (&image(CONFIG_TYPE, 500), "500 layers"),
        (&"[".repeat(100_000), "invalid type"),
    ];
    for (text, reason) in cases {
        let error = parse_manifest(text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    let error = sha256(&"md5:00".parse().unwrap()).unwrap_err().to_string();
    assert!(error.contains("not a digest"), "{error}");
}

/// The name of the manifest that is chosen for `architecture`. Each entry of `platforms` has the
/// form `name os architecture variant`.
fn chosen(platforms: &[&str], architecture: &str) -> Result<String, String> {
    let entry = |text: &&str| {
        let parts: Vec<&str> = text.split(' ').collect();
        let digest = digest(parts[0]);
        let platform = match parts[..] {
            [_, os, architecture, variant] => format!(
                r#","platform":{{"os":"{os}","architecture":"{architecture}",
                    "variant":"{variant}"}}"#
            ),
            _ => String::new(),
        };
        format!(r#"{{"mediaType":"a/b","digest":"{digest}","size":1{platform}}}"#)
    };
    let entries: Vec<String> = platforms.iter().map(entry).collect();
    let text = format!(
        r#"{{"schemaVersion":2,"manifests":[{}]}}"#,
        entries.join(",")
    );
    let Content::Index(manifests) = parse_manifest(text.as_bytes()).unwrap() else {
        panic!("not an index");
    };
    let found = choose(&manifests, architecture).map_err(|error| error.to_string())?;
    let found = found.digest().to_string();
    let named = |text: &&&str| digest(text.split(' ').next().unwrap()) == found;
    Ok(platforms
        .iter()
        .find(named)
        .unwrap()
        .split(' ')
        .next()
        .unwrap()
        .to_owned())
}

#[test]
fn an_index_gives_the_image_for_this_platform() {
    let all = [
        "windows windows amd64 ",
        "v3 linux amd64 v3",
        "base linux amd64 ",
        "arm6 linux arm v6",
        "arm64 linux arm64 v8",
        "attestation unknown unknown ",
    ];
    assert_eq!(chosen(&all, "amd64").unwrap(), "base");
    assert_eq!(chosen(&all, "arm64").unwrap(), "arm64");
    assert_eq!(chosen(&["only"], "amd64").unwrap(), "only");
    let error = chosen(&all, "riscv64").unwrap_err();
    assert!(error.contains("linux/arm64, windows/amd64"), "{error}");
    assert!(!error.contains("unknown"), "{error}");
    assert!(chosen(&[], "amd64").is_err());
    assert!(chosen(&["a", "b"], "amd64").is_err());
}

fn config(settings: &str) -> String {
    let diff_id = digest("layer");
    format!(
        r#"{{"os":"linux","architecture":"amd64","config":{settings},
            "rootfs":{{"type":"layers","diff_ids":["{diff_id}"]}}}}"#
    )
}

#[test]
fn configurations_are_read() {
    let text = config(
        r#"{"Entrypoint":["/a"],"Cmd":null,"User":"","WorkingDir":"/w","StopSignal":"SIGINT",
            "Env":["A=1","B=2=3","A=4","=x","none"],"Labels":{"a":"b"}}"#,
    );
    let (config, diff_ids) = parse_config(text.as_bytes(), 1, "amd64").unwrap();
    assert_eq!(diff_ids, [Digest::of(b"layer")]);
    assert_eq!(config.entrypoint, ["/a"]);
    assert!(config.cmd.is_empty() && config.user.is_none());
    assert_eq!(config.env, ["B=2=3", "A=4"]);
    assert_eq!(config.working_dir.as_deref(), Some("/w"));
    assert_eq!(config.stop_signal(), Some(2));
}

#[test]
fn configurations_that_do_not_fit_are_rejected() {
    assert!(parse_config(config("null").as_bytes(), 1, "amd64").is_ok());
    let error = parse_config(config("{}").as_bytes(), 2, "amd64").unwrap_err();
    assert!(
        error.to_string().contains("lists 1 layers, not 2"),
        "{error}"
    );
    let error = parse_config(config("{}").as_bytes(), 1, "arm64").unwrap_err();
    assert!(
        error.to_string().contains("built for linux/amd64"),
        "{error}"
    );
    assert!(parse_config(b"{}", 1, "amd64").is_err());
}
