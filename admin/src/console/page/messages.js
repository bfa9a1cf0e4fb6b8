// The messages of a topic: the newest, those up to a time, or those with a key or an id. And one message.

import { call, change } from "./api.js";
import { cluster } from "./cluster.js";
import { dialog, toast } from "./dialogs.js";
import {
  badge, button, card, empty, facts, field, form, h, href, notice, redraw, remember, table, without,
} from "./dom.js";
import { bytes, count, counted, hexDump, indented, localTime, time, zone } from "./format.js";
import { group as timeline } from "./trace.js";

/** Pages of older rows that an address brings back. */
const MOST_PAGES = 40;

export const DEAD_LETTERS = "%DLQ%";
/** The group whose dead letters a topic has, if any. */
export const deadLettersOf = topic => topic.startsWith(DEAD_LETTERS) && topic.slice(DEAD_LETTERS.length);

export function messages({ name: topic, text, until: wanted, older, set, offset }) {
  const until = Number(wanted) || null, isSearch = Boolean(text || until);
  let page = null, error = null, written = 0, writtenAtLoad = null, pages = 0;

  async function load(cursor) {
    const earlier = cursor ? page.rows : [];
    if (!cursor) writtenAtLoad = written;
    try {
      const answer = await call(text ? "find" : "browse", cursor ?? { topic, text, until });
      [page, error] = [{ ...answer, rows: [...earlier, ...answer.rows] }, null];
      pages = cursor ? pages + 1 : 0;
    } catch (failure) {
      error = failure;
    }
    redraw();
  }

  /** A short list follows its topic. A long one would move away under the reader's eyes, so it offers a button. */
  async function follow(total) {
    written = total;
    if (!page) await restore();
    else if (!isSearch && !page.older && written !== writtenAtLoad) await load();
  }

  /** Shows what the address names. */
  async function restore() {
    await load();
    while (!error && page.older && pages < Math.min(older, MOST_PAGES)) await load(page.older);
    if (set) show({ set, offset: Number(offset) });
    set = null;
  }

  const turn = cursor => load(cursor).then(() => remember({ older: pages }));

  function search(values) {
    const hash = href("topic", { name: topic, text: values.text.trim(), until: Date.parse(values.until) + 999 });
    if (hash === location.hash) load();
    else location.hash = hash;
  }

  const render = details => card([
    "Messages", h("small", `${count(details.messages)} stored`), without(details),
    isSearch ? h("a.end", { href: href("topic", { name: topic }) }, "Show the newest")
      : written > writtenAtLoad && button(counted(written - writtenAtLoad, "new message"), () => turn(), "link.end"),
  ],
  form("row.search", search,
    field("Key or message id (a space separates keys)", h("input", { type: "search", name: "text", value: text })),
    field("Stored up to",
      h("input", { type: "datetime-local", name: "until", step: 1, value: until && localTime(until).slice(0, -4) })),
    h("button", "Find")),
  error && notice("bad", error.message),
  page && (page.rows.length ? rows(page.rows) : isSearch
    ? empty(["Nothing found ", without(page)], "A key has to match exactly.",
      text && h("a", { href: href("trace", { topic, text }) }, "Look among delayed and rolled back messages"))
    : empty("No messages", "They appear here as they arrive.")),
  page?.isCut && h("p.dim", "These are the newest. Choose an earlier time to see others."),
  page?.older && h("p", button("Show older", () => turn(page.older))));
  return { follow, render };
}

function rows(messages) {
  const preview = it => it.body?.trim() || (it.bytes ? `(${bytes(it.bytes)} without text)` : "(large or damaged)");
  return table([
    ["Body", it => button(preview(it), () => show(it), "link.mono"), "preview"],
    ["Key", it => it.keys, "short.wide"],
    ["Tag", it => it.tag && badge("plain", it.tag), "short.wide"],
    ["Stored", it => time(it.storedMs), "number.dim"],
  ], messages);
}

const show = place => open(place).catch(error => toast(error.message));

/** The topic to which a dead letter was sent. One that was popped names the retry topic in which it was last. */
function originOf({ properties: { RETRY_TOPIC: topic = "" } }, group) {
  const retries = `%RETRY%${group}`;
  return topic.startsWith(retries) ? topic.slice(retries.length + 1) : topic;
}

/** The way of a dead letter in its group, which tells whether it was delivered again. Null if that is not known. */
async function wayOf(letter, group) {
  const found = await call("trace", { topic: originOf(letter, group), text: letter.id, zone }).catch(() => null);
  return found?.messages.flatMap(it => it.groups).find(it => it.name === group);
}

async function open({ set, offset }) {
  const it = await call("message", { set, offset }), group = deadLettersOf(it.topic);
  const way = group && await wayOf(it, group), shown = it.bodyBase64 ? hexDump(it.bodyBase64) : indented(it.body);
  const place = { set, offset: String(offset) };
  const traced = way ? { topic: originOf(it, group), text: it.id } : { topic: it.topic, ...place };
  const content = [
    way && way.fate.state !== "deadLetter" && notice("info", "This dead letter was delivered again."),
    it.bytes ? h("pre", shown)
      : notice("warn", "The body is damaged, or too large to decompress here. Try `mqadmin queryMsgById`."),
    it.body && shown !== it.body && h("details", h("summary", "The stored text"), h("pre.stored", it.body)),
    it.isCut && notice("warn", "This is the beginning. `mqadmin queryMsgById` saves the whole body."),
    facts([
      ["Id", h("span.mono", it.id)],
      ["Stored", `${time(it.storedMs)}, ${bytes(it.bytes)}`],
      ["Queue", `${it.set} / ${it.queue}, offset ${count(it.queueOffset)}`],
      ["Sent from", it.bornHost],
      ["Retries", it.retries],
    ]),
    h("p", h("a", { href: href("trace", traced) }, "What has become of it")),
    way && timeline(way),
    h("h2", "Properties"),
    facts(Object.entries(it.properties).map(([name, value]) => [name, h("span.mono", value)])),
  ];
  const element = dialog(`Message in ${it.topic}`, content, group && cluster.mayChange && "Deliver again", async () => {
    await change("redeliver", { set, offset });
    return `Group ${group} gets a copy. The dead letter stays.`;
  });
  element.classList.add("large");
  remember(place);
  const address = location.hash;
  element.addEventListener("close", () => location.hash === address && remember({ set: null, offset: null }));
}
