/** Compares every measure with DuckDB's result for the same random spans, on a node and through a gateway. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runDuckDbQuery } from '../../../src/archive/process/duckdb.ts';
import type { AggregateResponse, MeasureValue } from '../../../src/common/aggregate-response.ts';
import { limits } from '../../../src/common/limits.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { type JsonSpan, toNs } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { MetricClient } from '../tempo/metric-client.ts';
import { fetchAggregate, overrideLimit } from './aggregate-client.ts';

const random = new SeededRandom(testSeed);
const originMs = (Math.floor(Date.now() / minuteMs) - 10) * minuteMs;
/** The first and the last step are only partly in the range. */
const [from, to, stepCount] = [originMs + 15_000, originMs + 220_000, 4];
const limit = 4;
const omitSometimes = <Value>(value: Value): Value | null => (random.below(8) === 0 ? null : value);

const rows = Array.from({ length: 2_000 }, () => ({
  trace: `t${random.below(60)}`,
  start_ms: originMs + random.below(stepCount * minuteMs),
  duration: Math.floor(2 ** (32 * random.fraction())),
  failed: random.below(5) === 0,
  service: random.pick(['cart', 'pay']),
  currency: omitSometimes(random.pick(['EUR', 'USD', 'GBP'])),
  shard: omitSometimes(random.below(3)),
  buyer: omitSometimes(`u${random.below(300)}`),
  cents: omitSometimes(random.below(100_000) - 20_000),
  wei: omitSometimes(Buffer.from(random.bytes(8)).readBigInt64BE() >> BigInt(random.below(16))),
  score: omitSometimes(100 * random.fraction() - 30),
}));
const columnTypes = 'TEXT BIGINT BIGINT BOOLEAN TEXT TEXT INT TEXT BIGINT BIGINT DOUBLE'.split(' ');

function toSpan(
  { trace, start_ms: startMs, duration, failed, service, ...values }: (typeof rows)[number],
  n: number,
): JsonSpan {
  const attributes = Object.entries(values)
    .filter(([, value]) => value !== null)
    .map(([key, value]) => ({
      key,
      value:
        typeof value === 'string'
          ? { stringValue: value }
          : key === 'score'
            ? { doubleValue: value }
            : { intValue: String(value) },
    }));
  const [startNs, fields] = [toNs(startMs), { attributes, status: { code: failed ? 2 : 0 } }];
  return { trace, id: `s${n}`, name: 'pay', service, startNs, endNs: startNs + BigInt(duration), fields };
}

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const spans = rows.map(toSpan);
  while (spans.length > 0) await client.send(spans.splice(0, 500));
});
afterAll(() => client.stop());

/** Each batch is one request. It maps measures to SQL, and is ranked by the first. */
const batches: readonly Readonly<Record<string, string>>[] = [
  {
    errors: 'count_if(failed)',
    count: 'count(*)',
    rate: `1000 * count(*) / if(grouping(step) = 1, ${to - from}, min(step_ms))`,
    error_rate: 'avg(failed::INT)',
    traces: 'count(DISTINCT trace)',
    'distinct(buyer)': 'count(DISTINCT buyer)',
    'distinct(service)': 'count(DISTINCT service)',
  },
  ...['duration', 'cents', 'wei', 'score'].map((operand) =>
    Object.fromEntries([
      ...['sum', 'avg', 'min', 'max'].map((name) => [`${name}(${operand})`, `${name}(${operand})`] as const),
      ...[1, 50, 99, 99.9].map(
        (p) => [`p${p}(${operand})`, `quantile_disc(${operand}, ${(p / 100).toFixed(3)})`] as const,
      ),
    ]),
  ),
];

const inRange = `start_ms >= ${from} AND start_ms < ${to}`;
const scenarios = [
  { name: 'all spans', q: '', where: 'true', by: ['currency'] },
  { name: 'three keys', q: 'cents>0', where: 'cents > 0', by: ['service', 'currency', 'shard'] },
  { name: 'two passes', q: 'service:pay', where: "service = 'pay'", by: ['buyer'], maxTallies: 50 },
  { name: 'a ranking pass', q: '', where: 'true', by: ['buyer'], maxRows: 50 },
  {
    name: 'whole traces',
    q: '{service:pay} {error currency=EUR shard=1}',
    where: "service = 'pay' AND trace IN (SELECT trace FROM stored WHERE failed AND currency = 'EUR' AND shard = 1)",
    by: ['currency', 'shard'],
  },
];

/** Returns the values of each batch, group and step. DuckDB also chooses the top groups, which are labeled by rank. */
async function queryDuckDb(where: string, by: readonly string[]): Promise<Map<string, string[]>> {
  const directory = createTestDirectory('aggregate');
  const path = join(directory, 'spans.csv');
  writeFileSync(path, rows.map((row) => Object.values(row).join(',')).join('\n'));
  const columns = Object.keys(rows[0] ?? {}).map((name, i) => `${name}: '${columnTypes[i]}'`);
  const selects = batches.map((batch, n) => {
    const expressions = Object.values(batch);
    return `SELECT concat_ws('/', ${n}, coalesce(label, 'total'), step),
        concat_ws(';', ${['count(*)', ...expressions].map((sql) => `coalesce((${sql})::TEXT, 'null')`).join(', ')})
      FROM matches JOIN (
        SELECT id, row_number() OVER (ORDER BY ${expressions[0]} DESC NULLS LAST, id) AS place,
          if(place > ${limit}, 'others', place || ':' || id) AS label
        FROM matches GROUP BY id
      ) USING (id) GROUP BY CUBE (label, step)`;
  });
  const sql = `WITH stored AS (FROM read_csv('${path}', header = false, columns = {${columns.join(', ')}})),
    spans AS (FROM stored WHERE ${inRange}),
    matches AS (
      SELECT *, concat_ws('+', ${by.map((key) => `coalesce(${key}::TEXT, '~')`).join(', ')}) AS id,
        (start_ms - ${originMs}) // 60000 AS step,
        least(${to}, ${originMs} + 60000 * (step + 1)) - greatest(${from}, ${originMs} + 60000 * step) AS step_ms
      FROM spans WHERE ${where}
    ) ${selects.join(' UNION ALL ')}`;
  const result = await runDuckDbQuery({ executablePath: null, sql, directory, signal: new AbortController().signal });
  return new Map(result.map(([id = '', values = '']) => [id, values.split(';')]));
}

