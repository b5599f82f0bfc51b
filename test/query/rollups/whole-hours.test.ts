/** Long time ranges are aggregated from hourly rollups. The result must always equal that of a full scan. */
import { expect, test } from 'vitest';
import { serviceGrouping, countCalls } from '../../../src/query/statistics/call-rates.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import { computeSpanHistogram } from '../../../src/query/statistics/span-histogram.ts';
import { createDefaultSteps, createStepsBetween, type TimeSteps } from '../../../src/query/time/time-steps.ts';
import { WholeHours } from '../../../src/query/rollups/whole-hours.ts';
import { SpanMetric } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import type { Metric } from '../../../src/query/traceql/ast.ts';
import { isDeep } from '../../support/depth.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import { getRollupWindows } from '../node-windows.ts';
import { createTestView } from '../stored-windows.ts';

const smallWindows = { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 };
const [minuteMs, hourMs] = [60_000, 3_600_000];
const everySpan = { kind: 'some', spans: { kind: 'and', operands: [] } } as const;

/** Returns the counts of a TraceQL metrics query over the same steps. */
async function countWithTraceql(
  windows: readonly RollupWindow[],
  { fromMs, stepMs, count }: TimeSteps,
  platform: IndexedNode['machine']['platform'],
): Promise<number[]> {
  const [afterNs, stepNs] = [BigInt(fromMs) * 1_000_000n, BigInt(stepMs) * 1_000_000n];
  const grid = { firstNs: afterNs + stepNs, stepNs, count, afterNs };
  const { spans, metric } = parseTraceql('{} | count_over_time()');
  const result = await SpanMetric.from({ spans, metric: metric as Metric })?.readRollups(
    createTestView(windows, platform),
    grid,
  );
  return result?.series.toTimeSeries(null)[0]?.samples.map(({ value }) => value) ?? [];
}

/** Returns the number of spans in each step, according to a full scan. */
function countByFullScan(node: IndexedNode, { fromMs, stepMs, count }: TimeSteps): number[] {
  const counts = Array.from({ length: count }, () => 0);
  for (const { minute, spans } of node.expectedSpansPerMinute) {
    const step = Math.floor((minute * minuteMs - fromMs) / stepMs);
    if (step >= 0 && step < count) counts[step] = (counts[step] ?? 0) + spans;
  }
  return counts;
}

async function waitForHourlyRollups(node: IndexedNode): Promise<void> {
  const { scheduler } = node.machine;
  for (let poll = 0; poll < 5; poll += 1) {
    void node.indexer.maybeFlush();
    await scheduler.run({ untilMs: scheduler.nowMs + 1_000, afterEvent: () => false });
  }
}

test('counts from hourly rollups match a full scan after late spans, trims and crashes', async () => {
  const readCounts = { hours: 0, blocks: 0 };
  for (let seed = 1; seed <= (isDeep ? 100 : 4); seed += 1) {
    const node = new IndexedNode(seed, smallWindows);
    node.entryIntervalMs = 600_000;
    await node.start();
    const { random, machine } = node;
    for (let round = 0; round < 4; round += 1) {
      for (let block = 0; block < 12; block += 1) await node.append();
      await waitForHourlyRollups(node);
      if (random.below(3) === 0) await node.crash();
      if (random.below(3) === 0) await node.trimTo(node.base + 1 + random.below(5));
      for (const stepMs of [hourMs, 3 * hourMs, 95 * minuteMs]) {
        const fromMs = Math.floor(nowMs / hourMs) * hourMs - hourMs * random.below(4) - minuteMs * 7 * random.below(2);
        const steps = createStepsBetween(fromMs, fromMs + 14 * hourMs, stepMs);
        const windows = getRollupWindows(node, readCounts);
        const { counts } = await machine.wait(
          computeSpanHistogram(createTestView(windows, machine.platform), everySpan, steps),
        );
        expect(counts, `seed ${seed}, round ${round}, steps of ${stepMs}`).toEqual(countByFullScan(node, steps));
        expect(await machine.wait(countWithTraceql(windows, steps, machine.platform))).toEqual(counts);
        const withoutHours = windows.map((window) => ({ ...window, hour: null }));
        const [fromHours, fromMinutes] = await machine.wait(
          Promise.all(
            [windows, withoutHours].map((source) =>
              countCalls(createTestView(source, machine.platform), steps, serviceGrouping),
            ),
          ),
        );
        expect(fromHours?.series).toEqual(fromMinutes?.series);
      }
    }
  }
  expect(readCounts.hours).toBeGreaterThan(50);
});

test.each([
  { hours: 6, usesHourlyRollups: false },
  { hours: 24, usesHourlyRollups: true },
  { hours: 29, usesHourlyRollups: true },
  { hours: 168, usesHourlyRollups: true },
])('the default steps of $hours hours use hourly rollups: $usesHourlyRollups', ({ hours, usesHourlyRollups }) => {
  const toNs = BigInt(nowMs + 7 * minuteMs) * 1_000_000n;
  const steps = createDefaultSteps({ fromNs: toNs - BigInt(hours * hourMs) * 1_000_000n, toNs: toNs - 1n });
  expect(WholeHours.fromSteps(steps) !== null).toBe(usesHourlyRollups);
});
