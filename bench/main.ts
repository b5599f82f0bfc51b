/**
 * `make bench`: measures every performance target of the design on this machine, in one run beside a three-node etcd.
 * Elections, errors and retries during the run are printed with the figures, because without them the figures would
 * mean nothing.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { limits } from '../src/common/limits.ts';
import { measureArchive } from './sections/archive.ts';
import { measureBadSearch } from './sections/bad-search.ts';
import { measureBesideArchive } from './sections/beside-archive.ts';
import { measureCells } from './sections/cells.ts';
import { natural, refuse, say } from './harness/command-line.ts';
import { measureDeletion } from './sections/deletion.ts';
import { etcdVersion } from './harness/etcd-cluster.ts';
import { killLeaders } from './sections/kill-leaders.ts';
import { measureDoor } from './sections/door.ts';
import { measureEvents } from './sections/events.ts';
import { measureGateway } from './sections/gateway.ts';
import { measureLock } from './sections/lock.ts';
import { measureMatrix } from './sections/matrix.ts';
import { commit, machine } from './harness/measure.ts';
import { measureModes } from './sections/modes.ts';
import { render } from './report.ts';
import { parts } from './result.ts';
import type { BenchResult, Part } from './result.ts';
import { compare, spansPerBatch } from './sections/rounds.ts';
import { spansPerBlock } from './search/search-store.ts';
import { measureSearches, type SearchesOptions } from './search/searches.ts';
import { measureSmallExports } from './sections/small-exports.ts';
import { Stage } from './harness/stage.ts';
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
const version = has('load') ? etcdIfThere() : undefined;
if (has('ui') && browserIsMissing())
  refuse("Chromium is missing: install Debian's package chromium, or name the other parts with --only.");
const stage = new Stage({ parent: values.dir ?? tmpdir(), nodes });

try {
  const result = await measure();
  const text = render(result);
  console.log(`\n${text}`);
  const path = values.json ?? join(import.meta.dirname, 'results', 'local', `${startedAt.replaceAll(':', '')}.json`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${JSON.stringify(result, null, 2)}\n`);
  writeFileSync(path.replace(/(\.json)?$/, '.txt'), `${text}\n`);
  console.log(`\nwritten to ${path}, and the text beside it`);
} catch (error) {
  if (!stage.isInterrupted) throw error;
} finally {
  await stage.close();
}

async function measure(): Promise<BenchResult> {
  const conditions = { commit: commit(), startedAt, machine: machine(stage.directory), rounds, seconds };
  // First, because no other node may run beside it.
  const searches = has('search') ? await measureSearches(searchesOptions()) : undefined;
  if (searches !== undefined && asked.every((part) => part === 'search')) {
    const bytesPerSpan = searches.otlpBytes / searches.spans;
    return { ...conditions, nodes: 1, bytesPerSpan, spansPerBatch: spansPerBlock, searches };
  }
  const cells = has('cells') ? await measureCells({ rounds, seconds, directory: stage.directory, say }) : undefined;
  if (cells !== undefined && asked.length === 1)
    return { ...conditions, nodes: 3, bytesPerSpan: cells.bytesPerSpan, spansPerBatch, cells };
  const archive = has('archive')
    ? await measureArchive({ spans: spans ?? 10_000_000, directory: stage.directory, say })
    : undefined;
  if (archive !== undefined && asked.length === 1)
    return { ...conditions, nodes: 0, bytesPerSpan: archive.otlpBytesPerSpan, spansPerBatch: spansPerBlock, archive };
  const options = { rounds, seconds, spans: spans ?? 2_000_000, say };
  const besideArchive = has('beside-archive') ? await measureBesideArchive(stage, options) : undefined;
  const traces = Math.min(limits.deletionTracesMax, Math.ceil(options.spans / 2));
  const deletion = has('deletion') ? await measureDeletion(stage, { traces, say }) : undefined;
  say(`starting ${nodes} nodes in ${stage.directory}`);
  const quorate = await stage.startQuorate();
  await quorate.sendBatchesOf(spansPerBatch);
  const { bytesPerSpan } = quorate.generator;
  const load = has('load') ? await compare(stage, quorate, options) : undefined;
  const storage = has('storage') ? await measureStorage(quorate, options) : undefined;
  const matrix = has('matrix')
    ? await measureMatrix(quorate, { ...options, seconds: Math.ceil(seconds / 2) })
    : undefined;
  const { directory } = stage;
  const small = has('small')
    ? await measureSmallExports(quorate, { ...options, seconds: Math.ceil(seconds / 4), directory })
    : undefined;
  const compared = has('modes') ? await measureModes(quorate, options) : undefined;
  const badSearch = has('bad-search') ? await measureBadSearch(quorate, options) : undefined;
  const lock = has('lock') ? await measureLock(stage, quorate, options) : undefined;
  const door = has('door') ? await measureDoor({ rounds }) : undefined;
  const events = has('events') ? await measureEvents(quorate, options) : undefined;
  const gateway = has('gateway') ? await measureGateway(quorate, options) : undefined;
  const killed = has('failover')
    ? await killLeaders(quorate.cluster, kills, (id) => say(`${id} killed while it led`))
    : undefined;
  const ui = has('ui') ? await measureUi({ url: quorate.cluster.nodes[0]?.http ?? '', rounds, say }) : undefined;
  return {
    ...conditions,
    ...(version === undefined ? {} : { etcd: version }),
    nodes,
    bytesPerSpan,
    spansPerBatch,
    ...(searches === undefined ? {} : { searches }),
    ...(load === undefined ? {} : { load }),
    ...(storage === undefined ? {} : { storage }),
    ...(matrix === undefined ? {} : { matrix }),
    ...(small === undefined ? {} : { small }),
    ...(ui === undefined ? {} : { ui }),
    ...(archive === undefined ? {} : { archive }),
    ...(besideArchive === undefined ? {} : { besideArchive }),
    ...(deletion === undefined ? {} : { deletion }),
    ...(compared === undefined ? {} : { modes: compared }),
    ...(badSearch === undefined ? {} : { badSearch }),
    ...(lock === undefined ? {} : { lock }),
    ...(door === undefined ? {} : { door }),
    ...(events === undefined ? {} : { events }),
    ...(gateway === undefined ? {} : { gateway }),
    ...(cells === undefined ? {} : { cells }),
    ...(killed === undefined
      ? {}
      : {
          failover: {
            rounds: killed.rounds.map(({ noticedMs, electedMs, terms }) => ({ noticedMs, electedMs, terms })),
            firstAckMs: killed.rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()]),
            missing: killed.missing.length,
            spans: killed.spans,
          },
        }),
  };
}

function searchesOptions(): SearchesOptions {
  const wanted = spans ?? 10_000_000;
  const directory =
    values.dir === undefined ? join(stage.directory, 'searches') : join(values.dir, `quorate-searches-${wanted}`);
  return { directory, spans: wanted, say };
}

function etcdIfThere(): string {
  try {
    return etcdVersion();
  } catch (error) {
    return refuse(error instanceof Error ? error.message : String(error));
  }
}

function noPart(name: string): never {
  return refuse(`--only takes ${parts.join(', ')}, with commas between, not ${name}.`);
}
