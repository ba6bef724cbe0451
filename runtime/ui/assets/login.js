// @ts-check
// Logs in by a link that ends in #login=CODE. Browsers send that part to no server, so the code is
// in no log of a proxy.
function redeem() {
  const code = /^#login=([\w-]+)$/.exec(location.hash)?.[1];
  if (!code) return false;
  const here = location.pathname + location.search;
  history.replaceState(null, "", here);
  const next = document.querySelector("input[name=next]")?.getAttribute("value") ?? here;
  const form = Object.assign(document.createElement("form"), { method: "post", action: "/ui/login" });
  for (const [name, value] of Object.entries({ code, next, share: "yes" })) {
    form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  }
  document.body.append(form);
  form.submit();
  return true;
}

addEventListener("hashchange", redeem);
// After a link on another site, the browser has held back the cookie. This page's own request has it.
if (!redeem() && document.querySelector("[data-again]")) {
  location.replace(location.pathname + location.search);
}
