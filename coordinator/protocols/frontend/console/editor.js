// The editor of SQL and PromQL, on CodeMirror. It lives in a shadow root, where its styles need no exception from the content security policy.

import * as cm from "./vendor/libraries.min.js";

const { EditorView, tags } = cm;

const COLOURS = cm.HighlightStyle.define([
  { tag: [tags.keyword, tags.null, tags.bool, tags.function(tags.variableName)], color: "var(--accent)" },
  { tag: [tags.typeName, tags.labelName], color: "hsl(275 65% var(--shade))" },
  { tag: tags.string, color: "hsl(145 60% calc(var(--shade) - 8%))" },
  { tag: tags.number, color: "hsl(25 85% var(--shade))" },
  { tag: tags.comment, color: "var(--quiet)", fontStyle: "italic" },
]);
const THEME = EditorView.theme({
  "&": { maxHeight: "45vh", border: "1px solid var(--line)", borderRadius: "6px", background: "var(--page)" },
  "&.cm-focused": { outline: "2px solid var(--accent)" },
  ".cm-scroller": { font: ".9rem/1.5 ui-monospace, monospace" },
  ".cm-content": { minHeight: "var(--editor-height)", caretColor: "var(--text)" },
  ".cm-gutters": { border: "none", background: "none", color: "var(--quiet)" },
  ".cm-placeholder": { color: "var(--quiet)" },
  ".cm-tooltip": { border: "1px solid var(--line)", background: "var(--card)" },
});

export class Editor {
  #language = new cm.Compartment();
  #view;

  /**
   * @param {HTMLElement} place
   * @param {{label: string, hint?: string, run: () => unknown, changed: (text: string) => void}} options
   */
  constructor(place, { label, hint, run, changed }) {
    const root = place.attachShadow({ mode: "open" });
    const runKeys = ["Ctrl-Enter", "Meta-Enter"].map((key) => ({ key, run: () => (run(), true) }));
    const extensions = [
      cm.keymap.of([...runKeys, { key: "Tab", run: cm.acceptCompletion }, ...cm.defaultKeymap, ...cm.historyKeymap]),
      [cm.history(), cm.lineNumbers(), cm.bracketMatching(), cm.autocompletion({ icons: false })],
      [THEME, cm.syntaxHighlighting(COLOURS), EditorView.lineWrapping],
      this.#language.of(cm.sql({ dialect: cm.PostgreSQL })),
      EditorView.contentAttributes.of({ "aria-label": label }),
      hint ? cm.placeholder(hint) : [],
      EditorView.updateListener.of((update) => update.docChanged && changed(update.state.doc.toString())),
    ];
    this.#view = new EditorView({ root, parent: root, extensions });
  }

  text() {
    return this.#view.state.doc.toString();
  }

  /** @param {import("@codemirror/state").Extension} language */
  setLanguage(language) {
    this.#view.dispatch({ effects: this.#language.reconfigure(language) });
  }

  /** The selection, or else the whole text, and where it begins. */
  statements() {
    const { state } = this.#view;
    const { from, to } = state.selection.main.empty ? { from: 0, to: state.doc.length } : state.selection.main;
    return { from, text: state.sliceDoc(from, to) };
  }

  /** @param {string} text */
  replace(text) {
    this.#view.dispatch({ selection: { anchor: 0, head: this.#view.state.doc.length } });
    this.insert(text);
  }

  /** @param {string} text */
  insert(text) {
    this.#view.dispatch(this.#view.state.replaceSelection(text));
    this.focus();
  }

  focus() {
    this.#view.focus();
  }

  /**
   * Underlines the word at an offset, and says where that is.
   * @param {number} offset
   * @param {string} message
   */
  markError(offset, message) {
    const { state } = this.#view;
    const from = Math.min(offset, state.doc.length);
    const [to, line] = [state.wordAt(from)?.to ?? from, state.doc.lineAt(from)];
    this.#view.dispatch(cm.setDiagnostics(state, [{ from, to, message, severity: "error" }]), { effects: EditorView.scrollIntoView(from) });
    return `line ${line.number}, column ${from - line.from + 1}`;
  }

  clearError() {
    this.#view.dispatch(cm.setDiagnostics(this.#view.state, []));
  }

  /**
   * Completes the names of relations, and the columns of those that the text mentions.
   * @param {import("./schema.js").Relation[]} relations
   */
  completeWith(relations) {
    const entries = relations.map(({ schema, name, columns }) => {
      const options = columns.map(({ name, sql, type }) => ({ label: name, apply: sql, detail: type, boost: 1 }));
      return { path: [schema, name].map((part) => part.replaceAll(".", "\\.")).join("."), name: name.toLowerCase(), options };
    });
    /** @type {import("@codemirror/autocomplete").CompletionSource} */
    const autocomplete = (context) => {
      const word = context.matchBefore(/[."'\w]*/);
      if (!word || /^\d|[."']/.test(word.text) || !(word.text || context.explicit)) return null;
      const text = context.state.doc.toString().toLowerCase();
      return { from: word.from, options: entries.filter(({ name }) => text.includes(name)).flatMap(({ options }) => options), validFor: /^\w*$/ };
    };
    const schema = Object.fromEntries(entries.map(({ path, options }) => [path, options]));
    const language = cm.sql({ dialect: cm.PostgreSQL, schema, defaultSchema: "public", upperCaseKeywords: true });
    this.setLanguage([language, cm.PostgreSQL.language.data.of({ autocomplete })]);
  }
}
