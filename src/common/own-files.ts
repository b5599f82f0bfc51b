/**
 * Where the program finds its own files. In a checkout they stand beside the sources. In a package, packaging/build.ts
 * has put them all into lib/, together with the code.
 */
const isBuilt = !import.meta.url.endsWith('.ts');
const fileAt = (source: string, built: string): URL => new URL(isBuilt ? built : source, import.meta.url);

export const jsonWorker = fileAt('../api/json/json-worker.ts', 'json-worker.js');
export const verifyWorker = fileAt('../cli/commands/data/verify-worker.ts', 'verify-worker.js');
export const archiveReader = fileAt('../archive/process/reading-worker.ts', 'archive-reader.js');
export const summariseWasm = fileAt('../store/blocks/wasm/summarise.wasm', 'summarise.wasm');
export const archiveWriter = fileAt('../archive/process/writing-worker.ts', 'archive-writer.js');
export const parquetWasm = fileAt('../../node_modules/parquet-wasm/esm/parquet_wasm_bg.wasm', 'parquet.wasm');
export const duckDbWorker = fileAt('../archive/process/duckdb-worker.ts', 'duckdb-worker.js');
/** The npm package lacks this file: it serves all platforms, and the library is large. */
export const duckDbBinding = fileAt(
  `../../node_modules/@duckdb/node-bindings-${process.platform}-${process.arch}/duckdb.node`,
  'duckdb/duckdb.node',
);
export const builtUi = fileAt('../../ui/dist/', 'ui/');

/** The command, as the user has typed it (bin/quorate). */
export const program = process.env['CALLED_AS'] ?? (isBuilt ? 'quorate' : 'bin/quorate');

/** A page of the manual, as a path that the user can open. In a checkout, that is the path in it. */
export function manualPage(name: string): string {
  const page = `docs/${name}.md`;
  return isBuilt ? decodeURIComponent(new URL(`../${page}`, import.meta.url).pathname) : page;
}
