// @ts-check
// Secrets, principals, tokens, the audit log and the editor in a secure cluster of three masters,
// as an administrator and with too few permissions. Then one login on all masters.
import { ask, check, cluster, open, run, until } from "./browser.mjs";
import { look } from "./look.mjs";

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {import("playwright-core").Browser} Browser */

const VALUE = "correct horse <battery>";

/** @param {number} master @param {string} path */
const at = (master, path) => `https://${cluster.masters[master]}/ui${path}`;

/** Most steps use a follower, which forwards them. */
const follower = (cluster.leader + 1) % 3;
const third = (cluster.leader + 2) % 3;

/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @param {Page} page @param {string} text */
const row = (page, text) => page.locator("tbody tr", { hasText: text });

let looks = 0;

/** @param {Page} page @param {string} name */
async function inspect(page, name) {
  await page.waitForSelector("[data-settings] select");
  check(!(await page.content()).includes("correct horse"), `${page.url()} shows a secret's value`);
  await look(page, `secure ${name}`, looks++);
  await page.setViewportSize({ width: 1280, height: 900 });
}

/** @param {Page} page @param {string} token @param {number} master */
async function logIn(page, token, master) {
  await page.goto(at(master, "/secrets"));
  await page.getByLabel("Token").fill(token);
  await press(page, "Log in");
  await page.waitForURL(at(master, "/secrets"));
  return page;
}

/** The CA is the test's own. @param {Browser} browser @returns {Promise<Page>} */
async function newPage(browser) {
  const page = await open(browser, { ignoreHTTPSErrors: true });
  // The browser logs each refusal as an error. Errors of scripts are still reported.
  page.expected = () => true;
  return page;
}

/** @param {Page} page */
async function secrets(page) {
  await row(page, "shop/db").getByText("Missing").waitFor();
  await row(page, "shop/db").getByText("Set…").click();
  await page.getByLabel("Value").fill(`${VALUE}\n`);
  await press(page, "Store");
  await row(page, "shop/db").getByText("Replace…").waitFor();
  for (const [name, problem] of [["shop/db", "exists already"], ["a b", "secret"], ["bank/key", ""]]) {
    await page.goto(at(follower, "/secrets/set"));
    await page.getByLabel("Name").fill(name);
    await page.getByLabel("Value").fill(VALUE);
    await press(page, "Store");
    if (problem) await page.getByRole("alert").getByText(problem).waitFor();
    if (problem === "secret") await inspect(page, "secrets/set");
  }
  await row(page, "bank/key").waitFor();
  const users = await row(page, "shop/db").getByRole("link").allTextContents();
  check(users.includes("/shop/web") && users.includes("dump"), `shop/db is used by ${users}`);
  await inspect(page, "secrets");
  await row(page, "shop/db").getByText("Delete…").click();
  await page.getByText("The app /shop/web uses it").waitFor();
  await inspect(page, "secrets/delete");
}

/** @param {Page} page */
async function editor(page) {
  await page.goto(at(follower, "/define/app"));
  await page.waitForLoadState("networkidle");
  const text = page.locator("[name=definition]");
  await page.fill("[name=id]", "/shop/new");
  await page.fill("[name=image]", "nginx:1.27");
  await page.fill("[name=port]", "80");
  await until("the YAML has the form's values", async () =>
    (await text.inputValue()).startsWith("id: /shop/new\nimage: nginx:1.27\nport: 80\n"));
  const typed = "id: /shop/new # mine\nimage: nginx:1.27\nport: 80\nmem: 64Mi\ninstances: 0\n";
  await text.fill(`${typed}cpu: 2\n`);
  await page.locator("[data-problem]", { hasText: "cpu" }).waitFor();
  check(await page.inputValue("[name=mem]") === "64Mi", "the form does not follow the YAML");
  await inspect(page, "define/app");
  await press(page, "Review…");
  await page.locator("[data-problem]", { hasText: "Did you mean cpus?" }).waitFor();
  await page.waitForLoadState("networkidle");
  await text.fill(`${typed}  wrong: [\n`);
  await page.locator("[data-problem]", { hasText: /YAML is invalid: line \d/ }).waitFor();
  await text.fill(typed);
  await press(page, "Review…");
  await press(page, "Create");
  await page.waitForSelector("h1:text-is('/shop/new')");
  await page.goto(at(follower, "/define/app?app=/shop/new"));
  check((await text.inputValue()).includes("\nmem: 64"), "the stored app is not shown as YAML");
  await inspect(page, "define/app stored");
  await page.waitForLoadState("networkidle");
  await page.getByText("Volumes and files").click();
  await page.fill("[name=volumes]", "mydata:/data");
  await page.locator("[data-problem]", { hasText: "For a persistent volume" }).waitFor();
  await page.fill("[name=volumes]", "1GiB:/data");
  await page.locator("[data-effects]", { hasText: "unreachableStrategy" }).waitFor();
}

