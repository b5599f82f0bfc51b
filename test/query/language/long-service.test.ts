/** A service whose name is longer than the index keeps must not make statistics read the spans of all others. */
import { expect, test } from 'vitest';
import { byService, countCalls, forWholeService } from '../../../src/query/aggregate/call-rates.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { groupSpans } from '../../../src/query/aggregate/grouped-spans.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { computeSpanHistogram } from '../../../src/query/aggregate/span-histogram.ts';
import { createStepsBetween } from '../../../src/query/scan/time-steps.ts';
import { CountedNode, nowMs } from '../../store/index/counted-node.ts';
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { readable } from '../readable-windows.ts';
import { createTestView } from '../stored-windows.ts';

const [entries, minuteMs] = [60, 60_000];
/** Three bytes a character, so the name has fewer characters than the index keeps bytes. */
const longName = '価'.repeat(50);
/** Long, but the index has all of it. */
const whole = 'w'.repeat(100);

function exportOf(service: string, number: number): Encoded {
  const startNs = BigInt(nowMs - minuteMs * (number % 7)) * 1_000_000n;
  const span = messageField(2, [
    bytesField(1, Buffer.alloc(16, number + 1)),
    bytesField(2, Buffer.alloc(8, number + 1)),
    bytesField(5, 'GET /'),
    fixed64Field(7, startNs),
    fixed64Field(8, startNs + 5_000_000n),
    messageField(15, [varintField(3, number % 2 === 0 ? 2 : 0)]),
  ]);
  return messageField(1, [messageField(1, [encodeAttribute(1, 'service.name', service)]), messageField(2, [span])]);
}

test('only blocks with such a service are read', async () => {
  const node = new CountedNode(1, { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 });
  await node.start();
  const services = Array.from({ length: entries }, (_, at) =>
    at % 20 === 2 ? longName : at % 20 === 3 ? whole : 'cart',
  );
  for (const [at, service] of services.entries()) await node.take([exportOf(service, at)]);
  const steps = createStepsBetween(nowMs - 60 * minuteMs, nowMs + minuteMs, minuteMs);
  const { platform } = node.machine;
  const count = (name: string): number => services.filter((one) => one === name).length;
  const errors = services.filter((one, at) => one === longName && at % 2 === 0).length;

  const read = { hours: 0, blocks: 0 };
  const windows = readable(node, read);
  const grouped = { key: { field: 'service' }, steps, limit: 10 } as const;
  const found = await node.machine.wait(groupSpans(createTestView(windows, platform), parseQuery('').traces, grouped));
  expect(found.groups.map(({ value, calls }) => [value, sumCounts(calls)])).toEqual([
    ['cart', count('cart')],
    [whole, count(whole)],
  ]);
  expect([sumCounts(found.others?.calls ?? []), sumCounts(found.others?.errors ?? [])]).toEqual([
    count(longName),
    errors,
  ]);
  expect(found.counted).toBe('all');
  // Those with names that are nearly as long may be read, too.
  expect(read.blocks).toBeLessThanOrEqual(count(longName) + count(whole));

  const rates = await node.machine.wait(countCalls(createTestView(windows, platform), steps, byService));
  expect(rates.series.map(({ name, calls, errors: failed }) => [name, sumCounts(calls), sumCounts(failed)])).toEqual(
    [...new Set(services)]
      .toSorted((one, other) => count(other) - count(one) || (one < other ? -1 : 1))
      .map((name) => [name, count(name), services.filter((one, at) => one === name && at % 2 === 0).length]),
  );
  expect(rates.hasMore).toBe(false);
  const one = await node.machine.wait(countCalls(createTestView(windows, platform), steps, forWholeService(longName)));
  expect(sumCounts(one.series.flatMap(({ calls }) => calls))).toBe(count(longName));

  for (const [q, expected] of [
    ['', entries],
    ['service:cart', count('cart')],
    [`service:${longName}`, count(longName)],
  ] as const) {
    const { counts } = await node.machine.wait(
      computeSpanHistogram(createTestView(windows, platform), parseQuery(q).traces, steps),
    );
    expect(sumCounts(counts), q).toBe(expected);
  }
});