function isEqualValue(actual: MeasureValue | undefined, expected: string, tolerance: number): boolean {
  if (tolerance === 0 || actual === null || expected === 'null') return String(actual) === expected;
  return Math.abs(Number(actual) - Number(expected)) <= tolerance * Math.max(1e-2, Math.abs(Number(expected)));
}

function listDifferences(
  response: AggregateResponse,
  batch: number,
  expected: ReadonlyMap<string, string[]>,
): string[] {
  const { groups, others, total, measures } = response;
  const labeled = [
    ...groups.map((row, i) => ({ row, id: `${batch}/${i + 1}:${row.key.map((value) => value ?? '~').join('+')}` })),
    ...(others === null ? [] : [{ row: others, id: `${batch}/others` }]),
    { row: total, id: `${batch}/total` },
  ];
  const expectedIds = [...expected.keys()].filter((id) => id.startsWith(`${batch}/`) && id.split('/').length === 2);
  expect(labeled.map(({ id }) => id).toSorted()).toEqual(expectedIds.toSorted());
  return labeled.flatMap(({ row, id }) =>
    measures.flatMap(({ name, unit, isApproximate }, position) =>
      [null, ...Array.from({ length: stepCount }).keys()].flatMap((step) => {
        const [spanCount, ...values] = expected.get(step === null ? id : `${id}/${step}`) ?? [];
        const actual = step === null ? row.values[position] : row.series?.[position]?.[step];
        const value = values[position] ?? (unit === 'count' || unit === 'per-second' ? '0' : 'null');
        const isEstimate = isApproximate && name.startsWith('p') && Number(spanCount) > limits.exactPercentileValuesMax;
        const tolerance = isEstimate ? 0.01 : /rate|avg|score|^p.*wei/.test(name) ? 1e-8 : 0;
        return isEqualValue(actual, value, tolerance) ? [] : [`${id} step ${step}: ${name} is ${actual}, not ${value}`];
      }),
    ),
  );
}

test.each(scenarios)('every measure equals that of DuckDB: $name', async ({ q, where, by, maxTallies, maxRows }) => {
  if (maxRows !== undefined) overrideLimit('aggregateRowsMax', maxRows);
  if (maxTallies !== undefined) overrideLimit('aggregateTalliesMax', maxTallies);
  const expected = await queryDuckDb(where, by);
  for (const { url } of [client.node, client.cells])
    for (const [n, batch] of batches.entries()) {
      const response = await fetchAggregate(url, { q, by, from, to, limit, step: '1m', measure: Object.keys(batch) });
      expect(response).toMatchObject({ fromMs: originMs, counted: 'all', isComplete: true });
      expect(listDifferences(response, n, expected)).toEqual([]);
    }
});

test.each(['duration', 'cents', 'score'] as const)(
  'the heat map of %s counts each value in its bucket',
  async (name) => {
    const { heatmap } = await fetchAggregate(client.cells.url, { from, to, step: '1m', heatmap: name });
    const matches = rows.filter((row) => row.start_ms >= from && row.start_ms < to);
    const bounds = heatmap?.bounds ?? [];
    const counts = Array.from({ length: stepCount }, (_, step) => {
      const values = matches.flatMap((row) =>
        Math.floor((row.start_ms - originMs) / minuteMs) === step ? (row[name] ?? []) : [],
      );
      return bounds
        .slice(1)
        .map((bound, i) => values.filter((value) => value > (bounds[i] ?? 0) && value <= bound).length);
    });
    const missing = matches.filter((row) => row[name] === null).length;
    expect(heatmap).toMatchObject({ counts, missing });
    expect(counts.flat().reduce((a, b) => a + b, missing)).toBe(matches.length);
    expect(bounds.length).toBeLessThan(60);
  },
);

test('rollups give the same counts as a scan, and mark their percentiles as approximate', async () => {
  const parameters = {
    q: '',
    from,
    to,
    step: '1m',
    by: ['service', 'status'],
    measure: ['count', 'error_rate', 'p90'],
  };
  const scanned = await fetchAggregate(client.node.url, parameters);
  overrideLimit('aggregateScanBytesMax', 0);
  const { groups } = await fetchAggregate(client.cells.url, parameters);
  expect(groups).toMatchObject(
    scanned.groups.map(({ key, series = [] }) => ({ key, series: [series[0], series[1], expect.anything()] })),
  );
  for (const [i, { values }] of groups.entries())
    expect(Math.abs(Number(values[2]) / Number(scanned.groups[i]?.values[2]) - 1)).toBeLessThan(0.04);
  const { measures } = await fetchAggregate(client.node.url, { ...parameters, q: 'error' });
  expect(measures.map(({ isApproximate }) => isApproximate)).toEqual([false, false, true]);
});
