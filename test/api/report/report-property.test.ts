/**
 * For random keys, amounts, log records, ranges and steps, in every state of retention and every output: a report equals
 * an oracle's, or is marked for the reason why it does not.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { maxSteps } from '../../../src/api/parameters/time-range.ts';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveSpanId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { trimLog } from '../../support/trim-log.ts';
import { type AggregateParameters, fetchAggregate } from '../query/aggregate-client.ts';
import { TestNode } from '../test-node.ts';
import { createSpan, fetchExport, toArray, toMap } from './report-client.ts';

const random = new SeededRandom(testSeed);
const originMs = Date.parse('2025-03-01T00:00Z');
const dayCount = 90;

/** A value, its cell in an export of spans, and the number of its groups. */
const keys: readonly (readonly [value: object | null, cell: string, groups: number])[] = [
  [{ stringValue: 'elm' }, 'elm', 1],
  [{ stringValue: 'Café, "Oak"\n' }, 'Café, "Oak"\n', 1],
  [{ stringValue: '007' }, '007', 1],
  [{ intValue: '1234567890123456789' }, '1234567890123456789', 1],
  [{ stringValue: 'M\uFFFDller' }, 'M\uFFFDller', 0],
  [{ stringValue: 'x'.repeat(1_100) }, 'x'.repeat(1_100), 0],
  [toArray(), '[]', 0],
  [toArray({ stringValue: 'elm' }), '["elm"]', 1],
  [toArray({ stringValue: 'elm' }, { stringValue: 'oak' }), '["elm","oak"]', 2],
  [toMap('id', { intValue: '1' }), '', 0],
  [{ bytesValue: 'AAEC' }, '', 0],
  [{}, '', 0],
  [null, '', 1],
];

/** A value, its hundredths, and whether a table has to write it as text. */
const amounts: readonly (readonly [value: object, hundredths: number, isText?: true])[] = [
  [{ intValue: '100' }, 10_000],
  [{ intValue: '-40' }, -4_000],
  [{ doubleValue: 19.99 }, 1_999],
  [{ stringValue: '10.00' }, 1_000],
  [{ stringValue: '+12.50' }, 1_250],
  [{ stringValue: '-0.10' }, -10],
  [{ stringValue: '+7' }, 700, true],
  [toArray({ intValue: '3' }), 300, true],
];

const payments = Array.from({ length: 80 }, (_, n) => ({
  id: `p${n}`,
  // Every fourth starts with an hour, where steps and ranges end.
  startMs: originMs + random.below(dayCount * 24) * hourMs + (n % 4 === 0 ? 0 : random.below(hourMs)),
  key: keys[n % keys.length] as (typeof keys)[number],
  amount: random.pick(n % 8 === 0 ? amounts : amounts.filter(([, , isText]) => isText !== true)),
  isOld: random.below(2) === 0,
}));
/** The second names no span, and the third is in a trace that has none. */
const orphans = [{ trace: 'p1', span: 'lost' }, { trace: 'p2' }, { trace: 'crashed', span: 'crashed' }].map((ids) => ({
  ...ids,
  startMs: originMs + random.below(dayCount * dayMs),
}));
/** Its amount is in a log record of its span. */
const logged = {
  id: 'logged',
  startMs: originMs + random.below(dayCount * dayMs),
  key: keys.at(-1),
  amount: amounts[0],
  isOld: true,
} as (typeof payments)[number];

async function store(urls: readonly string[], isOld: boolean): Promise<number> {
  const spans = payments
    .filter((payment) => payment.isOld === isOld)
    .map(({ id, startMs, key: [key], amount: [amount] }) =>
      createSpan(id, 'pay', startMs, { amount, ...(key && { key }) }),
    );
  if (isOld) spans.push(createSpan(logged.id, 'pay', logged.startMs));
  const records = (isOld ? [{ trace: logged.id, span: logged.id, startMs: logged.startMs }] : orphans).map(
    ({ startMs, ...ids }) => ({
      ...ids,
      service: 'pay',
      timeNs: toNs(startMs),
      eventName: 'paid',
      values: { amount: 100 },
    }),
  );
  for (const [cell, url] of urls.entries()) {
    const isInCell = ({ trace }: { readonly trace: string }): boolean =>
      Number.parseInt(deriveSpanId(trace).slice(-2), 16) % urls.length === cell;
    await sendSpans(url, spans.filter(isInCell));
    if (records.some(isInCell)) await sendLogs(url, records.filter(isInCell));
  }
  return spans.length + records.length;
}

