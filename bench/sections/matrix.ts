/**
 * Measures a matrix of loads in one short phase each, varying the format, batch size, concurrency and receiving nodes.
 */
import { formatCount, pluralize } from '../../src/common/format.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import type { LatencyStats } from '../harness/statistics.ts';
import { type Phase, runPhase } from '../harness/phases.ts';
import { formatColumns, formatFigure } from '../harness/table.ts';
import { closedLoop, type LoadShape, peakLoad, spansPerBatch } from '../load/load-messages.ts';

const manyConnections = 256;
const lookupLoad = { lookupsInFlight: 3, lookupPauseMs: 50 } as const;

interface MatrixCase {
  readonly name: string;
  readonly batchSize?: number;
  readonly spec: LoadShape;
}

interface NodeSelection {
  readonly name: string;
  readonly nodeIndexes: readonly number[];
}

/** Returns the sets of nodes to send load to. The argument lists node indexes, with the leader first. */
function createNodeSelections([leader = 0, ...followers]: readonly number[]): NodeSelection[] {
  return [
    { name: 'through the leader only', nodeIndexes: [leader] },
    { name: 'through a follower only', nodeIndexes: followers.slice(0, 1) },
    ...(followers.length > 2 ? [{ name: 'through three nodes', nodeIndexes: [leader, ...followers.slice(0, 2)] }] : []),
  ];
}

function createCases(orderedNodeIndexes: readonly number[]): MatrixCase[] {
  const continuousLookupLoad = { ...lookupLoad, lookupPauseMs: 0 };
  return [
    ...[1, 2, 4, 16, 32, 64].map((inFlight) => ({ name: `${inFlight} in flight`, spec: closedLoop(inFlight) })),
    ...createNodeSelections(orderedNodeIndexes).map(({ name, nodeIndexes }) => ({
      name,
      spec: { ...peakLoad, nodeIndexes },
    })),
    ...(['grpc', 'gzip', 'json'] as const).map((format) => ({
      name: `${format} format`,
      spec: { ...peakLoad, format },
    })),
    { name: 'with lookups', spec: { ...peakLoad, ...lookupLoad } },
    { name: 'lookups only', spec: continuousLookupLoad },
    ...createNodeSelections(orderedNodeIndexes).map(({ name, nodeIndexes }) => ({
      name: `lookups ${name}`,
      spec: { ...continuousLookupLoad, nodeIndexes },
    })),
    ...[1, 10, 100, 8_192].map((batchSize) => ({ name: formatBatchSize(batchSize), batchSize, spec: peakLoad })),
    { name: `${manyConnections} connections, ${formatBatchSize(1)}`, batchSize: 1, spec: closedLoop(manyConnections) },
  ];
}

const formatBatchSize = (batchSize: number): string => `${pluralize(batchSize, 'span')} per export`;

export async function measureMatrix({ quorate, seconds }: SharedClusterContext): Promise<Phase[]> {
  const { leader } = await quorate.getLeader();
  const { nodes } = quorate.cluster;
  const leaderIndex = nodes.findIndex(({ id }) => id === leader);
  const orderedNodeIndexes = nodes.map((_, n) => (leaderIndex + n) % nodes.length);
  const phases: Phase[] = [];
  let currentBatchSize: number | undefined;
  for (const { name, batchSize = spansPerBatch, spec } of createCases(orderedNodeIndexes)) {
    if (batchSize !== currentBatchSize) await quorate.setBatchSize(batchSize);
    currentBatchSize = batchSize;
    phases.push(await runPhase({ name }, quorate, { seconds: Math.ceil(seconds / 2), ...spec }));
  }
  return phases;
}

const formatP50P99 = ({ count, p50, p99 }: LatencyStats): string =>
  count === 0 ? '' : `${formatFigure(p50)} / ${formatFigure(p99)}`;

export const renderMatrix = (phases: readonly Phase[]): string[] =>
  formatColumns(phases, {
    load: ({ name }) => name,
    'spans/s': ({ load }) => (load.spansAcked === 0 ? '' : formatCount(Math.round(load.spansPerSecond))),
    'MB/s': ({ load }) => (load.spansAcked === 0 ? '' : formatFigure(load.bytesPerSecond / 1e6)),
    'CPU us/span': ({ load, cpuUsPerSpan }) => (load.spansAcked === 0 ? '' : formatFigure(cpuUsPerSpan)),
    'ack p50 / p99 ms': ({ load }) => formatP50P99(load.ack),
    'lookup p50 / p99 ms': ({ load }) => formatP50P99(load.lookup),
    'loop delay p99 ms': ({ leaderLoopDelayP99Ms }) => formatFigure(leaderLoopDelayP99Ms),
    'cores: nodes + generator': ({ load, cpuCores }) =>
      `${formatFigure(cpuCores)} + ${formatFigure(load.generatorCores)}`,
    'busiest node': ({ cpuSharePerServer }) => `${(100 * Math.max(...Object.values(cpuSharePerServer))).toFixed(0)}%`,
  });
