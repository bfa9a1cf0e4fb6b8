// A view that lists topics or groups. The server filters them, and returns one page.

import { call } from "./api.js";
import { empty, h, heading, href, link, reload, table, without } from "./dom.js";
import { count, counted } from "./format.js";

const TYPING_PAUSE_MS = 150;

/** `thing` is `topic` or `group`. `none` is shown while there is no such thing. */
export function listing(parameters, { thing, title, columns, action, none }) {
  const query = { filter: parameters.filter ?? "", page: parameters.page >>> 0, withBuiltIn: !!parameters.withBuiltIn };
  let timer;
  function choose(changes, delay = 0) {
    Object.assign(query, { page: 0 }, changes);
    history.replaceState(null, "", href(`${thing}s`, query));
    clearTimeout(timer);
    timer = setTimeout(reload, delay);
  }

  function pager({ total, page, pages }) {
    const turn = (text, to) =>
      h("button", { disabled: to < 0 || to >= pages, onclick: () => choose({ page: to }) }, text);
    return h("div.row.end",
      h("span.dim", counted(total, thing), pages > 1 && ` · page ${page + 1} of ${count(pages)}`),
      pages > 1 && [turn("Previous", page - 1), turn("Next", page + 1)]);
  }

  const nothing = () => (query.filter ? empty(`No ${thing} matches`, "Try a shorter part of its name.") : none());
  const render = (list, error) => [
    heading(title, action?.()),
    h("div.row",
      h("input", {
        type: "search", value: query.filter, placeholder: "Filter by name", "aria-label": "Filter by name",
        oninput: ({ target }) => choose({ filter: target.value }, TYPING_PAUSE_MS),
      }),
      h("label", h("input", {
        type: "checkbox", checked: query.withBuiltIn, oninput: ({ target }) => choose({ withBuiltIn: target.checked }),
      }), `Built-in ${thing}s`),
      list && pager(list)),
    list && h("section.card", without(list), list.total ? table(columns, list.rows) : nothing()),
    error?.status === 403 && h("section.card", empty(`You may not list ${thing}s`,
      "Type the whole name of one for which you have rights.",
      query.filter && link(thing, query.filter, `Open ${query.filter}`))),
  ];
  return { title, load: () => call(`${thing}s`, query), render };
}
