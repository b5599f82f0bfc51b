/** An event that exceeds the maximum message size of a NATS stream loses details until it fits. */
import { expect, test } from 'vitest';
import { fitEventToSize } from '../../../src/api/nats/event-publisher.ts';

test('shrinks an oversized event by dropping its trace IDs, and then its services', () => {
  const data = { index: 7, spans: 3, services: ['shop'.repeat(50)], traceIds: ['a'.repeat(400)] };
  const json = JSON.stringify({ id: 'x', data });
  const fitData = (maxBytes: number): unknown =>
    (JSON.parse(fitEventToSize({ json }, maxBytes)) as { data: unknown }).data;
  expect(fitData(json.length)).toEqual(data);
  expect(fitData(json.length - 1)).toEqual({ ...data, traceIds: null });
  expect(fitData(200)).toEqual({ ...data, traceIds: null, services: null });
  expect(() => fitData(20)).toThrow(/^an event exceeds the maximum message size .*--max-msg-size/);
});

test('shrinks an oversized change event to the start of its text', () => {
  const json = JSON.stringify({ id: 'x', text: 'cards fails '.repeat(99), data: { service: 'cards'.repeat(99) } });
  expect(fitEventToSize({ json }, json.length)).toBe(json);
  expect(JSON.parse(fitEventToSize({ json }, 300))).toEqual({
    id: 'x',
    text: 'cards fails '.repeat(99).slice(0, 200),
    data: null,
  });
});

test('drops the rules of an oversized alert event, but never its transitions', () => {
  const data = { transitions: [{ alert: 'a'.repeat(99) }], rules: [{ labels: { team: 'b'.repeat(999) } }] };
  const json = JSON.stringify({ text: 'firing', data });
  expect(JSON.parse(fitEventToSize({ json }, 300))).toEqual({ text: 'firing', data: { ...data, rules: null } });
  expect(() => fitEventToSize({ json }, 100)).toThrow('--max-msg-size');
});

test('shrinks the totals of each tenant along with those of the block', () => {
  const totals = { services: ['shop'.repeat(9)], traceIds: ['ab'.repeat(16)] };
  const json = JSON.stringify({ data: { ...totals, tenants: [{ tenant: 'prod', ...totals }] } });
  const withoutIds = fitEventToSize({ json }, json.length - 1);
  const withoutServices = fitEventToSize({ json }, withoutIds.length - 1);
  const smallest = fitEventToSize({ json }, withoutServices.length - 1);
  expect([withoutIds, withoutServices, smallest].map((text) => JSON.parse(text) as object)).toMatchObject([
    { data: { tenants: [{ tenant: 'prod', services: totals.services, traceIds: null }] } },
    { data: { tenants: [{ tenant: 'prod', services: null, traceIds: null }] } },
    { data: { tenants: null } },
  ]);
});
