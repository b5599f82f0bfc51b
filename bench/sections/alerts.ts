/**
 * Measures what 20 alert rules cost one node, and how soon they fire. The generator's spans are accompanied by 200
 * payments per second, spread over the rules. One payment per second has no ledger span.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { AlertsResponse } from '../../src/common/alert-types.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../test/support/json-spans.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { type Phase, runPhase } from '../harness/phases.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { median } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatFigure, formatRounds, formatTable, formatVerdict } from '../harness/table.ts';
import { type LoadSpec, openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

interface AlertPhase extends Phase {
  /** The largest lag that any rule reported. NaN without rules, as is `delayMs`. */
  readonly lagMs: number;
  /** The longest time from a deadline until the node listed the alert. */
  readonly delayMs: number;
}

interface AlertRun {
  readonly hasRules: boolean;
  readonly fixedRate: AlertPhase;
  readonly peak: AlertPhase;
}

const [traceRuleCount, afterMs, exportsPerSecond, paymentsPerExport] = [16, 2_000, 10, 20];
const rules = [
  ...Array.from({ length: traceRuleCount }, (_, n) => ({
    alert: `NoLedger${n}`,
    query: `{service:billing operation:charge-${n}} !{service:ledger}`,
    after: `${afterMs}ms`,
  })),
  ...['count < 1', 'error_rate > 50%', 'p99 > 1h', 'cost > 50'].map((threshold) => ({
    alert: threshold,
    threshold,
    after: '0s',
  })),
];

/** `spans` is the fixed rate, per second. */
export async function measureAlerts({ testbed, rounds, seconds, spans = 20_000 }: SectionContext): Promise<AlertRun[]> {
  const rulesFile = join(testbed.directory, 'alert-rules.yaml');
  writeFileSync(rulesFile, JSON.stringify({ rules }));
  const runs: AlertRun[] = [];
  for (let round = 1; round <= rounds; round += 1)
    for (const hasRules of [false, true]) {
      const quorate = await testbed.startQuorate(
        { QUORATE_PACK_AFTER: '1s', ...(hasRules && { QUORATE_ALERT_RULES: rulesFile }) },
        {
          name: 'alerts',
          nodeCount: 1,
        },
      );
      await quorate.setBatchSize(spansPerBatch);
      const fixedLoad = openLoop(spans * quorate.generator.bytesPerSpan);
      await quorate.runLoad({ ...fixedLoad, seconds: 2 });
      const fixedRate = await runWithPayments(
        quorate,
        { name: 'fixed rate', round, hasRules },
        { ...fixedLoad, seconds },
      );
      const peak = await runWithPayments(quorate, { name: 'peak', round, hasRules }, { ...peakLoad, seconds });
      runs.push({ hasRules, fixedRate, peak });
      quorate.generator.stop();
      await testbed.removeCluster(quorate.cluster);
    }
  return runs;
}

/** Rejects unless every incomplete payment fires. */
async function runWithPayments(
  quorate: QuorateUnderTest,
  options: { readonly name: string; readonly round: number; readonly hasRules: boolean },
  spec: LoadSpec,
): Promise<AlertPhase> {
  const { http } = quorate.cluster.node('n1');
  const deadlinesMs = new Map<string, number>();
  const sendPayments = async (batch: number): Promise<void> => {
    await delay((1_000 * batch) / exportsPerSecond);
    const times = { startNs: toNs(Date.now()), endNs: toNs(Date.now() + 1) };
    const spans = Array.from({ length: paymentsPerExport }, (_, n) => {
      const trace = `${options.name} ${batch} ${n}`;
      const charge = { ...times, trace, id: `charge-${(batch + n) % traceRuleCount}`, service: 'billing' };
      if (n > 0 || batch % exportsPerSecond > 0) return [charge, { ...times, trace, id: 'book', service: 'ledger' }];
      deadlinesMs.set(deriveTraceId(trace), Date.now() + afterMs);
      return [charge];
    });
    await eventually('an export to be accepted', () => sendSpans(http, spans.flat()).catch(() => false));
  };
  let [lagMs, delayMs, firedCount] = options.hasRules ? [0, 0, 0] : [Number.NaN, Number.NaN, 0];
  const haveAllFired = async (): Promise<boolean> => {
    for (const rule of (await getJson<AlertsResponse>(`${http}/api/v1/alerts`)).rules) {
      lagMs = Math.max(lagMs, rule.lagMs);
      for (const { traceId } of rule.openTraces) {
        delayMs = Math.max(delayMs, Date.now() - (deadlinesMs.get(traceId) ?? Infinity));
        if (deadlinesMs.delete(traceId)) firedCount += 1;
      }
    }
    return !options.hasRules || firedCount >= spec.seconds;
  };
  const [phase] = await Promise.all([
    runPhase(options, quorate, spec),
    eventually('all alerts to fire', haveAllFired, { timeoutMs: 1_000 * (spec.seconds + 120), intervalMs: 250 }),
    ...Array.from({ length: spec.seconds * exportsPerSecond }, (_, batch) => sendPayments(batch)),
  ]);
  return { ...phase, lagMs, delayMs };
}

const measures: Readonly<Record<string, (run: AlertRun) => number>> = {
  'fixed rate, spans/s': ({ fixedRate }) => fixedRate.load.spansPerSecond,
  'ack p50 ms at that rate': ({ fixedRate }) => fixedRate.load.ack.p50,
  'ack p99 ms at that rate': ({ fixedRate }) => fixedRate.load.ack.p99,
  'cores at that rate': ({ fixedRate }) => fixedRate.cpuCores,
  'largest lag at that rate, s': ({ fixedRate }) => fixedRate.lagMs / 1_000,
  'longest delay after a deadline, s': ({ fixedRate }) => fixedRate.delayMs / 1_000,
  'peak spans/s': ({ peak }) => peak.load.spansPerSecond,
  'longest delay at peak, s': ({ peak }) => peak.delayMs / 1_000,
};

export function renderAlerts(runs: readonly AlertRun[]): string[] {
  const variants = [runs.filter(({ hasRules }) => !hasRules), runs.filter(({ hasRules }) => hasRules)] as const;
  const getPeak = (variant: readonly AlertRun[]): number => median(variant.map(({ peak }) => peak.load.spansPerSecond));
  const lossPercent = 100 * (1 - getPeak(variants[1]) / getPeak(variants[0]));
  const rows = Object.entries(measures).map(([label, read]) => [
    label,
    ...variants.map((variant) => formatRounds(variant.map(read))),
  ]);
  return [
    'Alert rules on one node, with 200 triggers per second, median (min..max):',
    ...formatTable(['', 'no rules', `${rules.length} rules`], rows),
    `Alerts within 15 s of their deadline: ${formatVerdict(variants[1].every(({ fixedRate }) => fixedRate.delayMs <= 15_000))}`,
    `Peak ingest falls by ${formatFigure(lossPercent)}%, at most 15%: ${formatVerdict(lossPercent <= 15)}`,
  ];
}