/** @param {Page} page */
async function lists(page) {
  await page.goto(at(follower, "/tasks"));
  await row(page, "shop_web").getByText("Running").waitFor();
  const tasks = await page.innerText("tbody");
  check(!/Failed[^]*shop_web/.test(tasks), `a failed task precedes the running one: ${tasks}`);
  check(/\bhost-\d\b/.test(tasks), `no host has a name: ${tasks}`);
  await inspect(page, "tasks");
  await row(page, "shop_web").getByRole("link", { name: "/shop/web" }).click();
  await page.waitForSelector("h1:text-is('/shop/web')");
  for (const list of ["agents", "masters"]) {
    await page.goto(at(follower, `/${list}`));
    await row(page, "host-2").waitFor();
    await inspect(page, list);
  }
}

/** Adds the principal `shop`, and returns its token. @param {Page} page */
async function addPrincipal(page) {
  await page.getByRole("link", { name: "Access" }).click();
  await page.getByText("New principal…").click();
  await page.getByLabel("Name", { exact: true }).fill("shop");
  await page.check("#may-run");
  await page.fill("#limit-apps", "/shop/*");
  await page.fill("#limit-secrets", "shop/%");
  await press(page, "Add");
  await page.getByText("the wildcard is %").waitFor();
  await inspect(page, "principals/add");
  await page.fill("#limit-apps", "/shop/%");
  await press(page, "Add");
  const token = await page.locator(".issued").innerText();
  await inspect(page, "issued");
  await page.goto(at(follower, "/principals"));
  await row(page, "/shop/%").waitFor();
  await inspect(page, "principals");
  return token;
}

/** @param {Page} page @param {string} path @param {Record<string, string>} fields */
function post(page, path, fields) {
  return page.evaluate(async ({ path, fields }) => {
    const body = new URLSearchParams(fields);
    return (await fetch(`/ui${path}`, { method: "POST", body })).status;
  }, { path, fields });
}

/** @param {Page} shop */
async function tooFewPermissions(shop) {
  await row(shop, "shop/db").waitFor();
  check(!/bank|dump|Access/.test(await shop.innerText("body")), "shop sees what is not its own");
  const forms = ["principals", "tokens"].flatMap((list) => [`/${list}/add`, `/${list}/delete`]);
  forms.push("/secrets/set?name=bank/key", "/secrets/delete?name=bank/key");
  for (const path of [...forms, "/principals", "/tokens", "/audit"]) {
    const answer = await shop.goto(at(follower, path));
    check(answer?.status() === 403, `${path} returns ${answer?.status()}`);
  }
  await inspect(shop, "refused");
  const fields = { value: "x", typed: "bank/key", confirmed: "yes", for: "principal:operator" };
  for (const path of forms) {
    check(await post(shop, path, fields) === 403, `posting to ${path} is not refused`);
  }
  const own = await post(shop, "/secrets/set", { name: "shop/own", value: "x" });
  check(own === 200, `setting its own secret returns ${own}`);
}

