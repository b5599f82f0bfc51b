/** The hidden-fault benchmark must catch each way in which a headline can be false. */
import { expect, test } from 'vitest';
import { HeadlineChecker } from '../../bench/hidden-faults/headline-checker.ts';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { roundStartMs } from '../service/changes/bank-round.ts';
import { faultMinute, generateCartTraffic, trafficMinutes } from '../service/changes/cart-traffic.ts';
import type { HiddenFault } from '../service/changes/hidden-faults.ts';

const checker = new HeadlineChecker();
for (const trace of generateCartTraffic(roundStartMs, () => ({ queries: 20 }))) checker.record(trace);

const at = (minute: number): number => roundStartMs + minute * minuteMs;
const between = (from: number, to: number) => ({ from: `${at(from)}000000`, to: `${at(to) - 1}999999` });
const fault: HiddenFault = {
  name: 'repeats',
  minute: faultMinute,
  endMinute: Infinity,
  names: [],
  isDetectedBy: () => true,
  canCause: () => true,
};
const trueChange: DetectedChange = {
  kind: 'calls',
  service: 'cart',
  operation: 'SELECT items',
  to: 'db',
  attribute: null,
  counted: 'all',
  sinceMs: [at(24), at(26)],
  untilMs: null,
  q: '',
  qOf: '',
  time: between(25, 40),
  spans: 7_200,
  of: 360,
  usual: 2,
  baseline: { q: '', qOf: '', time: between(0, 25), spans: 1_200, of: 600 },
  tookMs: 1,
  usualMs: 1,
};

test.each<[Partial<DetectedChange>, readonly HiddenFault[], readonly string[]]>([
  [{}, [fault], []],
  [{ of: 7_200 }, [fault], ['the headline reports no increase']],
  [{ spans: 6_000 }, [fault], ['the value was 20']],
  [{ usual: 1 }, [fault], ['the baseline was 2']],
  [{ time: between(30, 40), sinceMs: [at(29), at(31)] }, [fault], ['the fault began in minute 25']],
  [{ untilMs: at(36) }, [fault], ['the fault ended in minute Infinity']],
  [{}, [{ ...fault, endMinute: 30 }], ['the fault has already ended']],
  [{}, [], ['no injected fault explains the change']],
])('checks the claims of %o', (overrides, faults, falseClaims) => {
  const scenario = { faults, toScenarioMinute: (ms: number): number => (ms - roundStartMs) / minuteMs };
  expect(checker.check({ ...trueChange, ...overrides }, scenario, trafficMinutes)).toEqual(falseClaims);
});
