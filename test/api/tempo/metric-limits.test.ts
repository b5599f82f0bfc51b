/** TraceQL metrics filter their series before they limit them, and mark every incomplete result in the body. */
import { Packr } from 'msgpackr';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { decodeCellCounts } from '../../../src/api/tempo/cell-counts.ts';
import { limits } from '../../../src/common/limits.ts';
import { getJson, toNs } from '../../support/json-spans.ts';
import { createSpan, MetricClient, targets, timeRange, toAttributes } from './metric-client.ts';

const userCount = 30;
const longNames = ['a', 'b'].map((suffix) => `x${'é'.repeat(100)}${suffix}`);
const oldNs = toNs(Number(timeRange.start) * 1_000 + 30_000);

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  // The busiest user has the oldest spans and the last name, so that neither scan order nor sort order favors it.
  await client.send(
    Array.from({ length: 600 }, () => createSpan({ trace: 'zoe', startNs: oldNs, values: { user: 'zoe', score: 0 } })),
  );
  await client.send(
    Array.from({ length: userCount }, (_, i) => createSpan({ values: { user: `u${i}`, score: i + 1 } })),
  );
  await client.send([
    ...longNames.map((name) => createSpan({ service: 'long', name })),
    createSpan({ service: 'odd', values: { a: 'x\0string y', b: 'z', rank: 1 } }),
    createSpan({ service: 'odd', values: { a: 'x', b: 'y\0string z', rank: 2 } }),
    createSpan({ service: 'odd', fields: { attributes: toAttributes({ rank: { doubleValue: 'NaN' } }) } }),
    createSpan({ service: 'nil', trace: 'nil', values: { a: 'nil' } }),
    createSpan({ service: 'nil', trace: 'nil' }),
  ]);
});
afterAll(() => client.stop());

function overrideLimits(overrides: Partial<Record<keyof typeof limits, number>>): void {
  const original = { ...limits };
  onTestFinished(() => void Object.assign(limits, original));
  Object.assign(limits, overrides);
}

const users = '{ span.user != nil }';
const byUser = `${users} | count_over_time() by (span.user)`;
const odd = '{ resource.service.name = "odd" }';

