/** Selection of request attributes such as the tenant, with bounded memory for high-cardinality values. */
import { expect, test } from 'vitest';
import { RequestKeySelector } from '../../../src/service/changes/request-keys.ts';
import { noParent, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';

const request = (attributes: Record<string, string>): WatchedSpan => ({
  ...{ resource: { service: 'shop', attributes: new Map() }, name: 'pay', kind: 2, peer: null, parent: noParent },
  ...{ startMs: 0, durationMs: 1, hasFailed: false, attributes: new Map(Object.entries(attributes)) },
});

test('interns the attribute of a tenant, and evicts it after many other values', () => {
  const keys = new RequestKeySelector();
  for (let trace = 0; trace < 2_000; trace += 1) {
    const tenant = `t${trace % 7}`;
    keys.add(
      [0, 1].map((offset) => request({ tenant, thread: `${(trace + offset) % 50}`, id: `${trace}` })),
      0,
    );
  }
  const getAttributes = (tenant: string) => keys.getAttributes(request({ tenant, thread: '1', id: '1' }).attributes);
  const [first, ...others] = getAttributes('t1');
  expect([first, others]).toEqual([{ id: 'tenant=t1', key: 'tenant', value: 't1', source: 'request' }, []]);
  expect(getAttributes('t1')[0]).toBe(first);
  for (let id = 0; id < 2_000; id += 1) expect(getAttributes(`id ${id}`)[0]?.value).toBe(`id ${id}`);
  expect(getAttributes('t1')[0]).not.toBe(first);
  expect(getAttributes('t1')[0]).toEqual(first);
});
