/**
 * A search or count gives the same result whether an event arrives in its span or as a log record (rule S6 in
 * docs/protocol.md). The expected results come from the reference search, applied to spans that contain their events.
 */
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { minuteMs, nsPerMinute, nsPerMs } from '../../src/common/units.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { limits } from '../../src/common/limits.ts';
import type { ServiceSet } from '../../src/otlp/services.ts';
import { sumCounts } from '../../src/query/counts.ts';
import { formatQuery } from '../../src/query/language/format-query.ts';
import { hasAttribute } from '../../src/query/language/record-condition.ts';
import type { TraceCondition } from '../../src/query/language/query.ts';
import { createStepsWithin } from '../../src/query/time/time-steps.ts';
import type { TimeRangeNs } from '../../src/query/time/time-range.ts';
import { findTracesToDelete } from '../../src/service/deletion/traces-to-delete.ts';
import { decodePageToken } from '../../src/service/page-token.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';
import { groupSpans } from '../../src/service/span-groups.ts';
import { getSpanService, matchesSpanCondition, naiveSearch, type NaiveSpan } from '../query/naive-search.ts';
import { generateSpanCondition, generateTraceCondition } from '../query/random-query.ts';
import { epochMs } from '../sim/platform/clock.ts';
import { isDeep } from '../support/depth.ts';
import { toKeyValues } from '../support/json-logs.ts';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { getAppliedIndex, getPackingStatus, restartNode, startPackingCluster } from './packing-cluster.ts';
import type { StoreCluster } from './store-cluster.ts';

const nowNs = BigInt(epochMs) * nsPerMs;
const services = ['cart', 'payment', 'agent'];

interface Export {
  readonly signal: 'traces' | 'logs';
  readonly resource: object;
  readonly item: object;
}

/** Returns spans with their events, and the exports that send the spans without them and the events as records. */
function generateData(random: SeededRandom): { readonly spans: NaiveSpan[]; readonly exports: Export[] } {
  const [spans, exports]: [NaiveSpan[], Export[]] = [[], []];
  const generateId = (bytes: number): string => Buffer.from(random.bytes(bytes)).toString('hex');
  const generateAttributes = (): object[] =>
    toKeyValues({
      [random.pick(['exception.type', 'user', 'score'])]: random.pick(['Timeout', 'Declined', 'ada', 3, 7]),
    });
  for (let trace = 0; trace < 120; trace += 1) {
    const [traceId, traceStartNs] = [generateId(16), nowNs - BigInt(random.between(1, 30 * minuteMs)) * nsPerMs];
    for (let position = random.between(1, 4); position > 0; position -= 1) {
      const resource = { attributes: toKeyValues({ 'service.name': random.pick(services) }) };
      const startNs = traceStartNs + BigInt(random.below(50)) * nsPerMs;
      const span = {
        traceId,
        spanId: generateId(8),
        name: random.pick(['get', 'pay', 'chat']),
        startTimeUnixNano: String(startNs),
        endTimeUnixNano: String(startNs + BigInt(random.between(1, 900)) * nsPerMs),
        attributes: random.below(3) === 0 ? generateAttributes() : [],
        status: { code: random.pick([0, 0, 2]) },
      };
      exports.push({ signal: 'traces', resource, item: span });
      const events = Array.from({ length: random.pick([0, 0, 1, 2]) }, () => ({
        name: random.pick(['retry', 'db.exception']),
        attributes: generateAttributes(),
      }));
      for (const { name: eventName, attributes } of events) {
        // A record can be slightly older than its span, or arrive days later.
        const delayNs = BigInt(random.pick([-30_000, -1, 5, 20 * minuteMs, 5_000 * minuteMs])) * nsPerMs;
        const item = { traceId, spanId: span.spanId, timeUnixNano: String(startNs + delayNs), eventName, attributes };
        for (let copy = random.pick([1, 1, 2]); copy > 0; copy -= 1) exports.push({ signal: 'logs', resource, item });
      }
      spans.push({ ...span, events, resource, scope: {} });
    }
  }
  return { spans, exports };
}

