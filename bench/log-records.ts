/**
 * Measures the CPU time and disk space per log record on one node, for two kinds of generated records.
 *
 *   node bench/log-records.ts
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { LocalNode } from '../src/cli/dev/local-node.ts';
import { limits } from '../src/common/limits.ts';
import { hourMs } from '../src/common/units.ts';
import { decodeJsonExport } from '../src/otlp/json/json-decode.ts';
import { packStoreName } from '../src/store/packs/pack-store.ts';
import { toAnyValue, toKeyValues } from '../test/support/json-logs.ts';
import { toNs } from '../test/support/json-spans.ts';
import { packLog } from '../test/support/node-packing.ts';
import { SeededRandom } from '../test/support/seeded-random.ts';
import { measureLevelBytes, getPid, startCpuMeter } from './harness/measure.ts';
import { sumBy } from './harness/statistics.ts';
import { formatFigure, formatTable } from './harness/table.ts';
import { Testbed } from './harness/testbed.ts';

const recordsPerExport = 512;
/** The first exports warm up the JIT, and do not count toward the CPU time. */
const [warmUpExports, measuredExports] = [40, 120];
const random = new SeededRandom(1);
const generateId = (bytes: number): string => Buffer.from(random.bytes(bytes)).toString('hex');

const stackTraces = Array.from({ length: 20 }, () =>
  Array.from(
    { length: 25 },
    () => `\tat com.example.shop.Class${random.below(60)}.call(Source.java:${random.below(900)})`,
  ).join('\n'),
);

const recordKinds: Readonly<Record<string, () => object>> = {
  'event with four attributes': () => ({
    eventName: 'cart.updated',
    body: toAnyValue('item added to the cart'),
    attributes: toKeyValues({
      'user.id': random.below(100_000),
      'item.sku': `sku-${random.below(500)}`,
      quantity: random.between(1, 5),
      currency: 'EUR',
    }),
  }),
  'exception with one of 20 stack traces': () => ({
    eventName: 'http.server.request.exception',
    attributes: toKeyValues({
      'exception.type': 'PaymentDeclined',
      'exception.message': `order ${random.below(1_000_000)} was declined`,
      'exception.stacktrace': random.pick(stackTraces),
    }),
  }),
};

/** Each record belongs to its own trace, which is the most expensive case for the index. */
function encodeExport(generateFields: () => object): Uint8Array {
  const logRecords = Array.from({ length: recordsPerExport }, () => {
    const timeUnixNano = String(toNs(Date.now()) + BigInt(random.below(1_000_000)));
    const ids = { traceId: generateId(16), spanId: generateId(8) };
    return { timeUnixNano, observedTimeUnixNano: timeUnixNano, severityNumber: 9, ...ids, ...generateFields() };
  });
  const resource = { attributes: toKeyValues({ 'service.name': 'checkout' }) };
  const json = JSON.stringify({ resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] });
  return decodeJsonExport(Buffer.from(json), limits, 'logs').request;
}

async function sendAll({ http }: LocalNode, bodies: readonly Uint8Array[]): Promise<void> {
  const headers = { 'content-type': 'application/x-protobuf' };
  for (const body of bodies) {
    const response = await fetch(`${http}/v1/logs`, { method: 'POST', headers, body: new Uint8Array(body) });
    const text = await response.text();
    if (response.status !== 200 || text !== '') throw new Error(`an export failed with ${response.status}: ${text}`);
  }
}

const measureDiskBytes = ({ data }: LocalNode): number =>
  sumBy(['log', packStoreName, 'index'], (store) => measureLevelBytes(join(data, store)));

await Testbed.run({ parentDirectory: tmpdir(), nodeCount: 1 }, async (testbed) => {
  const rows: string[][] = [];
  for (const [kind, generateFields] of Object.entries(recordKinds)) {
    const bodies = Array.from({ length: warmUpExports + measuredExports }, () => encodeExport(generateFields));
    const recordCount = bodies.length * recordsPerExport;
    const cluster = await testbed.startCluster({ QUORATE_SCRUB_BYTES_PER_SECOND: '0' }, `records-${rows.length}`);
    const node = cluster.node('n1');
    await sendAll(node, bodies.slice(0, warmUpExports));
    const readUsedUs = startCpuMeter([getPid(node)]);
    await sendAll(node, bodies.slice(warmUpExports));
    const cpuUs = readUsedUs() / (measuredExports * recordsPerExport);
    await node.stop();
    const unpackedBytes = measureDiskBytes(node);
    await node.start();
    await packLog(node, hourMs);
    await node.stop();
    const totalBytes = [sumBy(bodies, ({ length }) => length), unpackedBytes, measureDiskBytes(node)];
    rows.push([kind, formatFigure(cpuUs), ...totalBytes.map((bytes) => formatFigure(bytes / recordCount))]);
    await testbed.removeCluster(cluster);
  }
  console.log(formatTable(['record', 'CPU us', 'bytes sent', 'bytes on disk', 'bytes when packed'], rows).join('\n'));
});
