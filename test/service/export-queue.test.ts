/** Tenants share the export queue by bytes, and only those that fill it are shed. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { KiB, MiB } from '../../src/common/units.ts';
import { ExportQueue, type QueuedExport } from '../../src/service/export-queue.ts';

function createQueue(...backlogs: (readonly [tenant: string, count: number, bytes: number])[]) {
  const queue = new ExportQueue<QueuedExport>();
  const exports = backlogs.flatMap(([tenant, count, bytes]): QueuedExport[] => {
    const request = new Uint8Array(bytes);
    return Array.from({ length: count }, (_, enqueuedAtMs) => ({ tenant, enqueuedAtMs, request }));
  });
  for (const item of exports) queue.push(item);
  const drain = (): QueuedExport[] => {
    const order: QueuedExport[] = [];
    for (let item = queue.peek(); item !== undefined; item = queue.peek()) {
      queue.charge(item.tenant, item.request.length);
      queue.remove(item);
      order.push(item);
    }
    return order;
  };
  return { queue, exports, drain };
}

test('the exports of a single tenant leave in FIFO order', () => {
  const { queue, exports, drain } = createQueue(['a', 3, MiB], ['a', 40, 10], ['a', 2, MiB]);
  expect(drain().map((item) => exports.indexOf(item))).toEqual([...exports.keys()]);
  expect(queue.length).toBe(0);
});

test.each([
  ['large exports', 20, 4 * MiB, 1],
  ['tiny exports', 1_000, 10, 32],
])('a backlog of %s does not delay another tenant', (_, count, bytes, maxServedBefore) => {
  const { drain } = createQueue(['busy', count, bytes], ['quiet', 30, KiB]);
  expect(drain().findLastIndex(({ tenant }) => tenant === 'quiet')).toBeLessThan(30 + maxServedBefore);
});

test('only tenants with an overdue export and at least an equal share of the queue are shed', () => {
  const { queue, drain } = createQueue(['busy', 5, MiB], ['quiet', 5, KiB]);
  const listShed = (nowMs: number): string[] =>
    ['busy', 'quiet', 'idle'].filter((tenant) => queue.shouldShed(tenant, nowMs));
  expect(listShed(limits.queueWaitMsMax)).toEqual([]);
  expect(listShed(limits.queueWaitMsMax + 100)).toEqual(['busy']);
  drain();
  expect([listShed(Infinity), queue.hasOverdueExport(Infinity)]).toEqual([[], false]);
});
