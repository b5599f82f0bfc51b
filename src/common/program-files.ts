/**
 * Locates the program's own files. In a checkout they are next to the sources. In a package, packaging/build.ts has put
 * them all into lib/ with the bundled code.
 */
import { quoteForShell } from './shell-words.ts';

const isBuilt = !import.meta.url.endsWith('.ts');
const resolveFile = (sourcePath: string, builtPath: string): URL =>
  new URL(isBuilt ? builtPath : sourcePath, import.meta.url);

export const launcherUrl = resolveFile('../../bin/quorate', '../bin/quorate');
export const computeWorkerUrl = resolveFile('../compute-worker.ts', 'compute-worker.js');
export const jsonWorkerUrl = resolveFile('../api/json/json-worker.ts', 'json-worker.js');
export const verifyWorkerUrl = resolveFile('../cli/commands/data/verify-worker.ts', 'verify-worker.js');
export const archiveReaderUrl = resolveFile('../archive/process/reading-worker.ts', 'archive-reader.js');
export const summarizeWasmUrl = resolveFile('../store/blocks/wasm/summarise.wasm', 'summarise.wasm');
export const operatorsWasmUrl = resolveFile('../query/vector/wasm/operators.wasm', 'operators.wasm');
export const packWasmUrl = resolveFile('../store/packs/wasm/pack.wasm', 'pack.wasm');
export const archiveWriterUrl = resolveFile('../archive/process/writing-worker.ts', 'archive-writer.js');
export const parquetWasmUrl = resolveFile('../../node_modules/parquet-wasm/esm/parquet_wasm_bg.wasm', 'parquet.wasm');
export const duckDbWorkerUrl = resolveFile('../archive/process/duckdb-worker.ts', 'duckdb-worker.js');
/** The native DuckDB library. The npm package omits it, because the library is large and platform-specific. */
export const duckDbBindingUrl = resolveFile(
  `../../node_modules/@duckdb/node-bindings-${process.platform}-${process.arch}/duckdb.node`,
  'duckdb/duckdb.node',
);
export const builtUiUrl = resolveFile('../../ui/dist/', 'ui/');
export const builtManualUrl = resolveFile('../../ui/manual/dist/', 'manual/');
export const markdownManualUrl = resolveFile('../../docs/', '../docs/');

/** The command name as the user typed it (see bin/quorate). */
export const programName = process.env['CALLED_AS'] ?? (isBuilt ? 'quorate' : 'bin/quorate');

/** Returns a path to a manual page that the user can open. In a checkout, it is relative to the repository root. */
export function getManualPagePath(name: string): string {
  const page = `docs/${name}.md`;
  return isBuilt ? decodeURIComponent(new URL(`../${page}`, import.meta.url).pathname) : page;
}

/** `programName` as the start of a command to copy. */
export const programCommand = programName === 'npx quorate' ? programName : quoteForShell(programName);
