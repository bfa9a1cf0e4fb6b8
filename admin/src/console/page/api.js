// Calls the server that has served this page. The password is only in this tab's memory.

/** Longer than the server's own limit. */
const TIMEOUT_MS = 30000;
const ALIVE_MS = 1200;

export const SILENCE = "This server does not answer.";

export const session = { user: null };

/** A failure has the HTTP `status`, if there was an answer, and `isOwn` if that is the console's and no proxy's. */
export async function call(name, parameters) {
  const answer = await fetch("console/api", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ call: name, user: session.user, ...parameters }),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new Error(SILENCE);
  });
  const body = await answer.json().catch(() => null);
  if (answer.ok && body) return body;
  const error = new Error(body?.error ?? `This server answers ${answer.status}.`);
  throw Object.assign(error, { status: answer.status, isOwn: Boolean(body?.error) });
}

/** A failure `isUncertain` if the change may have been made all the same. */
export const change = (name, parameters) => call("change", { change: name, ...parameters }).catch(error => {
  const isLost = !error.isOwn;
  if (isLost) error.message = "The answer has not come. The change may have been made.";
  throw Object.assign(error, { isUncertain: isLost || error.status === 504 });
});

/** Whether the server answers at all. A call may take long because it waits for other servers. */
export const isAlive = () =>
  fetch("console/icon.svg", { signal: AbortSignal.timeout(ALIVE_MS) }).then(() => true, () => false);
