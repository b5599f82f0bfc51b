/**
 * The `lock` section: measures the overhead of security features. First, a cluster with TLS on all connections, tokens
 * and roles alternates with a cluster that has none of them. Then a greedy client sends at ten times its rate limit
 * without backing off, while the goodput of other clients is measured.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { TestAuthority, trustAuthorities, writeCertificates } from '../../test/support/certificates.ts';
import { deriveTestToken, createTokenEntry, writeAuthFile } from '../../test/support/secrets.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, runPhase, comparePhases, phaseMetrics } from '../harness/phases.ts';
import type { Testbed } from '../harness/testbed.ts';
import { formatFigure, formatRoundStats, formatVerdict, formatTable, formatMedian } from '../harness/table.ts';
import { withGenerator } from '../load/generator.ts';
import { type LoadShape, openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

/** Each list of phases has one entry per round. */
export interface SecurityResult {
  /** The overhead: for each load, the phases without security (`open`) and with it (`locked`). */
  readonly price: readonly {
    readonly load: string;
    readonly open: readonly Phase[];
    readonly locked: readonly Phase[];
  }[];
  /** The other clients, while the greedy client sends at its limit (`within`) and at ten times its limit (`above`). */
  readonly others: readonly {
    readonly load: string;
    readonly within: readonly Phase[];
    readonly above: readonly Phase[];
  }[];
  /** Number of the greedy client's exports that were rejected. */
  readonly refused: number;
  /** Peak cores used by the greedy client, which shares the machine with the servers. */
  readonly greedyCores: number;
}

const peakCase = { name: '16 exports in flight', spec: peakLoad };
const overheadLoads = [peakCase, { name: '5 MB/s', spec: openLoop(5e6) }];
const goodputLoads = [{ name: '10 MB/s', spec: openLoop(10e6) }, peakCase];
const warmUpSeconds = 2;
/** The greedy client's rate limit on each node. */
const limitBytesPerSecond = 1e6;
const overloadFactor = 10;
const minGoodputRatio = 0.9;

export async function measureSecurity(context: SharedClusterContext): Promise<SecurityResult> {
  const { testbed, quorate: plain, rounds, seconds } = context;
  logProgress('starting a cluster with TLS and tokens');
  const secured = await startSecuredCluster(testbed);
  for (const system of [plain, secured]) {
    await system.setBatchSize(spansPerBatch);
    await system.runLoad({ seconds: warmUpSeconds, ...peakLoad });
  }
  const measure = (name: string, round: number, system: QuorateUnderTest, spec: LoadShape): Promise<Phase> =>
    runPhase({ name, round }, system, { seconds, ...spec });
  const overhead = overheadLoads.map(({ name }) => ({ load: name, open: [] as Phase[], locked: [] as Phase[] }));
  for (let round = 1; round <= rounds; round += 1)
    for (const [n, { name, spec }] of overheadLoads.entries()) {
      overhead[n]?.open.push(await measure(`${name}, unsecured`, round, plain, spec));
      overhead[n]?.locked.push(await measure(`${name}, with TLS and a token`, round, secured, spec));
    }

  const goodputResults = goodputLoads.map(({ name }) => ({ load: name, within: [] as Phase[], above: [] as Phase[] }));
  let rejectedCount = 0;
  let greedyCores = 0;
  const target = secured.getTarget(deriveTestToken('greedy'));
  await withGenerator({ target, batches: 96, spansPerBatch, seed: 1 }, async (greedyGenerator) => {
    for (let round = 1; round <= rounds; round += 1)
      for (const [n, { name, spec }] of goodputLoads.entries())
        for (const key of ['within', 'above'] as const) {
          const factor = key === 'within' ? 1 : overloadFactor;
          const bytesPerSecond = factor * limitBytesPerSecond * secured.cluster.nodes.length;
          const model = { kind: 'open', bytesPerSecond, isCoarse: true } as const;
          const [phase, greedyResult] = await Promise.all([
            measure(`${name}, with a client at ${factor} x its rate limit`, round, secured, spec),
            greedyGenerator.run({ seconds, ingest: model, noRetry: true }),
          ]);
          goodputResults[n]?.[key].push(phase);
          rejectedCount += greedyResult.refused['503'] ?? 0;
          greedyCores = Math.max(greedyCores, greedyResult.generatorCores);
        }
  });
  return { price: overhead, others: goodputResults, refused: rejectedCount, greedyCores };
}

async function startSecuredCluster(testbed: Testbed): Promise<QuorateUnderTest> {
  const authority = await TestAuthority.create();
  trustAuthorities(authority);
  const directory = join(testbed.directory, 'credentials');
  mkdirSync(directory);
  const getCertificatePath = (id: string): string => join(directory, id);
  for (const id of testbed.nodeIds)
    writeCertificates(getCertificatePath(id), await authority.issueNodeCertificate(id), authority.certificate);
  const tokens = [
    createTokenEntry('shop', ['write']),
    createTokenEntry('greedy', ['write'], { bytesPerSecond: `${limitBytesPerSecond / 1e6}MB` }),
  ];
  // The benchmark reads the cluster status and metrics without a token.
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens, anonymous: ['read', 'metrics'] });
  return testbed.startQuorate(
    (id) => ({ QUORATE_TLS: getCertificatePath(id), QUORATE_PEER_TLS: getCertificatePath(id), QUORATE_AUTH: auth }),
    { name: 'secured', credentials: { token: deriveTestToken('shop'), caCertificate: authority.certificate } },
  );
}

export function renderSecurity({ price, others, refused, greedyCores }: SecurityResult): string[] {
  const { megabytesPerSecond, cpuUsPerSpan, ackP50Ms, ackP99Ms } = phaseMetrics;
  const metrics = {
    'MB/s': megabytesPerSecond,
    'CPU us per span': cpuUsPerSpan,
    'ack p50 ms': ackP50Ms,
    'ack p99 ms': ackP99Ms,
  };
  const rows = price.flatMap(({ load, open, locked }) =>
    Object.entries(metrics).map(([unit, metric]) => [`${load}: ${unit}`, ...formatComparison(open, locked, metric)]),
  );
  const goodputRows = others.map(({ load, within, above }) => {
    const ratio = comparePhases(within, above, megabytesPerSecond);
    const medians = [within, above].map((phases) => formatMedian(phases.map(megabytesPerSecond)));
    return [load, ...medians, formatRoundStats(ratio), formatVerdict(ratio.median >= minGoodputRatio)];
  });
  return [
    'Overhead of TLS (client and peer connections) and token authentication:',
    ...formatTable(['', 'unsecured', 'secured', 'ratio'], rows),
    '',
    `Goodput of other clients in MB/s, while one client sends at its rate limit and at ${overloadFactor} x that limit (${refused} exports rejected; that client used up to ${formatFigure(greedyCores)} cores):`,
    ...formatTable(['', 'at limit', 'over limit', `ratio (target >= ${minGoodputRatio})`, ''], goodputRows),
  ];
}
