// The login of a secure cluster. `link` logs in as the operator; `shop` is a token of
// a principal that has only the apps below /shop. With TEPUI_PICTURES=folder, pages are saved there.
import { createServer } from "node:http";
import { check, cluster, open, run } from "./browser.mjs";

const master = new URL(cluster.link).origin;

async function picture(page, name) {
  const { TEPUI_PICTURES: folder } = process.env;
  if (folder) await page.screenshot({ path: `${folder}/${name}.png` });
}

const user = (page) => page.locator(".user b").textContent();

/** Changes a weight in each way that a page has. */
async function act([master, role]) {
  const body = `do=weight&role=${role}&weight=2&confirmed=yes`;
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  const sent = { method: "POST", mode: "no-cors", credentials: "include" };
  await fetch(`${master}/ui/act`, { ...sent, headers, body }).catch(() => {});
  const json = JSON.stringify({ do: "weight", role, weight: 2 });
  await fetch(`${master}/tepui/v1/act`, { ...sent, body: json }).catch(() => {});
}

/** The ways in which a page gets something from the master. `/version` needs no session. */
async function read(master) {
  const loads = (tag, path) => new Promise((done) => {
    const handlers = { onload: () => done(true), onerror: () => done(false) };
    document.body.append(Object.assign(document.createElement(tag), handlers, { src: master + path }));
  });
  const fetches = (path, mode) =>
    fetch(master + path, { mode, credentials: "include" }).then(() => true, () => false);
  const ways = {
    fetch: await fetches("/state", "cors"),
    embed: await fetches("/version", "no-cors"),
    // The policy of the master's own page lets no script be added.
    script: await loads("script", "/state?jsonp=Object").catch(() => false),
  };
  return Object.keys(ways).filter((way) => ways[way]).join();
}

/** A task's own page on the master's host is the same site, so the browser may send the cookie. */
async function anotherOrigin(page) {
  const link = `<a href="${master}/ui/roles">Roles</a>
    <form method="post" action="${master}/ui/logout"><button>Go</button></form>`;
  const site = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end(link));
  await new Promise((done) => site.listen(0, "127.0.0.1", done));
  const elsewhere = `http://127.0.0.1:${site.address().port}/`;
  await page.goto(elsewhere);
  await page.evaluate(act, [master, "foreign"]);
  await page.click("button");
  await page.getByText("may not change this cluster").waitFor();
  // An origin with TLS on another port of the same host.
  const sameSite = `https://${new URL(master).hostname}:1/`;
  await page.route(sameSite, (route) => route.fulfill({ contentType: "text/html", body: "Hi" }));
  await page.goto(sameSite);
  const foreign = await page.evaluate(read, master);
  check(foreign === "", `another origin reads by ${foreign}`);
  // A site has let its own name resolve to the master's address.
  const rebound = await page.goto(`https://rebound.test:${new URL(master).port}/version`);
  check(rebound.status() === 421, `a foreign name gets ${rebound.status()}`);
  await page.goto(sameSite);
  await page.evaluate(act, [master, "foreign"]);
  // A link on another site needs no second login.
  await page.goto(elsewhere);
  await page.click("a");
  await page.waitForURL(`${master}/ui/roles`);
  await page.evaluate(act, [master, "own"]);
  const own = await page.evaluate(read, master);
  check(own === "fetch,embed", `the master's own page reads by ${own}`);
  const roles = await page.evaluate(async () => (await fetch("/tepui/v1/roles")).text());
  check(roles.includes('"own"'), `the master's own page cannot act: ${roles}`);
  check(!roles.includes("foreign"), "another origin changed a weight");
}

async function byLink(page) {
  await page.goto(cluster.link);
  check(await user(page) === "operator", "the page does not show the name");
  check(!page.url().includes("#"), "the code stays in the address");
  await picture(page, "operator");
  const [cookie] = await page.context().cookies();
  const isSafe = cookie.httpOnly && cookie.secure && cookie.sameSite === "Strict";
  check(isSafe && cookie.name.endsWith(new URL(master).port), `the cookie ${cookie.name} is unsafe`);
  page.expected = () => true;
  await anotherOrigin(page);
  await page.click(".user button");
  await page.getByLabel("Token").waitFor();
  await page.context().addCookies([cookie]);
  await page.goto(cluster.link);
  // The cookie of the ended session is of no use, and neither is the link.
  await page.getByRole("alert").waitFor();
  await picture(page, "used");
}

async function byToken(page) {
  await page.goto(`${master}/ui/apps`);
  await picture(page, "login");
  await page.getByLabel("Token").fill(cluster.shop);
  await page.keyboard.press("Enter");
  await page.waitForURL(`${master}/ui/apps`);
  check(await user(page) === "shop", "the page does not show the name");
  for (const [path, own] of [["apps", "/shop/web"], ["tasks", "shop_web"], ["", ""], ["agents", ""]]) {
    await page.goto(`${master}/ui/${path}`);
    const text = await page.locator("main").textContent();
    check(text.includes(own) && !/bank|Drain/.test(text), `/ui/${path} shows: ${text}`);
    await picture(page, `shop-${path}`);
  }
}

await run(async (browser) => {
  // The authority is the test's own.
  await byLink(await open(browser, { ignoreHTTPSErrors: true }));
  await byToken(await open(browser, { ignoreHTTPSErrors: true }));
}, undefined, ["--no-proxy-server", "--host-resolver-rules=MAP rebound.test 127.0.0.1"]);
