// Values of `geometry` and `geography`. The server sends them as hexadecimal little-endian EWKB, and people read them as WKT.

/** @typedef {{kind: string, srid: number, hasZ: boolean, vertices: number[][], parts: Shape[]}} Shape The parts of a polygon are its rings. */

const KINDS = ["POINT", "LINESTRING", "POLYGON", "MULTIPOINT", "MULTILINESTRING", "MULTIPOLYGON", "GEOMETRYCOLLECTION"];
const [Z_FLAG, SRID_FLAG] = [0x80000000, 0x20000000];
const DEPTH_MAX = 200;
const word = new DataView(new ArrayBuffer(8));

/** @param {import("./server.js").Column} column */
export const isShape = (column) => /^(geometry|geography)(\(.*\))?$/.test(column.type);

/**
 * Returns null unless the text is a shape.
 * @param {string} hex
 * @param {number} itemsMax Reading stops after this many parts and vertices.
 */
export function readShape(hex, itemsMax = Infinity) {
  let [at, itemsCount] = [0, 0];
  /** @param {number} bytes */
  const take = (bytes) => {
    const digits = hex.slice(at, (at += 2 * bytes));
    if (at > hex.length || /[^\da-f]/i.test(digits)) throw new RangeError("A hexadecimal digit is missing.");
    for (let byte = 0; byte < bytes; byte += 4) word.setUint32(byte, parseInt(digits.slice(2 * byte, 2 * byte + 8).padEnd(8, "0"), 16));
    return word;
  };
  const [integer, float] = [() => take(4).getUint32(0, true), () => take(8).getFloat64(0, true)];
  /** @type {<Item>(item: () => Item) => Item[]} */
  const list = (item) => {
    const items = [];
    for (let left = integer(); left > 0 && itemsCount++ < itemsMax; left--) items.push(item());
    return items;
  };
  /** @type {(depth: number) => Shape} */
  const shape = (depth) => {
    const [order, code] = [take(1).getUint8(0), integer()];
    const [kind, hasZ] = [KINDS[(code & ~(Z_FLAG | SRID_FLAG)) - 1], (code & Z_FLAG) !== 0];
    if (order !== 1 || !kind || depth > DEPTH_MAX) throw new RangeError("The shape is not supported.");
    const empty = { kind, srid: code & SRID_FLAG ? integer() : 0, hasZ, vertices: [], parts: [] };
    const vertex = () => (hasZ ? [float(), float(), float()] : [float(), float()]);
    const line = () => ({ ...empty, kind: "LINESTRING", vertices: list(vertex) });
    if (kind === "POINT") return { ...empty, vertices: [vertex()].filter((point) => !point.every(Number.isNaN)) };
    return kind === "LINESTRING" ? line() : { ...empty, parts: list(kind === "POLYGON" ? line : () => shape(depth + 1)) };
  };
  try {
    return shape(0);
  } catch {
    return null;
  }
}

/** @type {(shape: Shape) => string} */
function contents({ kind, vertices, parts }) {
  const items = [...vertices.map((vertex) => vertex.join(" ")), ...parts.map(kind === "GEOMETRYCOLLECTION" ? wellKnownText : contents)];
  return items.length ? `(${items.join(",")})` : "EMPTY";
}

/** @type {(shape: Shape) => string} */
function wellKnownText(shape) {
  const text = contents(shape);
  return shape.kind + (shape.hasZ ? " Z " : text === "EMPTY" ? " " : "") + text;
}

/** @type {(hex: string, lengthMax?: number) => string} A longer text ends in an ellipsis. What is no shape stays as it is. */
export function shapeText(hex, lengthMax = Infinity) {
  // Each item has at least one character, so those that are not read would be cut off.
  const shape = readShape(hex, lengthMax);
  const text = shape ? wellKnownText(shape) : hex;
  return text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text;
}
