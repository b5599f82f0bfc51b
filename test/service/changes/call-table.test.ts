/**
 * The call table has a fixed size. It keeps the rows with the most calls, and their counts are exact. The frame sampler
 * limits the rate of spans that reach the table.
 */
import { expect, test } from 'vitest';
import { CallTable, retainedMinutes, type OperationLabels } from '../../../src/service/changes/call-table.ts';
import { FrameSampler } from '../../../src/service/changes/frame-sampler.ts';
import type { CallAttribute } from '../../../src/service/changes/watched-span.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const startMinute = 29_000_000;
const labels = (service: string, name: string): OperationLabels => ({
  ...{ service, name, kind: 3, peer: null, isRequest: false },
});
const tenant = (value: string): CallAttribute => ({
  id: `tenant=${value}`,
  key: 'tenant',
  value,
  source: 'request',
});
const call = (minute: number) => ({ minute, hasFailed: minute % 2 === 0, isSlow: false, durationMs: 4 });

test('evicts high-cardinality operations, and keeps exact counts for a busy one', () => {
  const table = new CallTable();
  table.advanceTo(startMinute + 20);
  const busy = table.getOperation(labels('shop', 'pay'));
  for (let id = 0; id < 20_000; id += 1) {
    const minute = startMinute + (id % 20);
    table.add(busy, [tenant('birch')], call(minute));
    const rare = table.getOperation(labels('shop', `order ${id}`));
    table.add(rare, [tenant(`t${id}`)], call(minute));
  }
  expect(table.operations.get(busy.id)).toBe(busy);
  const [all, birch] = ['', 'tenant=birch'].map((id) => {
    const { calls, failed, slow, logDuration } = table.computePrefixSums(
      busy.rows.get(id) ?? { slot: -1, attribute: null },
      startMinute,
      startMinute + 20,
    );
    return [calls[20], failed[20], slow[20], logDuration[20], calls[1]];
  });
  expect(all).toEqual([20_000, 10_000, 0, 40_000, 1_000]);
  // The first calls of an operation are not broken down by attribute.
  expect(birch).toEqual([19_980, 9_990, 0, 39_960, 999]);
  const slots = [...table.operations.values()].flatMap(({ rows }) => [...rows.values()].map(({ slot }) => slot));
  expect(new Set(slots).size).toBe(slots.length);
});

test('drops minutes that are older than the retention period', () => {
  const table = new CallTable();
  table.advanceTo(startMinute);
  const operation = table.getOperation(labels('shop', 'pay'));
  table.add(operation, [], call(startMinute));
  table.advanceTo(startMinute + retainedMinutes - 1);
  expect([
    table.coversMinute(startMinute),
    table.findFirstMinute(Visibility.all),
    table.findFirstMinute(Visibility.forServices(new Set())),
  ]).toEqual([true, startMinute, startMinute + retainedMinutes]);
  table.advanceTo(startMinute + retainedMinutes);
  expect([table.coversMinute(startMinute), table.findFirstMinute(Visibility.all)]).toEqual([
    false,
    startMinute + retainedMinutes + 1,
  ]);
});

test('samples the same frames on every node when the span rate exceeds the limit', () => {
  const samplers = [new FrameSampler(), new FrameSampler()];
  const samples = Array.from({ length: 1_200 }, (_, index) => {
    const entry = { index: asIndex(index + 1), timeMs: (startMinute + Math.floor(index / 400)) * 60_000 };
    // This amounts to 4,000 spans per second.
    const [first, second] = samplers.map((sampler) =>
      sampler.sample(entry, { spanCount: 600, frames: 4, lastSpanMs: entry.timeMs }),
    );
    expect(second).toEqual(first);
    return first;
  });
  expect(samples[0]?.samplingFraction).toBe(1);
  const laterFrameCounts = samples.slice(400).map((sample) => sample?.frames.length ?? 0);
  expect(samples.at(-1)?.samplingFraction).toBe(0.25);
  const share = laterFrameCounts.reduce((sum, frames) => sum + frames, 0) / (4 * laterFrameCounts.length);
  expect(Math.abs(share - 0.25)).toBeLessThanOrEqual(0.03);
});

test('reads a whole backfill whose original span rate was below the limit, and skips expired blocks', () => {
  const sampler = new FrameSampler();
  const entry = { index: asIndex(1), timeMs: startMinute * 60_000 };
  const sample = (minutesAgo: number) =>
    sampler.sample(entry, { spanCount: 10_000, frames: 4, lastSpanMs: entry.timeMs - minutesAgo * 60_000 });
  for (let minutesAgo = 120; minutesAgo >= 0; minutesAgo -= 1) expect(sample(minutesAgo).frames).toHaveLength(4);
  expect(sample(retainedMinutes).frames).toEqual([]);
});

test("keeps the rows of a quiet tenant while another tenant's busier rows fill the table", () => {
  const table = new CallTable();
  table.advanceTo(startMinute);
  const quiet = table.getOperation({ ...labels('shop', 'order 0'), tenant: 'quiet' });
  table.add(quiet, [], call(startMinute));
  for (let id = 0; id < 5_000; id += 1) {
    const operation = table.getOperation(labels('shop', `order ${id}`));
    for (let count = 0; count < 2; count += 1) table.add(operation, [], call(startMinute));
  }
  expect(table.operations.size).toBeLessThan(5_000);
  expect(quiet).toMatchObject({ isEvicted: false, callCount: 1 });
});

test("keeps an outlier's small row in a full table, but does not let many outliers displace larger rows", () => {
  const table = new CallTable();
  table.advanceTo(startMinute);
  const pay = table.getOperation(labels('shop', 'pay'));
  for (let count = 0; count < 30; count += 1) table.add(pay, [tenant('birch')], call(startMinute));
  const addOutlier = (value: string, calls: number): void => {
    const outlier = { ...tenant(value), source: 'outlier' } as const;
    table.addOutlierRow(pay, outlier, 3);
    for (let count = 0; count < calls; count += 1) table.add(pay, [outlier], call(startMinute));
  };
  addOutlier('globex', 2);
  for (let id = 0; id < 5_000; id += 1)
    for (let count = 0; count < 3; count += 1) table.add(pay, [tenant(`t${id}`)], call(startMinute));
  for (let id = 0; id < 5_000; id += 1) addOutlier(`outlier ${id}`, 1);
  expect(pay.rows.size).toBeLessThan(5_000);
  expect([...pay.rows.keys()]).toEqual(expect.arrayContaining(['tenant=globex', 'tenant=birch']));
});