/** Sends the items in random order and in batches of random size. Concurrent batches share a block. */
async function send(cluster: StoreCluster, exports: readonly Export[], random: SeededRandom): Promise<void> {
  const remaining = exports
    .map((item) => ({ item, order: random.below(1e9) }))
    .toSorted((a, b) => a.order - b.order)
    .map(({ item }) => item);
  while (remaining.length > 0) {
    const { traces = [], logs = [] } = Object.groupBy(
      remaining.splice(0, random.pick([2, 5, 40])),
      ({ signal }) => signal,
    );
    const encode = (document: object, signal: Export['signal']): Uint8Array =>
      decodeJsonExport(Buffer.from(JSON.stringify(document)), limits, signal).request;
    const resourceSpans = traces.map(({ resource, item }) => ({ resource, scopeSpans: [{ spans: [item] }] }));
    const resourceLogs = logs.map(({ resource, item }) => ({ resource, scopeLogs: [{ logRecords: [item] }] }));
    const store = random.pick(cluster.nodes).runningStore;
    await cluster.scheduler.complete(
      Promise.all([
        store.write(encode({ resourceSpans }, 'traces')),
        store.writeLogs?.(encode({ resourceLogs }, 'logs')),
      ]),
    );
  }
}

const queryCount = isDeep ? 600 : 60;

