//! Tests the parts that need no CA. The tests of the binary order certificates from Pebble.

use super::ca::{RenewalInfo, remove_invalid_nonce, retry_after};
use super::error::refusal;
use super::{account, certificate, self_check, store};
use axum::http::{HeaderMap, header};
use rcgen::{CertificateParams, KeyIdMethod, KeyPair};
use serde_json::json;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};
use tepui_acme::{AddressProblem as Problem, Enrollment, Error, Refusal};
use tepui_core::time::Wall;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket};

/// Starts a server that sends `response`, in which `TOKEN` stands for the end of the path.
async fn server(response: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            assert!(head.to_lowercase().contains("host: shop.test\r\n"));
            let path = head.split(' ').nth(1).unwrap();
            let token = path.strip_prefix("/.well-known/acme-challenge/").unwrap();
            let response = response.replace("TOKEN", token);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn the_self_check_tells_what_is_wrong_with_an_address() {
    let good = server("HTTP/1.0 200 OK\r\n\r\nTOKEN.thumb\n").await;
    let unused = TcpSocket::new_v4().unwrap();
    unused.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let redirect = "HTTP/1.0 302 Found\r\nLocation: http://127.0.0.1:1/private\r\n\r\n";
    for (bad, problem) in [
        (unused.local_addr().unwrap(), Problem::Closed),
        (
            server("HTTP/1.0 404 private\r\n\r\nprivate").await,
            Problem::Status(404),
        ),
        (
            server("HTTP/1.0 200 OK\r\n\r\nTOKEN.private").await,
            Problem::Foreign,
        ),
        (server("SSH-2.0-private\r\n").await, Problem::Foreign),
        (server(redirect).await, Problem::Redirect),
    ] {
        let results = self_check::fetch("shop.test", &[good, bad], "thumb").await;
        assert_eq!(results, [Ok(()), Err(problem)]);
    }
}

#[test]
fn problems_get_a_cause_and_a_fix() {
    for (kind, is_of_challenge, expected) in [
        ("rateLimited", false, "Wait for the next attempt"),
        ("rejectedIdentifier", false, "Correct the domain"),
        ("caa", true, "CAA records"),
        ("dns", true, "cannot resolve"),
        ("connection", true, "Open port 80"),
        ("unauthorized", true, "A and AAAA records"),
        ("unauthorized", false, "to create a new one"),
        ("accountDoesNotExist", false, "to create a new one"),
        ("userActionRequired", false, "changed terms"),
        ("badNonce", false, "nonces"),
        ("somethingNew", false, "refuses the request"),
    ] {
        let part = json!({
            "type": format!("urn:ietf:params:acme:error:{kind}"),
            "detail": format!("two\nlines{}", "x".repeat(5_000)),
        });
        let compound = json!({ "type": "compound", "subproblems": [part] });
        for problem in [part, compound] {
            let refusal = Refusal {
                is_of_challenge,
                ..refusal(&serde_json::from_value(problem).unwrap())
            };
            let text = refusal.to_string();
            assert!(text.contains(expected), "{text}");
            assert!(text.contains(&format!("({kind}: two lines")), "{text}");
            // The scheduler cuts longer errors, and the fix is at the end.
            assert!(text.len() <= 600, "{text}");
        }
    }
}

#[test]
fn a_paused_account_gets_the_whole_link_that_unpauses_it() {
    let link = format!("https://ca.example/unpause?jwt={}", "x".repeat(400));
    let problem = json!({
        "type": "urn:ietf:params:acme:error:rateLimited",
        "detail": format!("{}Please visit: {link}", "It is paused. ".repeat(30)),
    });
    let text = refusal(&serde_json::from_value(problem).unwrap()).to_string();
    assert!(text.contains(&format!(" {link} ")), "{text}");
    assert!(text.ends_with("run `tepui acme retry`"), "{text}");
    assert!(text.len() <= tepui_apps::OrderStep::WHY_CHARS_MAX, "{text}");
}

#[test]
fn retry_after_has_seconds_or_a_date() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
    for (text, seconds) in [
        ("3600", Some(3_600)),
        ("Thu, 01 Jan 1970 00:03:00 GMT", Some(120)),
        ("Thu, 01 Jan 1970 00:00:00 GMT", Some(0)),
        ("-1", None),
    ] {
        let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
        assert_eq!(retry_after(&headers, now), seconds.map(Duration::from_secs));
    }
}

#[test]
fn only_a_nonce_in_base64url_is_used() {
    for (nonce, is_valid) in [("aZ0-_", true), ("a+b=", false), ("", false)] {
        let mut headers = HeaderMap::new();
        headers.insert("replay-nonce", nonce.parse().unwrap());
        remove_invalid_nonce(&mut headers);
        assert_eq!(headers.contains_key("replay-nonce"), is_valid, "{nonce}");
    }
}

#[test]
fn a_certificate_has_the_id_of_rfc_9773() {
    let mut params = CertificateParams::new([String::from("Shop.test")]).unwrap();
    params.serial_number = Some(0x8765_4321_u64.into());
    params.key_identifier_method = KeyIdMethod::PreSpecified(vec![0x69, 0x88, 0x5b, 0x6b]);
    params.use_authority_key_identifier_extension = true;
    let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let (parsed, _) = certificate::parse(signed.der(), "shop.test").unwrap();
    // The serial number keeps the zero byte that makes it positive.
    assert_eq!(parsed.id.unwrap(), "aYhbaw.AIdlQyE");
    assert_eq!(certificate::parse(signed.der(), "blog.test"), None);
}

#[test]
fn the_client_has_the_same_names_as_the_driver() {
    let default = instant_acme::LetsEncrypt::Production.url();
    assert_eq!(tepui_acme::DEFAULT_DIRECTORY, default);
    let secret = tepui_security::secrets::ACME_ACCOUNT_SECRET;
    assert!(Error::LostKey.to_string().contains(secret));
}

#[test]
fn enabling_stores_no_key_and_only_one_email_address() {
    let key = KeyPair::generate().unwrap();
    let root = CertificateParams::default().self_signed(&key).unwrap();
    let mut enrollment = Enrollment {
        email: Some("ana@shop.test".into()),
        trusted_roots: Some(key.serialize_pem() + &root.pem()),
        ..Enrollment::default()
    };
    account::check(&mut enrollment).unwrap();
    assert_eq!(enrollment.trusted_roots, Some(root.pem()));
    for email in [
        "ana",
        "a@b.test,c@d.test",
        "a@b.test?subject=x",
        "a b@c.test",
    ] {
        enrollment.email = Some(email.into());
        assert!(account::check(&mut enrollment).is_err(), "{email}");
    }
}

#[test]
fn a_domain_must_fit_into_the_name_of_its_secret() {
    assert!(store::secret_name(&"a".repeat(244)).is_ok());
    let error = store::secret_name(&"a".repeat(245)).unwrap_err();
    assert!(error.to_string().contains("at most 244"), "{error}");
}

#[test]
fn a_renewal_window_has_two_timestamps() {
    let window = |start: &str, end: &str| {
        let info = json!({ "suggestedWindow": { "start": start, "end": end } });
        serde_json::from_value::<RenewalInfo>(info)
            .unwrap()
            .window()
            .ok()
    };
    let start = "1970-01-01T00:00:01.500000001Z";
    let end = "1970-01-01T01:00:02+01:00";
    assert_eq!(window(start, end), Some(Wall(1_500)..Wall(2_000)));
    assert_eq!(window("soon", end), None);
}
