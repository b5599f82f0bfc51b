/**
 * The rules of this house that no stock lint rule can say, as a plugin for oxlint (see oxlint.config.ts).
 *
 * `import-direction`: imports run one way, `cli -> node -> api -> traces -> {search, group} -> {members, ap} -> upkeep -> replica -> store -> raft`,
 * with `otlp` and `transport` at the side. The table below is a list of what a folder *may* import; all else is refused,
 * types included. `pure-core`: nothing in the Raft core waits, so every test of it is a list of inputs.
 * `no-raw-log`: code that serves clients reads the log through `ShownLog`, because the stored log still contains the spans of
 * recently deleted traces.
 */
import { isBuiltin } from 'node:module';
import { dirname, relative, resolve, sep } from 'node:path';

interface House {
  /** Files and folders of ours, besides the folder itself. `!x` takes x out again. */
  readonly ours: readonly string[];
  /** Packages and Node modules. `node:*` is every Node module, `*` is everything. */
  readonly packages: readonly string[];
}

const pureModules = ['node:assert', 'node:buffer', 'node:util'];

/** Words that everybody but the core may use. */
const common = [
  ...['limits', 'errors', 'logger', 'version', 'own-files'],
  ...['nearest-name', 'http-answers', 'returning-senders', 'duration-buckets', 'duration-quantile'],
  ...['group-orders', 'change-text', 'counted-text', 'dollar-text', 'archive-faults'],
].map((name) => `src/${name}.ts`);
const seams = ['src/platform', '!src/platform/real'];

/** Words of the Raft library that the store writes to disk. */
const raftWords = ['src/raft/types.ts', 'src/raft/format-level.ts', 'src/raft/invariant.ts'];
const below = ['src/raft', 'src/store', 'src/replica', 'src/upkeep', 'src/members', 'src/ap', 'src/otlp'];

/** A room of the code that the simulator runs: it reaches the machine and the network through seams. */
function room(...ours: readonly string[]): House {
  return {
    ours: [...ours, 'src/transport/transport.ts', 'src/transport/peer-link.ts', ...seams, ...common],
    packages: pureModules,
  };
}

