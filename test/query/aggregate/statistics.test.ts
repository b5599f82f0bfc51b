/** Statistics over the summaries of the index, against plain counts of the same spans. */
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { computeSpreadOrder } from '../../../src/query/scan/sample.ts';
import {
  byCall,
  byOperation,
  byService,
  type CallSeries,
  countCalls,
  type Grouping,
  forWholeService,
} from '../../../src/query/aggregate/call-rates.ts';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { computeCompleteFromMs } from '../../../src/query/scan/rollups.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { spanKinds } from '../../../src/query/language/keywords.ts';
import { CallGraphSampler } from '../../../src/query/analysis/call-graph-sampler.ts';
import { getDistinguishingAddress } from '../../../src/otlp/peer-address.ts';
import { type SpanHistogram, computeSpanHistogram } from '../../../src/query/aggregate/span-histogram.ts';
import { getStepsEndMs, createStepsBetween, createStepsWithin } from '../../../src/query/scan/time-steps.ts';
import { minuteMs } from '../../../src/common/units.ts';
import type { RollupLabels } from '../../../src/store/blocks/rollups.ts';
import {
  type AnyValue,
  naiveAddress,
  naiveAttributes,
  naiveDuration,
  naiveMatches,
  naiveSearch,
  naiveService,
  type NaiveSpan,
} from '../naive-search.ts';
import { createTestView, platform, storedWindows } from '../stored-windows.ts';
import {
  type AttributeValueList,
  listAttributeNames,
  listAttributeValues,
} from '../../../src/query/aggregate/attribute-values.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { allTime } from '../../../src/query/time-range.ts';

const startMs = 29_000_000 * minuteMs + 12_345;
const { windows, exports } = storedWindows({
  seed: 7,
  blocks: 40,
  perWindow: 7,
  startMs,
  pauseMs: minuteMs,
  lateMs: 15 * minuteMs,
});
const all = exports.flatMap(({ spans }) => spans);
const startOf = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);
const starts = all.map(startOf).toSorted((one, other) => (one < other ? -1 : 1));
/** From one span to another, somewhere in their minutes. */
const time = { fromNs: starts[300] as bigint, toNs: starts[2_000] as bigint };
const steps = createStepsWithin(time, 2 * minuteMs);
const stepOf = (span: NaiveSpan): number =>
  Math.floor((Number(startOf(span) / 1_000_000n) - steps.fromMs) / steps.stepMs);
const inRange = all.filter((span) => startOf(span) >= time.fromNs && startOf(span) <= time.toNs);

/** For each step: its spans that pass. */
const naiveSteps = (passes: (span: NaiveSpan) => boolean): NaiveSpan[][] =>
  Array.from({ length: steps.count }, (_, step) => inRange.filter((span) => stepOf(span) === step && passes(span)));
const naiveCounts = (passes: (span: NaiveSpan) => boolean): number[] => naiveSteps(passes).map(({ length }) => length);
const isError = ({ status }: NaiveSpan): boolean => status?.code === 2;
const isCall = ({ kind, parentSpanId }: NaiveSpan): boolean => kind === 2 || kind === 5 || parentSpanId === undefined;
const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);

async function rates(grouping: Grouping): Promise<CallSeries[]> {
  const { uncounted, ...found } = await countCalls(createTestView(windows), steps, grouping);
  expect({ hasMore: found.hasMore, uncounted }).toEqual({ hasMore: false, uncounted: [] });
  return found.series;
}

/** The durations of a series as the exponents of its buckets. */
function bucketsOf({ durations }: Pick<SpanHistogram, 'durations'>): number[][] {
  return durations.map((step) => step.flatMap((count, bucket) => Array<number>(count).fill(bucket)));
}

const naiveBuckets = (passes: (span: NaiveSpan) => boolean): number[][] =>
  naiveSteps(passes).map((spans) =>
    spans
      .map((span) => (naiveDuration(span) <= 1n ? 0 : (naiveDuration(span) - 1n).toString(2).length))
      .toSorted((a, b) => a - b),
  );

