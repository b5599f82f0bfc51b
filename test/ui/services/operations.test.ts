/** The rows of a service: one for each operation, and for each server that it called. */
import { expect, test } from 'vitest';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { choiceOf, chosenRow, operationRows } from '../../../ui/views/services/operations.ts';
import { callText, type Rates, type Series } from '../../../ui/views/services/rates.ts';
import { queryFor } from '../../../ui/views/services/traces-of.ts';

const seriesOf = (name: string, kind: string, to = ''): Series => ({
  ...{ name, kind, to, calls: [9], errors: [0], durations: [[]] },
  fineDurations: [null],
});
const rates: Rates = {
  ...{ fromMs: 0, stepMs: 60_000, lengthMs: 60_000, firstMs: 0, summarisedFrom: null },
  series: [
    seriesOf('GET', 'client', 'bureau.example'),
    seriesOf('GET', 'client', 'customers.bank.svc'),
    seriesOf('GET', 'server'),
    seriesOf('GET', 'client'),
  ],
};
const rowsWith = (find: string) => operationRows(rates, 60_000, { find, order: 'name' });

test('requests to two servers are two rows', () => {
  expect(rowsWith('').map(({ rate }) => callText(rate))).toEqual([
    ...['GET', 'GET → bureau.example', 'GET → customers.bank.svc', 'GET'],
  ]);
  expect(rowsWith('bureau')).toHaveLength(1);
  const behind = { service: 'loans', isCalled: true };
  expect(queryFor({ ...behind, operation: { name: 'GET', kind: 'client', to: 'bureau.example' } })).toBe(
    'service:loans operation:GET kind:client to:bureau.example',
  );
});

test('an address chooses one of them', () => {
  const rows = rowsWith('');
  const given = (row: number) =>
    Object.fromEntries(Object.entries(choiceOf(rows, row)).filter(([, value]) => value !== null));
  for (const row of rows.keys()) expect(chosenRow(rows, given(row))).toBe(row);
  expect(given(0)).toEqual({ op: 'GET' });
  expect(given(-1)).toEqual({});
  expect(chosenRow(rows, {})).toBe(-1);
});

test('a node knows only the beginning of a long name, and its traces are found by that', () => {
  const operationIn = (name: string): unknown => {
    const query = queryFor({ service: 'shop', isCalled: true, operation: { name, kind: '' } });
    const { traces } = parseQuery(query);
    return traces.kind === 'some' && traces.spans.kind === 'and' ? traces.spans.of[1] : null;
  };
  const [whole, cut] = ['w'.repeat(120), `${'価'.repeat(42)}"*`];
  expect(operationIn(whole)).toEqual({ kind: 'operation', test: { kind: 'equals', text: whole } });
  expect(operationIn(cut)).toEqual({ kind: 'operation', test: { kind: 'prefix', text: cut } });
});
