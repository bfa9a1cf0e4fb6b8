// Shows the view that the address names, and keeps it fresh while the tab is visible.
//
// A view is `{ title, load, render }`. `render` gets what `load` has returned last, and its error.

import { SILENCE, call, isAlive, session } from "./api.js";
import { cluster, loadCluster, loadTrends } from "./cluster.js";
import { button, field, form, h, href, notice, redraw, update } from "./dom.js";
import { timeInSeconds } from "./format.js";
import { group, groups } from "./groups.js";
import { overview } from "./overview.js";
import { topic, topics } from "./topics.js";
import { trace } from "./trace.js";

const CLUSTER_PERIOD_MS = 1000, VIEW_PERIOD_MS = 2500, TRENDS_PERIOD_MS = 5000;
/** After so long without an answer the page looks whether its server is alive. */
const SLOW_MS = 300;
const VIEWS = new Map(Object.entries({ overview, topics, topic, groups, group, trace }));
const TABS = { overview: "Overview", topics: "Topics", groups: "Groups", trace: "Trace" };

const main = document.querySelector("main");
let view, silence = null;

const needsUser = () => view.load && cluster.checksUsers && !session.user;

function navigate() {
  const [wanted, query] = location.hash.slice(1).split("?"), name = VIEWS.has(wanted) ? wanted : "overview";
  view = { name, loads: 0, ...VIEWS.get(name)(Object.fromEntries(new URLSearchParams(query))) };
  document.title = `${view.title} · Baton`;
  document.querySelector("dialog")?.close();
  main.replaceChildren();
  draw();
  loadView();
}

async function loadView() {
  if (!cluster || !view.load || needsUser()) return;
  const loading = view, number = ++view.loads;
  loading.isLoading = true;
  const result = await view.load().then(data => ({ data, error: null }), error => ({ error }));
  // An answer to an earlier filter may come later.
  if (number === loading.loads) Object.assign(loading, result, { isLoading: false });
  draw();
}

async function refreshCluster() {
  let isWaiting = true;
  async function watch() {
    if (!isWaiting) return;
    if (await isAlive()) return setTimeout(watch, CLUSTER_PERIOD_MS);
    if (isWaiting) silence = SILENCE;
    draw();
  }
  setTimeout(watch, SLOW_MS);
  silence = await loadCluster().then(() => null, error => error.message);
  isWaiting = false;
  if (!view.loads) loadView();
  draw();
}

function draw() {
  update(document.querySelector("header"), header());
  const failure = silence ? silence + (cluster ? ` What you see is from ${timeInSeconds(cluster.atMs)}.` : "")
    : view.error?.message;
  update(main, [
    failure && h("div.alarm", notice("bad", failure)),
    view.data?.leftOut?.length > 0
      && notice("warn", `Broker sets that cannot be reached are left out: ${view.data.leftOut.join(", ")}.`),
    cluster && (needsUser() ? signInForm() : view.render(view.data, view.error)),
    !failure && (!cluster || (view.isLoading && !view.data)) && h("p.dim.loading", "Loading…"),
  ]);
}

function header() {
  const tab = ([name, text]) =>
    h("a", { href: href(name), "aria-current": name.startsWith(view.name) && "page" }, text);
  return [
    h("a.brand", { href: href("overview") }, h("img", { src: "console/icon.svg", alt: "" }), "Baton"),
    h("nav", cluster?.mode !== "overview" && Object.entries(TABS).map(tab)),
    h("div.row.end",
      cluster && h("small.wide", `${cluster.own.kind} ${cluster.own.address} · Baton ${cluster.build}`),
      session.user && button(`Sign out ${session.user.name}`, () => become(null))),
  ];
}

function become(user) {
  session.user = user;
  navigate();
}

function signInForm() {
  const submit = user => call("signIn", { user }).then(() => become(user), error => {
    view.refusal = error.message;
    redraw();
  });
  return form("card.stack.sign-in", submit,
    h("h1", "Sign in"),
    h("p.dim", "These brokers check users. The console can do only what your user may do."),
    field("User", h("input", { name: "name", required: true, autocomplete: "username" })),
    field("Password",
      h("input", { name: "password", type: "password", required: true, autocomplete: "current-password" })),
    !isSecureContext && notice("warn", "Without `https://` the password travels in plain text."),
    view.refusal && notice("bad", view.refusal),
    h("button.primary", "Sign in"));
}

async function repeat(work, periodMs) {
  try {
    if (!document.hidden) await work();
  } finally {
    setTimeout(repeat, periodMs, work, periodMs);
  }
}

addEventListener("hashchange", navigate);
addEventListener("redraw", draw);
addEventListener("reload", loadView);
addEventListener("keydown", event => {
  if (event.key !== "/" || event.target.matches("input, textarea")) return;
  event.preventDefault();
  main.querySelector("[type=search]")?.focus();
});
navigate();
repeat(refreshCluster, CLUSTER_PERIOD_MS);
// `refreshCluster` tells of a server that does not answer.
repeat(() => loadTrends().then(draw, () => {}), TRENDS_PERIOD_MS);
repeat(() => view.isLoading || loadView(), VIEW_PERIOD_MS);
