// The editor's text and the statements that were run. The browser keeps them for each role and database.

import { login } from "./server.js";

const ENTRIES_MAX = 100;
const TEXT_LENGTH_MAX = 20_000;

/** @param {string} name */
const key = (name) => JSON.stringify([name, login?.user, login?.database]);

/** @param {string} text A text that may hold a password is never stored. */
export const mayKeep = (text) => text.length <= TEXT_LENGTH_MAX && !/password/i.test(text);

/** @type {(name: string, text: string) => void} */
function store(name, text) {
  try {
    localStorage.setItem(key(name), text);
  } catch {
    // The browser's storage is full. Statements still run.
  }
}

export const draft = () => localStorage.getItem(key("draft"));

/** @param {string} text */
export const keepDraft = (text) => store("draft", mayKeep(text) ? text : "");

/** @returns {string[]} The newest comes first. */
export const entries = () => JSON.parse(localStorage.getItem(key("history")) ?? "[]");

/** @param {string} text */
export function add(text) {
  if (text && mayKeep(text)) store("history", JSON.stringify([...new Set([text, ...entries()])].slice(0, ENTRIES_MAX)));
}

export const clear = () => localStorage.removeItem(key("history"));
