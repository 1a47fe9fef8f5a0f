// Requests to the server. The password stays in this module's memory. A token, which the tab keeps, replaces it after a reload.

/**
 * @typedef {{name: string, type: string}} Column
 * @typedef {(string | null)[]} Row
 * @typedef {{columns: Column[], rows: Row[]}} Rows
 * @typedef {Rows & {tag: string, notices: string[], uses_range: boolean, step?: number}} Answer Of SQL or PromQL.
 * @typedef {Answer & {truncated: boolean, leader: number, coordinators: number}} Result
 * @typedef {{message: string, sqlstate: string, detail?: string, hint?: string, position?: number, committed?: string}} Failure
 */

/** @type {{user: string, database: string, password?: string, token?: string} | null} */
export let login = JSON.parse(sessionStorage.getItem("login") ?? "null");

export class ServerError extends Error {
  /** @param {Failure} failure */
  constructor({ message, sqlstate, detail, hint, position, committed }) {
    super([`${message} (${sqlstate})`, detail, hint, committed].filter(Boolean).join("\n"));
    /** The number of the character that the error is about, from 1. */
    this.position = position;
    this.isRefusedEffect = sqlstate === "25006";
    this.hasCommitted = Boolean(committed);
    this.isInDoubt = ["08007", "40003"].includes(sqlstate);
  }
}

/** No answer of the server has arrived, or only a part of one. */
class LostAnswer extends Error {}

/** @type {(error: Error) => never} */
function lost(error) {
  throw error.name === "AbortError" ? error : new LostAnswer("The server does not answer.");
}

/** A request that may write needs this parameter. If its connection breaks, the browser sends it again, and the server must notice that. */
export const once = () => ({ once: String(crypto.getRandomValues(new BigUint64Array(1))[0]) });

/** @param {unknown} error Of a request that may write. Returns what to tell the user if nobody knows whether it did, or else null. */
export function doubtAbout(error) {
  if (!(error instanceof LostAnswer || (error instanceof ServerError && error.isInDoubt))) return null;
  return new Error(`${error.message}\nThe outcome is unknown: the changes may have been committed. Check that before you repeat them.`);
}

/**
 * @param {string} path
 * @param {Record<string, string>} parameters
 * @param {RequestInit} options
 */
export async function post(path, parameters = {}, options = {}, as = login) {
  const { user = "", database = "", password, token = "" } = as ?? {};
  const pair = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
  const headers = new Headers(password === undefined ? { "x-console-token": token } : { authorization: `Basic ${pair}` });
  const address = `console/${path}?${new URLSearchParams({ db: database, ...parameters })}`;
  const response = await fetch(address, { method: "POST", headers, ...options }).catch(lost);
  if (response.ok) return response;
  const failure = await response.json().catch(() => null);
  // This comes from a proxy, which may have passed the request on.
  if (!failure?.sqlstate) throw new LostAnswer(`The server does not answer (HTTP status ${response.status}).`);
  const error = new ServerError(failure);
  if (response.status === 401 && as === login) {
    sessionStorage.setItem("ended", JSON.stringify({ user, database, reason: error.message }));
    forgetLogin();
  }
  throw error;
}

/** @type {(user: string, password: string, database: string) => Promise<void>} */
export async function logIn(user, password, database) {
  const { token } = await (await post("login", {}, {}, { user, password, database })).json();
  sessionStorage.setItem("login", JSON.stringify({ user, database, token }));
  login = { user, password, database, token };
}

/** @param {string} database The page loads again in this database, if the role may connect to it. */
export async function changeDatabase(database) {
  const next = { user: login?.user ?? "", database, token: login?.token };
  await post("saved", {}, {}, next);
  sessionStorage.setItem("login", JSON.stringify(next));
  location.reload();
}

/** @returns {{user: string, database: string, reason: string} | null} The login that the server refused before this page was loaded. */
export function takeEndedLogin() {
  const ended = JSON.parse(sessionStorage.getItem("ended") ?? "null");
  sessionStorage.removeItem("ended");
  return ended;
}

export async function logOut() {
  await fetch("console/logout", { method: "POST", headers: { "x-console-token": login?.token ?? "" } }).finally(forgetLogin);
}

// The reload also removes everything that the role has seen.
function forgetLogin() {
  sessionStorage.removeItem("login");
  location.reload();
}

/**
 * Runs statements. A large result comes as lines of JSON with rows, and its last line says how it ended.
 * @param {string} sql
 * @param {{parameters?: Record<string, string>, signal?: AbortSignal, progress?: (rows: number) => void}} options
 * @returns {Promise<Result>}
 */
export async function ask(sql, { parameters = {}, signal, progress } = {}) {
  const response = await post("sql", { stream: "yes", ...parameters }, { body: sql, signal });
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  /** @type {Row[]} */
  const rows = [];
  let unfinished = "";
  for (let text; (text = (await reader?.read().catch(lost))?.value) !== undefined; ) {
    const lines = text.split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop() ?? "";
    for (const part of lines.map((line) => JSON.parse(line))) {
      if ("sqlstate" in part) throw new ServerError(part);
      for (const row of part.rows) rows.push(row);
      if ("tag" in part) return { ...part, rows };
      progress?.(rows.length);
    }
  }
  throw new LostAnswer("The connection ended before the result did.");
}

/** The console's own queries begin with this, and are left out of its list of slow ones. */
export const OWN_MARK = "SELECT /* console */";

/** @param {string} query One of the console's own, which begins with SELECT. The server keeps users' overloads out of it. */
export const lookUp = (query) => ask(query.replace("SELECT", OWN_MARK), { parameters: { own: "yes" } });
