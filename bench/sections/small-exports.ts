/**
 * The `small` section: exports of one span, sent to the leader of a packaged cluster, and optionally to a baseline and
 * to VictoriaTraces. The stores take turns in each round, so that background load affects them equally.
 */
import { join } from 'node:path';
import type { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { type SmallExportFormat, sendSmallExports } from '../../test/support/small-exports.ts';
import { fetchJson, withClient } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter, startPeakMemoryMeter } from '../harness/measure.ts';
import { toPackagedProgram } from '../harness/package.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { summarizeLatency, summarizeRatios, sum, sumBy } from '../harness/statistics.ts';
import { formatColumns, formatMedian, formatRounds, formatRoundStats } from '../harness/table.ts';
import { startGateway, type Testbed } from '../harness/testbed.ts';
import type { PeersSettings } from '../peers/peers.ts';
import { type StoreName, VictoriaTracesStore } from '../peers/stores.ts';

type Route = SmallExportFormat | 'gateway';

interface Target {
  readonly store: StoreName;
  readonly route: Route;
  readonly url: string;
  /** The processes whose CPU time counts. */
  readonly pids: readonly number[];
}

interface Round {
  readonly exportsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly cpuUs: number;
  /** The resident memory of the largest process, including mapped files. */
  readonly peakMB: number;
  readonly failureCount: number;
}

export interface SmallExportsRow extends Pick<Target, 'store' | 'route'> {
  readonly connections: number;
  readonly rounds: readonly Round[];
}

const maxConnections = 256;
const cases: readonly (readonly [Route, connections: number])[] = [
  ['protobuf', 1],
  ['protobuf', 16],
  ['protobuf', maxConnections],
  ['grpc', maxConnections],
  ['json', maxConnections],
  ['gateway', maxConnections],
];
/** V8 needs about 100,000 requests to optimize the code. */
const warmUpExportCount = 150_000;

export async function measureSmallExports(
  { testbed, rounds, seconds }: SectionContext,
  programs: PeersSettings['programs'],
): Promise<SmallExportsRow[]> {
  await using stack = new AsyncDisposableStack();
  const targets: Target[] = [];
  for (const store of ['Quorate', 'baseline'] as const) {
    const program = programs[store];
    if (program !== undefined) targets.push(...(await startQuorate(store, program, testbed, stack)));
  }
  if (programs.VictoriaTraces !== undefined) {
    const store = new VictoriaTracesStore(programs.VictoriaTraces, join(testbed.directory, 'small-victoria-traces'));
    stack.defer(() => store.stop());
    await store.start();
    const url = `${store.url}/insert/opentelemetry/v1/traces`;
    targets.push({ store: store.name, route: 'protobuf', url, pids: [store.pid] });
  }
  const rows: SmallExportsRow[] = [];
  const coldTargets = new Set(targets);
  for (const [route, connections] of cases) {
    logProgress(`exports of one span: ${route}, ${connections} in flight`);
    const turns = targets
      .filter((target) => target.route === route)
      .map((target) => ({ target, rounds: [] as Round[] }));
    for (const { target } of turns)
      if (coldTargets.delete(target))
        await sendSmallExports({ ...toLoad(target), connections: maxConnections, exportCount: warmUpExportCount });
    for (let round = 0; round < rounds; round += 1)
      for (const turn of round % 2 === 0 ? turns : turns.toReversed())
        turn.rounds.push(await measureRound(turn.target, connections, seconds));
    rows.push(...turns.map((turn) => ({ store: turn.target.store, route, connections, rounds: turn.rounds })));
  }
  return rows;
}

async function startQuorate(
  store: StoreName,
  checkoutProgram: string,
  testbed: Testbed,
  stack: AsyncDisposableStack,
): Promise<Target[]> {
  const program = toPackagedProgram(checkoutProgram, testbed.directory);
  const cluster = await testbed.startCluster({}, `small-${store}`, { program });
  stack.defer(() => testbed.removeCluster(cluster));
  const gateway = await startGateway(['--members', cluster.nodes.map(({ http }) => http).join()], program);
  stack.defer(async () => void (await gateway.stop()));
  const { http, grpc } = cluster.node(await fetchLeaderId(cluster));
  const pids = cluster.nodes.map(getPid);
  return [
    { store, route: 'protobuf', url: `${http}/v1/traces`, pids },
    { store, route: 'json', url: `${http}/v1/traces`, pids },
    { store, route: 'grpc', url: `http://${grpc}`, pids },
    { store, route: 'gateway', url: `${gateway.http}/v1/traces`, pids: [...pids, getPid(gateway)] },
  ];
}

const fetchLeaderId = (cluster: LocalCluster): Promise<string> =>
  withClient(
    cluster.node('n1').http,
    async (client) => (await fetchJson<{ leader: string }>(client, '/api/v1/cluster', 5_000)).leader,
  );

const toLoad = ({ url, route }: Target) => ({ url, format: route === 'gateway' ? 'protobuf' : route }) as const;

async function measureRound(target: Target, connections: number, seconds: number): Promise<Round> {
  const readUsedUs = startCpuMeter(target.pids);
  const readPeakMB = startPeakMemoryMeter(target.pids);
  const result = await sendSmallExports({ ...toLoad(target), connections, seconds });
  const { count, p50, p99 } = summarizeLatency(result.latenciesMs);
  return {
    exportsPerSecond: count / result.seconds,
    p50Ms: p50,
    p99Ms: p99,
    cpuUs: readUsedUs() / count,
    peakMB: readPeakMB(),
    failureCount: sum(Object.values(result.failures)),
  };
}

export function renderSmallExports(rows: readonly SmallExportsRow[]): string[] {
  const list = (row: SmallExportsRow | undefined, figure: keyof Round): number[] =>
    row?.rounds.map((round) => round[figure]) ?? [];
  const formatRatio = (row: SmallExportsRow, figure: keyof Round): string => {
    const own = rows.find(({ route, connections }) => route === row.route && connections === row.connections);
    return own === row ? '' : formatRoundStats(summarizeRatios(list(own, figure), list(row, figure)));
  };
  return formatColumns(rows, {
    'exports of one span': ({ route, connections, store }) => `${route}, ${connections} in flight: ${store}`,
    'per second': (row) => formatRounds(list(row, 'exportsPerSecond')),
    'p50 ms': (row) => formatMedian(list(row, 'p50Ms')),
    'p99 ms': (row) => formatMedian(list(row, 'p99Ms')),
    'CPU us': (row) => formatRounds(list(row, 'cpuUs')),
    'Quorate / this': (row) => formatRatio(row, 'cpuUs'),
    'peak MB': (row) => formatMedian([Math.max(...list(row, 'peakMB'))]),
    failed: ({ rounds }) => String(sumBy(rounds, ({ failureCount }) => failureCount)),
  });
}
