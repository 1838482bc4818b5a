// Copies the libraries that package.json pins into vendor/, with their licences. With --check it only compares.

import { readdirSync, readFileSync, writeFileSync } from "node:fs";

/** File in vendor/, package, and file in the package. */
const FILES = /** @type {const} */ ([
  ["dagre.js", "@dagrejs/dagre", "dist/dagre.esm.js"],
  ["hooks.js", "preact", "hooks/dist/hooks.mjs"],
  ["htm.js", "htm", "dist/htm.mjs"],
  ["preact.js", "preact", "dist/preact.mjs"],
  ["uplot.css", "uplot", "dist/uPlot.min.css"],
  ["uplot.js", "uplot", "dist/uPlot.iife.min.js"],
]);

/** @param {string} path */
const read = (path) => readFileSync(path, "utf8");

const wanted = new Map();
for (const [name, library, file] of FILES) {
  // Browsers resolve a bare name only by an import map, which is an inline script.
  const text = read(`node_modules/${library}/${file}`)
    .replace(/from ?"preact"/g, 'from"./preact.js"')
    .replace(/\/\/# sourceMappingURL=.*/, "");
  wanted.set(name, name === "uplot.js" ? `${text}export default uPlot;\n` : text);
}
// dagre's bundle contains graphlib.
const libraries = new Set([...FILES.map((it) => it[1]), "@dagrejs/graphlib"]);
const licences = [...libraries].map((library) => {
  const directory = `node_modules/${library}`;
  const file = readdirSync(directory).find((it) => it.startsWith("LICENSE"));
  return `${library} ${JSON.parse(read(`${directory}/package.json`)).version}\n\n${read(`${directory}/${file}`)}`;
});
wanted.set("LICENSES.txt", licences.join(`\n${"-".repeat(80)}\n\n`));

for (const [name, text] of wanted) {
  if (!process.argv.includes("--check")) {
    writeFileSync(`vendor/${name}`, text);
  } else if (read(`vendor/${name}`) !== text) {
    console.error(`vendor/${name} differs from its package: run cargo xtask fix`);
    process.exitCode = 1;
  }
}
