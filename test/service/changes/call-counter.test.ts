/** The memory use of the call counter must stay bounded. */
import { expect, test } from 'vitest';
import { CallCounter } from '../../../src/service/changes/call-counter.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const createSpan = (service: string, kind: number, parent: number): WatchedSpan => ({
  ...{ resource: { service, attributes: new Map() }, name: 'GET', kind, parent },
  ...{ peer: null, startMs: 1_000, durationMs: 1, hasFailed: false, attributes: new Map() },
});
/** Returns a trace in which `caller` calls `callee`. */
const createTrace = (caller: string, callee: string): WatchedSpan[] => [
  createSpan(caller, 2, noParent),
  createSpan(caller, 3, 0),
  createSpan(callee, 2, 1),
];

test('bounds the number of tracked services when their names contain IDs', () => {
  const counter = new CallCounter();
  for (let job = 0; job < 3_000; job += 1) {
    counter.add(createTrace('gate', `job-${job}`), 1_000);
    counter.add(createTrace(`job-${job}`, 'ledger'), 1_000);
  }
  const sizes = [...counter.callees.values()].map(({ size }) => size);
  expect(Math.max(counter.callees.size, ...sizes)).toBeLessThanOrEqual(1_000);
  counter.add(createTrace('gate', 'ledger'), 1_000);
  expect(counter.callees.get('gate')).toContain('ledger');
});

test.each([
  ['span', { ...createSpan('gate', 3, noParent), name: 'x'.repeat(100_000) }],
  ['service', createSpan('x'.repeat(100_000), 3, noParent)],
])('does not retain a very long %s name', (_, span) => {
  const counter = new CallCounter();
  counter.add([span, createSpan('ledger', 2, 0)], 1_000);
  expect([...counter.table.operations.keys(), ...counter.callees.keys()].join().length).toBeLessThan(1_000);
});
