/**
 * Builds lib/: the program as plain JavaScript with its libraries, and everything that it reads at run time. All packages
 * hold this folder. The code is not minified, and the source file of each part stands above it, so that stack traces can be read.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Plugin, rolldown } from 'rolldown';
import { billOfMaterials, librariesOf, licencesOf } from './third-party.ts';

const root = join(import.meta.dirname, '..');
const lib = join(root, 'lib');
const classicLevel = join(root, 'node_modules/classic-level');

/** LevelDB for each platform, by the names that the loader below asks for. */
const levelFiles = {
  'linux-x64': 'linux-x64/classic-level.node',
  'linux-x64-musl': 'linux-x64/classic-level.musl.node',
  'linux-arm64': 'linux-arm64/classic-level.armv8.node',
  'darwin-x64': 'darwin-x64+arm64/classic-level.node',
  'darwin-arm64': 'darwin-x64+arm64/classic-level.node',
};

/** classic-level looks for its file in node_modules. Here it is in lib/native. Node.js reports the version of glibc, and none for musl. */
const levelLoader: Plugin = {
  name: 'level-loader',
  load: {
    filter: { id: /classic-level\/binding\.js$/ },
    handler: () => `
      import { createRequire } from 'node:module';
      const { platform, arch, report } = process;
      const isMusl = platform === 'linux' && report.getReport().header.glibcVersionRuntime === undefined;
      const name = platform + '-' + arch + (isMusl ? '-musl' : '');
      const binding = createRequire(import.meta.url)('./native/' + name + '.node');
      export { binding as 'module.exports' };`,
  },
};

/**
 * An import of node:http reads all that it exports, also WebSocket. Node.js then loads its own undici, which is a tenth of the CPU
 * time of a start. So the program takes only what it needs. The build fails if that is more.
 */
const httpParts: Plugin = {
  name: 'http-parts',
  resolveId: {
    filter: { id: /^node:http$/ },
    // The AWS credential providers need more, but are loaded only on demand.
    handler: (id, importer, { kind }) =>
      kind === 'import-statement' && !/@smithy|@aws-sdk/.test(importer ?? '') ? `\0${id}` : null,
  },
  load: {
    filter: { id: /^\0node:http$/ },
    handler: () => `export const { STATUS_CODES, ServerResponse } = process.getBuiltinModule('node:http');`,
  },
};

rmSync(lib, { recursive: true, force: true });
const bundle = await rolldown({
  // The names of files in the code begin here, so the same commit gives the same bytes in any folder.
  cwd: root,
  input: {
    quorate: 'src/cli/quorate.ts',
    // The container image loads these by name (Dockerfile).
    node: 'src/node.ts',
    gateway: 'src/gateway.ts',
    log: 'src/cli/log.ts',
    'json-worker': 'src/api/json/json-worker.ts',
    'verify-worker': 'src/cli/commands/data/verify-worker.ts',
    'archive-reader': 'src/archive/process/reading-worker.ts',
    'archive-writer': 'src/archive/process/writing-worker.ts',
    'duckdb-worker': 'src/archive/process/duckdb-worker.ts',
    index: 'cluster/library.ts',
  },
  platform: 'node',
  plugins: [levelLoader, httpParts],
  // Their users go on without them. The first one saves nothing in an export.
  external: ['msgpackr-extract', 'bufferutil', 'utf-8-validate'],
  logLevel: 'warn',
});
const { output } = await bundle.write({
  dir: lib,
  format: 'esm',
  // One character beyond Latin-1 would make V8 keep a whole file with two bytes for each.
  charset: 'ascii',
  comments: { legal: true, annotation: false, jsdoc: false },
  minify: 'dce-only',
  entryFileNames: '[name].js',
  chunkFileNames: '[name]-[hash].js',
});
await bundle.close();

cpSync(join(root, 'src/store/blocks/wasm/summarise.wasm'), join(lib, 'summarise.wasm'));
cpSync(join(root, 'node_modules/parquet-wasm/esm/parquet_wasm_bg.wasm'), join(lib, 'parquet.wasm'));
cpSync(join(root, 'ui/dist'), join(lib, 'ui'), { recursive: true });
mkdirSync(join(lib, 'native'));
for (const [name, file] of Object.entries(levelFiles))
  cpSync(join(classicLevel, 'prebuilds', file), join(lib, 'native', `${name}.node`));

const modules = output.flatMap((part) => (part.type === 'chunk' ? part.moduleIds : []));
const libraries = librariesOf(root, modules);
writeFileSync(join(lib, 'THIRD-PARTY.txt'), licencesOf(libraries));
writeFileSync(join(lib, 'sbom.cdx.json'), `${JSON.stringify(billOfMaterials(root, libraries), null, 2)}\n`);

// The types of the library name nothing but their own file.
const types = spawnSync(
  join(root, 'node_modules/.bin/tsc'),
  ['--project', 'packaging/types.json', '--outDir', join(lib, 'types')],
  { cwd: root, stdio: 'inherit' },
);
if (types.status !== 0) process.exit(1);
cpSync(join(lib, 'types/cluster/library.d.ts'), join(lib, 'index.d.ts'));
rmSync(join(lib, 'types'), { recursive: true });