/** @param {Page} page */
async function audit(page) {
  await page.goto(at(follower, "/audit"));
  // The first line is in a master's log, and the second in a scheduler's.
  await row(page, "shop/own").getByText("Done").waitFor();
  await row(page, "app /shop/new").first().waitFor();
  await inspect(page, "audit");
  await page.getByLabel("Words").fill("bank/key");
  await page.getByLabel("Principal").fill("shop");
  await page.getByLabel("Since").fill("1h");
  await page.getByLabel("Only refused").check();
  await press(page, "Filter");
  await page.waitForURL(/refused/);
  const rows = await page.locator("tbody tr").allInnerTexts();
  const isRight = rows.every((text) => /shop[^]*update_secrets[^]*Refused/.test(text));
  check(rows.length === 4 && isRight, `the filtered log has ${rows}`);
  await page.goto(at(follower, "/audit?agent=host-2"));
  await page.getByText("No entry matches").waitFor();
  check(await page.getByRole("alert").count() === 0, "the agent's log cannot be read");
}

/** @param {Page} page @param {number} master */
async function isLoggedIn(page, master) {
  await page.goto(at(master, "/help"));
  return await page.locator(".user").count() === 1;
}

/** @param {Page} page @param {Page} shop */
async function revoke(page, shop) {
  await page.goto(at(follower, "/tokens/add"));
  await page.locator("[name=for]").selectOption("agent");
  await page.getByLabel("Note").fill("rack 7");
  await inspect(page, "tokens/add");
  await press(page, "Create");
  await page.locator(".issued", { hasText: "tepui join" }).waitFor();
  await page.getByText("Done").click();
  await row(page, "rack 7").waitFor();
  await inspect(page, "tokens");
  check(await isLoggedIn(shop, third), "shop is not logged in on another master");
  await page.goto(at(follower, "/tokens?q=shop+first"));
  await page.getByText("Delete…").click();
  await inspect(page, "tokens/delete");
  await press(page, "Delete");
  for (const master of [0, 1, 2]) {
    await until("the session has ended", async () => !await isLoggedIn(shop, master));
  }
  for (const [list, name] of [["principals", "shop"], ["secrets", "shop/own"]]) {
    await page.goto(at(follower, `/${list}/delete?name=${name}`));
    if (list === "principals") await inspect(page, "principals/delete");
    await page.fill("#typed", name);
    await press(page, "Delete");
    await page.waitForURL(at(follower, `/${list}`));
    check(await row(page, name).count() === 0, `${name} was not deleted`);
  }
}

/** The master at which the user has logged in is the leader, and fails. @param {Browser} browser */
async function failover(browser) {
  const page = await newPage(browser);
  // One master is out of reach during the login, so that only a link brings the session there.
  await page.route(at(third, "/**"), (route) => route.abort());
  await logIn(page, cluster.token, cluster.leader);
  await page.unrouteAll();
  check(!await isLoggedIn(page, third), "a master got the session without a visit");
  await page.goto(at(cluster.leader, "/tasks"));
  await page.waitForSelector("html[data-session]");
  await ask("kill", cluster.leader);
  await page.getByRole("link", { name: cluster.masters[third] }).click();
  await page.waitForURL(at(third, "/tasks"));
  await row(page, "shop_web").waitFor();
  check(await isLoggedIn(page, follower), "the login has not reached the other master");
  await press(page, "Log out");
  await page.getByLabel("Token").waitFor();
  await until("the logout holds everywhere", async () => !await isLoggedIn(page, third));
}

await run(async (/** @type {Browser} */ browser) => {
  const page = await logIn(await newPage(browser), cluster.token, follower);
  await secrets(page);
  await editor(page);
  await lists(page);
  const shop = await logIn(await newPage(browser), await addPrincipal(page), follower);
  await tooFewPermissions(shop);
  await audit(page);
  await revoke(page, shop);
  await failover(browser);
}, undefined, ["--no-proxy-server"]);
