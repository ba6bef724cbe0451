use super::{Credentials, Login};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The user name of the login that `config` contains for `image`.
fn user(config: &str, image: &str) -> Option<String> {
    let credentials = Credentials::parse(config.as_bytes()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let login = runtime.block_on(credentials.login(&image.parse().unwrap()));
    login.unwrap().map(|login| match login {
        Login::Password { user, .. } => user,
        Login::IdentityToken(token) => format!("token {token}"),
    })
}

fn auth(user: &str) -> String {
    format!(
        r#"{{"auth":"{}"}}"#,
        STANDARD.encode(format!("{user}:pass:word"))
    )
}

#[test]
fn the_most_specific_registry_decides() {
    let config = format!(
        r#"{{"auths":{{"https://index.docker.io/v1/":{},"quay.io":{},"quay.io/team":{},
            "http://127.0.0.1:5000/v2/":{},"empty.io":{{}}}}}}"#,
        auth("hub"),
        auth("quay"),
        auth("team"),
        auth("local"),
    );
    let cases = [
        ("nginx", Some("hub")),
        ("quay.io/a", Some("quay")),
        ("quay.io/team/a", Some("team")),
        ("quay.io/teams/a", Some("quay")),
        ("127.0.0.1:5000/a", Some("local")),
        ("127.0.0.1:5001/a", None),
        ("empty.io/a", None),
        ("evil.quay.io/a", None),
    ];
    for (image, expected) in cases {
        assert_eq!(user(&config, image).as_deref(), expected, "{image}");
    }
}

#[test]
fn all_forms_are_read() {
    let old = format!(r#"{{"a.io":{}}}"#, auth("old"));
    assert_eq!(user(&old, "a.io/b").as_deref(), Some("old"));
    let plain = r#"{"auths":{"a.io":{"username":"u","password":"p"}}}"#;
    assert_eq!(user(plain, "a.io/b").as_deref(), Some("u"));
    let token = r#"{"auths":{"a.io":{"identitytoken":"t"}}}"#;
    assert_eq!(user(token, "a.io/b").as_deref(), Some("token t"));
    assert_eq!(
        user(r#"{"HttpHeaders":{"User-Agent":"x"}}"#, "a.io/b"),
        None
    );
    assert_eq!(user("{}", "a.io/b"), None);
}

#[test]
fn passwords_keep_their_colons_and_stay_out_of_the_log() {
    let config = format!(r#"{{"auths":{{"a.io":{}}}}}"#, auth("u"));
    let credentials = Credentials::parse(config.as_bytes()).unwrap();
    let login = credentials.logins["a.io"].login().unwrap().unwrap();
    assert_eq!(
        login.basic(),
        format!("Basic {}", STANDARD.encode("u:pass:word"))
    );
    assert_eq!(format!("{credentials:?}"), r#"{"a.io"}"#);
}

#[test]
fn a_framework_cannot_start_programs() {
    let config = br#"{"credsStore":"x","credHelpers":{"a.io":"y"}}"#;
    let credentials = Credentials::parse(config).unwrap();
    assert!(credentials.helpers.is_empty() && credentials.default_helper.is_none());
}

#[test]
fn invalid_texts_are_rejected() {
    for text in ["", "[", "{\"auths\":1}", r#"{"auths":{"a":{"auth":"%"}}}"#] {
        assert!(
            Credentials::parse(text.as_bytes()).is_err(),
            "{text:?} was accepted"
        );
    }
}

#[test]
fn an_entry_of_the_wrong_type_is_not_quoted() {
    let error = Credentials::parse(br#"{"auths": {"x": "dTpQ"}}"#).unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("wrong type") && !error.contains("dTpQ"),
        "{error}"
    );
}
