/** Tests the URL templates that link a span to its logs. */
import { expect, test } from 'vitest';
import { buildLogLink } from '../../../src/common/log-link.ts';

const variables = {
  traceId: '4bf9',
  spanId: '00f0',
  service: 'a&b=<c>/../',
  startMs: 1_797_908_928_407,
  endMs: 1_797_908_928_500,
};

test("substitutes the span's IDs and times", () => {
  expect(buildLogLink('https://logs/?trace={traceId}&from={start}', variables)).toBe(
    'https://logs/?trace=4bf9&from=2026-12-22T03%3A08%3A48.407Z',
  );
  expect(buildLogLink('http://logs:3000/{spanId}#{startMs}-{endMs}', variables)).toBe(
    'http://logs:3000/00f0#1797908928407-1797908928500',
  );
});

test('URL-encodes span data, so that it cannot alter the rest of the link', () => {
  expect(buildLogLink('https://logs/{service}?q={service}&x={other}', variables)).toBe(
    'https://logs/a%26b%3D%3Cc%3E%2F..%2F?q=a%26b%3D%3Cc%3E%2F..%2F&x={other}',
  );
});

test.each([
  '',
  'logs',
  '{service}',
  'https://{service}/',
  'https://logs.{service}',
  'javascript:alert(1)//{traceId}',
  'file:///{traceId}',
  'https://',
])('rejects the template %j', (template) => {
  expect(buildLogLink(template, variables)).toBeNull();
});
