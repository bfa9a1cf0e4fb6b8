// Joins the servers' statuses into one picture of the cluster, and says what is wrong with it.

import { call } from "./api.js";
import { Chart } from "./chart.js";
import { bytes, milliseconds, percent, rate, seconds, span, time } from "./format.js";

/** By default a broker refuses sends at 90 %. */
const DISK_NEARLY_FULL = 0.85;
/** As the alert `BatonArchiveBehind`. */
const ARCHIVE_BEHIND_MS = 300_000;

export const charts = {
  sent: new Chart("Messages in per second", rate, "good"),
  fetched: new Chart("Messages out per second", rate, "info"),
  latency: new Chart("Time of a send, p99", milliseconds, "good"),
  lag: new Chart("Lag of the slowest group", seconds, "warn"),
  disk: new Chart("Fullest disk", percent, "plain", 1),
};

/** Null until the first answer. */
export let cluster = null;
export let slowestGroup = null;

export async function loadCluster() {
  cluster = join(await call("cluster", { user: null }));
  const { atMs, brokers } = cluster;
  charts.sent.addRate(atMs, brokers.map(it => [it.address, it.putMessages]));
  charts.fetched.addRate(atMs, brokers.map(it => [it.address, it.gotMessages]));
  charts.disk.add(atMs, brokers.length ? Math.max(...brokers.map(it => it.diskUsedRatio ?? 0)) : null);
}

export async function loadTrends() {
  const trends = await call("trends", { user: null });
  slowestGroup = trends.at(-1)?.slowestGroup;
  const fields = { sent: "sent", fetched: "fetched", latency: "sendP99Ms", lag: "lagSeconds", disk: "disk" };
  Object.entries(fields).forEach(([chart, field]) => charts[chart].setTrend(trends, field));
}

/** When a broker set has got another master. */
export const failovers = () =>
  cluster.events.filter(({ event: { role } }) => role && role.from !== role.to && role.to !== null && role.epoch !== 1)
    .map(line => line.atMs);

/** Of items with the same key the last one stays. */
const unique = (items, key) => [...new Map(items.map(it => [key(it), it])).values()];

function join({ servers, ...rest }) {
  const statuses = kind => servers.filter(it => it.kind === kind && it.status).map(it => it.status);
  const brokers = unique(statuses("broker"), it => it.address);
  const views = statuses("controller").filter(it => it.brokerSets);
  views.sort((a, b) => a.term - b.term || a.isLeader - b.isLeader || a.committedIndex - b.committedIndex);
  const groups = unique(views, it => JSON.stringify(it.peers));
  const registered = statuses("nameserver").flatMap(it => Object.values(it.cluster.brokerAddrTable));
  const reported = brokers.map(({ brokerName, cluster }) => ({ brokerName, cluster, brokerAddrs: {} }));
  const sets = unique([
    ...unique([...reported, ...registered], it => it.brokerName).map(it => withoutControllers(it, brokers)),
    ...groups.flatMap(group => group.brokerSets.map(it => ({ ...it, group }))),
  ], it => it.brokerName);
  const byAddress = new Map(servers.map(it => [it.address, it]));
  for (const set of sets) {
    const master = byAddress.get(set.masterAddress)?.status;
    for (const it of set.replicas) {
      it.server = byAddress.get(it.address);
      // The controllers compare heartbeats of different times, and the master knows it exactly.
      it.lagBytes = master?.slaves.find(slave => slave.brokerId === it.brokerId)?.lagBytes ?? it.lagBytes;
    }
    set.archive = master?.archive;
    set.problems = problems(set, master, controllerTrouble(set, byAddress));
  }
  // The address at which the browser has reached a nameserver may be a second one of the same.
  const nameservers = servers.filter(it => it.kind === "nameserver");
  const named = nameservers.filter(it => brokers.some(broker => broker.nameservers?.includes(it.address)));
  const silent = servers.filter(it => it.kind === "controller" && !groups.length);
  const proxyKey = it => `${it.host}:${it.grpcPort}`;
  const proxies = unique(statuses("nameserver").flatMap(it => it.proxies ?? []), proxyKey);
  return {
    ...rest, brokers, sets,
    own: servers[0],
    mayChange: rest.mode === "full",
    checksUsers: brokers.some(it => it.accessControl),
    events: groups.flatMap(it => it.events).sort((a, b) => a.atMs - b.atMs),
    nameservers: named.length ? named : nameservers,
    proxies,
    goneProxies: unique(statuses("nameserver").flatMap(it => it.goneProxies ?? []), proxyKey)
      .filter(gone => !proxies.some(it => proxyKey(it) === proxyKey(gone))),
    leftOut: sets.filter(set => !brokers.some(it => it.brokerName === set.brokerName)).map(it => it.brokerName),
    proxyCount: Math.max(0, ...statuses("nameserver").map(it => it.proxyCount ?? 0)),
    controllers: [
      ...groups.flatMap(it => controllers(it, byAddress)),
      ...silent.map(({ address }) => ({ address, state: ["bad", "no answer"] })),
    ],
  };
}

