//! CRAM-MD5 (RFC 2195), the login of Mesos' driver.
//!
//! CRAM-MD5 needs the plain secret, but the registry has only hashes of passwords. So the secret
//! comes from Mesos' credentials file or from the secret store, and must also be the principal's
//! password or token. Otherwise the permission to set secrets would allow impersonating any
//! principal.

use super::{Delivery, Driver, Translator, link};
use hmac::{Hmac, KeyInit, Mac};
use md5::Md5;
use std::time::Duration;
use tepui_libprocess::{FromDriver, MessageName, Pid, ToDriver};
use tepui_process::access::{Credential, Denied};
use tepui_process::node::fresh_rng;
use tepui_security::bytes::unhex;
use tepui_security::seal::secret_context;
use tokio::net::TcpStream;
use tokio::sync::mpsc::Receiver;

const MECHANISM: &str = "CRAM-MD5";

/// How long a login may take, as in Mesos. The driver then starts another one.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The prefix of the secret that holds a principal's login. The principal's name follows.
const STORED: &str = "libprocess/";

pub(super) async fn run(driver: Driver, mut inbox: Receiver<Delivery>) {
    let Some(mut link) = driver.connect().await else {
        return;
    };
    let _ = tokio::time::timeout(TIMEOUT, converse(&driver, &mut link, &mut inbox)).await;
    link::close(link).await;
}

/// Runs the login exchange. `None` if the driver violates the protocol.
async fn converse(
    driver: &Driver,
    link: &mut TcpStream,
    inbox: &mut Receiver<Delivery>,
) -> Option<()> {
    let mut receive = async |expected: MessageName| match inbox.recv().await? {
        Delivery::Message(name, body) if name == expected => match FromDriver::read(name, &body) {
            Ok(FromDriver::Login(text)) => Some(text),
            _ => None,
        },
        _ => None,
    };
    let mut send = async |message: ToDriver| driver.send(link, &message).await.ok();
    // The driver logs in from a separate pid. Its first message names the scheduler's pid, for
    // which the login is made.
    let named = receive(MessageName::Authenticate).await?;
    let scheduler = Driver {
        pid: Pid::read(&named, driver.pid.address().ip())?,
        ..driver.clone()
    };
    send(ToDriver::login("AuthenticationMechanisms", Some(MECHANISM))).await?;
    let mechanism = receive(MessageName::AuthenticationStart).await;
    mechanism.filter(|chosen| chosen == MECHANISM)?;
    let mut rng = fresh_rng("challenge").ok()?;
    let challenge = format!(
        "<{}.{}@tepui>",
        rng.next_u64(),
        tepui_security::token::now().0
    );
    send(ToDriver::login("AuthenticationStep", Some(&challenge))).await?;
    let answer = receive(MessageName::AuthenticationStep).await?;
    send(match check(driver, &challenge, &answer).await {
        // The session must have the credential before the driver subscribes.
        Ok(credential) => match scheduler.deliver(Delivery::LoggedIn(credential)).await {
            true => ToDriver::login("AuthenticationCompleted", None),
            false => return None,
        },
        Err(Denied::Refused(why)) => {
            driver.translator.audit(&driver.arrival, "login", &why);
            ToDriver::login("AuthenticationFailed", None)
        }
        // Send `AuthenticationError` instead of `AuthenticationFailed`, because it causes the
        // driver to retry the login.
        Err(Denied::Unavailable(why)) => ToDriver::login("AuthenticationError", Some(&why)),
    })
    .await
}

/// Verifies the driver's `answer` to the challenge, and returns the credential that it proves. The
/// reason for a refusal goes only to the audit log.
async fn check(
    driver: &Driver,
    challenge: &str,
    answer: &str,
) -> Result<Option<Credential>, Denied> {
    let translator = &driver.translator;
    // As over plain HTTP, a credential is ignored until the cluster is secure.
    if !translator.is_secure() {
        return Ok(None);
    }
    let (name, digest) = answer.rsplit_once(' ').unwrap_or((answer, ""));
    let refused = |why: &str| Denied::Refused(format!("The login of {name:.64?} failed. {why}"));
    let mut secrets = secrets(translator, name)?.into_iter();
    let Some(password) = secrets.find(|secret| is_correct(secret, challenge, digest)) else {
        return Err(refused(&format!(
            "Its secret is neither that in --credentials nor the stored {STORED}PRINCIPAL."
        )));
    };
    let (arrival, credential) = driver.proof(Some(Credential::Password {
        name: name.to_owned(),
        password,
    }));
    let gate = &translator.api.guard.gate;
    match gate.identify(&arrival, credential.as_ref()).await {
        Ok(caller) if caller.name() == Some(name) => Ok(credential),
        Ok(_) => Err(refused("Its secret is a token of another principal.")),
        Err(Denied::Refused(why)) => Err(refused(&why)),
        Err(unavailable) => Err(unavailable),
    }
}

fn secrets(translator: &Translator, principal: &str) -> Result<Vec<String>, Denied> {
    let Translator { files, manager, .. } = translator;
    let in_file = files.as_ref().and_then(|files| files.secret(principal));
    let mut all = Vec::from_iter(in_file.map(str::to_owned));
    let name = format!("{STORED}{principal}");
    if let Some(stored) = manager.access().secrets.get(&name) {
        let opened = manager
            .unseal(&secret_context(&name), &stored.value)
            .map_err(|why| Denied::Unavailable(why.to_string()))?;
        // A token that was piped into `tepui secret set` may end with a line break.
        let opened = String::from_utf8_lossy(&opened);
        all.push(opened.trim_end_matches(['\r', '\n']).to_owned());
    }
    Ok(all)
}

/// Whether `digest` is the correct response to `challenge`. The comparison takes constant time.
fn is_correct(secret: &str, challenge: &str, digest: &str) -> bool {
    let hmac = Hmac::<Md5>::new_from_slice(secret.as_bytes()).expect("any length is valid");
    let hmac = hmac.chain_update(challenge);
    unhex(digest).is_some_and(|digest| hmac.verify_slice(&digest).is_ok())
}

#[cfg(test)]
mod tests {
    use super::is_correct;

    #[test]
    fn the_example_of_the_rfc_is_right_and_no_part_of_it() {
        let challenge = "<1896.697170952@postoffice.reston.mci.net>";
        let secret = "tanstaaftanstaaf";
        let digest = "b913a602c7eda7a495b4e6e7334d3890";
        assert!(is_correct(secret, challenge, digest));
        assert!(!is_correct("other", challenge, digest));
        for length in 0..digest.len() {
            assert!(!is_correct(secret, challenge, &digest[..length]));
        }
    }
}
