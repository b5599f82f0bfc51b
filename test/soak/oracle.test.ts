/** The soak test's oracle detects planted losses, and data that should not be there. */
import { expect, test } from 'vitest';
import { Oracle } from './oracle.ts';
import { type Item, type Signal, type TraceRef, Workload } from './workload.ts';

const workload = new Workload(1, 1_800_000_000_000);
const trace: TraceRef = { tenant: 'production', number: 1 };
const signals: Signal[] = ['spans', 'records'];

function createOracle(...flags: Parameters<Oracle['mark']>[1][]): Oracle {
  const oracle = new Oracle(workload, 2);
  for (const flag of ['sent', 'acknowledged', ...flags] as const) oracle.mark(trace, flag);
  return oracle;
}

function archiveTrace(oracle: Oracle, isKept: (signal: Signal, position: number) => boolean = () => true): void {
  for (const signal of signals)
    for (const [position, item] of workload.listItems(trace, signal).entries())
      if (isKept(signal, position)) oracle.recordArchived(item, signal);
}

test.each(signals)('a lookup must return exactly the %s that the tenant sent', (signal) => {
  const items = workload.listItems(trace, signal);
  const foreignItems = workload.listItems({ ...trace, tenant: 'staging' }, signal);
  const check = (served: readonly Item[]) => () => createOracle().checkLookup(trace, signal, served, false);
  expect(check(items.toReversed())).not.toThrow();
  expect(check([])).toThrow('missing');
  expect(check(items.slice(1))).toThrow('missing');
  expect(check([...items, ...items.slice(0, 1)])).toThrow('duplicate');
  expect(check([...items, ...foreignItems])).toThrow('foreign');
  expect(check(foreignItems.map((item) => ({ ...item, tenant: trace.tenant, writer: trace.tenant })))).toThrow(
    'altered',
  );
});

test('a trace may be absent once its deletion is requested, and must be absent once the deletion is acknowledged', () => {
  const oracle = createOracle('deleting');
  const items = workload.listItems(trace, 'spans');
  oracle.checkLookup(trace, 'spans', items, false);
  oracle.checkLookup(trace, 'spans', [], false);
  oracle.mark(trace, 'deleted');
  oracle.checkCompleteness();
  expect(() => oracle.checkLookup(trace, 'spans', items, true)).toThrow('deleted');
  expect(() => archiveTrace(oracle)).toThrow('deleted');
});

test.each(signals)(
  'the loss of any one of the archived %s is detected, even if the others are archived twice',
  (signal) => {
    for (const lostPosition of workload.listItems(trace, signal).keys()) {
      const oracle = createOracle('lookedUp', 'announced');
      const isKept = (kind: Signal, position: number): boolean => kind !== signal || position !== lostPosition;
      archiveTrace(oracle, isKept);
      archiveTrace(oracle, isKept);
      expect(() => oracle.checkCompleteness()).toThrow('the archive is missing');
      archiveTrace(oracle);
      oracle.checkCompleteness();
    }
  },
);

test('the archive must not contain altered spans, or spans in another tenant', () => {
  const item = workload.createItem(trace, 'spans', 0);
  expect(() => createOracle().recordArchived({ ...item, attributes: {} }, 'spans')).toThrow('altered');
  expect(() => createOracle().recordArchived({ ...item, tenant: 'staging' }, 'spans')).toThrow('never sent');
});

test('a trace without a lookup or a NATS event fails the run', () => {
  expect(() => createOracle('announced').checkCompleteness()).toThrow('never looked up');
  expect(() => createOracle('lookedUp').checkCompleteness()).toThrow('no NATS event');
});
