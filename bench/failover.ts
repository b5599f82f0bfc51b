/**
 * `make failover`: measures how long writes are unavailable after the leader is killed. Three real nodes run under
 * light load. Each round kills the leader with SIGKILL, measures the time until each survivor acknowledges a new
 * export, and restarts the node. Finally, every acknowledged span is looked up on every node, and a missing span fails
 * the run.
 */
import { tmpdir } from 'node:os';
import { parseArgs } from 'node:util';
import { formatCount } from '../src/common/format.ts';
import { parsePositiveInteger } from './harness/command-line.ts';
import { getMachineInfo, type MachineInfo } from './harness/measure.ts';
import { Testbed } from './harness/testbed.ts';
import { summarizeLatency } from './harness/statistics.ts';
import { formatTable } from './harness/table.ts';
import { type Failover, killLeaders, type LeaderKillResult } from './sections/kill-leaders.ts';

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
  --kills 50    the number of leaders to kill
  --nodes 3     the number of nodes in the cluster
  --dir DIR     the directory for the data (default: the temp directory)
  --verbose     print the timings of each failover`);
  process.exit(0);
}
const kills = parsePositiveInteger(values, 'kills');
const nodeCount = parsePositiveInteger(values, 'nodes');

await Testbed.run({ parentDirectory: values.dir, nodeCount }, async (testbed) => {
  const machineInfo = getMachineInfo(testbed.directory);
  let completedKills = 0;
  const result = await killLeaders(await testbed.startCluster(), kills, (id, round) => {
    completedKills += 1;
    if (values.verbose) console.log(`kill ${completedKills} (${id}): ${formatRound(round)}`);
  });
  console.log(formatReport(result, machineInfo));
  process.exitCode = result.missing.length === 0 ? 0 : 1;
});

function formatRound({ firstAckMs, noticedMs, electedMs, terms }: Failover): string {
  const acks = [...firstAckMs].map(([id, ms]) => `${id} acked after ${ms.toFixed(0)} ms`);
  const termsSuffix = terms === 1 ? '' : ` in ${terms} terms`;
  return `detected after ${noticedMs.toFixed(0)} ms, elected after ${electedMs.toFixed(0)} ms${termsSuffix}, ${acks.join(', ')}`;
}

function formatReport({ rounds, ...verification }: LeaderKillResult, machineInfo: MachineInfo): string {
  const getLastAckMs = ({ firstAckMs }: Failover): number => Math.max(...firstAckMs.values());
  const rows: readonly [string, readonly number[]][] = [
    ['kill to first ack, per survivor', rounds.flatMap(({ firstAckMs }) => [...firstAckMs.values()])],
    ['kill to first ack, slowest survivor', rounds.map(getLastAckMs)],
    [
      'ack latency of the first export after the kill',
      rounds.flatMap(({ firstExportMs }) => [...firstExportMs.values()]),
    ],
    ['kill to detection', rounds.map(({ noticedMs }) => noticedMs)],
    ['detection to election', rounds.map(({ noticedMs, electedMs }) => electedMs - noticedMs)],
    ['election to acks from all survivors', rounds.map((round) => getLastAckMs(round) - round.electedMs)],
  ];
  const splitVoteCount = rounds.filter(({ terms }) => terms > 1).length;
  return [
    `${rounds.length} leaders killed (SIGKILL) under load in a ${nodeCount}-node cluster; ${machineInfo.cpus} CPUs (${machineInfo.cpuModel}), shared by ` +
      `nodes and clients; ${machineInfo.fileSystem}; load average before the run ${machineInfo.loadAverage.toFixed(1)}`,
    '',
    ...formatTable(
      ['ms', 'p50', 'p99', 'max'],
      rows.map(([name, samples]) => [name, ...formatLatency(samples)]),
    ),
    '',
    `elections that took more than one term   ${splitVoteCount}`,
    `acked spans missing on some node         ${verification.missing.length} of ${formatCount(verification.spans)}`,
    ...verification.missing.slice(0, 10).map((span) => `  ${span}`),
  ].join('\n');
}

function formatLatency(samples: readonly number[]): string[] {
  const { p50, p99, max } = summarizeLatency(samples);
  return [p50, p99, max].map((ms) => ms.toFixed(0));
}
