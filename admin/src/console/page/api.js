// Calls the server that has served this page. The password is only in this tab's memory.

/** Longer than the server's own limit. */
const TIMEOUT_MS = 30000;

export const session = { user: null };

/** A failure has the HTTP `status`, if the server has answered. */
export async function call(name, parameters) {
  const answer = await fetch("console/api", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ call: name, user: session.user, ...parameters }),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new Error("This server does not answer.");
  });
  const body = await answer.json().catch(() => null);
  if (answer.ok && body) return body;
  throw Object.assign(new Error(body?.error ?? `This server answers ${answer.status}.`), { status: answer.status });
}

export const change = (name, parameters) => call("change", { change: name, ...parameters });
