/**
 * Measures the recall and the false positives of change detection on a simulated bank. The seeds are fixed, so any
 * change to the thresholds shows its cost here.
 */
import { describe, expect, test } from 'vitest';
import { CallCounter } from '../../../src/service/changes/call-counter.ts';
import { CallTable } from '../../../src/service/changes/call-table.ts';
import { type CallChange, detectChanges } from '../../../src/service/changes/change-detection.ts';
import { groupChangesByCause } from '../../../src/service/changes/change-groups.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { deepTest, isDeep } from '../../support/depth.ts';
import { BankRound, roundMinutes, type RoundOptions, roundStartMs } from './bank-round.ts';
import { listHiddenFaults, isStartNear, type ReportedChange } from './hidden-faults.ts';
import { Visibility } from '../../../src/query/visibility.ts';

interface Evaluation {
  detected: number;
  readonly missed: string[];
  readonly falsePositives: string[];
}

function detectPrimaryChanges(round: BankRound): readonly CallChange[] {
  const counter = new CallCounter();
  for (const trace of round.generateTraces()) counter.add(trace, trace[0]?.startMs ?? 0);
  const start = roundStartMs / minuteMs;
  const time = { start, end: start + roundMinutes };
  const changes = runSync(detectChanges({ table: counter.table, visibility: Visibility.all, ...time }));
  return groupChangesByCause(changes, counter.callees, Visibility.all).map(({ primary }) => primary);
}

const toReportedChange = ({ kind, operation, attribute, start, changePointRange }: CallChange): ReportedChange => ({
  ...{ kind, service: operation.service, operation: operation.name, callee: operation.callee },
  ...{ value: attribute?.value ?? null, startMinute: start, startRange: changePointRange },
});

function evaluate(rounds: number, firstSeed: number, options: RoundOptions): Evaluation {
  const evaluation: Evaluation = { detected: 0, missed: [], falsePositives: [] };
  for (let seed = firstSeed; seed < firstSeed + rounds; seed += 1) {
    const round = new BankRound(seed, options);
    const primaryChanges = detectPrimaryChanges(round);
    const faults = options.hasFaults ? listHiddenFaults(round.truth) : [];
    for (const { name, isDetectedBy } of faults)
      if (primaryChanges.some((change) => isDetectedBy(toReportedChange(change)))) evaluation.detected += 1;
      else evaluation.missed.push(`${seed} ${name}`);
    for (const change of primaryChanges)
      // A change that starts together with a fault is a symptom of that fault.
      if (!faults.some(({ minute }) => isStartNear(toReportedChange(change), minute)))
        evaluation.falsePositives.push(
          `${seed} ${change.kind} ${change.operation.service} ${change.operation.name} ${change.attribute?.value} ${change.start}-${change.end} ${change.score}`,
        );
  }
  return evaluation;
}

const rounds = isDeep ? 40 : 2;

describe('change detection on a simulated bank', () => {
  test('detects at least 85% of the injected faults', () => {
    const { detected, missed, falsePositives } = evaluate(rounds, 801, { hasFaults: true });
    expect(detected / (3 * rounds), missed.join()).toBeGreaterThanOrEqual(0.85);
    expect(falsePositives.length, falsePositives.join()).toBeLessThanOrEqual(1);
  });

  deepTest('reports at most one false positive in 40 rounds without faults', () => {
    const { falsePositives } = evaluate(rounds, 901, { hasFaults: false });
    expect(falsePositives.length, falsePositives.join()).toBeLessThanOrEqual(1);
  });

  deepTest(
    'reports at most one false positive despite varying load, harmless releases, timeouts and latency drift',
    () => {
      const { falsePositives } = evaluate(20, 941, { hasFaults: false, isNoisy: true });
      expect(falsePositives, falsePositives.join()).toEqual([]);
      const withDrift = evaluate(20, 961, { hasFaults: false, isNoisy: true, latencyDrift: 0.2 });
      expect(withDrift.falsePositives.length, withDrift.falsePositives.join()).toBeLessThanOrEqual(1);
    },
  );
});

test.each([
  ['all customers', ['a', 'b', 'c'], []],
  ['one customer', ['b'], ['b in checkout', 'b in total']],
])('if the only operation with customers fails for %s, none is blamed wrongly', (_, failingCustomers, expected) => {
  const table = new CallTable();
  const [start, end] = [1_000, 1_030];
  table.advanceTo(end);
  for (let minute = start; minute < end; minute += 1)
    for (let n = 0; n < 100; n += 1) {
      const value = ['a', 'b', 'c'][n % 10];
      const name = value === undefined ? 'browse' : 'checkout';
      const operation = table.getOperation({ service: 'shop', name, kind: 2, peer: null, isRequest: true });
      const attributes = value === undefined ? [] : [{ id: value, key: 'customer', value, source: 'request' as const }];
      const hasFailed = minute >= end - 10 && n < 50 && failingCustomers.includes(value ?? '');
      for (const target of [operation, operation.serviceTotal])
        if (target !== null) table.add(target, attributes, { minute, hasFailed, isSlow: false, durationMs: 4 });
    }
  const changes = runSync(detectChanges({ table, visibility: Visibility.all, start, end }));
  const blamed = changes.flatMap(({ attribute, operation }) =>
    attribute === null ? [] : `${attribute.value} in ${operation.name ?? 'total'}`,
  );
  expect(blamed.toSorted()).toEqual(expected);
  expect(changes.some(({ attribute }) => attribute === null)).toBe(true);
});