const directory = createTestDirectory('report-property', afterAll);
let whole: TestNode;
let expired: TestNode;
let archived: TestNode;
let cells: FederatedCells;

beforeAll(async () => {
  // By default, a node rejects the record that names no span.
  const logs = 'all' as const;
  const options = { logs, archive: { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null } };
  [whole, expired, archived, cells] = await Promise.all([
    TestNode.start({ logs }),
    TestNode.start({ logs }),
    TestNode.start(options),
    Promise.all([TestNode.start({ logs }), TestNode.start({ logs })]).then((nodes) => FederatedCells.fromNodes(nodes)),
  ]);
  const cellUrls = cells.nodes.map(({ url }) => url);
  for (const urls of [[whole.url], [expired.url], cellUrls]) await store(urls, true);
  archived = await restartWithArchiveOnly(archived, options, await store([archived.url], true));
  const { appliedIndex } = await getJson<{ appliedIndex: number }>(`${expired.url}/api/v1/cluster`);
  await expired.stopAndKeepData();
  await trimLog(expired.dataDir, appliedIndex);
  expired = await TestNode.start({ logs }, expired.dataDir);
  for (const urls of [[whole.url], [expired.url], [archived.url], cellUrls]) await store(urls, false);
});
afterAll(() => Promise.all([whole.stop(), expired.stop(), archived.stop(), cells.stop()]));

/** `gap` is what the warnings must name. Without one, the source has everything, so the result must be complete. */
const sources = [
  { name: 'the log', getUrl: () => whole.url, draws: 4 },
  { name: 'two cells', getUrl: () => cells.url, draws: 2 },
  { name: 'the log and the archive', getUrl: () => archived.url, draws: 1, parameters: {} },
  {
    name: 'the log of a node with an archive',
    getUrl: () => archived.url,
    draws: 2,
    parameters: { archive: 'false' },
    gap: 'only in the archive',
  },
  { name: 'a partly expired log', getUrl: () => expired.url, draws: 2, gap: 'expired' },
];

interface Verdict {
  readonly isComplete: boolean;
  readonly warnings: readonly string[];
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, value) => total + value, 0);
/** As in a spreadsheet, text counts as zero. */
const toHundredths = (cell: unknown, format: string): number =>
  format === 'xlsx' && typeof cell !== 'number' ? 0 : Math.round(100 * Number(cell)) || 0;

