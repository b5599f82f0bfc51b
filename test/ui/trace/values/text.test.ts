/** Tests how long text values are classified, formatted and truncated. */
import { expect, test } from 'vitest';
import { getExcerpt } from '../../../../ui/trace/values/text-value.tsx';
import { detectLayout, formatSql } from '../../../../ui/trace/values/text-layout.ts';

test.each([
  ['frames', 'exception.stacktrace', 'x'],
  ['frames', 'error', 'TypeError: x\n    at pay (till.js:3:1)'],
  ['frames', 'error', 'Traceback (most recent call last):\n  File "till.py", line 3, in pay'],
  ['frames', 'error', 'panic\n\nmain.pay()\n\t/till/pay.go:12 +0x1\nmain.main()\n\t/till/main.go:3 +0x1'],
  ['sql', 'db.query.text', 'SELECT id FROM orders'],
  ['sql', 'message', '/* till */ insert into orders values (1)'],
  ['prose', 'prompt', 'Select a ferry from the list.\nUpdate me when you set it.'],
  ['prose', 'prompt', 'See till.example:80.\nThanks'],
])('detects %s content in the attribute %s', (expected, key, text) => expect(detectLayout(key, text)).toBe(expected));

test('puts each SQL clause on its own line', () => {
  const query =
    "SELECT o.id, 'x from y' FROM orders o LEFT JOIN users u ON u.id = o.user WHERE o.at BETWEEN 1 AND 5 AND extract(day from o.at) = 3 AND u.id IN (SELECT id FROM vips) LIMIT 5";
  expect(formatSql(query).split('\n')).toEqual([
    "SELECT o.id, 'x from y'",
    'FROM orders o',
    'LEFT JOIN users u ON u.id = o.user',
    'WHERE o.at BETWEEN 1 AND 5',
    '  AND extract(day from o.at) = 3',
    '  AND u.id IN (',
    '  SELECT id',
    '  FROM vips)',
    'LIMIT 5',
  ]);
  expect(formatSql('SELECT id FROM orders')).toBe('SELECT id FROM orders');
});

test("shows twelve lines of a long text, starting at the filter's match", () => {
  const text = Array.from({ length: 500 }, (_, line) => `line ${line}`).join('\n');
  expect(getExcerpt(text, null).split('\n')).toHaveLength(12);
  expect(getExcerpt(text, /line 3\b/)).toBe(getExcerpt(text, null));
  expect(getExcerpt(text, /line 20/)).toMatch(/^…line 20\n/);
  expect(getExcerpt(text, /line 333/)).toMatch(/^…line 333\nline 334\n/);
  expect(getExcerpt('x'.repeat(1_000_000), null).length).toBeLessThan(10_000);
  expect(getExcerpt(`${'x'.repeat(500_000)}needle`, /needle/)).toContain('needle');
});
