import { expect, test } from 'vitest';
import { formatCsv } from '../../src/common/csv.ts';

test.each(['-400', '-25.10', '-.5', '-1e-7', '-9007199254740993', 'Café'])('%s is written unchanged', (text) => {
  expect(formatCsv([[text]])).toBe(`${text}\r\n`);
});

test.each(['=1+1', '-1+1', '-A1', '+4915112345678', '@SUM(A1)', '\t=1', ' =1', '\uFF1D1', '-'])(
  '%j cannot become a formula',
  (text) => expect(formatCsv([[text]])).toBe(`'${text}\r\n`),
);
