// Opens every page and form, in both themes and two widths. With TEPUI_PICTURES=folder it also
// writes a picture of each, to be looked at.
import axe from "axe-core";
import { join } from "node:path";
import { at, check, cluster, complain, open, run, taskPath } from "./browser.mjs";

const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
const { TEPUI_PICTURES: pictures } = process.env;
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
    deactivate: `agent=${agent}`,
    reactivate: `agent=${agent}`,
    "mark-gone": `agent=${agent}`,
    teardown: `framework=${framework}`,
    "forget-filters": `framework=${framework}`,
    rescind: `offer=${offer}`,
    quota: "role=web",
    weight: "role=web",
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
    agents: "/agents",
    "agents/*": `/agents/${agent}`,
    frameworks: "/frameworks",
    "frameworks/*": `/frameworks/${framework}`,
    roles: "/roles",
    "roles/*": "/roles/web",
    offers: "/offers",
    maintenance: "/maintenance",
    masters: "/masters",
    timeline: "/timeline",
    apps: "/apps",
    "apps/*": "/apps/store%2Fweb",
    deployments: "/deployments",
    jobs: "/jobs",
    "jobs/*": "/jobs/export",
    calendar: "/calendar?from=2100-01-01",
    graph: "/graph",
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
  "sandboxes"];

async function examine(page, place) {
  const options = { runOnly: RULES, resultTypes: ["violations"], preload: false, iframes: false };
  const found = await page.evaluate((options) => window.axe.run(document, options), options);
  for (const { id, nodes } of found.violations) {
    const why = nodes[0].failureSummary.replace(/\s+/g, " ");
    complain(`${place} ${id}, ${nodes.length} times: ${nodes[0].html.slice(0, 200)} ${why}`);
  }
}

const LOOKS = [[1280, "light"], [400, "dark"], [1280, "dark"], [400, "light"]];

/** Looks at a page. The accessibility check takes most of the time: each page has it once, in
 * another theme and width than the page before, or always if pictures are taken, too. */
async function look(page, name, number) {
  for (const [index, [width, colorScheme]] of LOOKS.entries()) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    const place = `${page.url()} (${width} px, ${colorScheme})`;
    const over = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    check(over <= 0, `${place} is ${over} px too wide`);
    if (pictures || index === number % LOOKS.length) await examine(page, place);
    if (!pictures) continue;
    const file = `${name.replace(/\W+/g, "-") || "overview"}-${width}-${colorScheme}.png`;
    await page.screenshot({ path: join(pictures, file), fullPage: true });
  }
}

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
    await page.evaluate(axe.source);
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
  const job = JSON.parse(await page.inputValue("[name=definition]"));
  await page.fill("[name=definition]", JSON.stringify({ ...job, command: "date" }));
  await page.waitForFunction(() => document.querySelector("[name=command]").value === "date");
  await page.click("text=Review…");
  await page.click("button:text-is('Create')");
  await page.waitForSelector("h1:text-is('typed')");
}

await run(async (browser) => {
  const all = await addresses();
  for (const route of cluster.routes ?? []) {
    check(route in all || NO_PAGES.includes(route), `no page of the route ${route} is opened`);
  }
  const left = Object.entries(all).entries();
  await Promise.all([1, 2, 3].map(() => walk(browser, left)));
  await edit(browser);
});
