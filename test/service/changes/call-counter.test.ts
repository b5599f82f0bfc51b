/** What the watcher remembers of calls, for as long as it runs. */
import { expect, test } from 'vitest';
import { CallCounter } from '../../../src/service/changes/call-counter.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const spanOf = (service: string, kind: number, parent: number): WatchedSpan => ({
  ...{ resource: { service, attributes: new Map() }, name: 'GET', kind, parent },
  ...{ peer: null, startMs: 1_000, durationMs: 1, hasFailed: false, attributes: new Map() },
});
/** The first service calls the second one. */
const callOf = (caller: string, callee: string): WatchedSpan[] => [
  spanOf(caller, 2, noParent),
  spanOf(caller, 3, 0),
  spanOf(callee, 2, 1),
];

test('names of services that are made of ids do not fill the memory', () => {
  const counter = new CallCounter();
  for (let job = 0; job < 3_000; job += 1) {
    counter.add(callOf('gate', `job-${job}`), 1_000);
    counter.add(callOf(`job-${job}`, 'ledger'), 1_000);
  }
  const sizes = [...counter.callees.values()].map(({ size }) => size);
  expect(Math.max(counter.callees.size, ...sizes)).toBeLessThanOrEqual(1_000);
  counter.add(callOf('gate', 'ledger'), 1_000);
  expect(counter.callees.get('gate')).toContain('ledger');
});
