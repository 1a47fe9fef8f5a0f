// The schema browser: the tables and views that the role may use, with their columns.

import { openCommits } from "./commits.js";
import { button, byId, element, field, quiet } from "./elements.js";
import { lookUp } from "./server.js";
import { count } from "./values.js";

/**
 * `sql` is a name as a statement must spell it. A relation has the columns that the role may read or write, and is readable if all its columns are.
 * @typedef {{schema: string, name: string, sql: string, kind: string, columns: RelationColumn[], isReadable: boolean}} Relation
 * @typedef {{name: string, sql: string, type: string, isReadable: boolean}} RelationColumn
 */

/** The tables in which the server keeps notes of its own, as a pattern in SQL. */
export const BOOKKEEPING = "'^(_prometheus_(metadata|rules|senders)|seriatim_imports(_[0-9]+)?)$'";
/** Whether the role may use the relation `c` in the schema `n`. */
export const IS_USABLE = `pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_any_column_privilege(c.oid, 'SELECT, INSERT, UPDATE')`;
const COLUMNS = `SELECT n.nspname, c.relname, c.oid::regclass::text,
    CASE WHEN h.hypertable_name IS NOT NULL THEN 'hypertable' WHEN c.relkind IN ('v', 'm') THEN 'view' ELSE 'table' END,
    a.attname, pg_catalog.quote_ident(a.attname), pg_catalog.format_type(a.atttypid, a.atttypmod),
    pg_catalog.has_column_privilege(c.oid, a.attnum, 'SELECT'), pg_catalog.has_column_privilege(c.oid, a.attnum, 'INSERT, UPDATE')
  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid
    LEFT JOIN timescaledb_information.hypertables h ON h.hypertable_schema = n.nspname AND h.hypertable_name = c.relname
  WHERE c.relkind IN ('r', 'p', 'v', 'm') AND a.attnum > 0 AND NOT a.attisdropped
    AND ${IS_USABLE}
    AND n.nspname !~ '^(pg_|_?timescaledb_|information_schema$|seriatim_information$)' AND c.relname !~ ${BOOKKEEPING}
  ORDER BY n.nspname <> 'public', n.nspname, c.relname, a.attnum`;
const SHOWN_MAX = 200;

/** @type {Set<string>} The relations whose columns are unfolded. */
const unfolded = new Set();

export async function fetchRelations() {
  /** @type {Map<string, Relation>} */
  const relations = new Map();
  for (const row of (await lookUp(COLUMNS)).rows) {
    const [schema, name, sql, kind, column, columnSql, type, reads, writes] = row.map(String);
    const [relation, isReadable] = [relations.get(sql) ?? { schema, name, sql, kind, columns: [], isReadable: true }, reads === "t"];
    relations.set(sql, relation);
    relation.isReadable &&= isReadable;
    if (isReadable || writes === "t") relation.columns.push({ name: column, sql: columnSql, type: type.replace(" with time zone", "tz"), isReadable });
  }
  return [...relations.values()];
}

/**
 * @param {Relation[]} relations
 * @param {{insert: (text: string) => void, run: (sql: string) => void}} actions
 */
export function showSchema(relations, { insert, run }) {
  /** @param {Relation} relation */
  const entry = ({ sql, kind, columns, isReadable }) => {
    const lines = columns.map((column) => {
      return element("div", {}, button(column.name, () => insert(column.sql), { class: "link" }), quiet(column.isReadable ? column.type : `${column.type}, write only`));
    });
    const selected = isReadable ? "*" : columns.filter((column) => column.isReadable).map((column) => column.sql).join(", ");
    const sample = selected && button("Show rows", () => run(`SELECT ${selected} FROM ${sql} LIMIT 1000`));
    const commits = kind === "view" || !isReadable ? "" : button("Commits", () => openCommits(sql));
    const details = element("details", {}, element("summary", {}, `${sql} `, quiet(kind)), ...lines, sample, commits);
    details.open = unfolded.has(sql);
    details.ontoggle = () => unfolded[details.open ? "add" : "delete"](sql);
    return details;
  };
  const show = () => {
    const wanted = field("filter").value.toLowerCase();
    const found = relations.filter((relation) => [relation, ...relation.columns].some(({ sql }) => sql.toLowerCase().includes(wanted)));
    const note = found.length === 0 ? "There are none." : found.length > SHOWN_MAX ? `Filter to see ${count(found.length - SHOWN_MAX)} more.` : "";
    byId("schema").replaceChildren(...found.slice(0, SHOWN_MAX).map(entry), quiet(note));
  };
  field("filter").oninput = show;
  show();
}