/** What a share of the spans stayed within, exactly. */
function naiveQuantile(spans: readonly NaiveSpan[], share: number): number | undefined {
  const durations = spans.map((span) => Number(naiveDuration(span))).toSorted((a, b) => a - b);
  return durations.find((ns) => durations.filter((one) => one <= ns).length >= share * durations.length);
}

describe('calls, errors and durations', () => {
  test('of each service', async () => {
    const series = await rates(byService);
    expect(series.map(({ name }) => name).toSorted()).toEqual([...new Set(inRange.map(naiveService))].toSorted());
    for (const one of series) {
      const isCounted = (span: NaiveSpan): boolean => naiveService(span) === one.name && isCall(span);
      expect(one.calls).toEqual(naiveCounts(isCounted));
      expect(one.errors).toEqual(naiveCounts((span) => isCounted(span) && isError(span)));
      expect(bucketsOf(one)).toEqual(naiveBuckets(isCounted));
    }
  });

  test('of each operation of a service', async () => {
    const series = await rates(byOperation('checkout'));
    expect(series.length).toBeGreaterThan(5);
    for (const one of series) {
      const isCounted = (span: NaiveSpan): boolean =>
        naiveService(span) === 'checkout' && span.name === one.name && spanKinds[span.kind ?? 0] === one.kind;
      expect(one.calls).toEqual(naiveCounts(isCounted));
      expect(one.errors).toEqual(naiveCounts((span) => isCounted(span) && isError(span)));
    }
    const total = naiveCounts((span) => naiveService(span) === 'checkout');
    expect(steps.count).toBe(total.length);
    expect(total).toEqual(total.map((_, step) => series.reduce((sum, { calls }) => sum + (calls[step] ?? 0), 0)));
  });

  test('of each operation of a service, apart by what it called', async () => {
    for (const service of new Set(inRange.map(naiveService)))
      for (const one of await rates(byCall(service))) {
        const isCounted = (span: NaiveSpan): boolean =>
          naiveService(span) === service &&
          span.name === one.name &&
          spanKinds[span.kind ?? 0] === one.kind &&
          getDistinguishingAddress(one.name, naiveAddress(span)) === one.to;
        expect(one.calls).toEqual(naiveCounts(isCounted));
      }
    const labels = {
      service: 'loans',
      isTruncated: false,
      kind: 3,
      status: 0,
      isRoot: false,
      version: '',
      isOverflow: false,
    };
    const addressOf = (operation: string, to: string): string | undefined =>
      byCall('loans').getSeries({ ...labels, operation, to })?.to;
    expect(addressOf('GET', 'bureau.example')).toBe('bureau.example');
    // Machines come and go, and some names have the address already.
    expect(addressOf('GET', '10.0.0.1')).toBe('');
    expect(addressOf('POST bank.example/charges', 'bank.example')).toBe('');
  });

  test('the longest call is exact, and what a share of them stayed within is at most 6.25 % too long', async () => {
    for (const { name, fineDurations } of await rates(byService))
      for (const [step, spans] of naiveSteps((span) => naiveService(span) === name && isCall(span)).entries()) {
        const durations = fineDurations[step] ?? null;
        const longest = naiveQuantile(spans, 1);
        if (durations === null || longest === undefined) {
          expect({ durations, longest }).toEqual({ durations: null, longest: undefined });
          continue;
        }
        expect(durations.longestNs).toBe(1_000 * Math.ceil(longest / 1_000));
        for (const share of [0.01, 0.5, 0.95, 1]) {
          const exact = naiveQuantile(spans, share) as number;
          const within = computeQuantileNs(durations, share) as number;
          expect(within).toBeGreaterThanOrEqual(exact);
          expect(within).toBeLessThanOrEqual(Math.min(1.0625 * exact, durations.longestNs));
        }
      }
  });

  test('spans whose operation is not known count for their service alone', async () => {
    const others = { ...{ service: 'cart', operation: '', isTruncated: true, kind: 2, status: 0, isRoot: false } };
    const labels = [{ ...others, version: '', to: '', isOverflow: true }];
    const rows = [
      {
        minute: steps.fromMs / minuteMs + 1,
        series: 0,
        longestUs: 1,
        buckets: Uint16Array.of(9),
        counts: Uint32Array.of(7),
      },
    ];
    const window = { ...(windows[0] as RollupWindow), readRollups: async () => ({ labels, rows }) };
    const byName = await countCalls(createTestView([window]), steps, byOperation('cart'));
    expect(byName).toMatchObject({ series: [], hasMore: true });
    const ofOther = await countCalls(createTestView([window]), steps, byOperation('ads'));
    expect(ofOther).toMatchObject({ series: [], hasMore: false });
    const whole = await countCalls(createTestView([window]), steps, forWholeService('cart'));
    expect(whole.series.map(({ calls }) => sumOf(calls))).toEqual([7]);
  });
});

