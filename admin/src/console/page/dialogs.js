// Dialogs, among them one for each change. Each says what will happen before it happens.

import { change } from "./api.js";
import { button, field, form, h, href, notice, reload, update } from "./dom.js";
import { bytes, localTime } from "./format.js";

const TOAST_MS = 6000;

export function toast(text) {
  const line = h("p", text);
  document.getElementById("toast").replaceChildren(line);
  setTimeout(() => line.remove(), TOAST_MS);
}

/** `submit` gets the values. It returns what was done, or nothing if the dialog is to stay open. */
export function dialog(title, content, action, submit) {
  // The second half of a double click must not confirm what the first has checked.
  const confirm = action && h("button.primary", { onclick: event => event.detail < 2 }, action), failure = h("div");
  async function run(values) {
    confirm.disabled = true;
    failure.replaceChildren();
    try {
      const done = await submit(values);
      if (done) {
        element.close();
        toast(done);
        reload();
      }
    } catch (error) {
      if (error.isUncertain) update(confirm, `${action} once more`);
      if (element.open) failure.append(notice("bad", error.message));
      else toast(error.message);
    }
    confirm.disabled = false;
  }
  const element = h("dialog", { "aria-label": title, onclose: () => element.remove() }, form("stack", run,
    h("h1", { tabindex: -1 }, title), content, failure,
    h("div.row.end", button("Close", () => element.close()), confirm)));
  document.body.append(element);
  element.showModal();
  return element;
}

export function statusDialog({ kind, address, status }) {
  dialog(`Status of ${kind} ${address}`, h("pre", JSON.stringify(status, null, 2))).classList.add("large");
}

export function sendDialog(name) {
  dialog("Send a test message", [
    field("Topic", h("input", { name: "topic", value: name, required: true, autofocus: !name })),
    field("Body", h("textarea.mono", { name: "body", rows: 6, required: true, autofocus: !!name })),
    h("div.row",
      field("Key (optional)", h("input", { name: "KEYS" })),
      field("Tag (optional)", h("input", { name: "TAGS" }))),
    h("p.dim", "A space separates keys. The topic's consumers get this like any other message."),
  ], "Send", async ({ topic, body, ...optional }) => {
    const properties = Object.fromEntries(Object.entries(optional).filter(it => it[1]));
    const { id } = await change("send", { topic: topic.trim(), body, properties }).catch(error => {
      if (error.isUncertain) error.message = "No answer has come, so the message may be stored. Look for it first.";
      throw error;
    });
    location.hash = href("topic", { name: topic.trim() });
    return `Sent, with id ${id}`;
  });
}

export function resetDialog(group, topic, afterwards) {
  const choice = (value, text) => h("label", h("input", { type: "radio", name: "to", value, required: true }), text);
  dialog("Reset offset", [
    h("p", "Group ", h("b", group), " goes on in all queues of ", h("b", topic), " at"),
    choice("first", "the oldest message, and consumes everything again"),
    choice("end", "the end, and never gets its present backlog"),
    h("div.row", choice("time", "this time:"), h("input", {
      type: "datetime-local", name: "at", step: 1, required: true, "aria-label": "Time",
      value: localTime(Date.now() - 3600000).slice(0, -4), oninput: ({ target }) => (target.form.to.value = "time"),
    })),
  ], "Reset", async ({ to, at }) => {
    const time = { first: 0, end: null, time: Date.parse(at) }[to];
    // JSON would make it null, which means the end.
    if (Number.isNaN(time)) throw new Error("This is no valid time.");
    await change("resetOffset", { group, topic, time });
    afterwards();
    return `Group ${group} was moved.`;
  });
}

/** The first submission is a dry run, whose result the user confirms with the second. */
export function switchoverDialog(set, successors) {
  const plan = h("div");
  let isChecked = false;
  function show(text) {
    isChecked = Boolean(text);
    update(plan, text && notice("info", text));
    update(element.querySelector(".primary"), text ? "Switch now" : "Check");
  }
  const element = dialog(`Switch the master of ${set.brokerName}`, [
    h("p", "Sends wait for a moment while the successor catches up. No acknowledged message is lost."),
    field("New master", h("select", { name: "to", oninput: () => show(null) },
      successors.map(it => h("option", { value: it.brokerId }, `Replica ${it.brokerId} at ${it.address}`)))),
    set.group.demandsSecret && h("div.row",
      field("controllerAccessKey", h("input", { name: "name", required: true })),
      field("controllerSecretKey", h("input", { name: "password", type: "password", required: true }))),
    plan,
  ], "Check", async ({ to, name, password }) => {
    const wanted = { set: set.brokerName, to: Number(to), secret: name && { name, password }, dryRun: !isChecked };
    const { master, lagBytes, risk } = await change("switchover", wanted);
    if (!wanted.dryRun) return `Replica ${master} is the master of ${set.brokerName}.`;
    return show(`Replica ${master} is ${bytes(lagBytes)} behind. Risk: ${risk}.`);
  });
}
