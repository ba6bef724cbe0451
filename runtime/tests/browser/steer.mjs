// What an operator does: finds answers within two clicks, kills a task by keyboard, and watches
// changes and output, also while masters die.
import { ask, at, check, cluster, complain, open, run, taskPath, until } from "./browser.mjs";

const HOSTILE = "<img src=x onerror=window.hit=1>";
const server = (cluster.leader + 1) % cluster.masters.length;

/** The first questions of operators: what to click from the overview on, and what answers them. */
const QUESTIONS = [
  ["Is anything wrong now?", [], /Needs attention|All is well/],
  ["Why is it waiting?", ["Why?", "shop"], /Nothing is blocking|would help|offer/i],
  ["Why did it die?", ["Failed"], /Command exited with status 3/],
  ["Where is its output?", ["Tasks", "cart.1"], /beat \d/],
  ["Where does it run?", ["Tasks", "cart.1"], /Agent\s*127\.0\.0\.1/],
  ["Do more fit?", ["Resources", "Try"], /\d+ of \d+ fit/],
  ["May I take this machine away?", ["127.0.0.1", "Drain…"], /\d+ tasks/],
  ["What happened?", ["Recent events"], /mail\.1/],
  ["Who did that?", ["Recent events", "operator"], /weight of role own[^]*by 127\.0\.0\.1/],
  ["Is it shared fairly?", ["More", "Roles"], /web[^]*%/],
];

async function answer(page, [question, clicks, answer]) {
  await page.goto(at(server, "/"));
  for (const name of clicks) {
    if (name === "More") {
      await page.click(".more summary");
      continue;
    }
    const before = page.url();
    const wanted = page.locator("a, button", { hasText: name }).locator("visible=true").first();
    await wanted.click();
    await page.waitForURL((url) => url.href !== before);
  }
  await page.locator("main", { hasText: answer }).waitFor();
}

/** The state that a list shows for a task. */
function stateIn(list, task) {
  return list.locator("tr", { hasText: task }).locator(".c-state");
}

/** Kills a task with the keyboard alone, from its page on. */
async function kill(page, task) {
  await page.goto(at(server, taskPath(task)));
  const focused = () => page.evaluate(() => document.activeElement?.textContent?.trim());
  for (let tabs = 0; tabs < 40 && await focused() !== "Kill…"; tabs++) {
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
  await page.waitForURL(/\/act/);
  await page.waitForFunction(() => document.activeElement?.textContent === "Cancel");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Continue" }).waitFor();
}

/** Waits until the output has grown. */
async function grows(page) {
  const length = await page.evaluate(() => document.querySelector(".log").textContent.length);
  await page.waitForFunction((length) =>
    document.querySelector(".log").textContent.length > length, length);
}

/** From now on, the page stores whether this text was ever gone. */
async function guard(page, text) {
  await page.evaluate((text) => {
    new MutationObserver(() => {
      window.wasGone ||= !document.querySelector("main")?.textContent.includes(text);
    }).observe(document, { childList: true, subtree: true, characterData: true });
  }, text);
}

await run(async (browser) => {
  const page = await open(browser);
  for (const question of QUESTIONS) {
    await answer(page, question).catch(async ({ message }) =>
      complain(`${question[0]} ${message}\n${await page.innerText("main")}`));
  }

  // Names, labels and output with markup stay text.
  await page.goto(at(server, taskPath(HOSTILE)));
  await page.waitForSelector(".log:not([hidden])");
  const shown = await page.innerText("main");
  check(shown.includes(HOSTILE), "the name with markup is not shown as text");
  check(!/[\u202e\x07\x1b]/.test(shown), "a control character is not replaced");
  check(!await page.evaluate(() => window.hit), "a script of a task ran");

  const [list, log] = [await open(browser), await open(browser)];
  await list.goto(at(server, "/tasks"));
  await log.goto(at(server, taskPath("cart.1")));
  await log.waitForSelector(".log:not([hidden])");
  await grows(log);
  await kill(page, "cart.2");
  await stateIn(list, "cart.2").getByText("Killed").waitFor();

  // The leader dies: the contents stay, and change again under the next one.
  await guard(list, "cart.1");
  await guard(log, "beat 1");
  for (const each of [page, list, log]) each.expected = () => true;
  await ask("kill", cluster.leader);
  await grows(log);
  await until("the agent is back", async () => {
    const answer = await fetch(`http://${cluster.masters[server]}/tepui/v1${taskPath("db.1")}`);
    const body = await answer.text();
    return answer.ok && JSON.parse(body).agent_answers;
  });
  await kill(page, "db.1");
  await stateIn(list, "db.1").getByText("Killed").waitFor();
  for (const each of [list, log]) {
    check(!await each.evaluate(() => window.wasGone), `${each.url()} lost what it showed`);
    // Each page opens its stream again at a time of its own.
    await each.locator("[data-lost]").waitFor({ state: "hidden" });
  }

  // The master that serves the pages dies: they offer the same page on the others.
  await ask("start", cluster.leader);
  await ask("kill", server);
  await list.locator("[data-lost]").waitFor({ state: "visible" });
  check(await list.getByText("cart.1").isVisible(), "the old list is gone");
  await until("the started master listens", () =>
    fetch(`http://${cluster.masters[cluster.leader]}/tepui/v1/ready`).catch(() => false));
  await list.getByRole("link", { name: cluster.masters[cluster.leader] }).click();
  await stateIn(list, "cart.1").getByText("Running").waitFor();
  check(list.url() === at(cluster.leader, "/tasks"), `${list.url()} is not the same page`);
});
