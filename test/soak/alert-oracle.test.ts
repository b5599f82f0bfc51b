/** The soak test's alert oracle detects missing, repeated and unfounded transitions. */
import { expect, test } from 'vitest';
import type { AlertTransition } from '../../src/common/alert-types.ts';
import { AlertOracle } from './alert-oracle.ts';
import { Oracle } from './oracle.ts';
import { retentionMs, type TraceRef, Workload } from './workload.ts';

type State = AlertTransition['state'];

/** The start of a day shift. */
const startMs = 1_800_000_000_000;
const lateTrace: TraceRef = { tenant: 'production', number: 14 };

function createFixture(trace = lateTrace) {
  const oracle = new Oracle(new Workload(1, startMs), 20);
  oracle.mark(trace, 'sent');
  const alerts = new AlertOracle(oracle);
  const record = (state: State, timeMs = startMs + 30_000): void =>
    alerts.record(
      { alert: 'LateSpans', tenant: trace.tenant, traceId: oracle.workload.getTraceId(trace), state, timeMs },
      timeMs,
    );
  return { oracle, alerts, record };
}

test('a trace with late spans must fire and then resolve', () => {
  const { alerts, record } = createFixture();
  for (const state of ['firing', 'resolved'] as const) {
    expect(alerts.findMissingTransition()).toContain(state);
    record(state);
  }
  expect(alerts.findMissingTransition()).toBeNull();
});

test.each<[State, State[]]>([
  ['resolved', []],
  ['gap', []],
  ['firing', ['firing']],
  ['expired', ['firing']],
  ['firing', ['firing', 'resolved']],
  ['resolved', ['firing', 'resolved']],
])('rejects %s after %j', (state, earlierStates) => {
  const { record } = createFixture();
  for (const earlierState of earlierStates) record(earlierState);
  expect(() => record(state)).toThrow('unexpected');
});

test.each<TraceRef>([
  { ...lateTrace, number: 1 },
  { ...lateTrace, tenant: 'staging' },
])('rejects an alert for the complete trace %j', (trace) => {
  expect(() => createFixture(trace).record('firing')).toThrow('unexpected');
});

test('a deleted trace needs no transitions', () => {
  const { oracle, alerts } = createFixture();
  oracle.mark(lateTrace, 'deleting');
  expect(alerts.findMissingTransition()).toBeNull();
});

test('a gap excuses only expired traces, and a rule that skips too many is reported', () => {
  const { alerts } = createFixture();
  const recordGap = (timeMs: number): void =>
    alerts.record({ alert: 'LateSpans', tenant: 'production', state: 'gap', timeMs }, timeMs);
  recordGap(startMs + retentionMs);
  expect(alerts.findMissingTransition()).not.toBeNull();
  recordGap(startMs + 2 * retentionMs);
  expect(alerts.findMissingTransition()).toBeNull();
  expect(alerts.listStalledRules(0)).toEqual([expect.stringContaining('LateSpans')]);
});

test.each<[State, number]>([
  ['resolved', 4],
  ['firing', 4],
  ['firing', 1],
])('the threshold rule follows the shifts, and cannot then be %s for minute %i', (wrongState, wrongMinute) => {
  const { alerts } = createFixture();
  const record = (state: State, minute: number): void => {
    const timeMs = startMs + (minute + 1) * 60_000 + 5_000;
    alerts.record({ alert: 'NightShift', tenant: 'production', state, timeMs }, timeMs);
  };
  record('firing', 1);
  record('resolved', 2);
  expect(() => record(wrongState, wrongMinute)).toThrow('unexpected');
});
