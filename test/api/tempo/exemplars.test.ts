/** Each exemplar of a TraceQL metric is a span of its series, on a node and through a gateway. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { deriveTraceId, getJson, toNs } from '../../support/json-spans.ts';
import { type AnyValue, createSpan, MetricClient, targets, timeRange } from './metric-client.ts';
import { limits } from '../../../src/common/limits.ts';

/** The first span is the only one of its plan, and the oldest of 30 in its step. */
const spans = Array.from({ length: 60 }, (_, n) => {
  const startNs = toNs(1_000 * Number(timeRange.start) + 2_000 * n + 500);
  return createSpan({ startNs, values: { plan: n === 0 ? 'rare' : 'common', cents: n + 1 } }, toNs(n + 1));
});
const spansByTraceId = new Map(spans.map((span) => [deriveTraceId(span.trace), span]));

let client: MetricClient;
beforeAll(async () => {
  Object.assign(limits, { exemplarSearchMs: Infinity });
  client = await MetricClient.start();
  await client.send(spans);
});
afterAll(() => client.stop());

type Labels = readonly { readonly key: string; readonly value: AnyValue }[];
interface Series {
  readonly labels: Labels;
  readonly exemplars?: readonly { readonly labels: Labels; readonly value: number; readonly timestampMs: string }[];
}

const getLabel = (labels: Labels, name: string): unknown =>
  Object.values(labels.find(({ key }) => key === name)?.value ?? {})[0];

describe.each(targets)('on a %s', (target) => {
  async function listExemplars(q: string, parameters: Readonly<Record<string, string>> = {}) {
    const url = `${client.getUrl(target)}/metrics/query_range`;
    const { series } = await getJson<{ series: Series[] }>(url, { q, ...timeRange, step: '60s', ...parameters });
    return series.flatMap(({ labels, exemplars = [] }) =>
      exemplars.map(({ labels: exemplarLabels, value, timestampMs }) => {
        const span = spansByTraceId.get(String(getLabel(exemplarLabels, 'trace:id')));
        expect(span?.startNs).toBe(toNs(Number(timestampMs)));
        return { labels, value, plan: span?.values?.['plan'], cents: Number(span?.values?.['cents']) };
      }),
    );
  }

  test.each([
    '{} | count_over_time() by (span.plan)',
    '{} | count() > 0 | count_over_time() by (span.plan)',
    '({} | count_over_time() by (span.plan, status, name)) * 1',
  ])('%s has an exemplar on each sample, even in a small group', async (q) => {
    const exemplars = await listExemplars(q);
    for (const { labels, plan } of exemplars) expect(getLabel(labels, 'span.plan')).toBe(plan);
    expect(exemplars.map(({ plan, value }) => `${plan} ${value}`).toSorted()).toEqual([
      'common 29',
      'common 30',
      'rare 1',
    ]);
  });

  test.each([
    ['max_over_time(span.cents)', 1],
    ['quantile_over_time(duration, 0.5, 0.99)', 1_000],
    ['histogram_over_time(duration)', 1_000],
  ])('the exemplars of %s have the measured value', async (metric, centsPerUnit) => {
    const exemplars = await listExemplars(`{ span.cents < 50 } | ${metric}`);
    expect(exemplars).toHaveLength(2);
    for (const { labels, value, cents } of exemplars) {
      expect(cents).toBeLessThan(50);
      expect(value).toBeCloseTo(cents / centsPerUnit, 9);
      expect(Math.floor(Number(getLabel(labels, '__bucket') ?? value) / value)).toBe(1);
    }
  });

  test.each([
    ['', { exemplars: '1' }, 1],
    ['', { exemplars: '0' }, 0],
    ['', { exemplars: 'many' }, 2],
    ['with(exemplars=false)', {}, 0],
    ['with(exemplars=1)', { exemplars: '5' }, 1],
  ])('the hint "%s" and the parameters %j yield %i exemplars', async (hint, parameters, count) => {
    expect(await listExemplars(`{} | rate() ${hint}`, parameters)).toHaveLength(count);
  });
});
