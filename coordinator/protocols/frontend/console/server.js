// Requests to the server. The password stays in this module's memory. A token, which the tab keeps, replaces it after a reload.

/**
 * @typedef {{name: string, type: string}} Column
 * @typedef {(string | null)[]} Row
 * @typedef {{columns: Column[], rows: Row[]}} Rows
 * @typedef {Rows & {tag: string, notices: string[], uses_range: boolean, step?: number}} Answer Of SQL or PromQL.
 * @typedef {Answer & {truncated: boolean, leader: number, coordinators: number}} Result
 * @typedef {{message: string, sqlstate: string, detail?: string, hint?: string, position?: number}} Failure
 */

/** @type {{user: string, database: string, password?: string, token?: string} | null} */
export let login = JSON.parse(sessionStorage.getItem("login") ?? "null");

export class ServerError extends Error {
  /** @param {Failure} failure */
  constructor({ message, sqlstate, detail, hint, position }) {
    super([`${message} (${sqlstate})`, detail, hint].filter(Boolean).join("\n"));
    /** The number of the character that the error is about, from 1. */
    this.position = position;
    this.isRefusedEffect = sqlstate === "25006";
  }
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
  const response = await fetch(`console/${path}?${new URLSearchParams({ db: database, ...parameters })}`, { method: "POST", headers, ...options });
  if (response.status === 401 && as === login) forgetLogin();
  if (!response.ok) throw new ServerError(await response.json());
  return response;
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
  for (let text; (text = (await reader?.read())?.value) !== undefined; ) {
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
  throw new Error("The connection ended before the result did.");
}

/** The console's own queries begin with this, and are left out of its list of slow ones. */
export const OWN_MARK = "SELECT /* console */";

/** @param {string} query One of the console's own, which begins with SELECT. The server keeps users' overloads out of it. */
export const lookUp = (query) => ask(query.replace("SELECT", OWN_MARK), { parameters: { own: "yes" } });