describe.for(targets)('on a %s', (target) => {
  test.for([
    [`${byUser} | topk(1)`, { zoe: 600 }],
    [`${byUser} > 1`, { zoe: 600 }],
    [`${byUser} | topk(3) | bottomk(1)`, { u1: 1 }],
    [`${users} | max_over_time(span.score) by (span.user) | bottomk(2)`, { zoe: 0, u0: 1 }],
    [`${users} | max_over_time(span.score) by (span.user) | topk(1)`, { u29: 30 }],
    [`(${byUser}) * 2 | topk(1)`, { zoe: 1_200 }],
    [`(${byUser}) + (${byUser}) > 2`, { zoe: 1_200 }],
    [`(${byUser}) / (${users} | count_over_time()) | topk(1)`, { zoe: 600 / 630 }],
    [`${users} | { true } | count_over_time() by (span.user) | topk(1)`, { zoe: 600 }],
    [`${odd} | max_over_time(span.rank) by (span.rank) | topk(1)`, { 2: 2 }],
    [`${odd} | max_over_time(span.rank) by (span.rank) | bottomk(2)`, { 1: 1, 2: 2 }],
  ] as const)('%s considers all series', async ([q, expected]) => {
    overrideLimits({ statisticsSeriesMax: 2 });
    const { values, status, headers } = await client.query(target, q);
    expect([values, status, headers.get('quorate-more')]).toEqual([expected, undefined, null]);
  });

  test('a range query filters each step', async () => {
    overrideLimits({ statisticsSeriesMax: 2 });
    const { values, status } = await client.query(target, `${byUser} > 0 | topk(1)`, { step: '60' });
    expect([values, status]).toEqual([{ zoe: 600, u0: 1 }, undefined]);
  });

  test.for([
    [{}, { statisticsSeriesMax: 10 }],
    [{ step: '5' }, { statisticsPointsMax: 500 }],
  ] as const)('a response with the parameters %j fails if it exceeds %j', async ([parameters, overrides]) => {
    overrideLimits(overrides);
    await expect(client.query(target, byUser, parameters)).rejects.toThrow(/use topk.*400/);
  });

  test('the limit keeps all buckets of a histogram', async () => {
    overrideLimits({ statisticsSeriesMax: 1 });
    const { seriesCount, status } = await client.query(target, '{} | histogram_over_time(span.score)');
    expect([seriesCount, status]).toEqual([7, undefined]);
  });

  test.for([`${byUser} | topk(1)`, `(${byUser} | topk(1)) * (${odd} | rate())`])(
    '%s fails if it cannot count all spans',
    async (q) => {
      overrideLimits({ metricPointsMax: 100 });
      await expect(client.query(target, q, { step: '10' })).rejects.toThrow(/too many series.*400/);
    },
  );

  test('a comparison with too many values is marked as partial', async () => {
    overrideLimits({ statisticsPointsMax: 1 });
    const { status, message } = await client.query(target, `${odd} | compare({ span.rank = 1 })`, { step: '10' });
    expect([status, message]).toEqual(['PARTIAL', expect.stringContaining('distinct values')]);
  });

  test.for([`${odd} | rate() by (span.a, span.b)`, `(${odd} | rate() by (span.a, span.b)) * 2`])(
    '%s does not merge labels that contain separators',
    async (q) => {
      expect((await client.query(target, q)).seriesCount).toBe(3);
    },
  );

  test('by() in a search separates a missing value from the string "nil"', async () => {
    const parameters = { q: '{ resource.service.name = "nil" } | by(span.a)', ...timeRange };
    const { traces } = await getJson<{ traces: { spanSets: [] }[] }>(`${client.getUrl(target)}/search`, parameters);
    expect(traces[0]?.spanSets).toHaveLength(2);
  });

  test('by (name) does not use the truncated names of rollups', async () => {
    overrideLimits({ countedBytesMax: 0 });
    const { values } = await client.query(target, '{ resource.service.name = "long" } | count_over_time() by (name)');
    expect(values).toEqual(Object.fromEntries(longNames.map((name) => [name, 1])));
  });

  test('tag values list long names in full', async () => {
    const body = await getJson(`${client.getUrl(target)}/search/tag/name/values`, timeRange);
    expect(body).toMatchObject({ tagValues: ['pay', ...longNames] });
  });
});

test.for([['{} | rate()', { repeated: 3 }, 'counted twice']] as const)(
  '%s is marked as partial if a cell reports %o',
  async ([q, report, reason]) => {
    const packr = new Packr({ useRecords: false });
    client.cells.responseTransforms.set(0, (body) => packr.pack({ ...decodeCellCounts(body), ...report }));
    onTestFinished(() => client.cells.responseTransforms.clear());
    const { status, message } = await client.query('gateway', q);
    expect([status, message]).toEqual(['PARTIAL', expect.stringContaining(reason)]);
  },
);

test('a metric fails if a cell has timed out, because Grafana would show it as complete', async () => {
  const packr = new Packr({ useRecords: false });
  client.cells.responseTransforms.set(0, (body) => packr.pack({ ...decodeCellCounts(body), searchedToNs: oldNs }));
  onTestFinished(() => client.cells.responseTransforms.clear());
  await expect(client.query('gateway', '{} | rate()')).rejects.toThrow(/timed out.*503/);
});

test('a sampled compare() is marked as partial', async () => {
  overrideLimits({ sampleTracesMax: 5 });
  const { status, message } = await client.query('gateway', '{} | compare({ span.score = 0 })');
  expect([status, message]).toEqual(['PARTIAL', expect.stringContaining('sample')]);
});

test('a stale metric fails if a cell is down', async () => {
  client.cells.downCells.add(1);
  onTestFinished(() => client.cells.downCells.clear());
  await expect(client.query('gateway', '{} | rate()', { consistency: 'stale' })).rejects.toThrow(/unavailable.*503/);
});
