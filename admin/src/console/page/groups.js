// The list of consumer groups, and one group with the reasons why it is behind.

import { call } from "./api.js";
import { Chart } from "./chart.js";
import { cluster, failovers } from "./cluster.js";
import { resetDialog } from "./dialogs.js";
import { badge, button, card, empty, form, h, heading, link, notice, prose, redraw, table } from "./dom.js";
import { ago, count, counted, rate, seconds, timeInSeconds } from "./format.js";
import { listing } from "./listing.js";
import { DEAD_LETTERS } from "./messages.js";

export const GROUP_COLUMNS = [
  ["Group", it => link("group", it.name), "name"],
  ["Consumers", it => (it.consumers ? count(it.consumers) : badge(it.backlog ? "warn" : "plain", "none")), "number"],
  ["Backlog", it => count(it.backlog), "number"],
];

export const groups = parameters => listing(parameters, {
  thing: "group",
  title: "Consumer groups",
  none: () => empty("No consumer groups yet", "Start a consumer, or create a group with `mqadmin updateSubGroup`."),
  columns: [
    ...GROUP_COLUMNS,
    ["Out per second", it => rate(it.rate), "number.wide"],
    ["Dead letters", ({ name, deadLetters }) =>
      (deadLetters ? link("topic", DEAD_LETTERS + name, count(deadLetters)) : count(deadLetters)), "number.wide"],
  ],
});

const isRetry = topic => topic.name.startsWith("%RETRY%");

export function group({ name = "" }) {
  const chart = new Chart("Backlog", count, "info"), lag = new Chart("Lag", seconds, "warn");
  let diagnosis = null;

  // It asks the consumers themselves, so it is not repeated with each refresh.
  async function explain({ topic }) {
    const asked = diagnosis = { topic }, zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
    redraw();
    const answer = await call("explain", { group: name, topic, zone }).catch(error => ({ error }));
    Object.assign(asked, answer, { at: Date.now() });
    redraw();
  }

  async function load() {
    const details = await call("group", { group: name });
    chart.add(Date.now(), details.backlog);
    lag.setTrend(details.trends ?? [], "lagSeconds");
    const [worst] = details.topics.filter(it => !isRetry(it)).sort((a, b) => b.backlog - a.backlog);
    if (worst && !diagnosis) explain({ topic: worst.name });
    return details;
  }

  const explanation = ({ topic, reasons, error, at }) => card(
    ["Diagnosis", at && h("small", `at ${timeInSeconds(at)}`)],
    h("div", reasons?.map(([what, cure]) => h("p", h("b", prose(what)), h("br"), prose(cure))),
      error && notice("bad", error.message),
      !at && h("p.dim", topic ? "Asking brokers and consumers…" : "Name a topic that this group should read.")),
    form("row", explain,
      h("input", { name: "topic", value: topic, required: true, placeholder: "Topic", "aria-label": "Topic" }),
      h("button", "Explain")));

  const render = details => [
    heading([link("groups", "", "Consumer groups"), name]),
    details && h("div.columns",
      h("div.stack", explanation(diagnosis ?? {}),
        details.topics.length > 0 && subscriptions(name, details, explain),
        details.offsets.length > 0 && queues(details)),
      h("div.stack", chart.render(failovers()), lag.render(failovers()), deadLetters(name, details),
        consumers(details))),
  ];
  return { title: name, load, render };
}

function subscriptions(group, { topics }, explain) {
  const reset = topic => button("Reset offset", () => resetDialog(group, topic, () => explain({ topic })));
  return card("Topics", table([
    ["Topic", it => link("topic", it.name), "name"],
    ["Filter", it => h("span.mono", it.filter ?? "–"), "name.wide"],
    ["Backlog", it => count(it.backlog), "number"],
    ["", it => cluster.mayChange && reset(it.name), "number"],
  ], topics.filter(it => it.backlog || !isRetry(it))));
}

function queues({ offsets }) {
  return card("Queues", h("div.long", table([
    ["Topic", ([it]) => it.topic, "name"],
    ["Queue", ([it]) => `${it.brokerName} / ${it.queueId}`],
    ["Next offset", ([, at]) => count(at.consumerOffset), "number.wide"],
    ["Backlog", ([, at]) => count(Math.max(0, at.brokerOffset - at.consumerOffset)), "number"],
    ["Consumed up to", ([, at]) => ago(at.lastTimestamp), "number.wide.dim"],
  ], offsets)));
}

function deadLetters(group, { deadLetters, retries }) {
  return card("Dead letters",
    deadLetters !== 0
      && h("p", link("topic", DEAD_LETTERS + group, deadLetters ? counted(deadLetters, "dead letter") : "Not counted")),
    h("p.dim", deadLetters === 0 && "None. ",
      `A message ends here after ${retries} retries, unless the consumer sets another limit.`));
}

function consumers({ clients }) {
  const client = it => h("p", h("span.mono", it.clientId), h("small", `${it.language} at ${it.clientAddr}`));
  return card("Consumers", clients.length ? h("div.long", clients.map(client)) : h("p.dim", "Nobody is connected."));
}
