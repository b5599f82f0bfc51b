/**
 * `make profile`: shows where the leader spends its CPU time at peak load. Writes a flame graph of the main thread as a
 * single HTML file, and prints the most expensive functions of each thread group. Profiling adds overhead, so the
 * results are fractions of CPU time, not throughput.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { parsePositiveInteger, exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { getCommit, getPid } from '../harness/measure.ts';
import { sumBy } from '../harness/statistics.ts';
import { Testbed } from '../harness/testbed.ts';
import { formatFigure, formatColumns } from '../harness/table.ts';
import { closedLoop, formats } from '../load/load-messages.ts';
import {
  buildCallTree,
  renderFlameGraph,
  inspectorEnvironment,
  captureCpuProfile,
  sumSelfTimes,
} from './cpu-profile.ts';
import { readCpuUsByGroup, captureNativeProfile } from './thread-groups.ts';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '10' },
    'in-flight': { type: 'string', default: '16' },
    batch: { type: 'string', default: '512' },
    format: { type: 'string', default: 'protobuf' },
    top: { type: 'string', default: '25' },
    dir: { type: 'string', default: tmpdir() },
    out: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});
if (values.help) {
  console.log(`make profile SECONDS=10, or node bench/profiling/profile.ts with:
  --seconds 10       the duration of the load for each of the two profiles
  --in-flight 16     the number of concurrent exports
  --batch 512        the number of spans per export
  --format protobuf  the export format; alternatives: ${formats.filter((name) => name !== 'protobuf').join(', ')}
  --top 25           the number of functions per table
  --dir DIR          the directory for the data (default: the temp directory)
  --out FILE         the file for the flame graph (default: in bench/results/local/)`);
  process.exit(0);
}

const seconds = parsePositiveInteger(values, 'seconds');
const maxRows = parsePositiveInteger(values, 'top');
const format =
  formats.find((name) => name === values.format) ??
  exitWithUsageError(`--format must be one of ${formats.join(', ')}.`);
const spec = { seconds, format, ...closedLoop(parsePositiveInteger(values, 'in-flight')) };
const warmUpSeconds = 4;
/** Symbols are truncated, because C++ template names are long. */
const maxSymbolLength = 100;
const root = resolve(import.meta.dirname, '../..');

await Testbed.run({ parentDirectory: values.dir, nodeCount: 3 }, profileLeader);

async function profileLeader(testbed: Testbed): Promise<void> {
  const quorate = await testbed.startQuorate(inspectorEnvironment);
  await quorate.setBatchSize(parsePositiveInteger(values, 'batch'));
  await quorate.runLoad({ ...spec, seconds: warmUpSeconds });
  const { leader } = await quorate.getLeader();
  const pid = getPid(quorate.cluster.node(leader));

  logProgress(`capturing a V8 profile of the main thread of the leader ${leader}`);
  const cpuProfile = await captureCpuProfile(quorate.cluster.node(leader), () => quorate.runLoad(spec));
  logProgress('capturing a native profile of all threads of the leader');
  const startCpuUsByGroup = readCpuUsByGroup(pid);
  const [nativeSamples, load] = await Promise.all([
    captureNativeProfile(pid, Math.max(1, seconds - 1), join(testbed.directory, 'perf.data')),
    quorate.runLoad(spec),
  ]);
  const endCpuUsByGroup = readCpuUsByGroup(pid);

  const tree = buildCallTree(cpuProfile, root);
  const title = `The leader's main thread, ${values['in-flight']} exports of ${values.batch} spans in flight as ${format}`;
  const path =
    values.out ?? join(root, 'bench/results/local', `flame-${new Date().toISOString().replaceAll(':', '')}.html`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, renderFlameGraph(tree, `${title} (commit ${getCommit()})`));

  console.log(`${title}; leader CPU time only, in us per acked span\n`);
  const groups = Array.from(endCpuUsByGroup, ([name, us]) => ({ name, us: us - (startCpuUsByGroup.get(name) ?? 0) }));
  const totalUs = sumBy(groups, ({ us }) => us);
  const activeGroups = groups.filter(({ us }) => us > 0).toSorted((a, b) => b.us - a.us);
  printTable([...activeGroups, { name: 'all', us: totalUs }], {
    threads: ({ name }) => name,
    'us/span': ({ us }) => formatFigure(us / load.spansAcked),
    share: ({ us }) => formatShare(us, totalUs),
  });
  printTable(sumSelfTimes(tree).slice(0, maxRows), {
    'main thread, self time by function (V8)': ([name]) => name,
    share: ([, us]) => formatShare(us, tree.totalUs),
  });
  for (const { name } of activeGroups) {
    const samples = nativeSamples.filter(({ group }) => group === name);
    const groupTotal = sumBy(samples, ({ percent }) => percent);
    if (groupTotal === 0) continue;
    printTable(samples.slice(0, maxRows), {
      [`${name}, native functions (perf)`]: ({ symbol }) => symbol.slice(0, maxSymbolLength),
      share: ({ percent }) => formatShare(percent, groupTotal),
    });
  }
  if (nativeSamples.length === 0)
    console.log('native profile unavailable: perf is not installed or lacks permission (apt-get install linux-perf)\n');
  console.log(`flame graph: ${path}`);
}

function formatShare(part: number, total: number): string {
  return `${((100 * part) / total).toFixed(1)}%`;
}

function printTable<T>(items: readonly T[], columns: Readonly<Record<string, (item: T) => string>>): void {
  console.log(`${formatColumns(items, columns).join('\n')}\n`);
}
