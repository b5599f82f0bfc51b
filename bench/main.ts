/**
 * `make bench`: measures every performance target on this machine, with a three-node etcd cluster as the baseline.
 * Elections, errors and retries are reported with the results, because they can invalidate a measurement.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import type { LocalCluster } from '../cluster/local-cluster.ts';
import { limits } from '../src/common/limits.ts';
import { parsePositiveInteger, exitWithUsageError, logProgress } from './harness/command-line.ts';
import { getEtcdVersion } from './harness/etcd-cluster.ts';
import { getCommit, getMachineInfo } from './harness/measure.ts';
import { Testbed } from './harness/testbed.ts';
import { spansPerBatch } from './load/load-messages.ts';
import { measurePacks, packsParts, parsePacksFlags } from './packs/packs.ts';
import { renderReport } from './report.ts';
import { type BenchResult, type FailoverResult, type Section, sections } from './result.ts';
import { spansPerBlock } from './search/search-store.ts';
import { measureSearches } from './search/searches.ts';
import { measureArchive } from './sections/archive.ts';
import { measureBadSearch } from './sections/bad-search.ts';
import { measureBesideArchive } from './sections/beside-archive.ts';
import { measureCells } from './sections/cells.ts';
import { measureDeletion } from './sections/deletion.ts';
import { measureAuthorization } from './sections/authorization.ts';
import { measureEvents } from './sections/events.ts';
import { measureGateway } from './sections/gateway.ts';
import { killLeaders } from './sections/kill-leaders.ts';
import { measureLatency } from './sections/latency.ts';
import { measureSecurity } from './sections/security.ts';
import { measureMatrix } from './sections/matrix.ts';
import { measureModes } from './sections/modes.ts';
import { compareWithEtcd } from './sections/etcd-comparison.ts';
import { measureSmallExports } from './sections/small-exports.ts';
import { measureStorage } from './sections/storage.ts';
import { isBrowserMissing, measureUi } from './sections/ui.ts';
import { measureTenants } from './tenants.ts';

const usage = `make bench ROUNDS=5 SECONDS=10 ONLY=load,matrix, or node bench/main.ts with:
  --rounds 5        the number of rounds per measurement; Quorate and etcd alternate in each round
  --seconds 10      the duration of each phase; phases of the load matrix last half as long
  --only SECTIONS   the sections to run, from ${sections.join(',')}; the default is all
  --spans 2000000   the minimum number of spans to store before measuring lookups and restarts; the deletion section deletes half.
                    Other defaults: 10000000 for search and archive, 1000000 for packs and for the backlog in latency, 200000 for tenants
  --parts PARTS     the parts of the packs section to run, from ${packsParts.join(',')}; the default is all
  --recording FILE  a recording for the packs section to store instead of generated spans (see bench/README.md)
  --baseline DIR    another checkout for the packs and tenants sections to compare with; the default is this one with packing off
  --kills 10        the number of leaders to kill
  --nodes 3         the number of nodes in the cluster
  --dir DIR         the directory for the data (default: the temp directory); must be on the disk to be measured.
                    If set, the search section keeps its store there for reuse by the next run
  --json FILE       the file for the JSON result (default: in bench/results/local/); the text report is written next to it`;

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '10' },
    only: { type: 'string', default: sections.join() },
    spans: { type: 'string' },
    parts: { type: 'string', default: packsParts.join() },
    recording: { type: 'string' },
    baseline: { type: 'string' },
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

const rounds = parsePositiveInteger(values, 'rounds');
const seconds = parsePositiveInteger(values, 'seconds');
const spans = values.spans === undefined ? null : parsePositiveInteger(values, 'spans');
const kills = parsePositiveInteger(values, 'kills');
const nodeCount = parsePositiveInteger(values, 'nodes');
const selectedSections = values.only
  .split(',')
  .map((name) => sections.find((section) => section === name) ?? rejectUnknownSection(name));
const isSelected = (section: Section): boolean => selectedSections.includes(section);
if (isSelected('latency') && nodeCount < 3) exitWithUsageError('The latency section needs --nodes 3 or more.');
const packsSettings = parsePacksFlags(values);
const startedAt = new Date().toISOString();
const etcdVersion = isSelected('load') ? getEtcdVersion() : undefined;
if (isSelected('ui') && isBrowserMissing())
  exitWithUsageError(
    "Chromium was not found: install Debian's chromium package, or exclude the ui section with --only.",
  );

await Testbed.run({ parentDirectory: values.dir ?? tmpdir(), nodeCount }, async (testbed) => {
  const result = await measure(testbed);
  const text = renderReport(result);
  console.log(`\n${text}`);
  const path = values.json ?? join(import.meta.dirname, 'results', 'local', `${startedAt.replaceAll(':', '')}.json`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${JSON.stringify(result, null, 2)}\n`);
  writeFileSync(path.replace(/(\.json)?$/, '.txt'), `${text}\n`);
  console.log(`\nresults written to ${path}, with the text report in the same directory`);
});

async function measure(testbed: Testbed): Promise<BenchResult> {
  const { directory } = testbed;
  const conditions = { commit: getCommit(), startedAt, machine: getMachineInfo(directory), rounds, seconds };
  const options = { rounds, seconds, spans: spans ?? 2_000_000 };
  const largeStoreSpans = spans ?? 10_000_000;
  const searchStoreDirectory =
    values.dir === undefined ? join(directory, 'searches') : join(values.dir, `quorate-searches-${largeStoreSpans}`);
  // Runs first, because no other node may be running at the same time.
  const searches = isSelected('search') ? await measureSearches(searchStoreDirectory, largeStoreSpans) : undefined;
  if (searches !== undefined && selectedSections.every((section) => section === 'search')) {
    const bytesPerSpan = searches.otlpBytes / searches.spans;
    return { ...conditions, nodes: 1, bytesPerSpan, spansPerBatch: spansPerBlock, searches };
  }
  const cells = isSelected('cells') ? await measureCells(directory, options) : undefined;
  if (cells !== undefined && selectedSections.length === 1)
    return { ...conditions, nodes: 3, bytesPerSpan: cells.bytesPerSpan, spansPerBatch, cells };
  const archive = isSelected('archive') ? await measureArchive(directory, largeStoreSpans) : undefined;
  if (archive !== undefined && selectedSections.length === 1)
    return { ...conditions, nodes: 0, bytesPerSpan: archive.otlpBytesPerSpan, spansPerBatch: spansPerBlock, archive };
  const packsOptions = { ...options, spans: spans ?? 1_000_000 };
  const packs = isSelected('packs') ? await measurePacks(testbed, packsSettings, packsOptions) : undefined;
  if (packs !== undefined && selectedSections.length === 1)
    return { ...conditions, nodes: nodeCount, bytesPerSpan: packs.bytesPerSpan, spansPerBatch, packs };
  const tenants = isSelected('tenants')
    ? await measureTenants(testbed, packsSettings.baselineProgram, { ...options, spans: spans ?? 200_000 })
    : undefined;
  if (tenants !== undefined && selectedSections.length === 1)
    return { ...conditions, nodes: nodeCount, bytesPerSpan: tenants.bytesPerSpan, spansPerBatch, tenants };
  const latency = isSelected('latency')
    ? await measureLatency(testbed, { ...options, kills, backlogSpans: spans ?? 1_000_000 })
    : undefined;
  if (latency !== undefined && selectedSections.length === 1)
    return { ...conditions, nodes: nodeCount, bytesPerSpan: latency.bytesPerSpan, spansPerBatch, latency };
  const besideArchive = isSelected('beside-archive') ? await measureBesideArchive(testbed, options) : undefined;
  const traceCount = Math.min(limits.deletionTracesMax, Math.ceil(options.spans / 2));
  const deletion = isSelected('deletion') ? await measureDeletion(testbed, traceCount) : undefined;
  logProgress(`starting ${nodeCount} nodes in ${directory}`);
  const quorate = await testbed.startQuorate();
  await quorate.setBatchSize(spansPerBatch);
  const { bytesPerSpan } = quorate.generator;
  // The remaining sections share one cluster, and run in this order.
  return {
    ...conditions,
    etcd: etcdVersion,
    nodes: nodeCount,
    bytesPerSpan,
    spansPerBatch,
    searches,
    cells,
    archive,
    besideArchive,
    deletion,
    packs,
    tenants,
    latency,
    load: isSelected('load') ? await compareWithEtcd(testbed, quorate, options) : undefined,
    storage: isSelected('storage') ? await measureStorage(quorate, options) : undefined,
    matrix: isSelected('matrix') ? await measureMatrix(quorate, Math.ceil(seconds / 2)) : undefined,
    small: isSelected('small')
      ? await measureSmallExports(quorate, { rounds, seconds: Math.ceil(seconds / 4) })
      : undefined,
    modes: isSelected('modes') ? await measureModes(quorate, options) : undefined,
    badSearch: isSelected('bad-search') ? await measureBadSearch(quorate, options) : undefined,
    lock: isSelected('lock') ? await measureSecurity(testbed, quorate, options) : undefined,
    authorizer: isSelected('door') ? await measureAuthorization(rounds) : undefined,
    events: isSelected('events') ? await measureEvents(quorate, options) : undefined,
    gateway: isSelected('gateway') ? await measureGateway(quorate, options) : undefined,
    failover: isSelected('failover') ? await measureFailover(quorate.cluster) : undefined,
    ui: isSelected('ui') ? await measureUi(quorate.cluster.nodes[0]?.http ?? '', rounds) : undefined,
  };
}

async function measureFailover(cluster: LocalCluster): Promise<FailoverResult> {
  const outcome = await killLeaders(cluster, kills, (id) => logProgress(`killed the leader ${id}`));
  return {
    rounds: outcome.rounds.map(({ noticedMs, electedMs, terms }) => ({ noticedMs, electedMs, terms })),
    firstAckMs: outcome.rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()]),
    missing: outcome.missing.length,
    spans: outcome.spans,
  };
}

function rejectUnknownSection(name: string): never {
  return exitWithUsageError(`--only must be a comma-separated list of ${sections.join(', ')}, not ${name}.`);
}
