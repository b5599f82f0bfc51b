/** The completeness of a trace follows from the headers of all of its pages. */
import { expect, test } from 'vitest';
import { toTraceSource } from '../../../ui/trace/trace-source.ts';

test('combines the gaps of all pages, and names a gone cell once', () => {
  const pageHeaders = [
    { 'quorate-node': 'gateway', 'quorate-gaps': 'more-pages, expiry-unknown, cell-gone; cell=eu' },
    { 'quorate-gaps': 'cell-gone; cell=eu, unreplicated; member=n3' },
  ];
  expect(toTraceSource({ pageHeaders, requestedAtMs: 1 })).toMatchObject({
    node: 'gateway',
    hasExpired: true,
    lacksArchive: false,
    unsettled: 'n3',
    warnings: [expect.stringContaining('Cell eu')],
  });
});
