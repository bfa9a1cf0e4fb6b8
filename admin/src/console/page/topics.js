// The list of topics, and one topic.

import { call } from "./api.js";
import { Chart } from "./chart.js";
import { cluster, failovers } from "./cluster.js";
import { sendDialog } from "./dialogs.js";
import { button, card, empty, facts, h, heading, link, table, without } from "./dom.js";
import { ago, bytes, count, rate } from "./format.js";
import { GROUP_COLUMNS } from "./groups.js";
import { listing } from "./listing.js";
import { deadLettersOf, messages } from "./messages.js";

const PERMISSIONS = { 0: "none", 2: "write only", 4: "read only", 6: "read and write" };

const sendButton = name => cluster.mayChange && button("Send a test message", () => sendDialog(name), "primary");

export const topics = parameters => listing(parameters, {
  thing: "topic",
  title: "Topics",
  action: sendButton,
  none: () => empty("No topics yet", "Send a first message, or create one with `mqadmin updateTopic`."),
  columns: [
    ["Topic", it => link("topic", it.name), "name"],
    ["Queues", it => count(it.queues), "number.wide"],
    ["Messages", it => count(it.messages), "number"],
    ["In per second", it => rate(it.rate), "number.wide"],
    ["Last message", it => ago(it.lastMs), "number.dim"],
  ],
});

export function topic(parameters) {
  const { name = "" } = parameters, group = deadLettersOf(name), list = messages(parameters);
  const chart = new Chart("Messages in per second", rate, "good");

  async function load() {
    const details = await call("topic", { topic: name });
    chart.setFlow(details.flow, (it, last) => last && (it.written - last.written) * 1000 / (it.atMs - last.atMs));
    chart.addRate(Date.now(), [[details.queues, details.written]]);
    await list.follow(details.written);
    return details;
  }

  const render = details => [
    group ? heading([link("group", group), "Dead letters"])
      : heading([link("topics", "", "Topics"), name], sendButton(name)),
    details && h("div.columns",
      list.render(details),
      h("div.stack",
        chart.render(failovers(), null, without(details)), !group && readers(details), queues(details),
        details.storage.map(storage), details.settings.map(settings))),
  ];
  return { title: name, load, render };
}

const ofTotal = (shown, total) => shown < total && h("p.dim", `The first ${shown} of ${count(total)}.`);

function readers(details) {
  const { rows, total } = details.groups;
  return card(["Consumer groups", without(details)],
    total ? table(GROUP_COLUMNS, rows) : h("p.dim", "Nobody has consumed this topic yet."),
    ofTotal(rows.length, total));
}

function queues({ offsets, queues }) {
  return card("Queues", h("div.long", table([
    ["Queue", ([it]) => `${it.brokerName} / ${it.queueId}`, "name"],
    ["First offset", ([, at]) => count(at.minOffset), "number"],
    ["End", ([, at]) => count(at.maxOffset), "number"],
  ], offsets)), ofTotal(offsets.length, queues));
}

function storage({ set, keptFor, figures }) {
  return card(`Storage on ${set}`, facts([
    ["In the log", `about ${bytes(figures.logBytes)}`],
    ["In packs on the replicas", bytes(figures.localPackBytes)],
    ["In packs in the archive", bytes(figures.archivedPackBytes)],
    ["Kept for", keptFor],
  ]));
}

function settings({ set, config }) {
  return card(`Settings on ${set}`, facts([
    ["Permission", PERMISSIONS[config.perm & 6]],
    ["Queues", `${config.readQueueNums} to read, ${config.writeQueueNums} to write`],
    ["Ordered", config.order ? "yes" : "no"],
    ...Object.entries(config.attributes),
  ]));
}
