/**
 * `make bench`: measures every performance target on this machine, with a three-node etcd cluster as the baseline.
 * Elections, errors and retries are reported with the results, because they can invalidate a measurement.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { fleetParts } from './fleet/fleet.ts';
import { parsePositiveInteger, exitWithUsageError, logProgress } from './harness/command-line.ts';
import { getEtcdVersion } from './harness/etcd-cluster.ts';
import { getCommit, getMachineInfo } from './harness/measure.ts';
import { Testbed } from './harness/testbed.ts';
import { spansPerBatch } from './load/load-messages.ts';
import { packsParts, parsePacksFlags } from './packs/packs.ts';
import { parsePeersFlags, peersParts } from './peers/peers.ts';
import {
  type BenchResult,
  type Section,
  type SectionResults,
  sections,
  sharedSections,
  standaloneSections,
} from './registry.ts';
import { renderReport } from './report.ts';

const sectionNames = sections.map(([, { name }]) => name);

const usage = `make bench ROUNDS=5 SECONDS=10 ONLY=load,failover, or node bench/main.ts with:
  --rounds 5        the number of rounds per measurement; Quorate and etcd alternate in each round
  --seconds 10      the duration of each phase
  --only SECTIONS   the sections to run, from ${sectionNames.join(',')}; the default is all
  --spans 2000000   the number of spans to store; the deletion section deletes half.
                    Other defaults: 24000000 for day, 10000000 for fleet and archive, 1000000 for packs, peers and for the backlog in latency, 200000 for tenants
  --parts PARTS     the parts to run: ${fleetParts.join(',')} for fleet, ${packsParts.join(',')} for packs, and ${peersParts.join(',')} for peers; the default is all
  --recording FILE  a recording for the packs, peers and day sections to store instead of generated spans (see bench/README.md)
  --baseline DIR    another checkout for the fleet, packs, peers, day, small and tenants sections to compare with; for packs and tenants, the default is this one with packing off
  --program FILE  the bin/quorate that the fleet, peers, day and small sections measure, such as a package's (default: this checkout's)
  --victoria-traces FILE  a VictoriaTraces binary for the fleet, peers, day and small sections to compare with
  --queries TEXT    runs only the queries of the fleet, peers and day sections whose label contains the text; for fleet, | separates alternatives
  --seed 1          the seed of the fleet's services and traffic
  --messy           adds resent exports, late spans, log records, a second tenant and a wrong clock to the day section
  --copy-baseline   in the fleet and day sections, queries a copy of the baseline's store instead of loading this checkout
  --pack-after off  the nodes' setting, unless a section has its own; if it is on, the backlog of one phase can slow a later one
  --kills 10        the number of leaders to kill
  --nodes 3         the number of nodes in the cluster
  --dir DIR         the directory for the data (default: the temp directory); must be on the disk to be measured.
                    If set, the fleet, peers and day sections keep their stores there for reuse by the next run
  --json FILE       the file for the JSON result (default: in bench/results/local/); the text report is written next to it`;

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '10' },
    only: { type: 'string', default: sectionNames.join() },
    spans: { type: 'string' },
    parts: { type: 'string' },
    recording: { type: 'string' },
    baseline: { type: 'string' },
    program: { type: 'string' },
    'victoria-traces': { type: 'string' },
    queries: { type: 'string' },
    seed: { type: 'string', default: '1' },
    messy: { type: 'boolean', default: false },
    'copy-baseline': { type: 'boolean', default: false },
    'pack-after': { type: 'string', default: 'off' },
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
const spans = values.spans === undefined ? undefined : parsePositiveInteger(values, 'spans');
const kills = parsePositiveInteger(values, 'kills');
const nodeCount = parsePositiveInteger(values, 'nodes');
const packAfter = values['pack-after'];
const selectedNames = new Set(values.only.split(','));
for (const name of selectedNames)
  if (!sectionNames.includes(name))
    exitWithUsageError(`--only must be a comma-separated list of ${sectionNames.join(', ')}, not ${name}.`);
if (selectedNames.has('latency') && nodeCount < 3) exitWithUsageError('The latency section needs --nodes 3 or more.');
const partsBySection = Object.entries({ fleet: fleetParts, packs: packsParts, peers: peersParts });
const knownParts: readonly string[] = partsBySection.flatMap(([name, names]) => (selectedNames.has(name) ? names : []));
const { parts = knownParts.join() } = values;
if (values.parts !== undefined && knownParts.length === 0)
  exitWithUsageError('--parts applies only to the fleet, packs and peers sections.');
if (values.parts?.split(',').some((part) => !knownParts.includes(part)))
  exitWithUsageError(`--parts must be a comma-separated list of ${knownParts.join(', ')}, not ${parts}.`);
const packs = parsePacksFlags({ ...values, parts });
const peers = parsePeersFlags({ ...values, parts });
const day = { ...peers, isMessy: values.messy, isBaselineCopied: values['copy-baseline'] };
const fleet = { ...peers, seed: parsePositiveInteger(values, 'seed'), isBaselineCopied: day.isBaselineCopied };
if (day.isBaselineCopied && day.programs.baseline === undefined)
  exitWithUsageError('--copy-baseline requires --baseline.');
if (day.isMessy && day.programs.VictoriaTraces !== undefined)
  exitWithUsageError(
    '--messy cannot be combined with --victoria-traces, because VictoriaTraces counts resent spans twice.',
  );
const startedAt = new Date().toISOString();
const etcd = selectedNames.has('load') ? getEtcdVersion() : undefined;

await Testbed.run({ parentDirectory: values.dir ?? tmpdir(), nodeCount, packAfter }, async (testbed) => {
  const result = await measure(testbed);
  const text = renderReport(result);
  console.log(`\n${text}`);
  const path = values.json ?? join(import.meta.dirname, 'results', 'local', `${startedAt.replaceAll(':', '')}.json`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${JSON.stringify(result, null, 2)}\n`);
  writeFileSync(path.replace(/(\.json)?$/, '.txt'), `${text}\n`);
  console.log(`\nresults written to ${path}, with the text report in the same directory`);
  if (sections.some(([key, section]) => key in result && section.hasFailed?.(result[key]))) process.exitCode = 1;
});

async function measure(testbed: Testbed): Promise<BenchResult> {
  const machine = getMachineInfo(testbed.directory);
  const conditions = {
    commit: getCommit(),
    startedAt,
    machine,
    rounds,
    seconds,
    etcd,
    nodes: nodeCount,
    spansPerBatch,
  };
  const context = { testbed, rounds, seconds, spans, kills, persistentDirectory: values.dir, fleet, packs, peers, day };
  const results = await runSections(standaloneSections, context);
  for (const [key, section] of sections)
    if (selectedNames.size === 1 && key in results && section.getWorkload !== undefined)
      return { ...conditions, ...section.getWorkload(results[key]), ...results };
  logProgress(`starting ${nodeCount} nodes in ${testbed.directory}`);
  const quorate = await testbed.startQuorate();
  await quorate.setBatchSize(spansPerBatch);
  const { bytesPerSpan } = quorate.generator;
  return { ...conditions, bytesPerSpan, ...results, ...(await runSections(sharedSections, { ...context, quorate })) };
}

/** Runs the selected sections of `group`, in order. */
async function runSections<Context>(
  group: Readonly<Record<string, Section<unknown, Context>>>,
  context: Context,
): Promise<SectionResults> {
  const results: Record<string, unknown> = {};
  for (const [key, section] of Object.entries(group))
    if (selectedNames.has(section.name)) results[key] = await section.measure(context);
  return results;
}
