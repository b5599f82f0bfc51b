/**
 * The `latency` section: how a cluster behaves when its nodes are far apart. Proxies delay all traffic between nodes,
 * but not that of clients. Each round starts a new cluster for every round-trip time. The baseline of 0 ms also uses
 * the proxies, so that their CPU time affects both sides of each ratio.
 */
import { jitterFraction, LinkProxies } from '../../test/support/link-proxies.ts';
import { eventually, type QuorateClient, waitForLeader } from '../../test/support/quorate-client.ts';
import { withQuorateClients } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { type Phase, runPhase } from '../harness/phases.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { summarizeRatios, sum } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatRoundStats, formatTable, formatVerdict, formatRounds } from '../harness/table.ts';
import { closedLoop, type LoadResult, openLoop, spansPerBatch } from '../load/load-messages.ts';
import { killLeaders } from './kill-leaders.ts';

const roundTripsMs = [0, 2, 30, 100] as const;
/** Enough exports to cover the bandwidth-delay product at 100 ms, so that the clients do not limit throughput. */
const exportsInFlight = 256;
/** The load under which latencies are measured. */
const lightLoad = { ...openLoop(4e6), lookupsInFlight: 2, lookupPauseMs: 20 };
const warmUpSeconds = 2;

/** The measurements of one cluster. */
interface Trial {
  readonly roundTripMs: number;
  /** The number of terms that elapsed before the first leader was killed. Must be 0. */
  readonly elections: number;
  readonly peak: Phase;
  /** The traffic between nodes at peak load. Retransmissions increase it. */
  readonly peerBytesPerSpan: number;
  readonly viaLeader: Phase;
  readonly viaFollower: Phase;
  readonly catchUpSpansPerSecond: number;
  /** For each killed leader, the time until every survivor had acknowledged an export. */
  readonly failoversMs: readonly number[];
}

export interface LatencyResult {
  readonly bytesPerSpan: number;
  readonly trials: readonly Trial[];
}

/** Rejects if an acknowledged span is missing, or if the nodes bypass the proxies. */
export async function measureLatency(context: SectionContext): Promise<LatencyResult> {
  const { testbed, rounds } = context;
  const trials: Trial[] = [];
  let bytesPerSpan = Number.NaN;
  for (let round = 1; round <= rounds; round += 1) {
    for (const roundTripMs of roundTripsMs) {
      logProgress(`round ${round}: starting a cluster with round trips of ${roundTripMs} ms`);
      const links = new LinkProxies({ roundTripMs });
      try {
        const quorate = await testbed.startQuorate(
          {},
          { name: 'latency', mapPeerAddress: (from, to, address) => links.open(from, to, address) },
        );
        await quorate.setBatchSize(spansPerBatch);
        ({ bytesPerSpan } = quorate.generator);
        trials.push(await runTrial(quorate, links, { ...context, round, roundTripMs }));
        quorate.generator.stop();
        await testbed.removeCluster(quorate.cluster);
      } finally {
        links.close();
      }
    }
  }
  return { bytesPerSpan, trials };
}

async function runTrial(
  quorate: QuorateUnderTest,
  links: LinkProxies,
  options: SectionContext & { readonly round: number; readonly roundTripMs: number },
): Promise<Trial> {
  const { round, roundTripMs, seconds, spans: backlogSpans = 1_000_000 } = options;
  const { term: initialTerm } = await quorate.getLeader();
  await quorate.runLoad({ ...closedLoop(exportsInFlight), seconds: warmUpSeconds });

  const initialBytes = links.forwardedBytes;
  const peak = await runPhase({ name: 'peak', round }, quorate, { ...closedLoop(exportsInFlight), seconds });
  const peerBytesPerSpan = (links.forwardedBytes - initialBytes) / peak.load.spansAcked;

  const measureVia = async (role: 'leader' | 'follower'): Promise<Phase> => {
    const { leader } = await quorate.getLeader();
    const nodeIndex = quorate.cluster.nodes.findIndex(({ id }) => (id === leader) === (role === 'leader'));
    if (leader === '') throw new Error(`the cluster has no leader at ${roundTripMs} ms`);
    const spec = { ...lightLoad, nodeIndexes: [nodeIndex], seconds: Math.ceil(seconds / 2) };
    const phase = await runPhase({ name: `through the ${role}`, round }, quorate, spec);
    const { ack, lookup, lookupsWrong } = phase.load;
    if (lookupsWrong > 0) throw new Error(`${lookupsWrong} lookups on the ${role} missed an acknowledged span`);
    if (ack.count === 0 || lookup.count === 0)
      throw new Error(`no export or no lookup succeeded on the ${role}: ${JSON.stringify(phase.load.errors)}`);
    if (ack.p50 < roundTripMs * (1 - jitterFraction))
      throw new Error(`exports took only ${ack.p50} ms with round trips of ${roundTripMs} ms: a link has no proxy`);
    return phase;
  };
  const viaLeader = await measureVia('leader');
  const viaFollower = await measureVia('follower');
  const catchUpSpansPerSecond = await measureCatchUp(quorate, backlogSpans);
  const elections = (await quorate.getLeader()).term - initialTerm;

  // `--kills` applies to each round-trip time, and is spread over the rounds.
  const { rounds, missing } = await killLeaders(quorate.cluster, Math.ceil(options.kills / options.rounds));
  if (missing.length > 0) throw new Error(`${missing.length} acknowledged spans are missing after a failover`);
  const failoversMs = rounds.map(({ firstAckMs }) => Math.max(...firstAckMs.values()));
  return { roundTripMs, elections, peak, peerBytesPerSpan, viaLeader, viaFollower, catchUpSpansPerSecond, failoversMs };
}

