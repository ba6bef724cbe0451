// Opens every page and form, in both themes and two widths. With TEPUI_PICTURES=folder it also
// writes a picture of each, to be looked at.
import { at, check, cluster, open, run, taskPath } from "./browser.mjs";
import { look } from "./look.mjs";

const master = (cluster.leader + 1) % cluster.masters.length;

async function first(list, key) {
  const answer = await fetch(`http://${cluster.masters[master]}/tepui/v1/${list}`);
  return (await answer.json()).items[0]?.[key];
}

/** The pages by name. A name with a route's path stands for that route. */
async function addresses() {
  const framework = encodeURIComponent(cluster.framework);
  const agent = encodeURIComponent(await first("agents", "agent_id"));
  const offer = encodeURIComponent(await first("offers", "offer_id"));
  const hostname = encodeURIComponent(await first("agents", "hostname"));
  const hostile = "<img src=x onerror=window.hit=1>";
  const acts = {
    kill: `task=${framework}/cart.2`,
    drain: `agent=${agent}`,
    "start-drain": `agent=${agent}`,
    deactivate: `agent=${agent}`,
    reactivate: `agent=${agent}`,
    "mark-gone": `agent=${agent}`,
    teardown: `framework=${framework}`,
    "forget-filters": `framework=${framework}`,
    rescind: `offer=${offer}`,
    quota: "role=web",
    weight: "role=web",
    preemptible: "role=web",
    schedule: "",
    down: `machine=${hostname},127.0.0.1`,
    up: `machine=${hostname},127.0.0.1`,
  };
  return {
    "": "/",
    search: "/search?q=cart",
    help: "/help",
    why: "/why",
    "why framework": `/why?framework=${framework}`,
    "why shape": "/why?shape=cpus=64",
    capacity: "/capacity?shape=cpus=1,mem=64&count=100",
    tasks: "/tasks",
    "tasks wrong": "/tasks?q=colour:red",
    "tasks none": "/tasks?q=nothing-has-this-name",
    "tasks/*/*": taskPath("cart.1"),
    "tasks failed": taskPath("mail.1"),
    "tasks hostile": taskPath(hostile),
    "tasks/*/*/log": `${taskPath(hostile)}/log?path=stdout`,
    "tasks/*/*/files": `${taskPath("cart.1")}/files`,
    "tasks/*/*/terminal": `${taskPath("cart.1")}/terminal`,
    agents: "/agents",
    "agents/*": `/agents/${agent}`,
    frameworks: "/frameworks",
    "frameworks/*": `/frameworks/${framework}`,
    roles: "/roles",
    "roles/*": "/roles/web",
    offers: "/offers",
    claims: "/claims",
    risks: "/risks",
    maintenance: "/maintenance",
    masters: "/masters",
    timeline: "/timeline",
    operations: "/operations",
    secrets: "/secrets",
    "secrets/set": "/secrets/set",
    principals: "/principals",
    tokens: "/tokens",
    audit: "/audit",
    apps: "/apps",
    "apps/*": "/apps/store%2Fweb",
    log: "/log?app=/store/web",
    deployments: "/deployments",
    releases: "/releases?project=/store",
    jobs: "/jobs",
    "jobs/*": "/jobs/export",
    calendar: "/calendar?from=2100-01-01",
    graph: "/graph",
    group: "/group?id=/store",
    queue: "/queue",
    "queue/*": "/queue/1",
    "define/app": "/define/app?app=/store/web",
    "define/job": "/define/job",
    change: "/change?do=destroy&app=/store/web",
    ...Object.fromEntries(
      Object.entries(acts).map(([name, fields]) => [`act ${name}`, `/act?do=${name}&${fields}`]),
    ),
  };
}

/** Data, the stream, and a second name of the overview. */
const NO_PAGES = ["overview", "faults", "events", "map", "map/agent", "tasks/*/*/download", "act",
  "sandboxes", "usage/*", "network", "balancers", "domains", "acme", "backup-place", "volumes",
  "backups", "images", "operations/*/data"];

/** These need a secure cluster, so `access.mjs` opens them. */
const SECURE_PAGES = ["secrets/delete", "principals/add", "principals/delete", "tokens/add",
  "tokens/delete"];

/** These need a running operation, so `operations.mjs` opens them. */
const OPERATION_PAGES = ["operations/*", "operations/*/cancel"];

/** Looks at pages until none is left. */
async function walk(browser, left) {
  const page = await open(browser);
  for (const [number, [name, path]] of left) {
    const status = name === "tasks wrong" ? 400 : 200;
    // The former page still reloads itself until the next one is shown.
    page.expected = () => status !== 200 || page.url().endsWith("?q=colour:red");
    const answer = await page.goto(at(master, path));
    check(answer.status() === status, `${path} answers ${answer.status()}`);
    // Scripts have started, and the output of a task has been read.
    await page.waitForSelector("[data-settings] select");
    if (name === "tasks/*/*") await page.waitForSelector(".log:not([hidden])");
    await look(page, name, number);
    check(!await page.evaluate(() => window.hit), `${path} runs a script of a task`);
  }
}

/** Each side of the editor follows the other, and its form leads to the new job. */
async function edit(browser) {
  const page = await open(browser);
  await page.goto(at(master, "/define/job"));
  await page.waitForLoadState("networkidle");
  await page.fill("[name=name]", "typed");
  await page.fill("[name=schedule]", "R/2100-01-01T02:30:00Z/P1D");
  await page.waitForSelector("[data-next]:has-text('2100-01-02T02:30')");
  const job = await page.inputValue("[name=definition]");
  await page.fill("[name=definition]", `${job}command: date\n`);
  await page.waitForFunction(() => document.querySelector("[name=command]").value === "date");
  await page.click("text=Review…");
  await page.click("button:text-is('Create')");
  await page.waitForSelector("h1:text-is('typed')");
}

/** A follower passes a terminal's input and output on to the leader. */
async function shell(browser) {
  const page = await open(browser);
  await page.goto(at(master, `${taskPath("cart.1")}/terminal`));
  await page.getByRole("button", { name: "Open a shell" }).click();
  await page.getByText("Connected.").waitFor();
  await page.keyboard.type("exit $((6 * 7))\n");
  await page.getByText("The shell exited with status 42.").waitFor();
}

await run(async (browser) => {
  const all = await addresses();
  for (const route of cluster.routes ?? []) {
    if (SECURE_PAGES.includes(route) || OPERATION_PAGES.includes(route)) continue;
    check(route in all || NO_PAGES.includes(route), `no page of the route ${route} is opened`);
  }
  const left = Object.entries(all).entries();
  await Promise.all([1, 2, 3].map(() => walk(browser, left)));
  await edit(browser);
  await shell(browser);
});
