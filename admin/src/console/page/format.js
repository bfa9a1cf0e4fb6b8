// Numbers, sizes and times for people. Times are in the browser's zone.

const UNKNOWN = "–";

export const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;

export const count = number => (number == null ? UNKNOWN : Math.round(number).toLocaleString("en"));
export const counted = (number, thing) => `${count(number)} ${thing}${number === 1 ? "" : "s"}`;
export const rate = number => (number > 0 && number < 10 ? number.toFixed(1) : count(number));
export const milliseconds = ms => (ms == null ? UNKNOWN : `${rate(ms)} ms`);
export const seconds = number => (number == null ? UNKNOWN : number < 120 ? `${number} s` : span(number * 1000));
export const percent = ratio => (ratio == null ? UNKNOWN : `${Math.round(ratio * 100)} %`);
export const ago = ms => (ms > 0 ? (Date.now() - ms < 5000 ? "just now" : `${span(Date.now() - ms)} ago`) : UNKNOWN);

export function bytes(number) {
  if (number == null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(number, 1)) / 10)), scaled = number / 1024 ** power;
  return `${scaled.toFixed(power && scaled < 10 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function span(ms) {
  const units = [[86400000, "d"], [3600000, "h"], [60000, "min"], [1000, "s"]];
  const [size, unit] = units.find(it => ms >= 2 * it[0]) ?? [1, "ms"];
  return `${Math.round(ms / size)} ${unit}`;
}

/** As an input of the type `datetime-local` has it, with milliseconds. */
export const localTime = ms => new Date(ms - new Date(ms).getTimezoneOffset() * 60000).toJSON()?.slice(0, -1) ?? "";

/** The date is left out if it is today's. */
export const time = ms => localTime(ms).replace(localTime(Date.now()).slice(0, 11), "").replace("T", " ");
export const timeInSeconds = ms => time(ms).slice(0, -4);

/** Indents JSON token by token, because parsing would round long numbers. Other text stays as it is. */
export function indented(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => "\n" + "  ".repeat(Math.min(depth, 20));
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    const opens = token === "{" || token === "[", closes = token === "}" || token === "]";
    depth += opens - closes;
    return opens || token === "," ? token + line() : closes ? line() + token : token === ":" ? ": " : token.trim();
  });
}

export function hexDump(base64) {
  const hex = (number, width) => number.toString(16).padStart(width, "0");
  const line = (part, index) => [
    hex(index * 16, 5),
    [...part].map(it => hex(it.charCodeAt(0), 2)).join(" ").padEnd(47),
    part.replace(/[^ -~]/g, "."),
  ].join("  ");
  return atob(base64).match(/.{1,16}/gs).map(line).join("\n");
}
