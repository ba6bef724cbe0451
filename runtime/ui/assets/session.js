// @ts-check
// Takes the session to the other masters, because a browser keeps cookies for each host.
//
// After a login, the browser briefly visits each master that it can reach. A master that it cannot
// reach then, or whose certificate it does not trust yet, gets the session when the user follows a
// link to it. The code is in the URL's fragment, which browsers do not send to proxies.

const LOGIN = "/ui/login";
const TIMEOUT_MS = 1500;
const RENEW_MS = 60_000;

/** @typedef {{ code: string, masters: string[] }} Offer */

/** @param {Record<string, string>} fields @returns {Promise<Response>} */
function post(fields) {
  const body = new URLSearchParams(fields);
  const signal = AbortSignal.timeout(4 * TIMEOUT_MS);
  return fetch(LOGIN, { method: "POST", body, redirect: "manual", signal });
}

/** @returns {Promise<Offer>} */
async function fetchOffer() {
  const answer = await post({ step: "offer" });
  if (!answer.ok) throw new Error(await answer.text());
  return answer.json();
}

/** @param {string} master @returns {Promise<boolean>} */
async function isReachable(master) {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  try {
    await fetch(`https://${master}${LOGIN}?step=probe`, { mode: "no-cors", signal });
    return true;
  } catch {
    return false;
  }
}

/**
 * Visits the next master, which returns here through the history, or opens `next` after the last.
 * @param {string} next
 */
async function share(next) {
  try {
    const { code, masters } = await fetchOffer();
    /** @type {string[] | undefined} */
    let left = history.state?.left;
    if (!left) {
      const others = masters.filter((master) => master !== location.host);
      const reachable = await Promise.all(others.map(isReachable));
      left = others.filter((_, index) => reachable[index]);
    }
    if (left.length > 0) {
      history.replaceState({ left: left.slice(1) }, "");
      location.assign(`https://${left[0]}${LOGIN}?step=receive#${code}`);
      return;
    }
  } catch {
    // The session still works on this master.
  }
  location.replace(next);
}

async function receive() {
  const code = location.hash.slice(1);
  history.replaceState(null, "", location.pathname + location.search);
  try {
    if (code.startsWith("session_")) await post({ code });
  } finally {
    history.back();
  }
}

/** Makes the links to other masters carry the session. */
export function start() {
  if (document.querySelectorAll("[data-others] a").length < 2) return;
  /** @type {Offer | undefined} */
  let offer;
  const renew = async () => {
    try {
      offer = await fetchOffer();
      document.documentElement.dataset.session = "offered";
    } catch {
      // Keep the last code: it is needed exactly when this master has failed.
    }
  };
  renew();
  setInterval(renew, RENEW_MS);
  // The code is added only now, so that a copied link never contains it.
  document.addEventListener("click", (event) => {
    const link = event.target instanceof Element ? event.target.closest("a") : null;
    if (!link?.matches("[data-others] a, a[data-master]") || event.ctrlKey || event.metaKey) return;
    if (!offer?.masters.includes(link.host) || link.protocol !== "https:") return;
    event.preventDefault();
    const next = encodeURIComponent(link.pathname + link.search);
    location.assign(`${link.origin}${LOGIN}?next=${next}#login=${offer.code}`);
  });
}

const continuation = document.querySelector("[data-sharing]")?.getAttribute("href");
if (continuation) {
  const isReceiving = new URLSearchParams(location.search).get("step") === "receive";
  // A navigation before this event would replace the history entry to which a master returns. The
  // event also fires if the browser restores the page from its cache.
  addEventListener("pageshow", () => isReceiving ? receive() : share(continuation));
}
