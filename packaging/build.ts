/**
 * Builds lib/, which every package contains: the program and its dependencies as plain JavaScript, and all files that
 * it reads at run time. To keep stack traces readable, the code is not minified, and each module is labeled with its
 * source file.
 */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Plugin, rolldown } from 'rolldown';
import { createBillOfMaterials, collectLibraries, formatLicenses } from './third-party.ts';

const root = join(import.meta.dirname, '..');
const lib = join(root, 'lib');
const classicLevel = join(root, 'node_modules/classic-level');

/** The LevelDB binary for each platform, keyed by the name that the loader below computes. */
const levelBinaries = {
  'linux-x64': 'linux-x64/classic-level.node',
  'linux-x64-musl': 'linux-x64/classic-level.musl.node',
  'linux-arm64': 'linux-arm64/classic-level.armv8.node',
  'darwin-x64': 'darwin-x64+arm64/classic-level.node',
  'darwin-arm64': 'darwin-x64+arm64/classic-level.node',
};

/**
 * Loads the LevelDB binary from lib/native instead of node_modules. It detects musl by the absence of a glibc version
 * in the process report.
 */
const levelLoaderPlugin: Plugin = {
  name: 'level-loader',
  load: {
    filter: { id: /classic-level\/binding\.js$/ },
    handler: () => `
      import { createRequire } from 'node:module';
      const { platform, arch, report } = process;
      const isMusl = platform === 'linux' && report.getReport().header.glibcVersionRuntime === undefined;
      const name = platform + '-' + arch + (isMusl ? '-musl' : '');
      if (!${JSON.stringify(Object.keys(levelBinaries))}.includes(name))
        throw new Error('Quorate does not support ' + name + ': use Linux with glibc on x64 or arm64');
      const binding = createRequire(import.meta.url)('./native/' + name + '.node');
      export { binding as 'module.exports' };`,
  },
};

/**
 * Importing node:http evaluates all of its exports, including WebSocket. Node.js then loads its bundled undici, which
 * costs a tenth of the startup CPU time. This plugin exposes only the exports in use, so the build fails if the code
 * imports another.
 */
const minimalHttpPlugin: Plugin = {
  name: 'minimal-http',
  resolveId: {
    filter: { id: /^node:http$/ },
    // The AWS credential providers need more exports, but are loaded only on demand.
    handler: (id, importer, { kind }) =>
      kind === 'import-statement' && !/@smithy|@aws-sdk/.test(importer ?? '') ? `\0${id}` : null,
  },
  load: {
    filter: { id: /^\0node:http$/ },
    handler: () =>
      `export const { createServer, STATUS_CODES, ServerResponse } = process.getBuiltinModule('node:http');`,
  },
};

rmSync(lib, { recursive: true, force: true });
const bundle = await rolldown({
  // File names in the output are relative to this directory, so that the build is reproducible in any location.
  cwd: root,
  input: {
    quorate: 'src/cli/quorate.ts',
    // The container image loads these by name (Dockerfile).
    node: 'src/node.ts',
    gateway: 'src/gateway.ts',
    log: 'src/cli/log.ts',
    'compute-worker': 'src/compute-worker.ts',
    'json-worker': 'src/api/json/json-worker.ts',
    'verify-worker': 'src/cli/commands/data/verify-worker.ts',
    'archive-reader': 'src/archive/process/reading-worker.ts',
    'archive-writer': 'src/archive/process/writing-worker.ts',
    'duckdb-worker': 'src/archive/process/duckdb-worker.ts',
    index: 'src/cli/dev/library.ts',
  },
  platform: 'node',
  plugins: [levelLoaderPlugin, minimalHttpPlugin],
  // Optional native accelerators that their packages work without. msgpackr-extract does not speed up ingest.
  external: ['msgpackr-extract', 'bufferutil', 'utf-8-validate'],
  logLevel: 'warn',
});
const { output } = await bundle.write({
  dir: lib,
  format: 'esm',
  // A single character outside Latin-1 would make V8 store the whole file at two bytes per character.
  charset: 'ascii',
  comments: { legal: true, annotation: false, jsdoc: false },
  minify: 'dce-only',
  entryFileNames: '[name].js',
  chunkFileNames: '[name]-[hash].js',
});
await bundle.close();

cpSync(join(root, 'src/store/blocks/wasm/summarise.wasm'), join(lib, 'summarise.wasm'));
cpSync(join(root, 'src/store/packs/wasm/pack.wasm'), join(lib, 'pack.wasm'));
cpSync(join(root, 'src/query/vector/wasm/operators.wasm'), join(lib, 'operators.wasm'));
cpSync(join(root, 'node_modules/parquet-wasm/esm/parquet_wasm_bg.wasm'), join(lib, 'parquet.wasm'));
cpSync(join(root, 'ui/dist'), join(lib, 'ui'), { recursive: true });
cpSync(join(root, 'ui/manual/dist'), join(lib, 'manual'), { recursive: true });
mkdirSync(join(lib, 'native'));
for (const [name, file] of Object.entries(levelBinaries))
  cpSync(join(classicLevel, 'prebuilds', file), join(lib, 'native', `${name}.node`));

const modules = output.flatMap((part) => (part.type === 'chunk' ? part.moduleIds : []));
const libraries = collectLibraries(root, modules);
writeFileSync(join(lib, 'THIRD-PARTY.txt'), formatLicenses(libraries));
writeFileSync(join(lib, 'sbom.cdx.json'), `${JSON.stringify(createBillOfMaterials(root, libraries), null, 2)}\n`);

// The library's type declarations import no other file, so only library.d.ts is shipped.
const declarationBuild = spawnSync(
  join(root, 'node_modules/.bin/tsc'),
  ['--project', 'packaging/types.json', '--outDir', join(lib, 'types')],
  { cwd: root, stdio: 'inherit' },
);
if (declarationBuild.status !== 0) process.exit(1);
cpSync(join(lib, 'types/src/cli/dev/library.d.ts'), join(lib, 'index.d.ts'));
rmSync(join(lib, 'types'), { recursive: true });
