// What the controllers have decided, newest first, in the words of `mqadmin history`.

import { card, h } from "./dom.js";
import { time } from "./format.js";

export const timeline = events => card("Timeline", h("ol.timeline", { tabindex: 0 }, events.map(entry).reverse()));

function entry({ atMs, brokerName, text, event: { role, refused } }) {
  const [what, ...why] = text.split(": ");
  const [cause, ...candidates] = why.join(": ").split(/ (?=Broker \d)/);
  // A SyncStateSet has an epoch of its own, which readers would take for the master's.
  const title = what.replace(/, epoch (\d+)/, role ? ", master epoch $1" : "").replace("->", "→");
  const tone = role?.to === null ? "bad" : refused || role?.standing === "unclean" ? "warn" : role ? "good" : "info";
  return h(`li.${tone}`,
    h("small", `${time(atMs)} · ${brokerName}`),
    h("div", title),
    h("div.dim", cause),
    role?.from != null && role.to !== null && h("small", phases(role)),
    candidates.length > 0 && h("details.dim", h("summary", "The other replicas"), candidates.map(it => h("div", it))));
}

function phases({ detectedMs, proposedMs, committedMs, promotedMs }) {
  const reached = [["elected", proposedMs], ["committed", committedMs], ["serving", promotedMs]].filter(it => it[1]);
  return reached.map(([name, ms]) => `${name} +${ms - detectedMs}\u00a0ms`).join(" · ");
}