describe.each(sources)(`from $name (SEED=${testSeed})`, ({ getUrl, draws, parameters: sourceParameters, gap }) => {
  const cases = Array.from({ length: draws }, (_, n) => {
    const isNarrow = n % 2 === 1 || (sourceParameters !== undefined && gap === undefined);
    const fromMs = originMs + (isNarrow ? random.below(dayCount - 12) * dayMs : 0);
    const toMs = fromMs + (isNarrow ? 12 : dayCount) * dayMs;
    const stepMs = random.pick(isNarrow ? [minuteMs, 6 * hourMs] : [hourMs, 10 * minuteMs]);
    return { fromMs, toMs, stepMs };
  });

  describe.each(cases)('between $fromMs and $toMs', ({ fromMs, toMs, stepMs }) => {
    const isInRange = ({ startMs }: { readonly startMs: number }): boolean => startMs >= fromMs && startMs < toMs;
    const selected = [...payments, logged].filter(isInRange);
    const readable = selected.filter(({ isOld }) => gap === undefined || !isOld);
    const orphanIds = orphans
      .filter(isInRange)
      .map(({ span }) => (span === undefined ? 'f'.repeat(16) : deriveSpanId(span)));
    const request: AggregateParameters = { q: 'service:pay', from: fromMs, to: toMs, ...sourceParameters };

    function checkVerdict({ isComplete, warnings }: Verdict): void {
      if (gap === undefined) expect(isComplete).toBe(true);
      else if (readable.length < selected.length)
        expect([isComplete, warnings.join(' ')]).toEqual([false, expect.stringContaining(gap)]);
    }

    /** `rows` are the start, the count and the hundredths of each group and step. */
    function checkGroups(
      rows: readonly (readonly [number, number, number])[],
      usedStepMs: number,
      { warnings }: Verdict,
    ): void {
      // A record without a span adds its amount, but does not count.
      const addends = [
        ...readable.flatMap(({ startMs, key, amount }) =>
          Array.from({ length: Math.max(1, key[2]) }, () => ({ startMs, count: 1, hundredths: amount[1] })),
        ),
        ...orphans.filter(isInRange).map(({ startMs }) => ({ startMs, count: 0, hundredths: 10_000 })),
      ];
      const expected = Map.groupBy(addends, ({ startMs }) => startMs - ((startMs - fromMs) % usedStepMs));
      const actual = Map.groupBy(
        rows.filter(([, count, hundredths]) => count > 0 || hundredths !== 0),
        ([startMs]) => startMs,
      );
      const totals = Array.from(expected, ([startMs, members]) => {
        return [
          startMs,
          [sum(members.map(({ count }) => count)), sum(members.map(({ hundredths }) => hundredths))],
        ] as const;
      });
      const sums = Array.from(
        actual,
        ([startMs, groups]) => [startMs, [1, 2].map((n) => sum(groups.map((row) => row[n] as number)))] as const,
      );
      expect(new Map(sums)).toEqual(new Map(totals));
      expect(warnings.some((text) => text.includes('overlap'))).toBe(readable.some(({ key }) => key[2] > 1));
    }

    test.each(['csv', 'xlsx'])('the spans in %s', async (format) => {
      const file = await fetchExport(getUrl(), 'spans', {
        ...request,
        format,
        column: ['span_id', 'key', 'amount'],
        amount: format === 'xlsx' ? ['amount'] : [],
      });
      const rows = file.table.filter(([id]) => !String(id).startsWith('INCOMPLETE'));
      expect(new Map(rows.map(([id, key]) => [id, key ?? '']))).toEqual(
        new Map([
          ...readable.map(({ id, key }) => [deriveSpanId(id), key[1]] as const),
          ...orphanIds.map((id) => [id, ''] as const),
        ]),
      );
      const numbers = readable.filter(({ amount }) => amount[2] !== true);
      expect(sum(rows.map(([, , cell]) => toHundredths(cell, format)))).toBe(
        sum(numbers.map(({ amount }) => amount[1])) + 10_000 * orphanIds.length,
      );
      const countCells = (column: string, word: string): number =>
        sum(
          file.warnings
            .filter((text) => text.includes(`column ${column} `) && text.includes(word))
            .map((text) => Number(/(\d+) cells?\)/.exec(text)?.[1])),
        );
      expect(countCells('amount', 'as text')).toBe(readable.length - numbers.length);
      expect(countCells('key', 'maps')).toBe(
        readable.filter(({ key }) => /kvlist|bytes/.test(JSON.stringify(key[0]))).length,
      );
      checkVerdict(file);
    });

    test('the spans in OTLP', async () => {
      const file = await fetchExport(getUrl(), 'spans', { ...request, format: 'otlp' });
      const lines = Object.groupBy(file.content.toString().split('\n'), (line) =>
        line.startsWith('{"resourceLogs') ? 'logs' : 'spans',
      );
      expect((lines.logs ?? []).join().match(/"eventName"/g) ?? []).toHaveLength(
        orphanIds.length + Number(readable.includes(logged)),
      );
      const ids = Array.from((lines.spans ?? []).join().matchAll(/"spanId":"(\w+)"/g), ([, id]) => id as string);
      expect(ids.toSorted()).toEqual(readable.map(({ id }) => deriveSpanId(id)).toSorted());
      checkVerdict(file);
    });

    const grouping = { by: 'key', measure: ['count', 'sum(amount)'], step: stepMs };

    test.each(['csv', 'xlsx'])(`the groups in %s, in steps of ${stepMs} ms`, async (format) => {
      const file = await fetchExport(getUrl(), 'groups', { ...request, ...grouping, format });
      const rows = file.table
        .filter(([time]) => !String(time).startsWith('INCOMPLETE'))
        .map(
          ([time, , count, amount]) =>
            [new Date(time as string).getTime(), Number(count), toHundredths(amount, format)] as const,
        );
      checkGroups(rows, stepMs, file);
      checkVerdict(file);
    });

    test(`the groups in JSON, in steps of ${stepMs} ms`, async () => {
      const requestedStep = stepMs * maxSteps >= toMs - fromMs ? stepMs : 'auto';
      const response = await fetchAggregate(getUrl(), { ...request, ...grouping, step: requestedStep, limit: 20 });
      const usedStepMs = response.stepMs as number;
      expect(['auto', usedStepMs]).toContain(requestedStep);
      const rows = [...response.groups, ...(response.others === null ? [] : [response.others])].flatMap(
        ({ series: [counts = [], sums = []] = [] }) =>
          counts.map(
            (count, step) => [fromMs + step * usedStepMs, Number(count), toHundredths(sums[step], 'json')] as const,
          ),
      );
      checkGroups(rows, usedStepMs, response);
      checkVerdict(response);
    });
  });
});
