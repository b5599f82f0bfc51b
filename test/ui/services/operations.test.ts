/** Tests a service's operations table, which has one row per operation and called server. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { toOperationParameters, findSelectedRow, buildOperationRows } from '../../../ui/views/services/operations.ts';
import { formatOperationLabel, type TrimmedRates, type RateSeries } from '../../../ui/views/services/rates.ts';
import { buildCallQuery } from '../../../ui/views/services/call-query.ts';

const createSeries = (name: string, kind: string, to = ''): RateSeries => ({
  ...{ name, kind, to, calls: [9], errors: [0], durations: [[]] },
  fineDurations: [null],
});
const rates: TrimmedRates = {
  ...{ fromMs: 0, stepMs: 60_000, durationMs: 60_000, firstMs: 0, summarisedFrom: null },
  counted: 'all',
  series: [
    createSeries('GET', 'client', 'bureau.example'),
    createSeries('GET', 'client', 'customers.bank.svc'),
    createSeries('GET', 'server'),
    createSeries('GET', 'client'),
  ],
};
const filterRows = (find: string) => buildOperationRows(rates, 60_000, { find, order: 'name' });

test('lists calls to different servers in separate rows', () => {
  expect(filterRows('').map(({ summary }) => formatOperationLabel(summary))).toEqual([
    ...['GET', 'GET → bureau.example', 'GET → customers.bank.svc', 'GET'],
  ]);
  expect(filterRows('bureau')).toHaveLength(1);
  const base = { service: 'loans', isCalled: true };
  expect(buildCallQuery({ ...base, operation: { name: 'GET', kind: 'client', to: 'bureau.example' } })).toBe(
    'service:loans operation:GET kind:client to:bureau.example',
  );
});

test('round-trips the selected row through URL parameters', () => {
  const rows = filterRows('');
  const getRowParameters = (row: number) =>
    Object.fromEntries(Object.entries(toOperationParameters(rows, row)).filter(([, value]) => value !== null));
  for (const row of rows.keys()) expect(findSelectedRow(rows, getRowParameters(row))).toBe(row);
  expect(getRowParameters(0)).toEqual({ op: 'GET' });
  expect(getRowParameters(-1)).toEqual({});
  expect(findSelectedRow(rows, {})).toBe(-1);
});

test('searches by prefix for an operation whose name was truncated', () => {
  const parseOperationCondition = (name: string): unknown => {
    const query = buildCallQuery({ service: 'shop', isCalled: true, operation: { name, kind: '' } });
    const { traces } = parseQuery(query);
    return traces.kind === 'some' && traces.spans.kind === 'and' ? traces.spans.operands[1] : null;
  };
  const [fullName, truncatedName] = ['w'.repeat(120), `${'価'.repeat(42)}"*`];
  expect(parseOperationCondition(fullName)).toEqual({ kind: 'operation', test: { kind: 'equals', text: fullName } });
  expect(parseOperationCondition(truncatedName)).toEqual({
    kind: 'operation',
    test: { kind: 'prefix', text: truncatedName },
  });
});