describe.each(Array.from({ length: isDeep ? 3 : 1 }, (_, run) => 100 * testSeed + run))('seed %i', (seed) => {
  let cluster: StoreCluster;
  let spans: NaiveSpan[];

  beforeAll(async () => {
    cluster = await startPackingCluster(
      { tuning: { indexFlushEntries: 5, scrubRestMs: 1e9 } },
      (node) => (node.packAfterMs = node.id === 'n2' ? 500 : null),
    );
    const random = new SeededRandom(seed);
    const data = generateData(random);
    ({ spans } = data);
    await send(cluster, data.exports, random);
    await cluster.waitUntilCaughtUp();
    const [, packed] = cluster.nodes;
    const packedIndex = getAppliedIndex(packed) - 6;
    await cluster.runUntil(() => packed.readEntryFromDisk(packedIndex) === undefined);
    // After a restart, the node reads its summaries from disk.
    await restartNode(cluster, packed);
    expect(getPackingStatus(packed).packCount).toBeGreaterThan(1);
  });

  interface Trial {
    readonly random: SeededRandom;
    readonly api: NodeReadApi;
    readonly visibleSpans: readonly NaiveSpan[];
    readonly time: TimeRangeNs;
  }

  /** Runs `check` on random inputs. It returns whether its query matched, which enough trials must do. */
  async function runTrials(
    includesRestrictedClients: boolean,
    check: (trial: Trial) => Promise<boolean>,
  ): Promise<void> {
    const random = new SeededRandom(seed + 1);
    let matchingCount = 0;
    for (let run = 0; run < queryCount; run += 1) {
      const allowed: ServiceSet =
        includesRestrictedClients && random.below(4) === 0 ? new Set(services.slice(1)) : null;
      const fromNs = nowNs - BigInt(random.between(10, 31)) * nsPerMinute;
      const trial = {
        random,
        api: (cluster.nodes[run % 2] ?? cluster.nodes[0]).runningStore.getScopedReadApi({ services: allowed }),
        visibleSpans: spans.filter((span) => allowed?.has(getSpanService(span)) ?? true),
        time: { fromNs, toNs: fromNs + BigInt(random.between(3, 31)) * nsPerMinute - 1n },
      };
      matchingCount += Number(await cluster.scheduler.complete(check(trial)));
    }
    expect(matchingCount).toBeGreaterThan(queryCount / 3);
  }

  const pickSpan = (random: SeededRandom): NaiveSpan =>
    random.pick(spans.filter(({ events = [] }) => events.length > 0));
  function pickQuery(random: SeededRandom): TraceCondition {
    const { traceId } = pickSpan(random);
    return generateTraceCondition(
      random,
      spans.filter((span) => span.traceId === traceId),
      1,
    );
  }

  const checkSearches = (): Promise<void> =>
    runTrials(true, async ({ random, api, visibleSpans, time }) => {
      const query = { traces: pickQuery(random), lastMs: null };
      const request = { query, time, limit: random.pick([4, 30]), timeBudgetMs: Infinity };
      const found: { traceId: string; spans: number }[] = [];
      let after: string | null = null;
      do {
        const { traces, end } = await api.searches.readPage({ ...request, after }, 'stale');
        found.push(...traces.map(({ traceId, spans: spanCount }) => ({ traceId, spans: spanCount })));
        after = end.next;
      } while (after !== null);
      const expected = naiveSearch(visibleSpans, query, time).map(({ traceId }) => ({
        traceId,
        spans: visibleSpans.filter((span) => span.traceId === traceId).length,
      }));
      expect(found, formatQuery(query)).toEqual(expected);
      return found.length > 0;
    });
  test('the pages of a search list the same traces in the same order', checkSearches);

  test('a deletion that switches to the set search finds the same traces', () =>
    runTrials(false, async ({ random, api, time }) => {
      const query = { traces: pickQuery(random), lastMs: null };
      const tuning = { tracesPerPage: 2, maxTraces: 1_000, bytesPerLookup: 1e9 };
      const found: string[] = [];
      for await (const { traceIds } of findTracesToDelete(
        api.searches,
        { query, time },
        new AbortController().signal,
        tuning,
      ))
        found.push(...traceIds);
      expect(found.toSorted(), formatQuery(query)).toEqual(
        naiveSearch(spans, query, time)
          .map(({ traceId }) => traceId)
          .toSorted(),
      );
      return found.length > tuning.tracesPerPage;
    }));

  const checkGroups = (): Promise<void> =>
    runTrials(true, async ({ random, api, visibleSpans, time }) => {
      const condition = generateSpanCondition(random, pickSpan(random), random.below(3));
      const query: TraceCondition = { kind: 'some', spans: condition };
      const steps = createStepsWithin(time, 5 * minuteMs);
      const matchingSpans = visibleSpans.filter((span) => {
        const startNs = BigInt(span.startTimeUnixNano ?? 0);
        return startNs >= steps.time.fromNs && startNs <= steps.time.toNs && matchesSpanCondition(span, condition);
      });
      for (const key of [{ field: 'service' }, { attribute: 'exception.type' }] as const) {
        const { result } = await groupSpans(api, 'stale', { key, steps, limit: 100 }, query);
        const texts = 'field' in key ? services : ['Timeout', 'Declined', 'ada', '3', '7'];
        const countGroup = (text: string): number =>
          matchingSpans.filter((span) =>
            'field' in key
              ? getSpanService(span) === text
              : matchesSpanCondition(span, {
                  kind: 'attribute',
                  key: key.attribute,
                  test: { kind: 'equals', text, isString: false },
                }),
          ).length;
        expect(
          texts.map((text) => result.groups.find(({ value }) => value === text)?.calls ?? []).map(sumCounts),
          `${formatQuery({ traces: query, lastMs: null })} by ${JSON.stringify(key)}`,
        ).toEqual(texts.map(countGroup));
      }
      return matchingSpans.length > 0;
    });
  test('groups count the same spans', checkGroups);

  describe('with many matching records of other traces after the time range', () => {
    beforeAll(async () => {
      const values = ['Timeout', 'Declined', 'ada', 3, 7];
      const logRecords = Array.from({ length: 2_000 }, (_, trace) => ({
        traceId: String(trace + 1).padStart(32, '0'),
        spanId: '1'.repeat(16),
        timeUnixNano: String(nowNs + 100n * nsPerMinute),
        attributes: toKeyValues({ 'exception.type': values, user: values, score: values }),
      }));
      const resource = { attributes: toKeyValues({ 'service.name': 'agent' }) };
      const body = Buffer.from(JSON.stringify({ resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] }));
      const written = cluster.nodes[0].runningStore.writeLogs?.(decodeJsonExport(body, limits, 'logs').request);
      await cluster.scheduler.complete(Promise.resolve(written));
      await cluster.waitUntilCaughtUp();
    });

    test('a search finds records through the trace index, with the same results', async () => {
      const query = { traces: { kind: 'some', spans: hasAttribute('user') }, lastMs: null } as const;
      const request = { query, time: { fromNs: 0n, toNs: nowNs }, limit: 1, after: null, timeBudgetMs: Infinity };
      const { end } = await cluster.scheduler.complete(
        cluster.nodes[0].runningStore.searches.readPage(request, 'stale'),
      );
      expect(decodePageToken({ query, after: end.next })?.position.looksUpRecords).toBe(true);
      await checkSearches();
    });

    test('groups are exact although those records exceed the memory limit', async () => {
      const { joinedRecordBytesMax } = limits;
      onTestFinished(() => void Object.assign(limits, { joinedRecordBytesMax }));
      Object.assign(limits, { joinedRecordBytesMax: 250_000 });
      await checkGroups();
    });
  });
});
