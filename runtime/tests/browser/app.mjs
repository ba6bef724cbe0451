// An app's graphs and log, and a task's terminal, in a secure cluster. The tokens `shop`, `viewer`
// and `bank` may run the apps below /shop, view them, and run those below /bank.
import { createServer } from "node:http";
import { check, cluster, open, run, until } from "./browser.mjs";
import { look } from "./look.mjs";

const { master } = cluster;
const APP = `${master}/ui/apps/shop/web`;
const LOG = `${master}/ui/log?app=/shop/web`;
const SIZE = { rows: 24, columns: 80 };

async function logIn(browser, token) {
  const page = await open(browser, { ignoreHTTPSErrors: true });
  await page.goto(`${master}/ui/login`);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await page.locator(".user").waitFor();
  return page;
}

/** Looks at the page, and returns to the usual size. */
async function inspect(page, name, number) {
  await look(page, name, number);
  await page.setViewportSize({ width: 1280, height: 900 });
}

/** Runs in a page. Posts JSON, as any page may without asking the server first. */
async function post([url, message]) {
  const options = { method: "POST", mode: "no-cors", credentials: "include" };
  const answer = await fetch(url, { ...options, body: JSON.stringify(message) }).catch(() => {});
  return answer?.status;
}

/** Types a command, and waits for a row of the screen with exactly this text. */
async function enter(page, command, row) {
  await page.keyboard.insertText(command);
  await page.keyboard.press("Enter");
  await page.locator(".screen .row", { hasText: new RegExp(`^${row}\\s*$`) }).first().waitFor();
}

/** Opens a shell in the app's first instance. Returns the URLs of its page and of its input. */
async function openShell(page) {
  await page.goto(APP);
  await page.getByRole("link", { name: "Terminal" }).first().click();
  await page.getByRole("button", { name: "Open a shell" }).click();
  await page.getByText("Connected.").waitFor();
  const [request] = await Promise.all([
    page.waitForRequest("**/ui/terminals/*"),
    enter(page, "echo in-$MARATHON_APP_ID", "in-/shop/web"),
  ]);
  return { terminal: page.url(), input: request.url() };
}

async function useShell(page) {
  // Cursor movement, erasing, the alternate screen and colours, as an editor uses them.
  const hidden = String.raw`\033[?1049h\033[2Jhidden\033[?1049l`;
  const edited = String.raw`abcdef\033[4D\033[2P\033[31m\303\211\033[m\n`;
  await enter(page, `clear; printf '${hidden}${edited}'`, "abÉf");
  const colour = await page.getByText("É", { exact: true }).evaluate((span) => span.style.color);
  check(colour !== "", "the terminal shows no colour");
  await enter(page, "echo '<img src=x onerror=window.hit=1>'", "<img src=x onerror=window.hit=1>");
  await enter(page, "sh -c 'echo sleeping; exec sleep 1000'", "sleeping");
  await page.keyboard.press("Control+c");
  await enter(page, "echo status $?", "status 130");
  await Promise.all([
    page.waitForResponse((answer) => answer.request().postData()?.includes("columns")),
    page.setViewportSize({ width: 400, height: 900 }),
  ]);
  await enter(page, "stty size", "\\d+ [34]\\d");
  await inspect(page, "terminal", 0);
  await page.keyboard.press("Shift+Tab");
  check(await page.locator(".screen:focus").count() === 1, "the keyboard cannot leave the shell");
  check(!await page.evaluate(() => window.hit), "the shell's output ran as a script");
}

