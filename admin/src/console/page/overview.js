// The first view: traffic, broker sets, nameservers, controllers, proxies and the timeline. It needs no user.

import { charts, cluster, failovers, slowestGroup } from "./cluster.js";
import { sendDialog, statusDialog, switchoverDialog } from "./dialogs.js";
import { badge, button, card, empty, h, heading, link, notice, redraw, remember, table, without } from "./dom.js";
import { bytes, counted, percent, span, timeInSeconds } from "./format.js";
import { timeline } from "./timeline.js";

const SETS_SHOWN = 30;
const HEALTH = { bad: "trouble", warn: "degraded", good: "healthy" };

/** A log without files begins at -1. */
const logSize = broker => broker.maxOffset - Math.max(0, broker.minOffset);
const toneOf = set => set.problems[0]?.[0] ?? "good";
const rankOf = set => Object.keys(HEALTH).indexOf(toneOf(set));

/** Bytes in each set's log. A set of which no replica answers is not known. */
function logSizes() {
  const replicas = set => cluster.brokers.filter(it => it.brokerName === set.brokerName);
  return cluster.sets.map(replicas).filter(it => it.length).map(it => Math.max(...it.map(logSize)));
}

export function overview({ filter = "", onlyProblems }) {
  const state = { filter, onlyProblems: Boolean(onlyProblems), limit: SETS_SHOWN };
  const choose = changes => {
    Object.assign(state, changes);
    remember({ filter: state.filter, onlyProblems: state.onlyProblems });
    redraw();
  };
  const matches = set => (!state.onlyProblems || set.problems.length)
    && [set.brokerName, set.clusterName, ...set.replicas.map(it => it.address)]
      .some(it => it.toLowerCase().includes(state.filter));
  const filters = () => h("div.row",
    h("input", {
      type: "search", value: filter,
      placeholder: "Filter by set, cluster or address", "aria-label": "Filter broker sets",
      oninput: ({ target }) => choose({ filter: target.value.trim().toLowerCase() }),
    }),
    h("label", h("input", {
      type: "checkbox", checked: state.onlyProblems, oninput: it => choose({ onlyProblems: it.target.checked }),
    }), "Only problems"));

  function render() {
    const sets = cluster.sets.filter(matches), names = new Set(sets.map(it => it.brokerName));
    sets.sort((a, b) => rankOf(a) - rankOf(b) || a.brokerName.localeCompare(b.brokerName, "en", { numeric: true }));
    const masters = cluster.brokers.filter(it => it.role === "master");
    const sizes = logSizes(), stored = sizes.reduce((sum, it) => sum + it, 0);
    return [
      heading("Overview", summary()),
      h("div.tiles",
        [charts.sent, charts.fetched, charts.latency].map(chart => chart.render(failovers(), null, without(cluster))),
        charts.lag.render(failovers(), slowestGroup && link("group", slowestGroup), without(cluster)),
        charts.disk.render([], sizes.length ? `${bytes(stored)} of messages` : "size not known", without(cluster))),
      h("div.columns",
        h("div.stack",
          masters.length > 0 && !stored && !cluster.leftOut.length && firstMessage(),
          (cluster.sets.length > 1 || filter || onlyProblems) && filters(),
          sets.slice(0, state.limit).map(brokerSet),
          sets.length > state.limit && button("Show more", () => choose({ limit: state.limit + SETS_SHOWN })),
          !sets.length && h("section.card", cluster.sets.length
            ? empty("No broker set matches", "Change the filter to see the others.")
            : empty("No broker is registered", "Start `mqbroker` with this server's address, and it appears here.")),
          h("div.tiles", nameservers(), controllers()),
          cluster.proxies.length + cluster.goneProxies.length > 0 && proxies()),
        cluster.events.length > 0 && timeline(cluster.events.filter(it => names.has(it.brokerName)))),
    ];
  }
  return { title: "Overview", render };
}

function summary() {
  const { sets } = cluster, replicas = sets.flatMap(it => it.replicas);
  const refusing = sets.filter(it => !it.served || it.belowMinInSync).length;
  const alive = `${replicas.filter(it => it.alive).length} of ${counted(replicas.length, "replica")} alive`;
  return [
    refusing > 0 && badge("bad", `${counted(refusing, "set")} without writes`),
    cluster.goneProxies.length > 0 && badge("warn", "a proxy is gone"),
    h("span.dim", `${counted(sets.length, "broker set")} · ${alive}`),
  ];
}

function firstMessage() {
  return h("section.card", empty("Ready for the first message",
    "Give a client the address of a nameserver below, or try `baton send orders hello`.",
    cluster.mayChange && !cluster.checksUsers && button("Send a test message", () => sendDialog(), "primary")));
}

