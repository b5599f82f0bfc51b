/** Retries, wrong clocks and log records leave results exact, at a cost that follows the number of affected spans. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Limits, limits } from '../../../src/common/limits.ts';
import { hourMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import { RecordJoiner } from '../../../src/otlp/logs/record-joiner.ts';
import { sleep } from '../../../src/platform/timers.ts';
import { waitFor } from '../../../src/platform/waiting-job.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import { hasAttribute } from '../../../src/query/language/record-condition.ts';
import type { ReadView } from '../../../src/query/read-view.ts';
import { scanSpans } from '../../../src/query/scan/span-scan.ts';
import { createStepsWithin } from '../../../src/query/time/time-steps.ts';
import { countCalls, serviceGrouping } from '../../../src/query/statistics/call-rates.ts';
import { TraceIdSet } from '../../../src/query/tasks/trace-id-set.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { DuplicateFinder } from '../../../src/store/index/duplicate-finder.ts';
import { encodeDuplicateMarks, noMarks } from '../../../src/store/index/duplicate-marks.ts';
import { addRecordChecksum, duplicatesKey } from '../../../src/store/index/index-records.ts';
import { SummaryReader } from '../../../src/store/index/summary-reader.ts';
import { TraceIndexer } from '../../../src/store/index/trace-indexer.ts';
import { ByteWriter } from '../../../src/store/varint.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { getAppliedIndex } from '../packing-cluster.ts';
import { encodeJsonExport, EngineCluster, openNode } from './engine-cluster.ts';
import { getStartNs } from './naive-store.ts';
import {
  allSpans,
  countGroups,
  createSpan,
  lastHour,
  listNumbers,
  minuteSteps,
  readGroups,
  toTraceId,
} from './plain-spans.ts';

async function startWithExports(exports: readonly (readonly NaiveSpan[])[]): Promise<EngineCluster> {
  const cluster = await EngineCluster.launch([openNode]);
  for (const spans of exports) await cluster.send(cluster.nodes[0], spans);
  await cluster.settle();
  return cluster;
}

const withView = <Result extends object>(
  cluster: EngineCluster,
  read: (view: ReadView) => Promise<Result>,
): Promise<Result> =>
  cluster.scheduler.complete(cluster.nodes[0].runningStore.statistics.withRollupView('stale', read));

function overrideLimits(overrides: Partial<Limits>): void {
  const original = { ...limits };
  Object.assign(limits, overrides);
  onTestFinished(() => void Object.assign(limits, original));
}

function restoreAfterTest<Spy extends { mockRestore(): void }>(spy: Spy): Spy {
  onTestFinished(() => spy.mockRestore());
  return spy;
}

describe('resent spans', () => {
  const createCall = (number: number, durationMs: number): NaiveSpan => {
    const span = createSpan(number);
    const endTimeUnixNano = String(getStartNs(span) + BigInt(durationMs) * nsPerMs);
    return { ...span, kind: 2, name: `call ${number}`, endTimeUnixNano };
  };

  test.each([
    ['slowest', 0],
    ['second slowest, of the same duration bucket', 1],
    ['only one of its duration bucket', 2],
  ])('change nothing in the call rates if the copy is the %s', async (_, resent) => {
    const calls = [createCall(0, 1_001), createCall(1, 1_000), createCall(2, 5)];
    const cluster = await startWithExports([calls]);
    const readRates = async (): Promise<object> => {
      const { series, counted } = await withView(cluster, (view) => countCalls(view, minuteSteps, serviceGrouping));
      const durations = series[0]?.fineDurations[30];
      return { counted, calls: series[0]?.calls, buckets: series[0]?.durations, longestNs: durations?.longestNs };
    };
    const before = await readRates();
    expect(before).toMatchObject({ counted: 'all', longestNs: 1_001e6 });
    await cluster.send(cluster.nodes[0], calls.slice(resent, resent + 1));
    expect(await readRates()).toEqual(before);
  });

  test('are subtracted from hourly rollups', async () => {
    const cluster = await startWithExports(listNumbers(15).map((n) => [createCall(n % 6, 10)]));
    const [node] = cluster.nodes;
    await cluster.scheduler.complete(node.stop());
    await cluster.runFor(hourMs);
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
    for (const n of listNumbers(10)) await cluster.send(node, [createCall(n, 10)]);
    await cluster.runFor(10_000);
    const readHour = restoreAfterTest(vi.spyOn(SummaryReader.prototype, 'readHourlyRollups'));
    const marginNs = 600n * nsPerMinute;
    const steps = createStepsWithin(
      { fromNs: lastHour.fromNs - marginNs, toNs: lastHour.toNs + marginNs },
      24 * hourMs,
    );
    const rates = await withView(cluster, (view) => countCalls(view, steps, serviceGrouping));
    expect(rates).toMatchObject({ counted: 'all', series: [{ calls: [10] }] });
    expect(readHour).toHaveBeenCalled();
  });

  test('that are reached too late give bounds', async () => {
    const cluster = await startWithExports([[createCall(0, 1), createCall(1, 1)], [createCall(0, 1)]]);
    overrideLimits({ searchStreamMs: 0 });
    const { counted } = await withView(cluster, (view) => countCalls(view, minuteSteps, serviceGrouping));
    expect(counted).toEqual({ atLeast: 2, atMost: 3 });
  });
});

describe('wrong clocks', () => {
  const dayMinutes = 1_440;
  /** Each export has a span of its minute, one from a slow clock and one from a fast clock. */
  const skewedExports = listNumbers(40).map((minute) =>
    [0, -dayMinutes, dayMinutes].map((skew, n) => createSpan(3 * minute + n, {}, minute + skew)),
  );

  test.each([false, true])('do not keep a scan from reporting how far it came (restart: %s)', async (restarts) => {
    const cluster = await startWithExports(skewedExports);
    if (restarts) await cluster.restart(cluster.nodes[0]);
    await cluster.settle();
    const toMinute = (ns: bigint): number => Number((ns - lastHour.fromNs) / nsPerMinute);
    const minutes: number[] = [];
    const { searchedToNs } = await withView(cluster, (view) => {
      const clock = { monotonicMs: () => (minutes.length < 15 ? view.clock.monotonicMs() : view.deadlineMs) };
      return scanSpans({ condition: everySpan, time: lastHour }, { ...view, clock }, (_, __, { startNs }) =>
        minutes.push(toMinute(startNs)),
      );
    });
    const firstMinute = 40 - minutes.length;
    expect(minutes.toSorted((a, b) => a - b)).toEqual(listNumbers(minutes.length, firstMinute));
    expect(toMinute(searchedToNs ?? 0n)).toBe(firstMinute);
  });

  test('cause no lookups for the new spans of other clients after a restart, and hide no copy', async () => {
    const cluster = await startWithExports([...skewedExports, ...listNumbers(10, 500).map((n) => [createSpan(n)])]);
    const [node] = cluster.nodes;
    await cluster.restart(node);
    const lookup = restoreAfterTest(vi.spyOn(TraceIndexer.prototype, 'lookup'));
    await cluster.send(
      node,
      listNumbers(1_000, 1_000).map((n) => createSpan(n, {}, 45)),
    );
    expect(await countGroups(cluster, node, 'service')).toEqual({ counts: { shop: 1_050 }, counted: 'all' });
    expect(lookup).not.toHaveBeenCalled();

    await cluster.send(node, skewedExports.flat());
    let count = 0;
    const time = { fromNs: 0n, toNs: 2n * lastHour.toNs };
    const end = await withView(cluster, (view) =>
      scanSpans({ condition: everySpan, time, isDistinct: true }, view, () => (count += 1)),
    );
    expect([count, end.maxCopies]).toEqual([1_130, 0]);
  });

  test.each([
    ['release 1.2.0 are searched again', true, 'all'],
    ['this version are not searched again', false, { atLeast: 11, atMost: 12 }],
  ])('spans left uncertain by %s', async (_, isOld, counted) => {
    const cluster = await startWithExports([[createSpan(0)]]);
    const [node] = cluster.nodes;
    const block = asIndex(getAppliedIndex(node));
    for (const n of listNumbers(11, 1)) await cluster.send(node, [createSpan(n)]);
    await cluster.settle();
    const oldRecord = new ByteWriter();
    oldRecord.writeVarint(1);
    oldRecord.writeSigned(block);
    for (const count of [1, 0]) oldRecord.writeVarint(count);
    const record = isOld ? oldRecord.bytes : encodeDuplicateMarks([{ ...noMarks, block, uncertainCount: 1 }]);
    const key = isOld ? Uint8Array.of(...duplicatesKey(0).subarray(0, -1), 9) : duplicatesKey(0);
    const writes = [
      { key: toByteKey(duplicatesKey(0)), value: undefined },
      { key: toByteKey(key), value: addRecordChecksum(key, record) },
    ];
    await cluster.restart(node, {}, () => node.disk.keyValue('index').apply(writes, true));
    expect(await countGroups(cluster, node, 'service')).toEqual({ counts: { shop: 12 }, counted });
  });

  test('a long query waits for a backfill of marks that a short one does not wait for', async () => {
    const cluster = await startWithExports(listNumbers(200).map((n) => [createSpan(n % 190)]));
    const [node] = cluster.nodes;
    const { mark } = DuplicateFinder.prototype;
    restoreAfterTest(vi.spyOn(DuplicateFinder.prototype, 'mark')).mockImplementation(function* (this: DuplicateFinder) {
      const { clock } = cluster.getRaftNode(node).context.platform;
      yield* waitFor(sleep(clock, 100));
      return yield* mark.call(this);
    });
    const deletions = listNumbers(50).map((window) => ({ key: toByteKey(duplicatesKey(window)), value: undefined }));
    await cluster.restart(node, {}, () => node.disk.keyValue('index').apply(deletions, true));
    expect((await countGroups(cluster, node, 'service')).counted).not.toBe('all');
    const { result } = await cluster.scheduler.complete(
      node.runningStore.runLong({ timeoutMs: 100_000 }, ({ statistics }) =>
        statistics.computeHistogram('stale', minuteSteps, allSpans),
      ),
    );
    expect([result.counted, result.counts[30]]).toEqual(['all', 190]);
  });
});

