//! Tests pulling images from registries that use passwords, tokens or certificates.

use super::fake::{Files, Reply, Request, Server};
use super::installed::{Builder, Registry, available};
use super::{open, options, pull, refresh};
use std::fs;
use tepui_images::{Credentials, Error, Image, Images, PullOptions};

/// `tester:secret` in base64.
pub const BASIC: &str = "dGVzdGVyOnNlY3JldA==";
pub const TOOLS: [&str; 4] = ["docker-registry", "umoci", "skopeo", "openssl"];

pub async fn pull_with(images: &Images, name: &str, config: &str) -> Result<Image, Error> {
    let options = PullOptions {
        credentials: Some(Credentials::parse(config.as_bytes())?),
        ..PullOptions::default()
    };
    images.pull(&name.parse()?, options).image().await
}

#[tokio::test]
async fn a_registry_with_passwords() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let registry = Registry::with_password();
    let config = format!(
        r#"{{"auths":{{"{}":{{"auth":"{BASIC}"}}}}}}"#,
        registry.address
    );
    let wrong = config.replace(BASIC, "dGVzdGVyOndyb25n");
    let file = directory.path().join("config.json");
    fs::write(&file, &wrong).unwrap();
    let mut options = options(directory.path());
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
    // The image is on the disk now, but a caller without valid credentials still must not get it.
    assert!(pull(&images, &name).await.is_err());
    assert!(pull_with(&images, &name, &wrong).await.is_err());
    // New credentials in the agent's own file take effect at once, because the file is read again
    // for each pull.
    fs::write(&file, &config).unwrap();
    assert_eq!(pull(&images, &name).await.unwrap().digest, image.digest);
    drop(registry);
    assert!(pull_with(&images, &name, &wrong).await.is_ok());
}

#[tokio::test]
async fn a_registry_with_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let registry = Registry::with_tls();
    let name = registry.push(Builder::new().write("/a", "1"), "a", &[]);
    let error = pull(&images, &name).await.unwrap_err().to_string();
    assert!(error.contains("certificate"), "{error}");
    drop(images);
    let mut options = options(directory.path());
    options.certificates = Some(registry.directory.path().join("certificate.pem"));
    let images = open(options).unwrap();
    pull(&images, &name).await.unwrap();
}

#[tokio::test]
async fn a_certificate_counts_for_the_registry_that_it_is_configured_for() {
    let directory = tempfile::tempdir().unwrap();
    if !available(&TOOLS) {
        return;
    }
    let certificates = directory.path().join("certs.d");
    let mut settings = options(directory.path());
    settings.certificates = Some(certificates.clone());
    settings.plain_http = vec![String::from("127.0.0.1:1")];
    let Some(images) = open(settings.clone()) else {
        return;
    };
    let registry = Registry::with_tls();
    let name = registry.push(Builder::new().write("/a", "1"), "a", &[]);
    let trust = |host: &str| {
        fs::create_dir_all(certificates.join(host)).unwrap();
        let own = registry.directory.path().join("certificate.pem");
        fs::copy(own, certificates.join(host).join("ca.crt")).unwrap();
    };
    trust("127.0.0.1:2");
    let error = pull(&images, &name).await.unwrap_err().to_string();
    assert!(error.contains("--registry_certificates"), "{error}");
    trust(&registry.address);
    pull(&images, &name).await.unwrap();
    let dead = certificates.join(&registry.address).join("dead.crt");
    std::os::unix::fs::symlink("missing", dead).unwrap();
    let error = refresh(&images, &name).await.unwrap_err().to_string();
    assert!(error.contains("see the agent's log"), "{error}");

    drop(images);
    settings.certificates = None;
    settings.plain_http = vec![registry.address.clone()];
    refresh(&open(settings).unwrap(), &name).await.unwrap();
}

