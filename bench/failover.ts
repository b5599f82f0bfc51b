/**
 * `make failover`: measures how long writes stop when the leader is killed. Three real nodes are under a small load. In
 * each round the leader is killed with -9, the time until each survivor acknowledges a new export is measured, and the
 * node is started again. At the end every acknowledged span is looked up on every node. A missing span fails the run.
 */
import { tmpdir } from 'node:os';
import { parseArgs } from 'node:util';
import { natural } from './harness/command-line.ts';
import { machine, type Machine } from './harness/measure.ts';
import { Stage } from './harness/stage.ts';
import { latency } from './harness/statistics.ts';
import { table } from './harness/table.ts';
import { type Failover, killLeaders, type Kills } from './sections/kill-leaders.ts';

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '50' },
    nodes: { type: 'string', default: '3' },
    dir: { type: 'string', default: tmpdir() },
    verbose: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});
if (values.help) {
  console.log(`make failover KILLS=50, or node bench/failover.ts with:
  --kills 50    leaders to kill
  --nodes 3
  --dir DIR     where the data goes (default: the temp directory)
  --verbose     a line for each kill`);
  process.exit(0);
}
const kills = natural(values, 'kills');
const nodes = natural(values, 'nodes');

await Stage.run({ parent: values.dir, nodes }, async (stage) => {
  const before = machine(stage.directory);
  let kill = 0;
  const result = await killLeaders(await stage.startCluster(), kills, (id, round) => {
    kill += 1;
    if (values.verbose) console.log(`kill ${kill} of ${id}: ${line(round)}`);
  });
  console.log(report(result, before));
  process.exitCode = result.missing.length === 0 ? 0 : 1;
});

function line({ firstAckMs, noticedMs, electedMs, terms }: Failover): string {
  const acks = [...firstAckMs].map(([id, ms]) => `${id} acks after ${ms.toFixed(0)} ms`);
  const inTerms = terms === 1 ? '' : ` in ${terms} terms`;
  return `noticed after ${noticedMs.toFixed(0)} ms, elected after ${electedMs.toFixed(0)} ms${inTerms}, ${acks.join(', ')}`;
}

function report({ rounds, ...acked }: Kills, before: Machine): string {
  const last = ({ firstAckMs }: Failover): number => Math.max(...firstAckMs.values());
  const rows: readonly [string, readonly number[]][] = [
    ['killed to first ack, through each survivor', rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()])],
    ['... through the later of them', rounds.map(last)],
    ['ack of the export sent at the kill', rounds.flatMap(({ firstExportMs }) => [...firstExportMs.values()])],
    ['killed to noticed', rounds.map(({ noticedMs }) => noticedMs)],
    ['noticed to elected', rounds.map(({ noticedMs, electedMs }) => electedMs - noticedMs)],
    ['elected to acks through all', rounds.map((round) => last(round) - round.electedMs)],
  ];
  const split = rounds.filter(({ terms }) => terms > 1).length;
  return [
    `${rounds.length} leaders of ${nodes} nodes killed (-9) under load; ${before.cpus} CPUs (${before.cpuModel}), shared by ` +
      `nodes and clients; ${before.fileSystem}; load average before the run ${before.loadAverage.toFixed(1)}`,
    '',
    ...table(
      ['ms', 'p50', 'p99', 'max'],
      rows.map(([name, samples]) => [name, ...formatLatency(samples)]),
    ),
    '',
    `elections that took more than one term   ${split}`,
    `acked spans missing on some node         ${acked.missing.length} of ${acked.spans.toLocaleString('en')}`,
    ...acked.missing.slice(0, 10).map((span) => `  ${span}`),
  ].join('\n');
}

function formatLatency(samples: readonly number[]): string[] {
  const { p50, p99, max } = latency(samples);
  return [p50, p99, max].map((ms) => ms.toFixed(0));
}
