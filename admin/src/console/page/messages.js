// The messages of a topic: the newest, those up to a time, or those with a key or an id. And one message.

import { call, change } from "./api.js";
import { cluster } from "./cluster.js";
import { dialog, toast } from "./dialogs.js";
import { badge, button, card, empty, facts, field, form, h, href, notice, redraw, table } from "./dom.js";
import { bytes, count, counted, hexDump, indented, localTime, time } from "./format.js";

export const DEAD_LETTERS = "%DLQ%";
/** The group whose dead letters a topic has, if any. */
export const deadLettersOf = topic => topic.startsWith(DEAD_LETTERS) && topic.slice(DEAD_LETTERS.length);

export function messages({ name: topic, text, until: wanted }) {
  const until = Number(wanted) || null, isSearch = Boolean(text || until);
  let page = null, error = null, written = 0, writtenAtLoad = null;

  async function load(cursor) {
    const earlier = cursor ? page.rows : [];
    if (!cursor) writtenAtLoad = written;
    try {
      const answer = await call(text ? "find" : "browse", cursor ?? { topic, text, until });
      [page, error] = [{ ...answer, rows: [...earlier, ...answer.rows] }, null];
    } catch (failure) {
      error = failure;
    }
    redraw();
  }

  /** A short list follows its topic. A long one would move away under the reader's eyes, so it offers a button. */
  async function follow(total) {
    written = total;
    if (!page || (!isSearch && !page.older && written !== writtenAtLoad)) await load();
  }

  function search(values) {
    const hash = href("topic", { name: topic, text: values.text.trim(), until: Date.parse(values.until) + 999 });
    if (hash === location.hash) load();
    else location.hash = hash;
  }

  const render = stored => card([
    "Messages", h("small", `${count(stored)} stored`),
    isSearch ? h("a.end", { href: href("topic", { name: topic }) }, "Show the newest")
      : written > writtenAtLoad && button(counted(written - writtenAtLoad, "new message"), () => load(), "link.end"),
  ],
  form("row.search", search,
    field("Key or message id", h("input", { type: "search", name: "text", value: text })),
    field("Stored up to",
      h("input", { type: "datetime-local", name: "until", step: 1, value: until && localTime(until).slice(0, -4) })),
    h("button", "Find")),
  error && notice("bad", error.message),
  page && (page.rows.length ? rows(page.rows) : isSearch
    ? empty("Nothing found", "A key has to match exactly. Delayed messages are found once they are delivered.")
    : empty("No messages", "They appear here as they arrive.")),
  page?.isCut && h("p.dim", "These are the newest. Choose an earlier time to see others."),
  page?.older && h("p", button("Show older", () => load(page.older))));
  return { follow, render };
}

function rows(messages) {
  const preview = it => it.body?.trim() || (it.bytes ? `(${bytes(it.bytes)} without text)` : "(large or damaged)");
  return table([
    ["Body", it => button(preview(it), () => open(it).catch(error => toast(error.message)), "link.mono"), "preview"],
    ["Key", it => it.keys, "short.wide"],
    ["Tag", it => it.tag && badge("plain", it.tag), "short.wide"],
    ["Stored", it => time(it.storedMs), "number.dim"],
  ], messages);
}

async function open({ set, offset }) {
  const it = await call("message", { set, offset }), group = deadLettersOf(it.topic);
  const content = [
    it.bytes ? h("pre", it.bodyBase64 ? hexDump(it.bodyBase64) : indented(it.body))
      : notice("warn", "The body is damaged, or too large to decompress here. Try `mqadmin queryMsgById`."),
    it.isCut && notice("warn", "This is the beginning. `mqadmin queryMsgById` saves the whole body."),
    facts([
      ["Id", h("span.mono", it.id)],
      ["Stored", `${time(it.storedMs)}, ${bytes(it.bytes)}`],
      ["Queue", `${it.set} / ${it.queue}, offset ${count(it.queueOffset)}`],
      ["Sent from", it.bornHost],
      ["Retries", it.retries],
    ]),
    h("h2", "Properties"),
    facts(Object.entries(it.properties).map(([name, value]) => [name, h("span.mono", value)])),
  ];
  dialog(`Message in ${it.topic}`, content, group && cluster.mayChange && "Deliver again", async () => {
    await change("redeliver", { set, offset });
    return `Group ${group} gets a copy. The dead letter stays.`;
  }).classList.add("large");
}
