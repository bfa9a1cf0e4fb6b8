// The list of consumer groups, and one group with the reasons why it is behind.

import { call } from "./api.js";
import { Chart } from "./chart.js";
import { cluster, failovers } from "./cluster.js";
import { resetDialog } from "./dialogs.js";
import { badge, button, card, empty, form, h, heading, link, notice, prose, redraw, table, without } from "./dom.js";
import { ago, count, counted, rate, seconds, timeInSeconds, zone } from "./format.js";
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
    ["Lag", it => seconds(it.lagMs == null ? null : Math.floor(it.lagMs / 1000)), "number"],
    ["Out per second", it => rate(it.rate), "number.wide"],
    ["Dead letters", ({ name, deadLetters }) =>
      (deadLetters ? link("topic", DEAD_LETTERS + name, count(deadLetters)) : count(deadLetters)), "number.wide"],
  ],
});

/** A diagnosis asks the consumers themselves, so it is not repeated with each refresh. */
const DIAGNOSIS_PERIOD_MS = 10000;

const isRetry = topic => topic.name.startsWith("%RETRY%");

export function group({ name = "" }) {
  const chart = new Chart("Backlog", count, "info"), lag = new Chart("Lag", seconds, "warn");
  let diagnosis = null, situation = null;

  /** `shown` stays until the answer is there. */
  async function explain({ topic }, shown) {
    const asked = diagnosis = { ...shown, topic, situation, isPending: true };
    redraw();
    const answer = await call("explain", { group: name, topic, zone }).catch(error => ({ error }));
    Object.assign(asked, { reasons: null, error: null }, answer, { at: Date.now(), isPending: false });
    redraw();
  }

  async function load() {
    const details = await call("group", { group: name });
    chart.add(Date.now(), details.backlog);
    chart.setFlow(details.flow, it => it.written - it.consumed);
    lag.setTrend(details.trends ?? [], "lagSeconds");
    const [worst] = details.topics.filter(it => !isRetry(it)).sort((a, b) => b.backlog - a.backlog);
    situation = `${details.consumers} ${details.backlog > 0} ${details.leftOut}`;
    if (worst && !diagnosis) explain({ topic: worst.name });
    else if (diagnosis?.situation !== situation && diagnosis?.at) explain(diagnosis);
    else if (!diagnosis?.isPending && Date.now() - diagnosis?.at > DIAGNOSIS_PERIOD_MS) explain(diagnosis, diagnosis);
    return details;
  }

  const explanation = ({ topic, reasons, error, at, leftOut }) => card(
    ["Diagnosis", at && h("small", `at ${timeInSeconds(at)}`), without({ leftOut })],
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
      h("div.stack", [chart, lag].map(it => it.render(failovers(), null, without(details))),
        deadLetters(name, details), consumers(details))),
  ];
  return { title: name, load, render };
}

function subscriptions(group, { topics, leftOut }, explain) {
  const reset = topic => button("Reset offset", () => resetDialog(group, topic, () => explain({ topic })));
  return card(["Topics", without({ leftOut })], table([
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

function deadLetters(group, { deadLetters, retries, leftOut }) {
  return card(["Dead letters", without({ leftOut })],
    deadLetters !== 0
      && h("p", link("topic", DEAD_LETTERS + group, deadLetters ? counted(deadLetters, "dead letter") : "Not counted")),
    h("p.dim", deadLetters === 0 && "None. ",
      `A message ends here after ${retries} retries, unless the consumer sets another limit.`));
}

function consumers({ clients }) {
  const client = it => h("p", h("span.mono", it.clientId), h("small", `${it.language} at ${it.clientAddr}`));
  return card("Consumers", clients.length ? h("div.long", clients.map(client)) : h("p.dim", "Nobody is connected."));
}
