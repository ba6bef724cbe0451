// @ts-check
// Each module improves a page that works without it. If one fails, the others still run.
// Addresses of Mesos' own page, from wikis and other tools, lead to ours.
const old = /^#\/(agents|frameworks)\/([^/?]+)/.exec(location.hash);
if (old) location.replace(`/ui/${old[1]}/${old[2]}`);

// A reader who has logged in can follow a link that logs in under another name.
if (document.querySelector(".user")) import("./login.js");
if (document.querySelector(".user")) import("./session.js").then((module) => module.start());

const modules = ["./settings.js", "./times.js", "./keys.js", "./search.js", "./map.js", "./tail.js",
  "./editor.js", "./live.js"];
for (const name of modules) {
  import(name).then((module) => module.start()).catch((error) => console.error(name, error));
}
