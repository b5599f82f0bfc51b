/**
 * `make bench`: measures every performance target of the design on this machine, in one run beside a three-node etcd.
 * Elections, errors and retries during the run are printed with the figures, because without them the figures would
 * mean nothing.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import type { LocalCluster } from '../cluster/local-cluster.ts';
import { limits } from '../src/common/limits.ts';
import { natural, refuse, say } from './harness/command-line.ts';
import { etcdVersion } from './harness/etcd-cluster.ts';
import { commit, machine } from './harness/measure.ts';
import { Stage } from './harness/stage.ts';
import { spansPerBatch } from './load/load-messages.ts';
import { render } from './report.ts';
import { type BenchResult, type FailoverResult, type Part, parts } from './result.ts';
import { spansPerBlock } from './search/search-store.ts';
import { measureSearches } from './search/searches.ts';
import { measureArchive } from './sections/archive.ts';
import { measureBadSearch } from './sections/bad-search.ts';
import { measureBesideArchive } from './sections/beside-archive.ts';
import { measureCells } from './sections/cells.ts';
import { measureDeletion } from './sections/deletion.ts';
import { measureDoor } from './sections/door.ts';
import { measureEvents } from './sections/events.ts';
import { measureGateway } from './sections/gateway.ts';
import { killLeaders } from './sections/kill-leaders.ts';
import { measureLock } from './sections/lock.ts';
import { measureMatrix } from './sections/matrix.ts';
import { measureModes } from './sections/modes.ts';
import { compare } from './sections/rounds.ts';
import { measureSmallExports } from './sections/small-exports.ts';
import { measureStorage } from './sections/storage.ts';
import { browserIsMissing, measureUi } from './sections/ui.ts';

const usage = `make bench ROUNDS=5 SECONDS=10 ONLY=load,matrix, or node bench/main.ts with:
  --rounds 5        alternating rounds, Quorate, etcd, Quorate, etcd, of every row
  --seconds 10      length of each phase; of those of the load matrix half of that
  --only PARTS      of ${parts.join(',')}; the default is all
  --spans 2000000   at least so many are stored before anything is looked up or restarted; 10000000 for searches and the archive.
                    Half of them are deleted
  --kills 10        leaders to kill
  --nodes 3
  --dir DIR         where the data goes (default: the temp directory); must be on the disk to be measured.
                    The store for the searches stays there, and the next run uses it again
  --json FILE       where the figures go (default: bench/results/local/), the text beside them`;

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '10' },
    only: { type: 'string', default: parts.join() },
    spans: { type: 'string' },
    kills: { type: 'string', default: '10' },
    nodes: { type: 'string', default: '3' },
    dir: { type: 'string' },
    json: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});
if (values.help) {
  console.log(usage);
  process.exit(0);
}

const rounds = natural(values, 'rounds');
const seconds = natural(values, 'seconds');
const spans = values.spans === undefined ? null : natural(values, 'spans');
const kills = natural(values, 'kills');
const nodes = natural(values, 'nodes');
const asked = values.only.split(',').map((name) => parts.find((part) => part === name) ?? noPart(name));
const has = (part: Part): boolean => asked.includes(part);
const startedAt = new Date().toISOString();
const version = has('load') ? etcdVersion() : undefined;
if (has('ui') && browserIsMissing())
  refuse("Chromium is missing: install Debian's package chromium, or name the other parts with --only.");

await Stage.run({ parent: values.dir ?? tmpdir(), nodes }, async (stage) => {
  const result = await measure(stage);
  const text = render(result);
  console.log(`\n${text}`);
  const path = values.json ?? join(import.meta.dirname, 'results', 'local', `${startedAt.replaceAll(':', '')}.json`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${JSON.stringify(result, null, 2)}\n`);
  writeFileSync(path.replace(/(\.json)?$/, '.txt'), `${text}\n`);
  console.log(`\nwritten to ${path}, and the text beside it`);
});

async function measure(stage: Stage): Promise<BenchResult> {
  const { directory } = stage;
  const conditions = { commit: commit(), startedAt, machine: machine(directory), rounds, seconds };
  const options = { rounds, seconds, spans: spans ?? 2_000_000 };
  const largeStoreSpans = spans ?? 10_000_000;
  const searchStore =
    values.dir === undefined ? join(directory, 'searches') : join(values.dir, `quorate-searches-${largeStoreSpans}`);
  // First, because no other node may run beside it.
  const searches = has('search') ? await measureSearches(searchStore, largeStoreSpans) : undefined;
  if (searches !== undefined && asked.every((part) => part === 'search')) {
    const bytesPerSpan = searches.otlpBytes / searches.spans;
    return { ...conditions, nodes: 1, bytesPerSpan, spansPerBatch: spansPerBlock, searches };
  }
  const cells = has('cells') ? await measureCells(directory, options) : undefined;
  if (cells !== undefined && asked.length === 1)
    return { ...conditions, nodes: 3, bytesPerSpan: cells.bytesPerSpan, spansPerBatch, cells };
  const archive = has('archive') ? await measureArchive(directory, largeStoreSpans) : undefined;
  if (archive !== undefined && asked.length === 1)
    return { ...conditions, nodes: 0, bytesPerSpan: archive.otlpBytesPerSpan, spansPerBatch: spansPerBlock, archive };
  const besideArchive = has('beside-archive') ? await measureBesideArchive(stage, options) : undefined;
  const traces = Math.min(limits.deletionTracesMax, Math.ceil(options.spans / 2));
  const deletion = has('deletion') ? await measureDeletion(stage, traces) : undefined;
  say(`starting ${nodes} nodes in ${directory}`);
  const quorate = await stage.startQuorate();
  await quorate.sendBatchesOf(spansPerBatch);
  const { bytesPerSpan } = quorate.generator;
  // The remaining sections share one cluster, and run in this order.
  return {
    ...conditions,
    etcd: version,
    nodes,
    bytesPerSpan,
    spansPerBatch,
    searches,
    cells,
    archive,
    besideArchive,
    deletion,
    load: has('load') ? await compare(stage, quorate, options) : undefined,
    storage: has('storage') ? await measureStorage(quorate, options) : undefined,
    matrix: has('matrix') ? await measureMatrix(quorate, Math.ceil(seconds / 2)) : undefined,
    small: has('small') ? await measureSmallExports(quorate, { rounds, seconds: Math.ceil(seconds / 4) }) : undefined,
    modes: has('modes') ? await measureModes(quorate, options) : undefined,
    badSearch: has('bad-search') ? await measureBadSearch(quorate, options) : undefined,
    lock: has('lock') ? await measureLock(stage, quorate, options) : undefined,
    door: has('door') ? await measureDoor(rounds) : undefined,
    events: has('events') ? await measureEvents(quorate, options) : undefined,
    gateway: has('gateway') ? await measureGateway(quorate, options) : undefined,
    failover: has('failover') ? await measureFailover(quorate.cluster) : undefined,
    ui: has('ui') ? await measureUi(quorate.cluster.nodes[0]?.http ?? '', rounds) : undefined,
  };
}

async function measureFailover(cluster: LocalCluster): Promise<FailoverResult> {
  const killed = await killLeaders(cluster, kills, (id) => say(`${id} killed while it led`));
  return {
    rounds: killed.rounds.map(({ noticedMs, electedMs, terms }) => ({ noticedMs, electedMs, terms })),
    firstAckMs: killed.rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()]),
    missing: killed.missing.length,
    spans: killed.spans,
  };
}

function noPart(name: string): never {
  return refuse(`--only takes ${parts.join(', ')}, with commas between, not ${name}.`);
}
