// An operator looks at named volumes, drains their host, watches the operation, and cancels it.
import { at, cluster, open, run } from "./browser.mjs";
import { look } from "./look.mjs";

await run(async (browser) => {
  const page = await open(browser);
  let looks = 0;
  const inspect = async (name, text) => {
    await page.locator("main", { hasText: text }).waitFor();
    await page.waitForSelector("[data-settings] select");
    await look(page, name, looks++);
    await page.setViewportSize({ width: 1280, height: 900 });
  };
  const click = async (role, name) => {
    const loaded = page.waitForEvent("load");
    await page.locator("main").getByRole(role, { name }).first().click();
    await loaded;
  };

  await page.goto(at(0, "/apps"));
  await inspect("named volumes", /Named volumes.*\/shop\/uploads/s);
  await page.locator("link[href$='/app.css']").waitFor({ state: "attached" });
  await click("link", "web");
  await click("link", "Back up now…");
  await click("button", "Back up");
  await inspect("named volumes of an app", /Named volumes.*\/shop\/uploads.*Backups/s);

  const agent = at(0, `/agents/${cluster.agent}`);
  await page.goto(agent);
  await click("link", "Drain…");
  await inspect("drain", "/shop/web");
  await click("button", "Drain");
  await inspect("operation", /Waiting:.*Phase\s*stopping/s);
  await page.goto(at(0, "/operations"));
  await inspect("operations running", "stopping");

  await page.goto(agent);
  await click("link", /^drain of/);
  await click("link", "Cancel…");
  await inspect("operation cancel", "already stopping still stop");
  await click("button", "Cancel the operation");
  await inspect("operation cancelled", /Last phase/);
});