describe('log records', () => {
  /** Every other trace gets a record, up to `recordCount`. Each trace has two spans. */
  async function startWithRecords(recordCount: number): Promise<EngineCluster> {
    const spans = listNumbers(4 * recordCount + 100).map((n) => ({ ...createSpan(n), traceId: toTraceId(n >> 1) }));
    const cluster = await startWithExports([
      ...Map.groupBy(spans, (_, n) => Math.floor((20 * n) / spans.length)).values(),
    ]);
    const logRecords = listNumbers(recordCount).map((n) => {
      const { traceId, spanId, startTimeUnixNano: timeUnixNano } = spans[4 * n] as NaiveSpan;
      return { traceId, spanId, timeUnixNano, eventName: 'reviewed', attributes: toKeyValues({ verdict: 'ok' }) };
    });
    const request = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, 'logs');
    await cluster.scheduler.complete(cluster.nodes[0].runningStore.writeLogs?.(request) ?? expect.unreachable());
    return cluster;
  }

  test.each([
    ['few', 10, limits.joinedRecordBytesMax],
    ['many', 2_010, limits.joinedRecordBytesMax],
    ['too many for memory', 200, 60_000],
  ])('cause only their own traces to be assembled if they are %s', async (_, recordCount, joinedRecordBytesMax) => {
    const cluster = await startWithRecords(recordCount);
    overrideLimits({ joinedRecordBytesMax });
    const join = restoreAfterTest(vi.spyOn(RecordJoiner.prototype, 'join'));
    const { groups, without, counted } = await readGroups(cluster, cluster.nodes[0], 'verdict');
    expect([groups[0]?.calls[30], without?.calls[30], counted]).toEqual([recordCount, 3 * recordCount + 100, 'all']);
    expect(join.mock.calls.length).toBe(2 * recordCount);
  });

  test('are loaded once for all passes of a long query, which can select traces', async () => {
    const cluster = await startWithRecords(10);
    const add = restoreAfterTest(vi.spyOn(RecordJoiner.prototype, 'add'));
    const traceIds = new TraceIdSet(5);
    for (const n of listNumbers(5)) traceIds.add(Buffer.from(toTraceId(n), 'hex'));
    const counts = { only: 0, except: 0 };
    const query = cluster.nodes[0].runningStore.runLong({ timeoutMs: 60_000 }, async ({ searches }) => {
      for (const mode of ['only', 'except'] as const) {
        const selection = { condition: hasAttribute('verdict'), time: lastHour, traces: { mode, traceIds } };
        await searches.withSearchView(Infinity, 'stale', (view) =>
          scanSpans(selection, view, () => (counts[mode] += 1)),
        );
      }
    });
    await cluster.scheduler.complete(query);
    expect([counts, add.mock.calls.length]).toEqual([{ only: 3, except: 7 }, 10]);
  });
});
