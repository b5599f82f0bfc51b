/**
 * Attributes and callers that explain a change equally well are listed as alternatives. Weaker explanations are not.
 */
import { expect, test } from 'vitest';
import { findAlternatives } from '../../../src/service/changes/alternatives.ts';
import type { CallChange } from '../../../src/service/changes/change-detection.ts';
import type { WatchedOperation } from '../../../src/service/changes/call-table.ts';

const createOperation = (service: string, callee: string | null): WatchedOperation =>
  ({ service, callee }) as WatchedOperation;
const limitsCheck = createOperation('limits', null);

/** Creates a one-minute change with the given numbers of calls and failures. */
function createChange(calls: number, failed: number, key: string | null, operation = limitsCheck): CallChange {
  const column = (count: number): Float64Array => Float64Array.of(0, count);
  const attribute = key === null ? null : { id: key, key, value: 'x', source: 'resource' };
  const sums = { calls: column(calls), failed: column(failed), slow: column(0), logDuration: column(0) };
  return { kind: 'failed', operation, attribute, start: 0, end: 1, sums, durationMs: 16 } as unknown as CallChange;
}

const listAlternatives = (primary: CallChange, ...related: readonly CallChange[]): readonly (string | undefined)[] =>
  findAlternatives({ primary, related }).map(({ attribute, caller }) => attribute?.key ?? `from ${caller}`);

test('lists a caller that accounts for the same failures as the attribute app.platform', () => {
  const cards = createChange(400, 213, null, createOperation('cards', 'limits'));
  expect(findAlternatives({ primary: createChange(400, 213, 'app.platform'), related: [cards] })).toEqual([
    { caller: 'cards', attribute: null, spans: 213, of: 400, tookMs: 16 },
  ]);
});

test("omits a pod with only some of its version's failures, and a region with many other calls", () => {
  const version = createChange(434, 51, 'version');
  expect(
    listAlternatives(
      version,
      createChange(221, 28, 'pod'),
      createChange(1_027, 54, 'region'),
      createChange(440, 51, 'host'),
    ),
  ).toEqual(['host']);
  // A gateway that calls all versions is not an alternative either.
  expect(listAlternatives(version, createChange(3_240, 51, null, createOperation('gateway', 'limits')))).toEqual([]);
  // If the pod is the cause, its version is a weaker explanation.
  expect(listAlternatives(createChange(221, 50, 'pod'), version)).toEqual([]);
});

test('lists one of several keys with identical counts, and omits a caller that makes all the calls', () => {
  expect(
    listAlternatives(createChange(400, 90, 'platform'), createChange(420, 90, 'pod'), createChange(420, 90, 'host')),
  ).toEqual(['pod']);
  const caller = createOperation('gateway', 'limits');
  expect(listAlternatives(createChange(500, 90, null), createChange(500, 90, null, caller))).toEqual([]);
  expect(listAlternatives(createChange(500, 90, null), createChange(200, 88, null, caller))).toEqual(['from gateway']);
});
