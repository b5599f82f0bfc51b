/** The table of calls has a fixed size: the rows with the most calls stay, and their numbers are exact. */
import { expect, test } from 'vitest';
import { CallTable, retainedMinutes, type OperationLabels } from '../../../src/service/changes/call-table.ts';
import { FrameSampler } from '../../../src/service/changes/frame-sampler.ts';
import type { CallAttribute } from '../../../src/service/changes/watched-span.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const begin = 29_000_000;
const labels = (service: string, name: string): OperationLabels => ({
  ...{ service, name, kind: 3, peer: null, isRequest: false },
});
const tenant = (value: string): CallAttribute => ({
  id: `tenant=${value}`,
  key: 'tenant',
  value,
  isResourceAttribute: false,
});
const call = (minute: number) => ({ minute, hasFailed: minute % 2 === 0, isSlow: false, durationMs: 4 });

test('names that are made of ids push out one another, and not the calls that matter', () => {
  const table = new CallTable();
  table.advanceTo(begin + 20);
  const busy = table.getOperation(labels('shop', 'pay'));
  for (let id = 0; id < 20_000; id += 1) {
    const minute = begin + (id % 20);
    table.add(busy, [tenant('birch')], call(minute));
    const rare = table.getOperation(labels('shop', `order ${id}`));
    table.add(rare, [tenant(`t${id}`)], call(minute));
  }
  expect(table.operations.get(busy.id)).toBe(busy);
  const [all, birch] = ['', 'tenant=birch'].map((id) => {
    const { calls, failed, slow, logDuration } = table.computePrefixSums(
      busy.rows.get(id) ?? { slot: -1, attribute: null },
      begin,
      begin + 20,
    );
    return [calls[20], failed[20], slow[20], logDuration[20], calls[1]];
  });
  expect(all).toEqual([20_000, 10_000, 0, 40_000, 1_000]);
  // The first calls of an operation are not told apart.
  expect(birch).toEqual([19_980, 9_990, 0, 39_960, 999]);
  const slots = [...table.operations.values()].flatMap(({ rows }) => [...rows.values()].map(({ slot }) => slot));
  expect(new Set(slots).size).toBe(slots.length);
});

test('a minute that is too old is forgotten', () => {
  const table = new CallTable();
  table.advanceTo(begin);
  const operation = table.getOperation(labels('shop', 'pay'));
  table.add(operation, [], call(begin));
  table.advanceTo(begin + retainedMinutes - 1);
  expect([
    table.covers(begin),
    table.findFirstMinute(Visibility.all),
    table.findFirstMinute(Visibility.forServices(new Set())),
  ]).toEqual([...[true, begin, begin + retainedMinutes]]);
  table.advanceTo(begin + retainedMinutes);
  expect([table.covers(begin), table.findFirstMinute(Visibility.all)]).toEqual([false, begin + retainedMinutes + 1]);
});

test('of too many spans, the same share is looked at on every node', () => {
  const choices = [new FrameSampler(), new FrameSampler()];
  const chosen = Array.from({ length: 1_200 }, (_, at) => {
    const entry = { index: asIndex(at + 1), timeMs: (begin + Math.floor(at / 400)) * 60_000 };
    // 4,000 spans a second.
    const [one, other] = choices.map((choice) => choice.sample(entry, { spans: 600, frames: 4 }));
    expect(other).toEqual(one);
    return one;
  });
  expect(chosen[0]?.samplingFraction).toBe(1);
  const later = chosen.slice(400).map((one) => one?.frames.length ?? 0);
  expect(chosen.at(-1)?.samplingFraction).toBe(0.25);
  const share = later.reduce((sum, frames) => sum + frames, 0) / (4 * later.length);
  expect(Math.abs(share - 0.25)).toBeLessThanOrEqual(0.03);
});
