// The Import tab. A file is loaded only after a preview has shown how the server reads it with the same settings.

import { button, byId, field, report, reportIn } from "./elements.js";
import { doubtAbout, login, once, post } from "./server.js";
import { showTable } from "./table.js";
import { count } from "./values.js";
import { openStatement } from "./workbench.js";

const FILE_BYTES_MAX = 25_000_000;

/** Counts changes of the form, so that the answer to an outdated preview is dropped. */
let version = 0;

function discardPreview() {
  version += 1;
  field("load").disabled = true;
  byId("progress").replaceChildren();
}

/**
 * The flag that a field of the form stands for, quoted as for a shell.
 * @param {string} name
 * @param {string} id
 */
function flag(name, id) {
  const value = field(id).value.trim();
  return value && `--${name}='${value.replaceAll("'", `'"'"'`)}'`;
}

/** @param {boolean} isPreview */
async function send(isPreview) {
  discardPreview();
  reportIn("import", null);
  for (const id of ["report", "sample"]) byId(id).replaceChildren();
  const [file, table, sent] = [field("file").files?.[0], field("target").value, version];
  if (!file) throw new Error("Choose a file first.");
  if (file.size > FILE_BYTES_MAX) throw new Error("The file has more than 25 MB. Compress it with gzip or zip, or load it with seriatim import.");
  const options = [flag("time-zone", "zone"), flag("key", "import-key"), flag("duplicates", "duplicates"), field("flags").value].join(" ");
  byId("progress").textContent = isPreview ? "Reading…" : "Loading…";
  const request = post("import", { name: file.name, table, options, dry_run: isPreview ? "yes" : "", ...(!isPreview && once()) }, { body: file });
  const answer = await (await request.finally(() => byId("progress").replaceChildren())).json();
  if (isPreview && sent !== version) return;
  byId("report").textContent = answer.report;
  field("load").disabled = !isPreview;
  if (isPreview) return showTable(byId("sample"), answer, "The file has no rows.");
  const relation = table.split(".").map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
  const replaced = answer.replaced ? `, and ${count(answer.replaced)} were replaced` : "";
  byId("progress").append(`${count(answer.loaded)} rows were loaded${replaced}. `, button("Show rows", () => openStatement(`SELECT * FROM ${relation} LIMIT 1000`)));
}

/** @param {boolean} isPreview */
const start = (isPreview) => send(isPreview).catch((error) => reportIn("import", (!isPreview && doubtAbout(error)) || error));

function previewNewFile() {
  const name = field("file").files?.[0]?.name ?? "";
  field("target").value = name.toLowerCase().replace(/\..*/, "").replace(/[^\p{L}\d]+/gu, "_").slice(0, 63) || "imported";
  for (const id of ["import-key", "duplicates"]) field(id).value = "";
  start(true);
}

export async function showImport() {
  byId("zones").replaceChildren(...Intl.supportedValuesOf("timeZone").map((zone) => new Option(zone)));
}

byId("upload").oninput = discardPreview;
byId("file").onchange = previewNewFile;
byId("load").onclick = () => start(false);
byId("upload").onsubmit = (event) => {
  event.preventDefault();
  start(true);
};

/** @param {DragEvent} event */
function takeDrop(event) {
  const files = event.dataTransfer?.files;
  if (!files?.length) return;
  event.preventDefault();
  if (!login) return;
  if (files.length > 1) return report(new Error("Drop one file at a time."));
  field("file").files = files;
  // Changing the tab clears the last error, so that comes first.
  history.pushState(null, "", "#import");
  dispatchEvent(new HashChangeEvent("hashchange"));
  previewNewFile();
}

addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
addEventListener("drop", takeDrop, { capture: true });
