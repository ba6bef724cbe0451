//! Asks the leading master whether the cluster has a task's image, and on which agents.

use std::time::Duration;
use tepui_http::{cluster, encoded};
use tepui_images::{Images, Pull, PullOptions, Reference};
use tepui_process::http::images::{LOCATE, Located};
use tepui_process::net::find::Masters;
use tokio::time::{sleep, timeout};

/// How long an image waits for the leader if its registry may have it too.
const WAIT: Duration = Duration::from_secs(1);
/// The same for a pushed image, which has no other source.
const PUSHED_WAIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

/// Starts to pull the image `name`, whose full name is `reference`: from other agents if the
/// cluster has it for the pull secret in `options`.
///
/// # Errors
/// If the name is that of a pushed image, and the cluster lacks it or has no leader.
pub(super) async fn pull(
    images: &Images,
    masters: &Masters,
    name: &str,
    reference: &Reference,
    mut options: PullOptions,
) -> Result<Pull, String> {
    let is_pushed = reference.is_pushed();
    // The cluster's answer is always current.
    options.refresh &= !is_pushed;
    let needs_no_lookup = match reference.digest() {
        Some(_) => options.refresh || images.is_usable(reference, &options),
        None => !is_pushed,
    };
    if needs_no_lookup {
        return Ok(images.pull(reference, options));
    }
    let mut path = format!("{LOCATE}?name={}", encoded(name));
    if let Some(login) = &options.login {
        path += &format!("&login={}", encoded(login));
    }
    let located = match is_pushed {
        true => ask_repeatedly(masters, &path).await.map_err(|why| {
            format!("cannot query the leading master for the image {name}: {why}")
        })?,
        false => match timeout(WAIT, ask(masters, &path)).await {
            Ok(Ok(located)) => located,
            _ => Located::default(),
        },
    };
    let digest = located.digest.and_then(|digest| digest.parse().ok());
    match digest {
        Some(digest) if reference.digest().is_none_or(|own| own == digest) => {
            options.copies = Some(located.sources);
            Ok(images.pull(&reference.pinned(digest), options))
        }
        _ if is_pushed => Err(format!(
            "the cluster has no image {name}. Run `tepui images` to see its images, and \
             `tepui images push` to add one"
        )),
        _ => Ok(images.pull(reference, options)),
    }
}

async fn ask_repeatedly(masters: &Masters, path: &str) -> Result<Located, String> {
    let mut why = String::from("it does not respond");
    let asking = async {
        loop {
            match ask(masters, path).await {
                Ok(located) => return located,
                Err(latest) => why = latest,
            }
            sleep(PAUSE).await;
        }
    };
    let located = timeout(PUSHED_WAIT, asking).await;
    located.map_err(|_| why)
}

async fn ask(masters: &Masters, path: &str) -> Result<Located, String> {
    let master = masters.called().ok_or("no master was found")?;
    let answer = cluster::get(&master, path).await;
    let answer = answer.map_err(|error| error.to_string())?;
    if !answer.status.is_success() {
        return Err(answer.excerpt());
    }
    serde_json::from_slice(&answer.body).map_err(|error| error.to_string())
}
