/** Links from spans to their logs. */
import { expect, test } from 'vitest';
import { buildLogLink } from '../../../ui/trace/log-link.ts';

const words = {
  traceId: '4bf9',
  spanId: '00f0',
  service: 'a&b=<c>/../',
  startMs: 1_797_908_928_407,
  endMs: 1_797_908_928_500,
};

test('a template gets the ids and times of the span', () => {
  expect(buildLogLink('https://logs/?trace={traceId}&from={start}', words)).toBe(
    'https://logs/?trace=4bf9&from=2026-12-22T03%3A08%3A48.407Z',
  );
  expect(buildLogLink('http://logs:3000/{spanId}#{startMs}-{endMs}', words)).toBe(
    'http://logs:3000/00f0#1797908928407-1797908928500',
  );
});

test('what a span says cannot change the rest of the link', () => {
  expect(buildLogLink('https://logs/{service}?q={service}&x={other}', words)).toBe(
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
])('%j makes no link', (template) => {
  expect(buildLogLink(template, words)).toBeNull();
});