function brokerSet(set) {
  const isMaster = it => it.brokerId === set.masterBrokerId;
  const role = it => !it.alive ? ["bad", "down"] : isMaster(it) ? ["good", "master"]
    : set.syncStateSet.includes(it.brokerId) ? ["info", "in sync"] : ["warn", it.spareBecause ? "spare" : "behind"];
  const lag = it => !it.alive ? (it.heardMsAgo === null ? "never heard" : `silent ${span(it.heardMsAgo)}`)
    : isMaster(it) ? "–" : bytes(it.lagBytes) + (it.lagMs > 2000 ? `, ${span(it.lagMs)}` : "");
  const status = it => (it.alive ? it.server?.status : null);
  const disk = used => [used != null && h("progress", { value: used, "aria-label": "Disk used" }), percent(used)];
  const successors = set.replicas.filter(it => role(it)[1] === "in sync");
  return h("section.card", { "data-set": set.brokerName },
    h("h2", set.brokerName, badge(toneOf(set), HEALTH[toneOf(set)]),
      cluster.mayChange && set.group && successors.length > 0
        && button("Switch master", () => switchoverDialog(set, successors), "end")),
    h("p.dim", `Cluster ${set.clusterName}`, set.group && ` · master epoch ${set.masterEpoch}`
      + ` · SyncStateSet {${set.syncStateSet.join(", ")}} · minimum in sync ${set.minInSyncReplicas}`),
    set.archive?.newestMs
      && h("p.dim", `Archive ${set.archive.location} · can restore up to ${timeInSeconds(set.archive.newestMs)}`),
    h("div", set.problems.map(it => notice(...it))),
    table([
      ["Replica", it => [h("b.id", it.brokerId), badge(...role(it))]],
      ["Address", it => [address(it.server ?? it), otherAddresses(status(it))], "name"],
      ["Behind by", lag, "number"],
      ["Log size", it => bytes(status(it) && logSize(status(it))), "number.wide"],
      ["Disk", it => disk(status(it)?.diskUsedRatio), "number.wide"],
      ["Version", it => status(it)?.build ?? it.release?.build ?? "–", "dim.wide.number"],
    ], set.replicas, it => ({ "data-replica": it.brokerId })));
}

function address(server) {
  if (!server.status) return h("span.mono", server.address);
  return button(server.address, () => statusDialog(server), "link.mono");
}

function otherAddresses(status) {
  const entries = (status?.addressByNetwork ?? "").split(";").filter(Boolean).map(it => it.split("="));
  const line = ([network, address]) => `for clients${network.endsWith("/0") ? "" : ` in ${network}`}: `
    + address.replace("*:", "the nameserver's host, port ");
  return [...new Set(entries.map(line))].map(it => h("small", it));
}

function peers(status) {
  const all = status?.namesrvPeers ?? [];
  const failing = all.filter(it => it.error).map(it => `${it.address}: ${it.error}`);
  return all.length > 0
    && h("span.dim", { title: failing.join("\n") }, ` · ${all.length - failing.length} of ${all.length} peers`);
}

/** Tone and text for where a nameserver has its routes from. */
function routes(status) {
  if (!status) return ["bad", "no answer"];
  if (status.preservedReplicas) return ["warn", `${status.preservedReplicas} preserved`];
  return status.copiedReplicas ? ["warn", `${status.copiedReplicas} from peers`] : ["good", "serving"];
}

function nameservers() {
  return card("Nameservers",
    h("ul.servers", cluster.nameservers.map(it =>
      h("li", { title: it.error }, h("span", address(it), peers(it.status)), badge(...routes(it.status))))),
    h("p.dim", cluster.nameservers.length
      ? "Clients connect to these addresses. The gRPC SDKs connect to a broker instead."
      : "There is no nameserver, so clients find no routes."));
}

function controllers() {
  return card("Controllers", cluster.controllers.length
    ? h("ul.servers", cluster.controllers.map(it => h("li", { "data-controller": it.id },
      h("span", h("b.id", it.id), address(it), it.term && h("span.dim", ` · term ${it.term}`)), badge(...it.state))))
    : h("p.dim", "There are no controllers, so the roles are fixed, and no slave replaces a dead master."));
}

function proxies() {
  const unlisted = cluster.proxyCount - cluster.proxies.length;
  const state = proxy => cluster.goneProxies.includes(proxy) ? badge("warn", "gone") : proxy.problems.length
    ? [badge("bad", "trouble"), proxy.problems.map(problem => h("small", problem))] : badge("good", "serving");
  const ports = proxy => [proxy.remotingPort, proxy.grpcPort].filter(Boolean).join(", ");
  return card("Proxies",
    table([
      ["Host", proxy => [h("span.mono", proxy.host), h("small", `ports ${ports(proxy)}`)]],
      ["State", state, "name"],
      ["Connections", proxy => (cluster.goneProxies.includes(proxy) ? "–" : proxy.connections), "number"],
    ], [...cluster.goneProxies, ...cluster.proxies], proxy => ({ "data-proxy": proxy.host })),
    unlisted > 0 && h("p.dim", `${unlisted} more are not listed. Those with problems come first.`));
}