/** A set as a controller would describe it, from what its replicas and the nameservers tell. */
function withoutControllers({ brokerName, cluster, brokerAddrs }, brokers) {
  const running = brokers.filter(it => it.brokerName === brokerName);
  const master = running.find(it => it.role === "master");
  const copying = id => master?.slaves.find(it => it.brokerId === id);
  const replicas = unique([
    ...Object.entries(brokerAddrs).map(([id, address]) => ({ brokerId: Number(id), address, alive: true })),
    ...running.map(it => ({ ...it, alive: true })),
  ], it => it.address);
  const first = master ?? replicas.find(it => it.address === brokerAddrs[0]);
  const syncStateSet = replicas.map(it => it.brokerId).filter(id => id === first?.brokerId || copying(id)?.inSync);
  return {
    brokerName, replicas, syncStateSet,
    clusterName: cluster, masterBrokerId: first?.brokerId ?? null, masterAddress: first?.address, served: !!first,
  };
}

function controllers(group, byAddress) {
  const isMute = address => Boolean(byAddress.get(address)?.error);
  const state = (id, address) => {
    const follower = group.followers[id];
    if (id === group.leaderId) return isMute(address) ? ["warn", "leader, no answer"] : ["good", "leader"];
    const isSilent = follower ? !follower.heard : !byAddress.get(address)?.status;
    if (group.observers?.includes(id)) return isSilent ? ["warn", "observer, not heard"] : ["info", "observer"];
    if (isSilent) return ["bad", "not heard"];
    if (follower?.lagEntries > 1000) return ["warn", `${follower.lagEntries} entries behind`];
    return group.leaderId ? ["info", "follower"] : ["bad", "no leader"];
  };
  return Object.entries(group.peers).map(([id, address]) => ({
    id, address, state: state(id, address), term: id === group.leaderId && group.term,
  }));
}

/** Why no controller could replace the set's master now, if that is so. */
function controllerTrouble({ group, replicas }, byAddress) {
  const effect = "A master that fails now is not replaced.";
  if (!group) {
    const named = replicas.flatMap(it => Object.values(it.server?.status?.controllers ?? {}));
    return named.length > 0 && !named.some(it => byAddress.get(it)?.status) && `No controller answers. ${effect}`;
  }
  const voters = Object.entries(group.peers).filter(([id]) => !group.observers?.includes(id));
  const heard = voters.filter(([id, address]) => byAddress.get(address)?.status || group.followers[id]?.heard).length;
  if (heard * 2 <= voters.length) return `Only ${heard} of ${voters.length} controllers answer. ${effect}`;
  return !group.leaderId && `The controllers have no leader. ${effect}`;
}

/** Pairs of tone and text, worst first. `master` is the master's own status. */
function problems(set, master, ofControllers) {
  const some = (text, test) => {
    const ids = set.replicas.filter(test).map(it => it.brokerId);
    return ids.length && `${text}: replica ${ids.join(", ")}.`;
  };
  const unreached = set.replicas.filter(it => it.alive && it.server?.error);
  const bad = [
    set.masterBrokerId === null ? "No master: nobody can write to this set."
      : !set.served && `Nobody can write to this set: its master, replica ${set.masterBrokerId}, does not serve.`,
    set.belowMinInSync && `${set.syncStateSet.length} in sync, ${set.minInSyncReplicas} wanted: writes are refused.`,
    set.electionsWaitMs && `The master changed too often: elections wait for another ${span(set.electionsWaitMs)}.`,
  ];
  const warnings = [
    ofControllers,
    some("Not heard", it => !it.alive),
    some("Not in sync", it => it.alive && !set.syncStateSet.includes(it.brokerId) && !it.spareBecause),
    ...set.replicas.map(it => it.alive && it.spareBecause && `Replica ${it.brokerId} is a spare: ${it.spareBecause}.`),
    some("Disk stalled", it => it.diskStalledMs != null),
    some("Disk nearly full", it => it.server?.status?.diskUsedRatio > DISK_NEARLY_FULL),
    ...(master?.laggingGroups ?? []).map(it => `Group ${it.group} is ${span(it.ageMs)} behind in ${it.topic}, which keeps `
      + `${bytes(it.bytes)} of the log. No file expires before it has read on.`),
    ...set.replicas.flatMap(it => it.server?.status?.skips ?? []).map(it => `Group ${it.group} was moved past `
      + `${it.messages} unread messages of ${it.topic} at ${time(it.atMs)}: they were ${it.reason}.`),
    some("Log damaged", it => it.server?.status?.damage?.length),
    (master?.archive?.error || master?.archive?.behindMs > ARCHIVE_BEHIND_MS)
      && `The archive is ${span(master.archive.behindMs)} behind: ${master.archive.error ?? "uploads are slow."}`,
    some("Drained by an operator", it => set.drained?.includes(it.brokerId)),
    ...set.replicas.map(it => it.frozenUntilMs && `Replica ${it.brokerId} is frozen until ${time(it.frozenUntilMs)}.`),
    some(`Out of the console's reach (${unreached[0]?.server.error})`, it => unreached.includes(it)),
    ...(master?.slaves ?? []).map(it => it.secondsLeft != null && `Replica ${it.brokerId} catches up: `
      + `${bytes(it.lagBytes)} and ${span(it.secondsLeft * 1000)} left, at ${bytes(it.copiedBytesPerSecond)}/s.`),
    set.electionsPausedUntilMs && `Automatic elections are paused until ${time(set.electionsPausedUntilMs)}.`,
    set.masterHeardBy && `Only controller ${set.masterHeardBy} hears the master: no election yet.`,
    set.preferredBrokerId && `Replica ${set.preferredBrokerId} is preferred and takes over `
      + (set.preferredTakesOverMs ? `in ${span(set.preferredTakesOverMs)}.` : "once it has caught up."),
  ];
  return [...bad.map(it => ["bad", it]), ...warnings.map(it => ["warn", it])].filter(it => it[1]);
}
