/** How long calls usually take, against plain counts of the same spans. */
import { expect, test } from 'vitest';
import { mergeDurations, countShorterThan, toSingleValueHistogram } from '../../../src/common/duration-histogram.ts';
import type { OperationBaseline } from '../../../src/common/api-types.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { spanKinds } from '../../../src/query/language/keywords.ts';
import { minuteMs } from '../../../src/common/units.ts';
import {
  computeBaselines,
  buildSlowCallCondition,
  type BaselinesResult,
} from '../../../src/query/aggregate/baselines.ts';
import type { RollupLabels } from '../../../src/store/blocks/rollups.ts';
import { naiveDuration, naiveMatches, naiveService, type NaiveSpan } from '../naive-search.ts';
import { createTestView, platform, storedWindows } from '../stored-windows.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import type { Services } from '../../../src/otlp/services.ts';

const first = 29_000_000;
const { windows, exports } = storedWindows({
  ...{ seed: 11, blocks: 40, perWindow: 9, startMs: first * minuteMs, pauseMs: minuteMs, lateMs: 5 * minuteMs },
});
const minutes = { first: first + 3, end: first + 15 };
const minuteOf = ({ startTimeUnixNano = '0' }: NaiveSpan): number =>
  Number(BigInt(startTimeUnixNano) / 60_000_000_000n);
const inTime = exports
  .flatMap(({ spans }) => spans)
  .filter((span) => minuteOf(span) >= minutes.first && minuteOf(span) < minutes.end);

async function usualOf(q: string, services: Services = null, stored = windows): Promise<BaselinesResult> {
  const view = createTestView(stored, platform, Visibility.forServices(services));
  const time = { fromMs: minutes.first * minuteMs, toMs: minutes.end * minuteMs };
  const found = await computeBaselines(view, time, parseQuery(q).traces);
  expect(found.summarisedFrom).toBeNull();
  return found;
}

const isLike =
  ({ service, name, kind }: Pick<OperationBaseline, 'service' | 'name' | 'kind'>) =>
  (span: NaiveSpan): boolean =>
    naiveService(span) === service && span.name === name && spanKinds[span.kind ?? 0] === kind;
const longest = (spans: readonly NaiveSpan[]): number => Math.max(...spans.map((span) => Number(naiveDuration(span))));

test.each(['', 'root', 'service:checkout', 'service:checkout kind:client', 'error'])(
  'the calls of each operation with spans that match %j',
  async (q) => {
    const { traces } = parseQuery(q);
    const spans = inTime.filter((span) => traces.kind !== 'some' || naiveMatches(span, traces.spans));
    const { operations, all, more } = await usualOf(q);
    expect(more).toBeUndefined();
    expect(operations.reduce((sum, { calls }) => sum + calls, 0)).toBe(spans.length);
    expect(all.longestNs).toBe(1_000 * Math.ceil(longest(spans) / 1_000));
    for (const one of operations) {
      const alike = spans.filter(isLike(one));
      expect(one.calls).toBe(alike.length);
      // "Slower than 98 %" is never too much, and a bucket is 1/16 long.
      for (const span of alike.slice(0, 5)) {
        const ns = Number(naiveDuration(span));
        const shorter = countShorterThan(one.fineDurations, ns);
        expect(shorter).toBeLessThanOrEqual(alike.filter((other) => naiveDuration(other) < ns).length);
        expect(shorter).toBeGreaterThanOrEqual(
          alike.filter((other) => 1.0625 * Number(naiveDuration(other)) < ns).length,
        );
      }
    }
  },
);

test('a client that may read one service learns nothing of others', async () => {
  const { operations, all } = await usualOf('', new Set(['cart']));
  expect(new Set(operations.map(({ service }) => service))).toEqual(new Set(['cart']));
  const spans = inTime.filter((span) => naiveService(span) === 'cart');
  expect(Array.from(all.counts).reduce((sum, count) => sum + count, 0)).toBe(spans.length);
});

test('at most a twentieth of the calls of each operation are slow, and none of them is shorter than another call', async () => {
  const { operations } = await usualOf('');
  const condition = buildSlowCallCondition(operations);
  const slow = new Set(inTime.filter((span) => naiveMatches(span, condition)));
  expect(slow.size).toBeGreaterThan(0);
  for (const one of operations) {
    const alike = inTime.filter(isLike(one));
    const slowOnes = alike.filter((span) => slow.has(span));
    expect(slowOnes.length).toBeLessThanOrEqual(alike.length / 20);
    const others = alike.filter((span) => !slow.has(span));
    for (const span of slowOnes) expect(Number(naiveDuration(span))).toBeGreaterThan(longest(others));
  }
});

test('requests to a slow server are not slow for their kind', () => {
  const callsTo = (to: string, ms: number): OperationBaseline => ({
    ...{ service: 'loans', name: 'GET', kind: 'client', to, calls: 100 },
    fineDurations: mergeDurations(Array.from({ length: 100 }, (_, at) => toSingleValueHistogram(ms * (1 + at) * 1e6))),
  });
  const textOf = (...operations: readonly OperationBaseline[]): string =>
    formatQuery({ traces: { kind: 'some', spans: buildSlowCallCondition(operations) }, lastMs: null });
  const kind = 'service:loans operation:GET kind:client';
  expect(textOf(callsTo('bureau.example', 900), callsTo('customers', 5), callsTo('10.0.3.7', 30))).toMatch(
    new RegExp(
      `^${kind} to:bureau.example >\\d+ns or ${kind} to:customers >\\d+ns or ` +
        `${kind} -to:bureau.example -to:customers >\\d+ns$`,
    ),
  );
  expect(textOf(callsTo('customers', 5))).toMatch(new RegExp(`^${kind} >\\d+ns$`));
});

test('spans of an operation that nobody knows count together, and not for a client that may not see all', async () => {
  const labels: RollupLabels = {
    ...{ service: 'cart', operation: '', isTruncated: true, kind: 2, status: 0, isRoot: false },
    ...{ version: '', to: '', isOverflow: true },
  };
  const row = { minute: minutes.first, longestUs: 1, buckets: Uint16Array.of(9), counts: Uint32Array.of(3) };
  const rows = { labels: [labels, null], rows: [0, 1].map((series) => ({ ...row, series })) };
  const countsFor = async (services: Services): Promise<object> => {
    const found = await usualOf('', services, [{ ...(windows[0] as RollupWindow), readRollups: async () => rows }]);
    return { counts: found.all.counts, operations: found.operations, hasMore: found.more === true };
  };
  expect(await countsFor(null)).toEqual({ counts: [6], operations: [], hasMore: true });
  expect(await countsFor(new Set(['cart']))).toEqual({ counts: [3], operations: [], hasMore: true });
  expect(await countsFor(new Set(['shop']))).toEqual({ counts: [], operations: [], hasMore: false });
});
