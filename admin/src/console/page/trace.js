// What has become of the messages with a key or an id, or of the one at a place: a timeline for each group.

import { call } from "./api.js";
import { badge, empty, field, form, h, heading, href, link, notice, without } from "./dom.js";
import { time, zone } from "./format.js";

/** Tone and name of each state in a group. */
const STATES = {
  waiting: ["info", "waiting"], uncommitted: ["info", "pulled"], inFlight: ["info", "in flight"],
  retrying: ["warn", "will be retried"], deadLetter: ["bad", "dead letter"], consumed: ["good", "consumed"],
  filtered: ["plain", "filtered out"], skipped: ["warn", "skipped"], notBegun: ["info", "not begun"],
};

export function trace({ topic = "", text = "", set, offset }) {
  const search = values => (location.hash = href("trace", { topic: values.topic.trim(), text: values.text.trim() }));
  const place = set && { set, offset: Number(offset) };
  const load = async () => (topic && (text || place) ? call("trace", { topic, text, place, zone }) : null);
  const render = found => [
    heading(topic ? [link("topic", topic), "Trace"] : "Trace"),
    form("card.row.search", search,
      field("Topic", h("input", { name: "topic", value: topic, required: true })),
      field("Key or message id", h("input", { type: "search", name: "text", value: text, required: true })),
      h("button.primary", "Trace")),
    found && [
      Object.entries(found.unsearched).map(([name, why]) => notice("warn", `${name} was not searched: ${why}.`)),
      found.messages.map(it => message(topic, it)),
      !found.messages.length && h("section.card",
        empty(["Nothing found ", without(found)], "A key has to match exactly, and messages expire.")),
      found.isCut && h("p.dim", "These are the newest. Older messages may have this key too."),
    ],
  ];
  return { title: text ? `Trace of ${text}` : "Trace", load, render };
}

function message(topic, { id, keys, tag, set, offset, timeline, groups }) {
  return h("section.card", { "data-trace": id },
    h("h2", h("span.mono", id), tag && badge("plain", tag),
      h("a.end", { href: href("topic", { name: topic, set, offset: String(offset) }) }, "Open the message")),
    h("p.dim", `On ${set}`, keys && ` · key ${keys}`),
    steps(timeline, "info"),
    groups.map(group));
}

export function group({ name, fate, timeline }) {
  const [tone, state] = STATES[fate.state] ?? ["plain", "not known"];
  return h("div.reader", { "data-group": name },
    h("h2", link("group", name), badge(tone, state)), steps(timeline, tone));
}

function steps({ lines, state }, tone) {
  return h("ol.timeline.whole",
    lines.map(({ atMs, text }) => h("li.plain", h("small", atMs ? time(atMs) : "time not known"), h("div", text))),
    state && h(`li.${tone}`, h("small", "now"), h("b", state)));
}