#[tokio::test]
async fn damaged_certificates_do_not_matter_to_a_registry_that_needs_none() {
    let directory = tempfile::tempdir().unwrap();
    let mut settings = options(directory.path());
    settings.certificates = Some(directory.path().to_owned());
    let Some(images) = open(settings) else {
        return;
    };
    let mut files = Files::default();
    files.image("1", &[b"1"]);
    let registry = Server::start(move |request| files.reply(request));
    let own = directory.path().join(&registry.address);
    fs::create_dir(&own).unwrap();
    std::os::unix::fs::symlink("missing", own.join("ca.crt")).unwrap();
    let name = format!("{}/a:1", registry.address);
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
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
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
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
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
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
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

/// A registry that serves the image with tag `1` to callers with the token `t`. The function
/// `token` handles requests to `/token`.
fn issuing(mut token: impl FnMut(&Request) -> Reply + Send + 'static) -> Server {
    let mut files = Files::default();
    files.image("1", &[b"1"]);
    Server::start(move |request| match request.header("authorization") {
        _ if request.path.starts_with("/token") => token(request),
        "Bearer t" => files.reply(request),
        _ => {
            let host = request.header("host");
            let challenge =
                format!(r#"Bearer realm="http://{host}/token",scope="repository:other:push""#);
            Reply::status(401).with("WWW-Authenticate", &challenge)
        }
    })
}

pub fn has_login(request: &Request) -> bool {
    !request.header("authorization").is_empty()
}

#[tokio::test]
async fn token_servers_may_be_busy_redirect_and_leave_a_field_empty() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let elsewhere = Server::start(|_| Reply::ok(r#"{"token":"","access_token":"t"}"#));
    let location = format!("http://{}/final", elsewhere.address);
    let mut replies = vec![
        Reply::status(307).with("Location", &location),
        Reply::status(307).with("Location", "/token/near"),
        Reply::status(408),
        Reply::status(429).with("Retry-After", "0"),
    ];
    let registry = issuing(move |_| replies.pop().unwrap());
    let address = &registry.address;
    let config = format!(r#"{{"auths":{{"{address}":{{"auth":"{BASIC}"}}}}}}"#);
    let name = format!("{address}/a:1");
    pull_with(&images, &name, &config).await.unwrap();
    let sent = registry.requests();
    let near = sent.iter().find(|request| request.path == "/token/near");
    assert!(has_login(near.unwrap()));
    assert!(!elsewhere.requests().iter().any(has_login));

    let location = format!("http://{}/final", elsewhere.address);
    let registry = issuing(move |_| Reply::status(307).with("Location", &location));
    let address = &registry.address;
    let config = format!(r#"{{"auths":{{"{address}":{{"identitytoken":"long"}}}}}}"#);
    let error = pull_with(&images, &format!("{address}/a:1"), &config).await;
    let error = error.unwrap_err().to_string();
    assert!(error.contains("may not see the login"), "{error}");
    assert_eq!(elsewhere.requests().len(), 1);
}

#[tokio::test]
async fn a_registry_that_is_redirected_to_gets_only_its_own_login() {
    let directory = tempfile::tempdir().unwrap();
    let Some(images) = open(options(directory.path())) else {
        return;
    };
    let second = issuing(|_| Reply::ok(r#"{"token":"t"}"#));
    let target = second.address.clone();
    let first = Server::start(move |request| {
        if !has_login(request) {
            return Reply::status(401).with("WWW-Authenticate", "Basic realm=x");
        }
        let path = request.path.replace("/v2/a/", "/v2/moved/a/");
        Reply::status(307).with("Location", &format!("http://{target}{path}"))
    });
    let name = format!("{}/a:1", first.address);
    let own = format!(r#""{}":{{"auth":"{BASIC}"}}"#, first.address);
    let config = format!(r#"{{"auths":{{{own}}}}}"#);
    pull_with(&images, &name, &config).await.unwrap();
    let for_tokens = || {
        let mut sent = second.requests();
        sent.retain(|request| request.path.starts_with("/token"));
        sent
    };
    let query = "/token?scope=repository%3Amoved%2Fa%3Apull&scope=repository%3Aother%3Apull";
    assert_eq!(for_tokens().len(), 1);
    assert_eq!(for_tokens()[0].path, query);

    let other = format!(r#""{}":{{"auth":"YTpi"}}"#, second.address);
    let config = format!(r#"{{"auths":{{{own},{other}}}}}"#);
    let name = format!("{}/b:1", first.address);
    pull_with(&images, &name, &config).await.unwrap();
    assert_eq!(for_tokens()[1].header("authorization"), "Basic YTpi");
    let has_first = |request: &Request| request.header("authorization").contains(BASIC);
    assert!(!second.requests().iter().any(has_first));
}