/** Whether a span meets the condition of the first group. */
function matching(text: string): (span: NaiveSpan) => boolean {
  const { traces } = parseQuery(text);
  const [first] = traces.kind === 'and' ? traces.of : [traces];
  return (span) => first?.kind === 'some' && naiveMatches(span, first.spans);
}

describe('matching spans over time', () => {
  test.each([
    '',
    'service:checkout',
    'service:checkout error',
    'root or service:cart',
    '-service:checkout kind:client',
    'operation:SELECT*',
    String.raw`version:/^7\.[4-6]/ -to:*`,
    '{service:cart} {service:checkout root}',
    // The end of a bucket, so all its spans are on the same side.
    'service:checkout >33554432ns',
    '-(<=67108864ns) root',
  ])('%j is answered exactly without opening a block, but for the first minute and the last one', async (text) => {
    const whole = createStepsBetween(steps.fromMs, getStepsEndMs(steps), steps.stepMs);
    const closed = windows.map((window) => ({
      ...window,
      read: (): never => {
        throw new Error('a block was opened');
      },
    }));
    const { traces } = parseQuery(text);
    const inSteps = all.filter((span) => stepOf(span) >= 0 && stepOf(span) < steps.count);
    expect(sumOf((await computeSpanHistogram(createTestView(closed), traces, whole)).counts)).toBe(
      inSteps.filter(matching(text)).length,
    );
    const found = await computeSpanHistogram(createTestView(windows), traces, steps);
    const isFound = matching(text);
    expect(found).toMatchObject({ counts: naiveCounts(isFound), counted: 'all', sample: null });
    expect(found.errors).toEqual(naiveCounts((span) => isFound(span) && isError(span)));
    expect(bucketsOf(found)).toEqual(naiveBuckets(isFound));
    expect(bucketsOf({ durations: found.errorDurations })).toEqual(
      naiveBuckets((span) => isFound(span) && isError(span)),
    );
  });

  test.each(['user.tier=gold', 'service:checkout >10ms', 'db.system=postgresql or service:cart'])(
    '%j is exact, because all blocks that may match are opened',
    async (text) => {
      const found = await computeSpanHistogram(createTestView(windows), parseQuery(text).traces, steps);
      expect(found).toMatchObject({ counts: naiveCounts(matching(text)), counted: 'all', sample: null });
      expect(bucketsOf(found)).toEqual(naiveBuckets(matching(text)));
    },
  );

  test.each([
    'root',
    'root error',
    'root service:frontend',
    'root -service:frontend',
    'root >100ms',
    'root kind:server <=1s',
    'root operation:"GET*"',
    'root user.tier=gold',
    'root http.status>=500',
    'root (error or >200ms)',
  ])('the chart of %j has as many traces as the list', async (text) => {
    const query = parseQuery(text);
    const { length } = naiveSearch(all, query, time);
    const { counts } = await computeSpanHistogram(createTestView(windows), query.traces, steps);
    expect(sumOf(counts)).toBe(length);
  });

  test('a chart that takes long comes in parts, the newest time first', async () => {
    let nowMs = 0;
    const slow = { ...platform, clock: { monotonicMs: () => (nowMs += 0.6 * limits.searchWorkMs) } };
    const parts: SpanHistogram[] = [];
    const { traces } = parseQuery('user.tier=gold');
    const found = await computeSpanHistogram(createTestView(windows, slow), traces, steps, (part) => parts.push(part));
    expect(parts.length).toBeGreaterThan(0);
    const expected = naiveCounts(matching('user.tier=gold'));
    let before = Infinity;
    for (const part of [...parts, found]) {
      const fromMs = computeCompleteFromMs(part.uncounted) ?? 0;
      expect(fromMs).toBeLessThanOrEqual(before);
      before = fromMs;
      const first = Math.max(0, Math.ceil((fromMs - steps.fromMs) / steps.stepMs));
      expect(part.counts.slice(first)).toEqual(expected.slice(first));
    }
  });

  test('windows that nobody has counted are missing, and the answer says from when on there are none', async () => {
    const [newest, old, ...rest] = windows;
    if (newest === undefined || old === undefined) throw new Error('there are several windows');
    const unknown = { ...old, readRollups: async () => null };
    const { traces } = parseQuery('');
    const found = await computeSpanHistogram(createTestView([newest, unknown, ...rest]), traces, steps);
    const without = await computeSpanHistogram(createTestView([newest, ...rest]), traces, steps);
    expect(found).toEqual({ ...without, uncounted: [unknown] });
    const fromMs = computeCompleteFromMs(found.uncounted) ?? 0;
    expect(fromMs % minuteMs).toBe(0);
    const spans = exports.filter(({ timeMs }) => timeMs <= old.timeMs).flatMap((one) => one.spans);
    expect(spans.every((span) => startOf(span) < BigInt(fromMs) * 1_000_000n)).toBe(true);
    // A window that has expired meanwhile is no reason to say so.
    const expired = { ...unknown, summary: async () => null };
    expect((await computeSpanHistogram(createTestView([expired]), traces, steps)).uncounted).toEqual([]);
  });

  test('a span that was sent twice counts once, if spans are looked at', async () => {
    const { traces } = parseQuery('user.tier=gold');
    const once = await computeSpanHistogram(createTestView(windows), traces, steps);
    expect(sumOf(once.counts)).toBeGreaterThan(0);
    expect(await computeSpanHistogram(createTestView([...windows, ...windows]), traces, steps)).toEqual(once);
  });
});

