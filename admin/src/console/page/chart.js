// Graphs of the last hour: what the page has seen itself each second, and else what the brokers have kept.

import { h, redraw } from "./dom.js";
import { span, timeInSeconds } from "./format.js";

const SHORTEST_MS = 30000, LONGEST_MS = 60 * 60000;
/** The page keeps its own points for so long. */
const SEEN_MS = 15 * 60000;
/** After a longer time without samples, as in a hidden tab, the line begins anew. */
const GAP_MS = 15000;

export class Chart {
  #seen = [];
  #kept = [];
  #counters = null;
  /** Where the pointer is, from 0 to 1. */
  #pointer = null;

  /** Without a `top` the scale follows the values. */
  constructor(title, format, tone, top) {
    Object.assign(this, { title, format, tone, top });
  }

  add(at, value) {
    // After a gap the brokers know more about that time.
    const earlier = this.#seen.at(-1)?.at > at - GAP_MS ? this.#seen : [];
    this.#seen = [...earlier.filter(point => point.at < at && point.at > at - SEEN_MS), { at, value }];
  }

  /** Takes one field of the brokers' trends. */
  setTrend(trends, field) {
    this.#kept = trends.map(point => ({ at: point.atMs, value: point[field] }));
  }

  /** Takes the brokers' last minutes of a group or a topic. `value` gets a sample and the one before it. */
  setFlow(samples, value) {
    this.#kept = (samples ?? []).map((it, index) => ({ at: it.atMs, value: value(it, samples[index - 1]) }));
  }

  /** Adds by how much named counters have grown in a second. One that is new or has restarted adds nothing. */
  addRate(at, counters) {
    const last = this.#counters;
    this.#counters = { at, values: new Map(counters) };
    if (!last || at <= last.at) return;
    if (!counters.length) return this.add(at, null);
    const growth = counters.map(([name, value]) => Math.max(0, value - (last.values.get(name) ?? value)));
    this.add(at, growth.reduce((sum, it) => sum + it, 0) * 1000 / (at - last.at));
  }

  /** `failovers` has their times. `caveat` says what the figure lacks. */
  render(failovers, remark, caveat) {
    const all = [...this.#kept.filter(point => point.at < (this.#seen[0]?.at ?? Infinity)), ...this.#seen];
    const last = all.at(-1), shown = all.filter(point => point.at >= last.at - LONGEST_MS);
    const points = shown.filter(point => point.value != null), peak = Math.max(0, ...points.map(it => it.value));
    const width = Math.max(SHORTEST_MS, last ? last.at - shown[0].at : 0);
    const x = it => 100 - (last.at - it.at) * 100 / width;
    const y = it => 98 - it.value * 96 / (this.top ?? (peak * 1.1 || 1));
    const runs = [];
    points.forEach((it, i) => (i && it.at - points[i - 1].at < GAP_MS ? runs.at(-1).push(it) : runs.push([it])));
    // With `h0` a single point is a dot.
    const line = run => `M${run.map(it => `${x(it).toFixed(2)} ${y(it).toFixed(1)}`).join("L")}h0`;
    const marks = failovers.filter(at => at >= last?.at - width).map(at => `M${Math.min(100, x({ at }))} 0V100`);
    const pointed = this.#pointer === null ? null : points.find(it => x(it) >= this.#pointer * 100);
    const point = ({ type, clientX, currentTarget }) => {
      const box = currentTarget.getBoundingClientRect();
      this.#pointer = type === "pointermove" ? (clientX - box.left) / box.width : null;
      redraw();
    };
    return h(`section.card.chart.${this.tone}`,
      h("h2", this.title),
      h("div.row", h("b.figure", this.format((pointed ?? last)?.value)),
        h("span.dim", pointed ? `at ${timeInSeconds(pointed.at)}` : remark ?? `peak ${this.format(peak)}`)),
      caveat,
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", onpointermove: point, onpointerleave: point },
        h("path.area", { d: runs.map(run => `${line(run)}V100H${x(run[0])}Z`).join("") }),
        marks.length > 0 && h("path.failover", { d: marks.join("") }),
        h("path", { d: runs.map(line).join("") + (pointed ? `M${x(pointed)} 0V100` : "") })),
      h("div.row.axis", h("span", `${span(width)} ago`), marks.length > 0 && h("span.failover", "┊ new master"),
        h("span", "now")));
  }
}