/** The longest key that is a prefix of a file's path rules it. Elsewhere everything may be imported. */
const houses: Readonly<Record<string, House>> = {
  'src/limits.ts': { ours: [], packages: [] },
  'src/errors.ts': { ours: [], packages: [] },
  'src/logger.ts': { ours: [], packages: [] },
  'src/version.ts': { ours: [], packages: [] },
  'src/own-files.ts': { ours: [], packages: [] },
  'src/outbound-fetch.ts': { ours: [], packages: ['undici'] },
  'src/http-answers.ts': { ours: ['src/duration-quantile.ts', 'src/otlp/agents/turn.ts'], packages: [] },
  'src/group-orders.ts': { ours: ['src/http-answers.ts'], packages: [] },
  'src/counted-text.ts': { ours: ['src/http-answers.ts'], packages: [] },
  'src/change-text.ts': { ours: ['src/duration-text.ts', 'src/http-answers.ts'], packages: [] },
  'src/returning-senders.ts': { ours: ['src/limits.ts', 'src/platform/clock.ts'], packages: [] },
  'src/config': {
    ours: ['src/limits.ts', 'src/own-files.ts', 'src/group-orders.ts', 'src/raft/types.ts', ...seams],
    packages: ['node:path'],
  },
  'src/config/json-file.ts': { ours: ['src/config', 'src/nearest-name.ts'], packages: [] },
  // It reads any table, and knows none.
  'src/config/settings.ts': {
    ours: ['src/nearest-name.ts', 'src/config/json-text.ts', 'src/config/meant-text.ts'],
    packages: [],
  },
  'src/platform': { ours: [...common, '!src/platform/real'], packages: ['node:crypto', 'node:zlib', ...pureModules] },
  // It reads a part of the program, not data.
  'src/platform/web-assembly.ts': { ours: [], packages: ['node:fs'] },
  'src/platform/real': { ours: ['src/platform', ...common], packages: ['node:*', 'level', 'classic-level'] },
  'src/otlp': { ours: ['src/platform/digest.ts', ...common], packages: pureModules },
  // The web UI uses it, too.
  'src/otlp/agents': {
    ours: ['src/otlp/read-trace.ts', 'src/otlp/span-tree.ts', 'src/otlp/value-text.ts', 'src/otlp/span-outcome.ts'],
    packages: [],
  },
  // The Raft library: it imports nothing but itself.
  'src/raft': { ours: [], packages: [] },
  'src/transport': {
    // An entry, and the base in one, travel as they stand on the disk.
    ours: [
      'src/raft',
      ...['shape.ts', 'log/entry.ts', 'log/trim-record.ts'].map((name) => `src/store/${name}`),
      ...seams,
      ...common,
    ],
    packages: ['msgpackr', ...pureModules],
  },
  // What the rooms of the store share.
  'src/store': { ours: [...raftWords, ...seams, ...common], packages: pureModules },
  'src/store/blocks': {
    ours: [
      'src/store',
      '!src/store/log',
      '!src/store/index',
      'src/otlp/wire.ts',
      'src/otlp/span-fields.ts',
      ...raftWords,
      ...seams,
      ...common,
    ],
    packages: pureModules,
  },
  'src/store/log': {
    ours: ['src/store', '!src/store/index', ...raftWords, ...seams, ...common],
    packages: pureModules,
  },
  'src/store/index': { ours: ['src/store', ...raftWords, ...seams, ...common], packages: pureModules },
  'src/replica': room('src/raft', 'src/store'),
  'src/upkeep': room('src/raft', 'src/store', 'src/replica'),
  'src/members': room('src/raft', 'src/store', 'src/replica', 'src/upkeep'),
  'src/ap': room('src/raft', 'src/store', 'src/replica', 'src/upkeep'),
  'src/group': room('src/raft', 'src/store', 'src/replica', 'src/upkeep', 'src/members', 'src/ap'),
  'src/search': {
    ours: ['src/store', 'src/otlp', 'src/upkeep', ...raftWords, ...seams, ...common],
    packages: ['re2js', ...pureModules],
  },
  'src/changes': {
    ours: ['src/search', 'src/store', 'src/otlp', 'src/upkeep', ...raftWords, ...seams, ...common],
    packages: pureModules,
  },
  // What a node decides about its archive. The simulator runs it.
  'src/archive': room(...below, 'src/group', 'src/search', 'src/duration-text.ts'),
  'src/deletion': room(...below, 'src/group', 'src/search'),
  // The process that writes and reads the files, and searches in them.
  'src/archive/process': {
    ours: [
      'src/archive',
      'src/search',
      'src/otlp',
      'src/store',
      ...raftWords,
      'src/platform',
      'src/outbound-fetch.ts',
      ...common,
    ],
    packages: ['*'],
  },
  'src/traces': room(
    ...below,
    'src/group',
    'src/search',
    'src/changes',
    'src/archive',
    '!src/archive/process',
    'src/deletion',
  ),
  'src/offline': room(...below, 'src/group', 'src/traces', 'src/search', 'src/archive/kept-files.ts'),
  'src/api': {
    // The door follows the files of --auth and --oidc.
    ours: [
      ...room(...below, 'src/group/cluster-admin.ts', 'src/archive/archive.ts', 'src/traces', 'src/search').ours,
      'src/deletion/deletions.ts',
      'src/outbound-fetch.ts',
      'src/duration-text.ts',
      ...['auth-file', 'client-roles', 'people-list', 'oidc-file', 'json-file', 'settings'].map(
        (name) => `src/config/${name}.ts`,
      ),
    ],
    packages: ['*'],
  },
  'src/gateway': {
    ours: ['src/api', 'src/otlp', 'src/config/cells-file.ts', 'src/store/blocks/fingerprint.ts', ...seams, ...common],
    packages: ['*'],
  },
  // It puts traces together from those of several clusters, and judges them as a node does.
  'src/gateway/join': {
    ours: [
      'src/gateway',
      ...['src/api', 'src/traces', 'src/search', 'src/otlp', 'src/sent-events.ts'],
      ...['src/raft/types.ts', 'src/store/log/disk-reads.ts'],
      ...['src/store/log/deletion-list.ts', 'src/store/log/erase-record.ts', 'src/store/erased-traces.ts'],
      ...seams,
      ...common,
    ],
    packages: ['*'],
  },
  'src/gateway.ts': { ours: ['src', '!src/cli', '!src/node.ts'], packages: ['*'] },
  'src/node.ts': { ours: ['src', '!src/cli', '!src/gateway'], packages: ['*'] },
  // `quorate dev` runs a cluster of local processes.
  'src/cli': { ours: ['src', 'cluster'], packages: ['*'] },
  src: { ours: [], packages: [] },
  // It runs in browsers, so it shares only code that uses no Node module.
  ui: {
    ours: [
      'src/otlp/wire.ts',
      'src/otlp/schema.ts',
      'src/otlp/trace-id.ts',
      'src/otlp/agents',
      'src/otlp/span-outcome.ts',
      'src/otlp/value-text.ts',
      'src/otlp/address-keys.ts',
      'src/duration-quantile.ts',
      'src/change-text.ts',
      'src/dollar-text.ts',
      'src/duration-text.ts',
      'src/group-orders.ts',
      'src/http-answers.ts',
      'src/nearest-name.ts',
      'src/sent-events.ts',
    ],
    packages: ['preact', '@preact/signals'],
  },
  // What builds the UI runs in Node.
  'ui/vite.config.ts': { ours: ['ui/saved/build.ts'], packages: ['vite'] },
  'ui/saved/build.ts': { ours: ['ui/saved/saved-trace.ts'], packages: ['vite', 'node:crypto'] },
};

