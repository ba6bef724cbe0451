// What must not harm an operator: a page of another site, and a task that writes gigabytes.
import { createServer } from "node:http";
import { at, check, cluster, open, run, taskPath } from "./browser.mjs";

const SCRIPT_BYTES_MAX = 50_000_000;
const master = `http://${cluster.masters[cluster.leader]}`;

/** Runs in a page. Tries to change a weight in three ways, as a browser allows it across sites. */
async function act([master, role]) {
  const send = (path, options) =>
    fetch(master + path, { method: "POST", mode: "no-cors", ...options }).catch(() => {});
  const fields = { do: "weight", role, weight: 7 };
  await send("/tepui/v1/act", { body: JSON.stringify(fields) });
  await send("/ui/act", { body: new URLSearchParams({ ...fields, confirmed: "yes" }) });
  await send("/weights", { method: "PUT", mode: "cors", body: JSON.stringify([fields]) });
}

/** Runs in a page. Returns the ways in which it could read from the master. */
async function read(master) {
  const loads = (tag, path) =>
    new Promise((done) => {
      const element = Object.assign(document.createElement(tag), { src: master + path });
      element.onload = element.onerror = done;
      document.body.append(element);
    });
  const ways = [];
  for (const path of ["/state", "/tepui/v1/tasks", "/ui/"]) {
    await fetch(master + path).then(() => ways.push(path), () => {});
  }
  window.leak = () => ways.push("JSONP");
  await loads("script", "/state?jsonp=leak");
  await loads("iframe", "/ui/");
  await new Promise((done) => {
    const stream = new EventSource(`${master}/tepui/v1/events`);
    stream.onerror = () => done(stream.close());
    stream.onopen = () => done(ways.push("events"), stream.close());
  });
  return ways;
}

async function anotherSite(browser) {
  const site = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end("Hi"));
  await new Promise((done) => site.listen(0, "127.0.0.1", done));
  const page = await open(browser);
  page.expected = () => true;
  await page.goto(`http://127.0.0.1:${site.address().port}/`);
  await page.evaluate(act, [master, "foreign"]);
  const ways = await page.evaluate(read, master);
  check(ways.length === 0, `another site reads ${ways}`);
  const frame = await page.frames()[1]?.content().catch(() => "");
  check(!frame?.includes("data-settings"), "another site shows the page in a frame");

  // The same requests succeed from the master's own page, so they were not merely malformed.
  await page.goto(`${master}/ui/help`);
  await page.evaluate(act, [master, "own"]);
  const weights = await (await fetch(`${master}/weights`)).text();
  check(weights.includes('"own"'), `the master's own page cannot act: ${weights}`);
  check(!weights.includes("foreign"), "another site changed a weight");
  await page.close();
}

async function gigabytes(browser) {
  const page = await open(browser);
  await page.goto(at(cluster.leader, taskPath("flood.1")));
  const log = page.locator(".log", { hasText: /gigabyte \d+/ });
  const first = Number((await log.textContent()).match(/gigabyte (\d+)/)[1]);
  await page.waitForFunction((first) => {
    const all = document.querySelector(".log").textContent.matchAll(/gigabyte (\d+)/g);
    return [...all].some((match) => Number(match[1]) > first);
  }, first);
  const bytes = await page.evaluate(() => performance.memory.usedJSHeapSize);
  check(bytes < SCRIPT_BYTES_MAX, `the page of a task with much output needs ${bytes} bytes`);
}

await run(async (browser) => {
  await anotherSite(browser);
  await gigabytes(browser);
});
