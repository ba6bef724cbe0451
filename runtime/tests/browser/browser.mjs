// What the scripts share: the browser, the cluster that `browser.rs` started, and the list of
// complaints. A script ends with code 1 if there are any.
import { chromium } from "playwright-core";
import { basename, delimiter, join } from "node:path";
import { accessSync, constants, readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/** `masters`: addresses; `leader`: an index in it; `framework`: the id of the one with tasks. */
export const cluster = JSON.parse(process.argv[2]);

export const tasks = JSON.parse(readFileSync(new URL("tasks.json", import.meta.url), "utf8"));

/** Generous: the host may be busy with something else. */
const PATIENCE_MS = 100_000;

const complaints = [];

export function complain(text) {
  complaints.push(text);
  console.log(text);
}

export function check(isRight, text) {
  if (!isRight) complain(text);
}

/** The address of a page on a master. */
export function at(master, path) {
  return `http://${cluster.masters[master]}/ui${path}`;
}

export function taskPath(id) {
  return `/tasks/${encodeURIComponent(cluster.framework)}/${encodeURIComponent(id)}`;
}

/** The browser that the system has. Nothing is downloaded. */
function program() {
  for (const name of ["chromium", "chromium-headless-shell"]) {
    for (const folder of process.env.PATH.split(delimiter)) {
      try {
        accessSync(join(folder, name), constants.X_OK);
        return join(folder, name);
      } catch {
        // Not in this folder.
      }
    }
  }
  throw new Error("neither chromium nor chromium-headless-shell is on PATH");
}

/**
 * Opens an empty page whose errors become complaints, unless `expected` allows them. With
 * TEPUI_ASSETS=folder, scripts and styles come from there, so that no build is needed to try them.
 */
export async function open(browser, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options });
  const page = await context.newPage();
  const { TEPUI_ASSETS: assets } = process.env;
  if (assets) {
    await page.route("**/ui/assets/**", (route, request) =>
      route.fulfill({ path: join(assets, basename(new URL(request.url()).pathname)) }));
  }
  page.setDefaultTimeout(PATIENCE_MS);
  page.expected = () => false;
  page.on("console", (message) => {
    if (!["error", "warning"].includes(message.type()) || page.expected()) return;
    complain(`${page.url()} logs: ${message.text().slice(0, 300)}`);
  });
  page.on("pageerror", (error) => complain(`${page.url()} throws: ${error}`));
  page.on("dialog", (dialog) => {
    complain(`${page.url()} opens a dialogue: ${dialog.message()}`);
    dialog.dismiss();
  });
  return page;
}

/** Waits until `holds` resolves to true. Playwright's `waitForFunction` would ask only once. */
export async function until(what, holds) {
  const end = performance.now() + PATIENCE_MS;
  while (!await holds()) {
    if (performance.now() > end) throw new Error(`waited in vain until ${what}`);
    await new Promise((done) => setTimeout(done, 50));
  }
}

let answers;

/** Asks `browser.rs` to kill (with SIGKILL) or start a master, and waits until it is done. */
export async function ask(what, master) {
  answers ??= createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  console.log(`${what} ${master}`);
  await answers.next();
}

/** Runs a script with a browser. */
export async function run(script, patienceMs = 300_000, flags = []) {
  // Chromium refuses to run as root with its sandbox.
  const args = process.getuid() === 0 ? ["--no-sandbox", ...flags] : flags;
  setTimeout(() => {
    console.log("the script did not end in time");
    process.exit(1);
  }, patienceMs).unref();
  const browser = await chromium.launch({ executablePath: program(), args });
  try {
    await script(browser);
  } catch (error) {
    complain(String(error.stack));
  }
  await browser.close();
  process.exit(complaints.length > 0 ? 1 : 0);
}
