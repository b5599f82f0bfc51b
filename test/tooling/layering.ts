/**
 * The import rules that the `quorate/import-direction` lint rule enforces. They apply to type imports too. The README
 * of each module in src/ explains the rules for that module.
 */
import { isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';

/** A module may import only the modules before it. */
export const modules = [
  'common',
  'raft',
  'platform',
  'object-store',
  'otlp',
  'store',
  'replication',
  'query',
  'archive',
  'service',
  'recovery',
  'config',
  'api',
  'gateway',
  'backup',
  'cli',
] as const;

/**
 * The layers within `replication`, each of which may import only the layers before it. The files directly in that
 * directory assemble the layers.
 */
const replicationLayers = [
  'transport',
  'replica',
  'maintenance',
  'membership',
  'upgrade',
  'transfer',
  'ap',
  'policy',
].map((name) => `src/replication/${name}`);

interface ImportRule {
  /** Files and directories that may be imported, besides the rule's own path. */
  readonly allow: readonly string[];
  /** Exceptions to `allow`. The longest matching path wins. */
  readonly deny?: readonly string[];
  /** `node:*` matches every built-in module, and `*` every package. */
  readonly packages: readonly string[];
}

/** Built-in modules that do no I/O, and so can run in the simulator. */
const purePackages = ['node:assert', 'node:buffer', 'node:util'];
/** The only parts of the Raft core that storage and queries need. */
const raftTypes = ['src/raft/types.ts', 'src/raft/format-level.ts', 'src/raft/invariant.ts'];
/** Code that does real I/O. The simulator replaces it. */
const realIoDirectories = ['src/platform/real', 'src/object-store', 'src/archive/process'];

const listModulesBefore = (name: (typeof modules)[number]): string[] =>
  modules.slice(0, modules.indexOf(name)).map((earlier) => `src/${earlier}`);

/** Creates the rule for a module that runs in the simulator. */
const createSimulatedRule = (
  name: (typeof modules)[number],
  allow: string[] = [],
  deny: string[] = [],
): ImportRule => ({
  allow: [...listModulesBefore(name), ...allow],
  deny: [...realIoDirectories, ...deny],
  packages: purePackages,
});

const storeLayersAfterPacks = ['src/store/segments', 'src/store/runs', 'src/store/index'];

const createStoreRule = (...deny: string[]): ImportRule =>
  createSimulatedRule('store', ['src/store', ...raftTypes], ['src/raft', ...deny]);

const importsBelowHandlers = [...listModulesBefore('api'), 'src/api/json/json-fields.ts'];

/** The rule with the longest matching path applies. Files without a rule may import anything. */
const rules: Readonly<Record<string, ImportRule>> = {
  src: { allow: [], packages: [] },
  'src/common': { allow: [], packages: [] },
  'src/raft': { allow: [], packages: [] },
  'src/platform': {
    allow: ['src/common'],
    deny: realIoDirectories,
    packages: ['node:crypto', 'node:zlib', ...purePackages],
  },
  // Reads compiled WebAssembly, which is part of the program and not data.
  'src/platform/web-assembly.ts': { allow: [], packages: ['node:crypto', 'node:fs'] },
  'src/platform/real': {
    allow: ['src/platform', 'src/common'],
    packages: ['node:*', 'level', 'classic-level', 'undici'],
  },
  'src/object-store': { allow: ['src/common', 'src/platform'], packages: ['*'] },
  'src/otlp': { allow: ['src/common', 'src/platform/digest.ts'], packages: purePackages },
  // Shared with the web UI.
  'src/otlp/agents': {
    allow: [
      'src/common',
      'src/otlp/constants.ts',
      'src/otlp/read-trace.ts',
      'src/otlp/span-tree.ts',
      'src/otlp/format-value.ts',
      'src/otlp/span-outcome.ts',
      'src/otlp/logs/placeholder.ts',
      'src/otlp/logs/stored-record.ts',
    ],
    packages: [],
  },
  'src/store': createStoreRule(),
  'src/store/blocks': createStoreRule('src/store/log', 'src/store/packs', ...storeLayersAfterPacks),
  'src/store/log': createStoreRule('src/store/packs', ...storeLayersAfterPacks),
  'src/store/packs': createStoreRule(...storeLayersAfterPacks),
  'src/store/segments': createStoreRule('src/store/runs', 'src/store/index'),
  'src/store/runs': createStoreRule('src/store/index'),
  'src/replication': createSimulatedRule('replication', [], ['src/otlp']),
  ...Object.fromEntries(
    replicationLayers.map((layer, index) => [
      layer,
      createSimulatedRule('replication', replicationLayers.slice(0, index), ['src/otlp']),
    ]),
  ),
  // Entries are sent in their on-disk encoding.
  'src/replication/transport': {
    ...createSimulatedRule(
      'replication',
      [
        'src/store/shape.ts',
        'src/store/log/entry.ts',
        'src/store/log/policy-record.ts',
        'src/store/log/trim-record.ts',
      ],
      ['src/otlp', 'src/store'],
    ),
    packages: ['msgpackr', ...purePackages],
  },
  'src/query': {
    ...createSimulatedRule('query', raftTypes, ['src/raft', 'src/replication']),
    packages: ['msgpackr', 're2js', ...purePackages],
  },
  'src/archive': createSimulatedRule('archive'),
  'src/archive/process': {
    allow: [...listModulesBefore('archive'), 'src/archive'],
    deny: ['src/replication'],
    packages: ['*'],
  },
  'src/service': createSimulatedRule('service'),
  'src/recovery': createSimulatedRule('recovery'),
  'src/config': {
    allow: [
      'src/common',
      'src/platform',
      'src/raft/types.ts',
      'src/raft/format-level.ts',
      'src/otlp/redaction/redaction-rules.ts',
    ],
    deny: realIoDirectories,
    packages: ['node:path'],
  },
  'src/api': {
    allow: [
      ...listModulesBefore('api'),
      'src/platform/real/outbound-fetch.ts',
      'src/platform/real/outbound-tls.ts',
      'src/platform/real/heap-growth.ts',
    ],
    deny: realIoDirectories,
    packages: ['*'],
  },
  // The handlers import the route declarations, so neither those nor their parsers may import a handler.
  'src/api/parameters': { allow: importsBelowHandlers, deny: realIoDirectories, packages: ['*'] },
  'src/api/v1': {
    allow: [...importsBelowHandlers, 'src/api/parameters', 'src/api/api-options.ts', 'src/api/auth/authorizer.ts'],
    deny: realIoDirectories,
    packages: ['*'],
  },
  'src/api/auth/node-certificates.ts': { allow: [...listModulesBefore('api'), 'src/api'], packages: [] },
  'src/api/startup': { allow: [...listModulesBefore('api'), 'src/api'], packages: [] },
  'src/gateway': {
    allow: listModulesBefore('gateway'),
    deny: [...realIoDirectories, 'src/replication'],
    packages: ['*'],
  },
  'src/backup': { allow: listModulesBefore('config'), deny: ['src/archive/process'], packages: ['node:*'] },
  'src/worker-tasks.ts': createSimulatedRule('archive'),
  'src/compute-worker.ts': { allow: ['src/worker-tasks.ts', 'src/platform'], packages: [] },
  'src/node.ts': { allow: [...listModulesBefore('gateway'), 'src/worker-tasks.ts'], packages: ['*'] },
  'src/gateway.ts': { allow: listModulesBefore('backup'), packages: ['*'] },
  'src/cli': { allow: ['src'], packages: ['*'] },
  // Holds manifests and a shell script. The code that runs local clusters belongs in src/cli/dev.
  cluster: { allow: [], packages: [] },
  // The UI runs in browsers, so it shares only code that needs no built-in module.
  ui: {
    allow: [
      'src/api/v1/client-types.ts',
      'src/common',
      'src/otlp/constants.ts',
      'src/otlp/wire.ts',
      'src/otlp/span-tags.ts',
      'src/otlp/schema.ts',
      'src/otlp/trace-id.ts',
      'src/otlp/agents',
      'src/otlp/span-outcome.ts',
      'src/otlp/format-value.ts',
      'src/otlp/address-keys.ts',
      'src/otlp/request-path.ts',
      'src/otlp/provenance.ts',
      'src/otlp/logs/placeholder.ts',
      'src/otlp/logs/record-joiner.ts',
      'src/otlp/logs/stored-record.ts',
    ],
    deny: ['src/common/program-files.ts'],
    packages: ['preact', '@preact/signals', 'marked'],
  },
  'ui/manual': {
    allow: ['ui/base.css', 'ui/stored-settings.ts'],
    packages: ['minisearch'],
  },
  'ui/vite.config.ts': { allow: ['ui/saved/build.ts'], packages: ['vite'] },
  'ui/saved/build.ts': { allow: ['ui/saved/saved-trace.ts'], packages: ['vite', 'node:crypto'] },
};

const isUnder = (path: string, directory: string): boolean => path === directory || path.startsWith(`${directory}/`);

/** Returns the longest of `directories` that contains `path`, or the empty string. */
const findLongestMatch = (path: string, directories: readonly string[]): string =>
  directories.reduce(
    (longestMatch, directory) =>
      isUnder(path, directory) && directory.length > longestMatch.length ? directory : longestMatch,
    '',
  );

/** Returns an error message if `file`, relative to the repository root, must not import `specifier`. */
export function checkImport(file: string, specifier: string): string | undefined {
  const rulePath = findLongestMatch(file, Object.keys(rules));
  const rule = rules[rulePath];
  if (rule === undefined) return undefined;
  if (!specifier.startsWith('.')) {
    const name = isBuiltin(specifier) && !specifier.startsWith('node:') ? `node:${specifier}` : specifier;
    const isAllowed = rule.packages.some(
      (entry) => entry === '*' || isUnder(name, entry) || (entry === 'node:*' && name.startsWith('node:')),
    );
    return isAllowed ? undefined : `${rulePath} must not import ${name}: use an interface from src/platform.`;
  }
  const target = join(dirname(file), specifier);
  const allowedPath = findLongestMatch(target, [rulePath, ...rule.allow]);
  const deniedPath = findLongestMatch(target, rule.deny ?? []);
  return allowedPath.length > deniedPath.length
    ? undefined
    : `${rulePath} must not import ${target} (test/tooling/layering.ts).`;
}