/** Neither another site nor another principal can open a shell, or type into one. */
async function refusals(page, viewer, bank, { terminal, input }) {
  const text = "touch refused\r";
  const site = createServer((_, answer) => answer.setHeader("Content-Type", "text/html").end("Hi"));
  await new Promise((done) => site.listen(0, "127.0.0.1", done));
  const other = await page.context().newPage();
  await other.goto(`http://127.0.0.1:${site.address().port}/`);
  await other.evaluate(post, [terminal, SIZE]);
  await other.evaluate(post, [input, { text }]);
  await other.close();
  // A page on another port of the master's host is the same site, so its requests have the cookie.
  const headers = { origin: `https://${new URL(master).hostname}:${site.address().port}` };
  for (const [url, data] of [[terminal, SIZE], [input, { text }]]) {
    const status = (await page.request.post(url, { headers, data })).status();
    check(status === 403, `another origin gets ${status} from ${url}`);
  }
  for (const stranger of [viewer, bank]) {
    stranger.expected = () => true;
    check(await stranger.evaluate(post, [terminal, SIZE]) === 403, "a stranger opens a shell");
    check(await stranger.evaluate(post, [input, { text }]) === 404, "a stranger types");
    check((await stranger.goto(terminal)).status() === 403, "a stranger gets the terminal's page");
  }
  for (const url of [APP, LOG]) {
    check((await bank.goto(url)).status() === 403, `another team gets ${url}`);
  }
  await page.bringToFront();
  await page.locator(".screen").click();
  await enter(page, "test -e refused; echo refused $?", "refused 1");
}

/** The app's instances crash when a file `crash` appears in their sandbox. */
async function readCrash(page, viewer) {
  await viewer.goto(APP);
  check(await viewer.getByRole("link", { name: "Terminal" }).count() === 0, "a viewer's terminal");
  await viewer.locator(".head").getByRole("link", { name: "Log" }).click();
  const names = viewer.locator(".from-stdout span:nth-child(2)");
  await until("both instances write", async () => new Set(await names.allTextContents()).size > 1);
  await enter(page, "touch crash; echo touched", "touched");
  await viewer.locator(".from-stderr", { hasText: /^\d\d:\d\d:\d\d.*out of cheese/ }).waitFor();
  await viewer.locator(".from-failure", { hasText: "exited with status 3" }).waitFor();
  await page.getByRole("button", { name: "Open a shell" }).waitFor();
  const lines = await viewer.locator(".app-log > .from-stdout").allTextContents();
  check(new Set(lines).size === lines.length, "the log repeats a line");
  check(!await viewer.evaluate(() => window.hit), "a task's output ran as a script");
  await inspect(viewer, "log", 1);

  await viewer.getByLabel("Search the log").fill("CHEESE");
  await viewer.keyboard.press("Enter");
  await viewer.waitForURL(/q=CHEESE/);
  await viewer.getByText("out of cheese").waitFor();
  check(await viewer.locator(".app-log > div").count() === 1, "the search finds other lines");

  // The app's page leads to the last lines of the instance that has failed.
  await viewer.goto(APP);
  await viewer.locator(".cause", { hasText: "Last failure" }).getByText("Log").click();
  await viewer.getByText("out of cheese").waitFor();
  check(new Set(await names.allTextContents()).size === 1, "the log has other instances");
}

async function graphs(page) {
  await page.goto(APP);
  await page.locator(".chart", { hasText: /Memory per instance.*requested 32 MiB/s }).waitFor();
  await page.locator(".chart", { hasText: /Restarts\s*1 in this period/ }).waitFor();
  check(await page.locator(".g-version").count() > 0, "the deployment is not marked");
  await inspect(page, "app", 2);
  await page.getByRole("link", { name: "1 day" }).click();
  await page.locator("[aria-current]", { hasText: "1 day" }).waitFor();
  await page.locator(".instances .n-name a").first().click();
  await page.locator("h1", { hasText: /^\/shop\/web [0-9a-f]{8}$/ }).waitFor();
  await inspect(page, "task", 3);
  await page.getByRole("link", { name: "Graphs" }).click();
  await page.locator(".usage", { hasText: /(Usage|no history) of [0-9a-f]{8}/ }).waitFor();
}

await run(async (browser) => {
  const tokens = [cluster.shop, cluster.viewer, cluster.bank];
  const [page, viewer, bank] = await Promise.all(tokens.map((token) => logIn(browser, token)));
  const urls = await openShell(page);
  await useShell(page);
  await refusals(page, viewer, bank, urls);
  await readCrash(page, viewer);
  await graphs(viewer);
}, undefined, ["--no-proxy-server"]);
