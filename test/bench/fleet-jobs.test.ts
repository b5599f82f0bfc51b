/** The fleet benchmark must notice a wrong answer, and must not count a failed job as a fast one. */
import { expect, test } from 'vitest';
import { atLeast, describeMismatch, exactly } from '../../bench/fleet/bounds.ts';
import { defineClientJobs } from '../../bench/fleet/client-jobs.ts';
import { defineEverydayJobs } from '../../bench/fleet/everyday-jobs.ts';
import { listFleetFailures, renderFleet } from '../../bench/fleet/fleet-report.ts';
import type { JobSample, Session } from '../../bench/fleet/fleet-rounds.ts';
import { defaultFleetRangeMs, type FleetOptions, FleetTraffic } from '../../bench/fleet/fleet-traffic.ts';
import { FleetTruthBuilder } from '../../bench/fleet/fleet-truth.ts';
import type { FleetResult } from '../../bench/fleet/fleet.ts';
import { defineFurtherJobs } from '../../bench/fleet/further-jobs.ts';
import { getTruthRange, planJobs } from '../../bench/fleet/job.ts';
import { countDistinct, countSpans, type Evaluation, evaluate, sumTopGroup } from '../../bench/fleet/oracle.ts';
import type { StoreName } from '../../bench/peers/stores.ts';

const options: FleetOptions = {
  spanCount: 3_000,
  seed: 1,
  toMs: Date.parse('2027-01-09T16:00:00Z'),
  rangeMs: defaultFleetRangeMs,
};
const traces = [...new FleetTraffic(options).generateTraces()];
const builder = new FleetTruthBuilder(options);
for (const trace of traces) builder.add(trace);
const truth = builder.build();
const range = getTruthRange(truth);

const evaluateOne = (evaluation: Evaluation) => evaluate([evaluation], options).get(evaluation);

test('an answer is right only within its bounds', () => {
  expect(describeMismatch(20, exactly(20))).toBeNull();
  expect(describeMismatch(21, atLeast(20))).toBeNull();
  expect(describeMismatch(21, exactly(20))).toContain('21 instead of 20');
  expect(describeMismatch(19, atLeast(20))).toContain('19 instead of at least 20');
  expect(describeMismatch(Number.NaN, atLeast(0))).not.toBeNull();
});

test('the oracle agrees with the totals of the truth', () => {
  const evaluateAll = (createTally: Evaluation['createTally']) =>
    evaluateOne({ range, select: () => true, createTally });
  expect(evaluateAll(countSpans)).toEqual(exactly(truth.spans));
  expect(evaluateAll(countDistinct(({ traceId }) => traceId))).toEqual(exactly(truth.traces));
  expect(evaluateAll(countDistinct(({ traceId }) => traceId, 20))).toEqual(exactly(20));
  expect(evaluateAll(sumTopGroup(({ pod }) => pod.service))).toEqual(
    exactly(Math.max(...Object.values(truth.spansByService))),
  );
});

test('a span that starts in the range counts, even if it ends after it', () => {
  const firstMillisecond = { fromMs: range.fromMs, toMs: range.fromMs + 1 };
  const select: Evaluation['select'] = ({ parentSpanId }) => parentSpanId === null;
  expect(evaluateOne({ range: firstMillisecond, select, createTally: countSpans })).toEqual(exactly(1));
});

test('the headline figure covers 31 jobs, and Quorate answers every job of every part', () => {
  const listFirstQuestions = (jobs: Parameters<typeof planJobs>[0]) =>
    planJobs(jobs, truth).map(({ runs }) => runs[0]?.[0]);
  const everyday = listFirstQuestions(defineEverydayJobs(truth));
  expect(everyday.filter((question) => question?.victoriaTraces !== undefined)).toHaveLength(31);
  const others = [defineFurtherJobs(options), defineClientJobs(truth)].flatMap(listFirstQuestions);
  expect([...everyday, ...others].filter((question) => question?.quorate === undefined)).toEqual([]);
});

test('the continuation of a fleet has the same pods and other traces', () => {
  const continuation = FleetTraffic.createContinuation(options);
  expect(continuation.topology.services).toEqual(new FleetTraffic(options).topology.services);
  const traceIds = new Set(traces.map(({ traceId }) => traceId));
  expect(continuation.generateTraces().some(({ traceId }) => traceIds.has(traceId))).toBe(false);
});

test('the mean ratio divides the medians of the rounds, and omits a job with a wrong answer', () => {
  const createSample = (label: string, cpuTimesMs: number[], failure: string | null = null): JobSample => ({
    label,
    runs: cpuTimesMs.map((cpuMs) => ({ cpuMs, wallMs: cpuMs })),
    failure,
  });
  const createSession = (store: StoreName, samples: JobSample[]): Session => ({
    store,
    startCpuMs: 0,
    peakAnonymousMiB: 0,
    peakResidentMiB: 0,
    samples,
  });
  const peerSamples = ['a', 'b', 'wrong'].map((label) => createSample(label, [10, 10]));
  const sessions = [1, 1, 50].flatMap((noise) => [
    createSession('Quorate', [
      createSample('a', [20 * noise, 0]),
      createSample('b', [80 * noise, 0]),
      createSample('wrong', [1, 1], noise === 1 ? null : 'the answer is 0 instead of 1'),
    ]),
    createSession('VictoriaTraces', peerSamples),
  ]);
  const stores = (['Quorate', 'VictoriaTraces'] as const).map((name) => ({
    name,
    program: name,
    origin: 'loaded' as const,
    load: undefined,
    diskBytesPerSpan: 1,
  }));
  const result: FleetResult = {
    seed: 1,
    spans: 1,
    bytesPerSpan: 1,
    rounds: 3,
    stores,
    parts: [{ part: 'everyday', sessions }],
  };
  expect(renderFleet(result).join('\n')).toContain('2 jobs: 4.00 / 2.00');
  expect(listFleetFailures(result)).toEqual([expect.stringContaining('"wrong" on Quorate')]);
});
