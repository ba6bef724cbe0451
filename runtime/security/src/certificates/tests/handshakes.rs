//! Clients and servers with certificates, on loopback.

use super::*;
use std::io;
use std::time::Duration;
use tepui_http::secure::{Context, Expect, Protocol, Setup, Wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

fn host(authority: &Authority, name: &Name, issued_at: u64) -> Setup {
    let key = Key::generate().unwrap();
    let own = issued(authority, name, &key, issued_at);
    Setup {
        authorities: vec![authority.certificate.clone()],
        own: Some((vec![own, authority.certificate.clone()], key.to_der())),
        ..Setup::default()
    }
}

/// Performs a handshake, and returns the client's and the server's end of the connection.
async fn meet(client: &Setup, server: &Setup, expect: &Expect) -> [io::Result<Wire>; 2] {
    let [client, server] = [client, server].map(|setup| Context::new(setup.clone()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    meet_at(&listener, [&client, &server], expect, Protocol::Native).await
}

async fn meet_at(
    listener: &TcpListener,
    [client, server]: [&Context; 2],
    expect: &Expect,
    protocol: Protocol,
) -> [io::Result<Wire>; 2] {
    let dial = || tepui_http::dial(listener.local_addr().unwrap());
    let accepted = async { server.accept(listener.accept().await?.0.into()).await };
    tokio::join!(client.open(dial, expect, protocol, true), accepted).into()
}

/// Opens an HTTP connection, on which the client reads a response, and with it any ticket. Returns
/// the server's end.
async fn request(listener: &TcpListener, contexts: [&Context; 2]) -> Wire {
    let ends = meet_at(listener, contexts, &Expect::Master, Protocol::Http).await;
    let [mut near, mut far] = ends.map(Result::unwrap);
    far.write_u8(1).await.unwrap();
    far.flush().await.unwrap();
    near.read_u8().await.unwrap();
    assert_eq!(near.server(), Some(&MASTER));
    far
}

#[tokio::test]
async fn http_sessions_are_resumed_with_the_same_names_until_a_setup_changes() {
    let setup = host(&Authority::new(now()).unwrap(), &MASTER, now());
    let [client, server, renewed] = [0; 3].map(|_| Context::new(setup.clone()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let first = request(&listener, [&client, &server]).await;
    assert!(!first.is_resumed());

    // Neither another port of the host nor a native connection uses up the ticket.
    let other_port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    assert!(!request(&other_port, [&client, &server]).await.is_resumed());
    let contexts = [&client, &server];
    let [native, _far] = meet_at(&listener, contexts, &Expect::Master, Protocol::Native).await;
    assert!(!native.unwrap().is_resumed());

    for _ in 0..2 {
        let again = request(&listener, contexts).await;
        assert!(again.is_resumed());
        assert_eq!(again.arrival().peer, first.arrival().peer);
    }
    assert!(!request(&listener, [&renewed, &server]).await.is_resumed());
    assert!(!request(&listener, [&client, &renewed]).await.is_resumed());
}

#[tokio::test]
async fn a_resumed_session_ends_with_its_certificates() {
    let authority = Authority::new(now() - LIFETIME.as_secs()).unwrap();
    let end = now() + 3;
    let setup = host(&authority, &MASTER, end - LIFETIME.as_secs());
    let [client, server] = [0; 2].map(|_| Context::new(setup.clone()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    request(&listener, [&client, &server]).await;
    while now() <= end {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let contexts = [&client, &server];
    let [near, far] = meet_at(&listener, contexts, &Expect::Master, Protocol::Http).await;
    assert_fails(near, &["expired at"]);
    let far = far.unwrap();
    assert!(far.is_resumed());
    assert_fails(far.arrival().peer.clone().unwrap().name, &["expired at"]);
}

#[test]
fn a_verified_chain_vouches_for_no_other_time_or_chain() {
    let [own, other] = [0, 1].map(|_| Authority::new(now()).unwrap());
    let [good, bad] = [&own, &other].map(|one| host(one, &MASTER, now()).own.unwrap().0);
    let trust = trusting(&own);
    let second = now();
    for _ in 0..2 {
        assert_eq!(trust.verify(&good, second), Ok(MASTER));
        assert_fails(trust.verify(&good, second + 365 * DAY), &["expired at"]);
        assert_fails(trust.verify(&bad, second), &["another cluster"]);
    }
}

#[tokio::test]
async fn only_a_master_passes_as_one_and_others_receive_nothing() {
    let authority = Authority::new(now()).unwrap();
    let client = Setup {
        pin: Some(authority.pin()),
        ..Setup::default()
    };
    let instance = Name::Instance {
        token: 7,
        scheduler: "web".into(),
    };
    let [web, cron] = ["web", "cron"].map(|name| Expect::Instance(name.into()));
    let all = [
        Expect::Master,
        Expect::Agent,
        Expect::Host(7),
        Expect::Scheduler,
        web,
        cron,
    ];
    for (name, passes) in [
        (MASTER, "yyyyyy"),
        (Name::Master { host: 8, id: 2 }, "yy-yyy"),
        (Name::Agent { host: 7 }, "-yy---"),
        (Name::Agent { host: 8 }, "-y----"),
        (instance, "---yy-"),
    ] {
        let server = host(&authority, &name, now());
        for (expect, passes) in all.iter().zip(passes.chars()) {
            let [near, far] = meet(&client, &server, expect).await;
            if passes == 'y' {
                assert_eq!(near.unwrap().server(), Some(&name));
                assert_eq!(far.unwrap().arrival().peer, None);
            } else {
                assert_fails(near, &[&format!("is not {expect}"), &name.uri()]);
                assert_eq!(far.unwrap().read(&mut [0]).await.unwrap(), 0);
            }
        }
    }
}

#[tokio::test]
async fn clients_end_the_handshake_but_servers_report_the_cause() {
    let [own, other] = [0, 1].map(|_| Authority::new(now()).unwrap());
    let good = host(&own, &MASTER, now());
    for (mut bad, why) in [
        (host(&own, &MASTER, now() - 365 * DAY), "expired at"),
        (host(&own, &MASTER, now() + DAY), "valid only from"),
        (host(&other, &MASTER, now()), "another cluster"),
    ] {
        bad.authorities.clone_from(&good.authorities);
        let [near, far] = meet(&good, &bad, &Expect::Master).await;
        assert_fails(near, &[why]);
        assert!(far.is_err());

        let [_near, far] = meet(&bad, &good, &Expect::Master).await;
        let peer = far.unwrap().arrival().peer.clone().unwrap();
        assert_fails(peer.name, &[why]);
        let key = Key::from_der(&bad.own.unwrap().1).unwrap();
        assert_eq!(peer.key, key_digest(&key.public()));
    }
}

#[tokio::test]
async fn a_moved_connection_loses_no_byte_and_ends_without_an_alert() {
    let setup = host(&Authority::new(now()).unwrap(), &MASTER, now());
    let [mut near, mut far] = meet(&setup, &setup, &Expect::Master)
        .await
        .map(Result::unwrap);
    assert_eq!(far.arrival().peer.as_ref().unwrap().name, Ok(MASTER));
    let sent: Vec<u8> = (0..1 << 20).map(|index: u32| (index % 251) as u8).collect();
    let writing = async {
        near.write_all(&sent).await.unwrap();
        near.flush().await.unwrap();
        drop(near);
    };
    let reading = async {
        let mut received = vec![far.read_u8().await.unwrap()];
        far.moved_here()
            .unwrap()
            .read_to_end(&mut received)
            .await
            .unwrap();
        received
    };
    assert!(tokio::join!(writing, reading).1 == sent);
}

#[tokio::test]
async fn a_client_falls_back_only_if_it_may_and_the_server_has_no_tls() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream
                .read(&mut [0; 4096])
                .await
                .is_ok_and(|count| count > 0)
            {
                stream
                    .write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")
                    .await
                    .unwrap();
            }
        }
    });
    let setup = host(&Authority::new(now()).unwrap(), &MASTER, now());
    let open = async |allows_plain, requires_tls| {
        let context = Context::new(Setup {
            allows_plain,
            ..setup.clone()
        })
        .unwrap();
        let dial = || tepui_http::dial(address);
        context
            .open(dial, &Expect::Master, Protocol::Native, requires_tls)
            .await
    };
    assert_fails(
        open(false, false).await,
        &["does not speak TLS", "without a token"],
    );
    assert_fails(open(true, true).await, &["does not speak TLS"]);
    assert_eq!(open(true, false).await.unwrap().server(), None);
}

#[tokio::test]
async fn a_handshake_that_stalls_is_ended() {
    let server = Context::new(host(&Authority::new(now()).unwrap(), &MASTER, now())).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = tepui_http::dial(listener.local_addr().unwrap())
        .await
        .unwrap();
    client.write_all(&[0x16, 3, 1]).await.unwrap();
    let accepted = server
        .accept(listener.accept().await.unwrap().0.into())
        .await;
    assert_fails(accepted, &["no TLS handshake in time"]);
}
