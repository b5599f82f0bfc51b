/** What else tells the calls of a change apart stands beside it, and what explains less does not. */
import { expect, test } from 'vitest';
import { findAlternatives } from '../../../src/service/changes/alternatives.ts';
import type { CallChange } from '../../../src/service/changes/change-detection.ts';
import type { Operation } from '../../../src/service/changes/call-table.ts';

const operationOf = (service: string, callee: string | null): Operation => ({ service, callee }) as Operation;
const check = operationOf('limits', null);

/** So many calls, and failures, of one minute. */
function failing(calls: number, failed: number, key: string | null, operation = check): CallChange {
  const column = (count: number): Float64Array => Float64Array.of(0, count);
  const attribute = key === null ? null : { id: key, key, value: 'x', isResourceAttribute: true };
  const sums = { calls: column(calls), failed: column(failed), slow: column(0), logDuration: column(0) };
  return { kind: 'failed', operation, attribute, start: 0, end: 1, sums, durationMs: 16 } as unknown as CallChange;
}

const namesOf = (primary: CallChange, ...related: readonly CallChange[]): readonly (string | undefined)[] =>
  findAlternatives({ primary, related }).map(({ attribute, caller }) => attribute?.key ?? `from ${caller}`);

test('a platform, and the service that only this platform asks, have the same failures', () => {
  const cards = failing(400, 213, null, operationOf('cards', 'limits'));
  expect(findAlternatives({ primary: failing(400, 213, 'app.platform'), related: [cards] })).toEqual([
    { caller: 'cards', attribute: null, spans: 213, of: 400, tookMs: 16 },
  ]);
});

test('a pod has only some of the failures of its version, and a region has many other calls', () => {
  const version = failing(434, 51, 'version');
  expect(namesOf(version, failing(221, 28, 'pod'), failing(1_027, 54, 'region'), failing(440, 51, 'host'))).toEqual([
    'host',
  ]);
  // Nor does a gateway that calls all versions.
  expect(namesOf(version, failing(3_240, 51, null, operationOf('gateway', 'limits')))).toEqual([]);
  // If it is the pod, the version explains less.
  expect(namesOf(failing(221, 50, 'pod'), version)).toEqual([]);
});

test('one of several keys with the same calls is enough, and the only caller says nothing', () => {
  expect(namesOf(failing(400, 90, 'platform'), failing(420, 90, 'pod'), failing(420, 90, 'host'))).toEqual(['pod']);
  const caller = operationOf('gateway', 'limits');
  expect(namesOf(failing(500, 90, null), failing(500, 90, null, caller))).toEqual([]);
  expect(namesOf(failing(500, 90, null), failing(200, 88, null, caller))).toEqual(['from gateway']);
});