describe('a sample', () => {
  const blocks = storedWindows({ seed: 8, blocks: 150, perWindow: 40, spansPerBlock: 20, startMs, pauseMs: 5_000 });
  const whole = createStepsBetween(startMs, startMs + 20 * minuteMs, minuteMs);
  const spans = blocks.exports.flatMap((one) => one.spans);
  const ofShop: RollupLabels = {
    ...{ service: 'shop', version: '', operation: 'order', to: '', kind: 2, status: 0 },
    ...{ isRoot: false, isTruncated: false, isOverflow: false },
  };
  /** As if each span stood for thousands. */
  const large = blocks.windows.map((window) => ({
    ...window,
    bytes: 50e6,
    readRollups: async () => ({
      labels: [ofShop],
      rows: [
        {
          minute: whole.fromMs / minuteMs,
          series: 0,
          longestUs: 1,
          buckets: Uint16Array.of(9),
          counts: Uint32Array.of(1e6),
        },
      ],
    }),
  }));

  test('is taken if too many spans may match, says its share, and is about right', async () => {
    const query = parseQuery('thread>=0').traces;
    const { counts, counted, sample } = await computeSpanHistogram(createTestView(large), query, whole);
    const { share } = counted as { readonly share: number };
    expect(share).toBeGreaterThan(0.05);
    expect(share).toBeLessThan(0.25);
    expect(sample?.of).toBe(150);
    const { length } = spans.filter(matching('thread>=0'));
    expect(Math.abs(sumOf(counts) / length - 1)).toBeLessThan(0.25);
    // Chance has no part in it.
    expect(await computeSpanHistogram(createTestView(large), query, whole)).toMatchObject({ counts, counted });
  });

  test('is not taken of fewer spans if the time is up: the newest steps are complete', async () => {
    let nowMs = 0;
    const clock = { monotonicMs: () => (nowMs += limits.searchStreamMs / 20) };
    const query = parseQuery('thread>=0').traces;
    const { counts, uncounted } = await computeSpanHistogram(
      createTestView(blocks.windows, { ...platform, clock }),
      query,
      whole,
    );
    const every = await computeSpanHistogram(createTestView(blocks.windows), query, whole);
    expect(sumOf(every.counts)).toBe(spans.filter(matching('thread>=0')).length);
    const first = Math.ceil(((computeCompleteFromMs(uncounted) ?? 0) - whole.fromMs) / whole.stepMs);
    expect(first).toBeGreaterThan(0);
    expect(first).toBeLessThan(whole.count);
    expect(counts.slice(first)).toEqual(every.counts.slice(first));
  });

  test('is not needed for a rare value in a large store, because few blocks can have it', async () => {
    const ids = spans.flatMap((span) => naiveAttributes(span).filter(({ key }) => key === 'order.id'));
    const text = `order.id=${ids[ids.length >> 1]?.value?.stringValue}`;
    const { counts, counted } = await computeSpanHistogram(createTestView(large), parseQuery(text).traces, whole);
    expect(counted).toBe('all');
    const { length } = spans.filter(matching(text));
    expect(length).toBeGreaterThan(0);
    expect(sumOf(counts)).toBe(length);
  });
});

