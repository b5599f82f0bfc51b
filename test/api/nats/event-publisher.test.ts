import { expect, test } from 'vitest';
import { fitEventToSize } from '../../../src/api/nats/event-publisher.ts';

test('an event that is too long goes without its trace ids, then without its services', () => {
  const data = { index: 7, spans: 3, services: ['shop'.repeat(50)], traceIds: ['a'.repeat(400)] };
  const json = JSON.stringify({ id: 'x', data });
  const dataWithin = (bytes: number): unknown =>
    (JSON.parse(fitEventToSize({ json }, bytes)) as { data: unknown }).data;
  expect(dataWithin(json.length)).toEqual(data);
  expect(dataWithin(json.length - 1)).toEqual({ ...data, traceIds: null });
  expect(dataWithin(200)).toEqual({ ...data, traceIds: null, services: null });
  expect(() => dataWithin(20)).toThrow(
    /^the stream takes only messages that are shorter than an event: .*--max-msg-size/,
  );
});

test('a change that is too long goes with the beginning of its text alone', () => {
  const json = JSON.stringify({ id: 'x', text: 'cards fails '.repeat(99), data: { service: 'cards'.repeat(99) } });
  expect(fitEventToSize({ json }, json.length)).toBe(json);
  expect(JSON.parse(fitEventToSize({ json }, 300))).toEqual({
    id: 'x',
    text: 'cards fails '.repeat(99).slice(0, 200),
    data: null,
  });
});
