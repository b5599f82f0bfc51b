/**
 * What the lock costs. First, a cluster with TLS everywhere, tokens and roles takes turns with one that has none of them.
 * Then a client sends ten times as much as it may, without ever waiting, while others send as fast as they can.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { TestAuthority, trustForTests, writeCertificates } from '../../test/support/certificates.ts';
import { testToken, tokenEntry, writeAuthFile } from '../../test/support/secrets.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import type { Testbed } from '../harness/testbed.ts';
import { summarizeRatios, summarizeRounds } from '../harness/statistics.ts';
import { formatFigure, formatRoundStats, formatVerdict, formatTable } from '../harness/table.ts';
import { LoadGenerator } from '../load/generator.ts';
import { type LoadShape, openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

/** Phases, round by round. */
export interface LockResult {
  readonly price: readonly {
    readonly load: string;
    readonly open: readonly Phase[];
    readonly locked: readonly Phase[];
  }[];
  /** The others, while the limited client sends as much as it may (`within`), and ten times as much (`above`). */
  readonly others: readonly {
    readonly load: string;
    readonly within: readonly Phase[];
    readonly above: readonly Phase[];
  }[];
  /** Exports of the limited client that were refused. */
  readonly refused: number;
  /** CPU cores that this client took from the servers, at most, because all share one machine. */
  readonly greedyCores: number;
}

const atPeak = { name: '16 exports in flight', order: peakLoad };
const loads = [atPeak, { name: '5 MB/s', order: openLoop(5e6) }];
const othersLoads = [{ name: '10 MB/s', order: openLoop(10e6) }, atPeak];
const warmUpSeconds = 2;
/** Of the greedy client, at each node. */
const limitBytes = 1e6;
const excess = 10;
const goodputMin = 0.9;

export async function measureLock(
  stage: Testbed,
  open: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<LockResult> {
  logProgress('starting a cluster with TLS and tokens');
  const locked = await startLocked(stage);
  for (const one of [open, locked]) {
    await one.setBatchSize(spansPerBatch);
    await one.load({ seconds: warmUpSeconds, ...peakLoad });
  }
  const measure = (name: string, round: number, contender: QuorateUnderTest, order: LoadShape): Promise<Phase> =>
    runPhase({ name, round }, contender, { seconds, ...order });
  const price = loads.map(({ name }) => ({ load: name, open: [] as Phase[], locked: [] as Phase[] }));
  for (let round = 1; round <= rounds; round += 1)
    for (const [n, { name, order }] of loads.entries()) {
      price[n]?.open.push(await measure(`${name}, open`, round, open, order));
      price[n]?.locked.push(await measure(`${name}, with TLS and a token`, round, locked, order));
    }

  const greedy = new LoadGenerator();
  const others = othersLoads.map(({ name }) => ({ load: name, within: [] as Phase[], above: [] as Phase[] }));
  let refused = 0;
  let greedyCores = 0;
  try {
    const target = locked.getTarget(testToken('greedy'));
    await greedy.setUp({ target, batches: 96, spansPerBatch, seed: 1 });
    for (let round = 1; round <= rounds; round += 1)
      for (const [n, { name, order }] of othersLoads.entries())
        for (const [key, times] of [
          ['within', 1],
          ['above', excess],
        ] as const) {
          const bytesPerSecond = times * limitBytes * locked.cluster.nodes.length;
          const pace = { kind: 'open', bytesPerSecond, isCoarse: true } as const;
          const [phase, sent] = await Promise.all([
            measure(`${name}, beside a client at ${times} x its limit`, round, locked, order),
            greedy.run({ seconds, ingest: pace, noRetry: true }),
          ]);
          others[n]?.[key].push(phase);
          refused += sent.refused['503'] ?? 0;
          greedyCores = Math.max(greedyCores, sent.generatorCores);
        }
  } finally {
    greedy.stop();
  }
  return { price, others, refused, greedyCores };
}

async function startLocked(stage: Testbed): Promise<QuorateUnderTest> {
  const authority = await TestAuthority.create();
  trustForTests(authority);
  const directory = join(stage.directory, 'lock');
  mkdirSync(directory);
  const pathOf = (id: string): string => join(directory, id);
  for (const id of stage.ids) writeCertificates(pathOf(id), await authority.node(id), authority.certificate);
  const tokens = [
    tokenEntry('shop', ['write']),
    tokenEntry('greedy', ['write'], { bytesPerSecond: `${limitBytes / 1e6}MB` }),
  ];
  // The bench itself reads who leads, and metrics.
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens, anonymous: ['read', 'metrics'] });
  return stage.startQuorate((id) => ({ QUORATE_TLS: pathOf(id), QUORATE_PEER_TLS: pathOf(id), QUORATE_AUTH: auth }), {
    name: 'locked',
    credentials: { token: testToken('shop'), caCertificate: authority.certificate },
  });
}

const megabytes = ({ load }: Phase): number => load.bytesPerSecond / 1e6;

export function renderLock({ price, others, refused, greedyCores }: LockResult): string[] {
  const kinds: readonly (readonly [string, (phase: Phase) => number])[] = [
    ['MB/s', megabytes],
    ['CPU us a span', ({ cpuUsPerSpan }) => cpuUsPerSpan],
    ['ack p50 ms', ({ load }) => load.ack.p50],
    ['ack p99 ms', ({ load }) => load.ack.p99],
  ];
  const rows = price.flatMap(({ load, open, locked }) =>
    kinds.map(([unit, pick]) => [`${load}: ${unit}`, ...formatComparison(open, locked, pick)]),
  );
  const goodput = others.map(({ load, within, above }) => {
    const ratio = summarizeRatios(above.map(megabytes), within.map(megabytes));
    const median = (phases: readonly Phase[]): string => formatFigure(summarizeRounds(phases.map(megabytes)).median);
    return [load, median(within), median(above), formatRoundStats(ratio), formatVerdict(ratio.median >= goodputMin)];
  });
  return [
    'TLS for clients and between nodes, and a token, beside neither:',
    ...formatTable(['', 'neither', 'both', 'ratio'], rows),
    '',
    `MB/s of the others, beside a client that keeps to its limit, and at ${excess} x its limit (${refused} exports refused; it took up to ${formatFigure(greedyCores)} cores itself):`,
    ...formatTable(['', 'within', 'above', `ratio (bar ${goodputMin})`, ''], goodput),
  ];
}