describe('attributes', () => {
  const view = createTestView(windows);
  const keysOf = (spans: readonly NaiveSpan[]): string[] =>
    [...new Set(spans.flatMap((span) => naiveAttributes(span).map(({ key = '' }) => key)))].toSorted();

  test('all names, with the types of their values', async () => {
    const names = await listAttributeNames(view, allTime, null);
    expect(names.attributes.map(({ name }) => name)).toEqual(keysOf(all));
    expect(names.attributes).toContainEqual({ name: 'db.rows', types: ['integer'] });
    expect(names.attributes).toContainEqual({ name: 'amount', types: ['double'] });
    expect(names.attributes).toContainEqual({ name: 'canary', types: ['bool'] });
  });

  test('the names of one service', async () => {
    const names = await listAttributeNames(view, allTime, 'ads');
    expect(names.attributes.map(({ name }) => name)).toEqual(
      keysOf(all.filter((span) => naiveService(span) === 'ads')),
    );
  });

  test.each([
    ['user.tier', null, ''],
    ['http.status', 'frontend', ''],
    ['amount', null, '1'],
    ['canary', null, ''],
    ['service.name', null, 'c'],
  ])('the values of %s, on the spans of %s, that begin with %j', async (key, service, prefix) => {
    const list = (limit: number): Promise<AttributeValueList> =>
      listAttributeValues(view, allTime, { key, service, prefix, limit });
    /** The times of the blocks of all spans that have a value. */
    const naive = new Map<string, number[]>();
    for (const { span, timeMs } of exports.flatMap(({ spans, timeMs: of }) =>
      spans.map((one) => ({ span: one, timeMs: of })),
    )) {
      if (service !== null && naiveService(span) !== service) continue;
      const own = naiveAttributes(span).filter((attribute) => attribute.key === key);
      for (const value of new Set(own.map((attribute) => naiveText(attribute.value))))
        if (value.startsWith(prefix)) naive.set(value, [...(naive.get(value) ?? []), timeMs]);
    }
    expect(naive.size).toBeGreaterThan(0);
    const { values: found, more } = await list(1_000);
    expect(new Map(found.map(({ value, ...about }) => [value, about]))).toEqual(
      new Map(
        [...naive].map(([value, times]) => [
          value,
          { count: times.length, firstMs: Math.min(...times), lastMs: Math.max(...times) },
        ]),
      ),
    );
    expect(more).toBeUndefined();
    const [most] = (await list(1)).values;
    expect(most?.count).toBe(Math.max(...[...naive.values()].map((times) => times.length)));
  });

  test('names and values of spans that started in some time, whenever they came', async () => {
    const started = { fromNs: starts[500] as bigint, toNs: starts[700] as bigint };
    const wanted = all.filter((span) => startOf(span) >= started.fromNs && startOf(span) <= started.toNs);
    // A restricted view reads the names from the spans.
    const restricted = createTestView(windows, platform, Visibility.forServices(new Set(all.map(naiveService))));
    const names = await listAttributeNames(restricted, started, null);
    const { values } = await listAttributeValues(view, started, {
      key: 'user.tier',
      service: null,
      prefix: '',
      limit: 1_000,
    });
    expect(names.attributes.map(({ name }) => name)).toEqual(keysOf(wanted));
    const tiers = wanted.flatMap((span) => naiveAttributes(span).filter(({ key }) => key === 'user.tier'));
    expect(tiers.length).toBeGreaterThan(0);
    expect(sumOf(values.map(({ count }) => count))).toBe(tiers.length);
  });

  const naiveText = ({ stringValue, intValue, boolValue, doubleValue }: AnyValue = {}): string =>
    stringValue ?? intValue ?? String(boolValue ?? doubleValue);
});