const isUnder = (path: string, folder: string): boolean => path === folder || path.startsWith(`${folder}/`);

/** The key of `houses` that rules `path`, or undefined when none does. */
function houseOf(path: string): string | undefined {
  return Object.keys(houses)
    .filter((key) => isUnder(path, key))
    .toSorted((a, b) => b.length - a.length)[0];
}

/** A sentence when the file at `from` (relative to the root) must not import `specifier`, else undefined. */
function refusal(from: string, specifier: string): string | undefined {
  const name = houseOf(from);
  const house = name === undefined ? undefined : houses[name];
  if (name === undefined || house === undefined) return undefined;
  if (!specifier.startsWith('.')) {
    const module = isBuiltin(specifier) && !specifier.startsWith('node:') ? `node:${specifier}` : specifier;
    const allowed = house.packages.some(
      (entry) =>
        entry === '*' || isUnder(module, entry) || (entry.endsWith(':*') && module.startsWith(entry.slice(0, -1))),
    );
    return allowed ? undefined : `${name} must not import ${module}; go through a seam of src/platform.`;
  }
  const target = relative('.', resolve(dirname(from), specifier))
    .split(sep)
    .join('/');
  const denied = house.ours.some((entry) => entry.startsWith('!') && isUnder(target, entry.slice(1)));
  const allowed = isUnder(target, name) || house.ours.some((entry) => isUnder(target, entry));
  return allowed && !denied ? undefined : `${name} must not import ${target}: imports run one way (CONTRIBUTING.md).`;
}

/** The parts of an ESTree node and a lint context that these rules read. */
interface Node {
  readonly type: string;
  readonly name?: string;
  readonly async?: boolean;
  readonly object?: Node;
  readonly property?: Node;
  readonly key?: Node;
  readonly properties?: readonly Node[];
  readonly init?: Node | null;
  readonly parent?: Node;
  readonly typeAnnotation?: Node | null;
  readonly typeName?: Node;
  readonly source?: { readonly value?: unknown } | null;
}
interface Context {
  readonly filename: string;
  readonly cwd: string;
  report(problem: { readonly node: Node; readonly message: string }): void;
}

const importDirection = {
  create(context: Context) {
    const from = relative(context.cwd, context.filename).split(sep).join('/');
    const check = (node: Node): void => {
      const specifier = node.source?.value;
      if (typeof specifier !== 'string') return;
      const message = refusal(from, specifier);
      if (message !== undefined) context.report({ node, message });
    };
    return {
      ImportDeclaration: check,
      ExportNamedDeclaration: check,
      ExportAllDeclaration: check,
      ImportExpression: check,
      TSImportType: check,
    };
  },
};

const pureCore = {
  create(context: Context) {
    const refuse = (node: Node): void =>
      context.report({ node, message: 'The Raft core is synchronous: answer through ready(), do not wait.' });
    const refuseAsync = (node: Node): void => {
      if (node.async === true) refuse(node);
    };
    return {
      AwaitExpression: refuse,
      ForOfStatement: (node: Node & { readonly await?: boolean }): void => {
        if (node.await === true) refuse(node);
      },
      FunctionDeclaration: refuseAsync,
      FunctionExpression: refuseAsync,
      ArrowFunctionExpression: refuseAsync,
      Identifier: (node: Node): void => {
        if (node.name === 'Promise') refuse(node);
      },
    };
  },
};

/** Matches `parts` and `anything.parts`. */
const isNodeParts = (node?: Node | null): boolean => (node?.property ?? node)?.name === 'parts';

/** The stored log is reached through `NodeParts.entries` without an import, so `import-direction` cannot enforce this. */
const noRawLog = {
  create(context: Context) {
    const message = 'The stored log can contain deleted traces: read it through ShownLog instead of parts.entries.';
    return {
      MemberExpression: (node: Node): void => {
        if (node.property?.name === 'entries' && isNodeParts(node.object)) context.report({ node, message });
      },
      ObjectPattern: (node: Node): void => {
        const isParts =
          isNodeParts(node.parent?.init) || node.typeAnnotation?.typeAnnotation?.typeName?.name === 'NodeParts';
        const hasEntries = node.properties?.some(({ key }) => key?.name === 'entries') === true;
        if (isParts && hasEntries) context.report({ node, message });
      },
    };
  },
};

// oxlint wants a plugin as a default export.
export default {
  meta: { name: 'house' },
  rules: { 'import-direction': importDirection, 'pure-core': pureCore, 'no-raw-log': noRawLog },
};
