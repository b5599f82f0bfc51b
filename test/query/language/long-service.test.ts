/** A service name that is too long for the index must not force aggregations to scan the spans of other services. */
import { expect, test } from 'vitest';
import { serviceGrouping, countCalls, createSingleServiceGrouping } from '../../../src/query/statistics/call-rates.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { computeSpanHistogram } from '../../../src/query/statistics/span-histogram.ts';
import { createStepsBetween } from '../../../src/query/time/time-steps.ts';
import { IndexedNode, nowMs } from '../../store/index/indexed-node.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';
import { getRollupWindows } from '../node-windows.ts';
import { createTestView } from '../stored-windows.ts';
import { groupInView } from '../view-groups.ts';

const entryCount = 60;
const minuteMs = 60_000;
/** Each character takes three bytes, so the name exceeds the limit in bytes but not in characters. */
const longName = '価'.repeat(50);
/** A long name that still fits in the index. */
const fittingName = 'w'.repeat(100);

function createExport(service: string, number: number): EncodedProtobuf {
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

test('reads only the blocks that contain a service with an overlong name', async () => {
  const node = new IndexedNode(1, { windowBytes: 4_000, flushWindows: 1, flushEntries: 1_000 });
  await node.start();
  const services = Array.from({ length: entryCount }, (_, index) =>
    index % 20 === 2 ? longName : index % 20 === 3 ? fittingName : 'cart',
  );
  for (const [index, service] of services.entries()) await node.append([createExport(service, index)]);
  const steps = createStepsBetween(nowMs - 60 * minuteMs, nowMs + minuteMs, minuteMs);
  const { platform } = node.machine;
  const countByService = (name: string): number => services.filter((candidate) => candidate === name).length;
  const errors = services.filter((candidate, index) => candidate === longName && index % 2 === 0).length;

  const readCounts = { hours: 0, blocks: 0 };
  const windows = getRollupWindows(node, readCounts);
  const grouping = { key: { field: 'service' }, steps, limit: 10 } as const;
  const result = await node.machine.wait(
    groupInView(createTestView(windows, platform), parseQuery('').traces, grouping),
  );
  expect(result.groups.map(({ value, calls }) => [value, sumCounts(calls)])).toEqual([
    ['cart', countByService('cart')],
    [fittingName, countByService(fittingName)],
    [longName, countByService(longName)],
  ]);
  expect([sumCounts(result.groups[2]?.errors ?? []), result.others]).toEqual([errors, null]);
  expect(result.counted).toBe('all');
  // Blocks with names that are close to the limit may also be read.
  expect(readCounts.blocks).toBeLessThanOrEqual(countByService(longName) + countByService(fittingName));

  const rates = await node.machine.wait(countCalls(createTestView(windows, platform), steps, serviceGrouping));
  expect(rates.series.map(({ name, calls, errors: failed }) => [name, sumCounts(calls), sumCounts(failed)])).toEqual(
    [...new Set(services)]
      .toSorted((a, b) => countByService(b) - countByService(a) || (a < b ? -1 : 1))
      .map((name) => [
        name,
        countByService(name),
        services.filter((candidate, index) => candidate === name && index % 2 === 0).length,
      ]),
  );
  expect(rates.hasMore).toBe(false);
  const longNameRates = await node.machine.wait(
    countCalls(createTestView(windows, platform), steps, createSingleServiceGrouping(longName)),
  );
  expect(sumCounts(longNameRates.series.flatMap(({ calls }) => calls))).toBe(countByService(longName));

  for (const [q, expected] of [
    ['', entryCount],
    ['service:cart', countByService('cart')],
    [`service:${longName}`, countByService(longName)],
  ] as const) {
    const { counts } = await node.machine.wait(
      computeSpanHistogram(createTestView(windows, platform), parseQuery(q).traces, steps),
    );
    expect(sumCounts(counts), q).toBe(expected);
  }
});