describe('calls without an address', () => {
  const serviceOf = new Map(all.map((span) => [`${span.traceId} ${spanIdOf(span)}`, naiveService(span)]));

  test('are those between two services, and those to databases', async () => {
    const asked = { fromNs: 0n, toNs: starts.at(-1) as bigint };
    const { nodes, edges, sample } = await new CallGraphSampler().sample(createTestView(windows), asked);
    expect(sample).toEqual({ spans: all.length, of: all.length });
    // Rows have the calls of these.
    const addressed = new Set(
      all.filter((span) => naiveAddress(span) !== '').map((span) => `${span.traceId} ${spanIdOf(span)}`),
    );
    expect(addressed.size).toBeGreaterThan(0);
    const naive = new Map<string, number>();
    const count = (from: string, to: string): void => {
      naive.set(`${from} ${to}`, (naive.get(`${from} ${to}`) ?? 0) + 1);
    };
    for (const span of all) {
      const system = span.attributes?.find(({ key }) => key === 'db.system')?.value?.stringValue;
      const parent = `${span.traceId} ${span.parentSpanId}`;
      const caller = addressed.has(parent) ? undefined : serviceOf.get(parent);
      if (system !== undefined) count(naiveService(span), system);
      if (caller !== undefined && caller !== naiveService(span)) count(caller, naiveService(span));
    }
    expect(new Map(edges.map(({ from, to, calls }) => [`${from} ${to}`, calls]))).toEqual(naive);
    for (const { calls, durations } of edges) expect(durations.reduce((sum, one) => sum + one, 0)).toBe(calls);
    expect(nodes).toContainEqual({ name: 'postgresql', kind: 'database' });
    expect(nodes).toContainEqual({ name: 'checkout', kind: 'service' });
  });

  function spanIdOf(span: NaiveSpan): string {
    return (span as unknown as { spanId: string }).spanId;
  }
});

test('a sample is spread evenly, however early it ends', () => {
  expect(computeSpreadOrder(0, 10)).toEqual([]);
  expect(computeSpreadOrder(1, 10)).toEqual([0]);
  expect(computeSpreadOrder(8, 4)).toEqual([0, 4, 2, 6]);
  expect(computeSpreadOrder(1_000, 2_000).toSorted((a, b) => a - b)).toEqual(
    Array.from({ length: 1_000 }, (_, at) => at),
  );
});
