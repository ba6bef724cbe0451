// Takes the manual's pictures, and searches the manual. `trials/network/screenshots` runs it.
import { join } from "node:path";
import { check, cluster, open, run } from "./browser.mjs";

const master = new URL(cluster.link).origin;
const PICTURES = { overview: "", app: "apps/shop/api?range=5m", job: "jobs/sales-report" };

async function searchManual(page) {
  await page.goto(`${master}/ui/jobs`);
  await page.goto(await page.locator('a[href^="/manual"]').first().evaluate((link) => link.href));
  check(page.url().endsWith("/manual/apps/jobs.html"), `the manual for jobs is ${page.url()}`);
  await page.keyboard.press("s");
  await page.getByRole("searchbox").pressSequentially("restore a volume");
  await page.locator('#mdbook-searchresults a[href*="volumes.html"]').first().waitFor();
}

await run(async (browser) => {
  const page = await open(browser, { ignoreHTTPSErrors: true, viewport: { width: 1280, height: 850 } });
  await page.goto(cluster.link);
  await page.locator(".user b").waitFor();
  for (const [name, path] of Object.entries(PICTURES)) {
    await page.goto(`${master}/ui/${path}`);
    await page.screenshot({ path: join(process.env.TEPUI_PICTURES, `${name}.png`) });
  }
  await searchManual(page);
}, undefined, ["--no-proxy-server"]);