/**
 * Stops a follower, writes a backlog and restarts the follower. Returns the spans per second that it applies, timed
 * from its first status response, which excludes the startup of the process.
 */
function measureCatchUp(quorate: QuorateUnderTest, backlogSpans: number): Promise<number> {
  return withQuorateClients(quorate.cluster.nodes, async (clients) => {
    const { id: leaderId } = await waitForLeader(clients);
    const leader = clients.find(({ id }) => id === leaderId);
    const follower = clients.find(({ id }) => id !== leaderId);
    if (leader === undefined || follower === undefined) throw new Error('the cluster has no follower');
    const fetchApplied = async (client: QuorateClient): Promise<number> =>
      (await eventually(`the status of ${client.id}`, () => client.fetchClusterView())).appliedIndex;

    logProgress(`writing ${backlogSpans} spans while ${follower.id} is down`);
    const node = quorate.cluster.node(follower.id);
    await node.stop();
    const firstIndex = await fetchApplied(leader);
    const nodeIndexes = [clients.indexOf(leader)];
    let spans = 0;
    while (spans < backlogSpans) {
      const { spansAcked, errors } = await quorate.runLoad({ ...closedLoop(64), nodeIndexes, seconds: 1 });
      if (spansAcked === 0) throw new Error(`failed to write the backlog: ${JSON.stringify(errors)}`);
      spans += spansAcked;
    }
    const lastIndex = await fetchApplied(leader);

    node.spawn();
    const startIndex = Math.max(firstIndex, await fetchApplied(follower));
    const startedMs = performance.now();
    if (startIndex >= lastIndex) throw new Error(`${follower.id} caught up during startup: increase --spans`);
    await eventually(`${follower.id} to catch up`, async () => (await fetchApplied(follower)) >= lastIndex);
    const elapsedSeconds = (performance.now() - startedMs) / 1_000;
    await node.waitUntilReady();
    return (spans * (lastIndex - startIndex)) / (lastIndex - firstIndex) / elapsedSeconds;
  });
}

export function renderLatency({ trials }: LatencyResult): string[] {
  const columns = roundTripsMs.map((roundTripMs) => trials.filter((trial) => trial.roundTripMs === roundTripMs));
  const [baseline = []] = columns;
  const formatRow = (label: string, pick: (trial: Trial) => number | readonly number[]): string[] => [
    label,
    ...columns.map((column) => formatRounds(column.flatMap(pick))),
  ];
  const formatRatioRow = (pick: (trial: Trial) => number): string[] => [
    '  ratio to 0 ms',
    ...columns.map((column) => formatRoundStats(summarizeRatios(column.map(pick), baseline.map(pick)))),
  ];
  const formatTotalRow = (label: string, pick: (trial: Trial) => number | readonly number[]): string[] => [
    label,
    ...columns.map((column) => String(sum(column.flatMap(pick)))),
  ];
  const formatLatencyRows = (label: string, kind: 'ack' | 'lookup'): string[][] =>
    (['p50', 'p99'] as const).flatMap((percentile) => [
      formatRow(`${label}, leader, ${percentile} ms`, ({ viaLeader }) => viaLeader.load[kind][percentile]),
      formatRow(`${label}, follower, ${percentile} ms`, ({ viaFollower }) => viaFollower.load[kind][percentile]),
    ]);
  const rows = [
    formatTotalRow('spurious elections', ({ elections }) => elections),
    formatRow(`spans/s, ${exportsInFlight} exports in flight`, ({ peak }) => peak.load.spansPerSecond),
    formatRatioRow(({ peak }) => peak.load.spansPerSecond),
    formatRow('bytes between nodes per span', ({ peerBytesPerSpan }) => peerBytesPerSpan),
    ...formatLatencyRows('acknowledgement', 'ack'),
    ...formatLatencyRows('linearizable lookup', 'lookup'),
    formatRow('failover, ms', ({ failoversMs }) => failoversMs),
    formatRow('catch-up, spans/s', ({ catchUpSpansPerSecond }) => catchUpSpansPerSecond),
    formatRatioRow(({ catchUpSpansPerSecond }) => catchUpSpansPerSecond),
    formatTotalRow('retried exports', (trial) => listLoads(trial).flatMap(({ retries }) => Object.values(retries))),
    formatTotalRow('failed or skipped requests', (trial) =>
      listLoads(trial).flatMap(({ errors, skipped }) => [...Object.values(errors), skipped]),
    ),
  ];
  return [
    `Latency between nodes, with ${100 * jitterFraction}% jitter: median (min..max)`,
    ...formatTable(['round trip', ...roundTripsMs.map((roundTripMs) => `${roundTripMs} ms`)], rows),
    `no spurious elections: ${formatVerdict(trials.every(({ elections }) => elections === 0))}`,
  ];
}

export const listLatencyPhases = ({ peak, viaLeader, viaFollower }: Trial): Phase[] => [peak, viaLeader, viaFollower];

const listLoads = (trial: Trial): LoadResult[] => listLatencyPhases(trial).map(({ load }) => load);
