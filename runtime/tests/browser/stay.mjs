// Keeps pages of a running cluster open, and checks that their scripts' memory does not grow. It
// takes long, so it is run on demand, while tasks come and go:
//
//   node stay.mjs '{"masters":["127.0.0.1:5050"],"minutes":60,"pages":["/","/tasks"]}'
import { at, check, cluster, open, run } from "./browser.mjs";

const BYTES_MAX = 50_000_000;
const MINUTE_MS = 60_000;

async function stay(browser, path) {
  const page = await open(browser);
  const session = await page.context().newCDPSession(page);
  let requests = 0;
  page.on("request", () => requests++);
  await page.goto(at(0, path));
  let most = 0;
  for (let minute = 0; minute < cluster.minutes; minute++) {
    await new Promise((done) => setTimeout(done, MINUTE_MS));
    most = Math.max(most, (await session.send("Runtime.getHeapUsage")).usedSize);
  }
  const megabytes = (most / 1e6).toFixed(1);
  console.log(`${path}: at most ${megabytes} MB in ${cluster.minutes} min, ${requests} requests`);
  check(most < BYTES_MAX, `${path} needs too much memory`);
}

const patience = (cluster.minutes + 5) * MINUTE_MS;
await run((browser) => Promise.all(cluster.pages.map((path) => stay(browser, path))), patience);
