//! Passwords, tokens and certificates.

use super::fake::{Files, Reply, Server};
use super::installed::{Builder, Registry, available};
use super::{open, options, pull};
use std::fs;
use tepui_images::{Credentials, Error, Image, Images, PullOptions};

/// `tester:secret` in base64.
const BASIC: &str = "dGVzdGVyOnNlY3JldA==";
const TOOLS: [&str; 4] = ["docker-registry", "umoci", "skopeo", "openssl"];

async fn pull_with(images: &Images, name: &str, config: &str) -> Result<Image, Error> {
    let options = PullOptions {
        credentials: Some(Credentials::parse(config.as_bytes())?),
        refresh: false,
    };
    images.pull(&name.parse()?, options).image().await
}

#[tokio::test]
async fn a_registry_with_passwords() {
    let folder = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let registry = Registry::with_password();
    let config = format!(
        r#"{{"auths":{{"{}":{{"auth":"{BASIC}"}}}}}}"#,
        registry.address
    );
    let wrong = config.replace(BASIC, "dGVzdGVyOndyb25n");
    let file = folder.path().join("config.json");
    fs::write(&file, &wrong).unwrap();
    let mut options = options(folder.path());
    options.docker_config = Some(file.clone());
    let Some(images) = open(options) else {
        return;
    };
    let builder = Builder::new();
    let login = ["--dest-creds", "tester:secret"];
    let name = registry.push(builder.write("/a", "1"), "private", &login);

    let error = pull(&images, &name).await.unwrap_err();
    assert!(matches!(error, Error::Denied { .. }), "{error}");
    let error = pull_with(&images, &name, "{}")
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("no credentials are configured"), "{error}");
    let image = pull_with(&images, &name, &config).await.unwrap();
    // The image is here now, but only for those who could have pulled it.
    assert!(pull(&images, &name).await.is_err());
    assert!(pull_with(&images, &name, &wrong).await.is_err());
    // The agent's own file is read for each pull.
    fs::write(&file, &config).unwrap();
    assert_eq!(pull(&images, &name).await.unwrap().digest, image.digest);
    drop(registry);
    assert!(pull_with(&images, &name, &wrong).await.is_ok());
}

#[tokio::test]
async fn a_registry_with_a_certificate() {
    let folder = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let Some(images) = open(options(folder.path())) else {
        return;
    };
    let registry = Registry::with_tls();
    let name = registry.push(Builder::new().write("/a", "1"), "a", &[]);
    let error = pull(&images, &name).await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
    drop(images);
    let mut options = options(folder.path());
    options.certificates = Some(registry.folder.path().join("certificate.pem"));
    let images = open(options).unwrap();
    pull(&images, &name).await.unwrap();
}

/// A registry that requires tokens, and the server that issues them.
fn with_tokens(files: Files) -> (Server, Server) {
    let tokens = Server::start(|request| {
        let account = request.header("authorization").to_owned();
        if !account.is_empty() && account != format!("Basic {BASIC}") {
            return Reply::status(401);
        }
        let query = request.path.split_once('?').map_or("", |(_, query)| query);
        if query != "service=the%20registry&scope=repository%3Aa%2Fb%3Apull" {
            return Reply::status(400);
        }
        let body = if account.is_empty() {
            r#"{"token":"weak"}"#
        } else {
            r#"{"access_token":"t"}"#
        };
        Reply::ok(body)
    });
    let realm = format!("http://{}/token", tokens.address);
    let mut uses = 0;
    let registry = Server::start(move |request| {
        if request.path == "/v2/" {
            return Reply::status(401);
        }
        // Every second use of a token fails, as if it had expired.
        if request.header("authorization") == "Bearer t" {
            uses += 1;
            if uses % 2 == 1 {
                return files.reply(request);
            }
        }
        let challenge = format!(
            r#"Bearer realm="{realm}",service="the registry",scope="repository:a/b:pull,push""#
        );
        Reply::status(401).with("WWW-Authenticate", &challenge)
    });
    (registry, tokens)
}

#[tokio::test]
async fn tokens_are_fetched_and_renewed() {
    let folder = tempfile::tempdir().unwrap();
    let Some(images) = open(options(folder.path())) else {
        return;
    };
    let mut files = Files::default();
    files.image("b", &[b"1"]);
    let (registry, tokens) = with_tokens(files);
    let name = format!("{}/a/b:b", registry.address);
    let config = format!(
        r#"{{"auths":{{"{}":{{"auth":"{BASIC}"}}}}}}"#,
        registry.address
    );
    let result = pull_with(&images, &name, &config).await;
    result.unwrap();
    assert!(tokens.requests().len() > 1);
    // The password goes to the token server only.
    let sent = registry.requests();
    assert!(
        sent.iter()
            .all(|request| !request.header("authorization").starts_with("Basic"))
    );
    let error = pull(&images, &name).await.unwrap_err();
    assert!(matches!(error, Error::Denied { .. }), "{error}");
}

#[tokio::test]
async fn identity_tokens_are_exchanged() {
    let folder = tempfile::tempdir().unwrap();
    let Some(images) = open(options(folder.path())) else {
        return;
    };
    let mut files = Files::default();
    files.image("1", &[b"1"]);
    let tokens = Server::start(|request| {
        let expected = "service=s&scope=repository%3Aa%3Apull&grant_type=refresh_token\
            &client_id=tepui&refresh_token=long%2Blived";
        match request.method == "POST" && request.body == expected {
            true => Reply::ok(r#"{"access_token":"t"}"#),
            false => Reply::status(400),
        }
    });
    let realm = format!(r#"Bearer realm="http://{}/",service="s""#, tokens.address);
    let registry = Server::start(move |request| match request.header("authorization") {
        "Bearer t" => files.reply(request),
        _ => Reply::status(401).with("WWW-Authenticate", &realm),
    });
    let address = &registry.address;
    let config = format!(r#"{{"auths":{{"{address}":{{"identitytoken":"long+lived"}}}}}}"#);
    pull_with(&images, &format!("{address}/a:1"), &config)
        .await
        .unwrap();
}

#[tokio::test]
async fn redirects_get_no_secrets() {
    let folder = tempfile::tempdir().unwrap();
    let Some(images) = open(options(folder.path())) else {
        return;
    };
    let mut files = Files::default();
    files.image("1", &[b"1", b"2"]);
    let storage = files.clone();
    let storage = Server::start(move |request| storage.reply(request));
    let target = storage.address.clone();
    let registry = Server::start(move |request| {
        if request.header("authorization") != format!("Basic {BASIC}") {
            return Reply::status(401).with("WWW-Authenticate", "Basic realm=x");
        }
        if request.path.contains("/blobs/") {
            let location = format!("http://{target}{}", request.path);
            return Reply::status(307).with("Location", &location);
        }
        files.reply(request)
    });
    let config = format!(
        r#"{{"auths":{{"{}":{{"auth":"{BASIC}"}}}}}}"#,
        registry.address
    );
    pull_with(&images, &format!("{}/a:1", registry.address), &config)
        .await
        .unwrap();
    let sent = storage.requests();
    assert_eq!(sent.len(), 3);
    assert!(
        sent.iter()
            .all(|request| request.header("authorization").is_empty())
    );
}
