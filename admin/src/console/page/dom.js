// Builds and updates elements. Strings always become text nodes, so nobody's text becomes markup.

const SVG = new Set(["svg", "path"]);
const HANDLERS = ["onclick", "oninput", "onsubmit", "onclose", "onpointermove", "onpointerleave"];

/** An element, as in `h("a.button", { href }, "Text")`. The attributes are optional. */
export function h(selector, ...content) {
  const [tag, ...classes] = selector.split(".");
  const element = document.createElementNS(`http://www.w3.org/${SVG.has(tag) ? "2000/svg" : "1999/xhtml"}`, tag);
  element.classList.add(...classes.filter(Boolean));
  for (const [name, value] of Object.entries(content[0]?.constructor === Object ? content.shift() : {})) {
    if (HANDLERS.includes(name)) element[name] = value;
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  // What is left out keeps its place, so that `update` finds its neighbours again.
  element.append(...content.flat(Infinity).map(it => (it === false ? "" : it ?? "")));
  return element;
}

/** Changes only what differs, so focus, typed text, selections and scrolling stay. */
export function update(parent, content) {
  const children = [...h("div", content).childNodes];
  children.forEach((wanted, index) => {
    const present = parent.childNodes[index];
    if (!present) parent.append(wanted);
    else if (present.nodeName !== wanted.nodeName) present.replaceWith(wanted);
    else if (present instanceof Element) updateElement(present, wanted);
    else if (present.data !== wanted.data) present.data = wanted.data;
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

function updateElement(present, wanted) {
  if (present instanceof HTMLDetailsElement) wanted.open = present.open;
  for (const name of present.getAttributeNames()) if (!wanted.hasAttribute(name)) present.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  for (const name of HANDLERS) present[name] = wanted[name];
  update(present, [...wanted.childNodes]);
}

/** Has the page drawn again. */
export const redraw = () => dispatchEvent(new Event("redraw"));
/** Has the present view ask the server now. */
export const reload = () => dispatchEvent(new Event("reload"));

export function href(view, parameters = {}) {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(it => it[1])));
  return `#${view}${query && "?"}${query}`;
}

/** Puts the state of a view into the address, without a new entry in the history. */
export function remember(changes) {
  const [view, query] = location.hash.slice(1).split("?");
  history.replaceState(null, "", href(view, { ...Object.fromEntries(new URLSearchParams(query)), ...changes }));
}

export const link = (view, name, text = name) => h("a", { href: href(view, { name }) }, text);
export const button = (text, onclick, kind = "") => h(`button.${kind}`, { type: "button", onclick }, text);
export const badge = (tone, text) => h(`span.badge.${tone}`, text);
export const field = (text, control) => h("label.field", h("span", text), control);
/** Text in which `backticks` mark code, as in the servers' errors. */
export const prose = text => text.split("`").map((it, index) => (index % 2 ? h("code", it) : it));
export const notice = (tone, text) => h(`p.notice.${tone}`, { role: tone === "bad" && "alert" }, prose(text));
/** Stands beside a figure that lacks the broker sets which the server has named as `leftOut`. */
export const without = answer => answer?.leftOut?.length > 0
  && h("span.badge.warn.without", `without ${answer.leftOut.join(", ")}`);
export const empty = (title, text, action) => h("div.empty", h("b", title), h("p", prose(text)), action);
export const card = (title, ...content) => h("section.card", h("h2", title), content);
export const heading = (title, ...actions) => h("div.heading", h("h1", title), h("div.row", actions));
export const facts = pairs => h("dl", pairs.map(([name, value]) => [h("dt", name), h("dd", value)]));

/** `submit` gets the values by the names of their controls. */
export function form(kind, submit, ...content) {
  const onsubmit = event => {
    event.preventDefault();
    submit(Object.fromEntries(new FormData(event.target)));
  };
  return h(`form.${kind}`, { onsubmit }, content);
}

/** A column is a title, a function from a row to its cell, and classes. Phones leave the class `wide` out. */
export function table(columns, rows, attributes = () => ({})) {
  const cells = row => row.error
    ? [h("td.name", columns[0][1](row)), h("td.dim.name", { colspan: columns.length - 1 }, prose(row.error))]
    : columns.map(([, cell, kind = ""]) => h(`td.${kind}`, [cell(row)]));
  return h("div.scroll", h("table",
    h("thead", h("tr", columns.map(([title, , kind = ""]) => h(`th.${kind}`, title)))),
    h("tbody", rows.map(row => h("tr", attributes(row), cells(row))))));
}
