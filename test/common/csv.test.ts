import { expect, test } from 'vitest';
import { formatCsv } from '../../src/common/csv.ts';

test.each(['-400', '-25.10', '-.5', '-1e-7', '-9007199254740993', 'Café'])('%s is written unchanged', (text) => {
  expect(formatCsv([[text]])).toBe(`${text}\r\n`);
});

test.each(['=1+1', '-1+1', '-A1', '+4915112345678', '@SUM(A1)', '\t1', ' =1', '\uFF1D1', '-'])(
  '%j cannot become a formula',
  (text) => expect(formatCsv([[text]])).toBe(`'${text}\r\n`),
);

test.each([
  ['x;=1+1', "x;'=1+1"],
  ['x; @SUM(A1);;-A1', "x; '@SUM(A1);;'-A1"],
  ['x;"=1+1"', `"x;""'=1+1"""`],
  ['\t=1', "'\t'=1"],
  ['x\n+1', `"x\n'+1"`],
  ['x;-1+1', "x;'-1+1"],
])('%j cannot become a formula in a spreadsheet that splits on semicolons or tabs', (text, cell) => {
  expect(formatCsv([[text]])).toBe(`${cell}\r\n`);
});

test.each(['text/html; q=0.9', '52.1;-0.12;-3', 'a;b-c;'])('%j has no formula after a separator', (text) => {
  expect(formatCsv([[text]])).toBe(`${text}\r\n`);
});
