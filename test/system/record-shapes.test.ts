/**
 * Ingests, archives and packs log records of adversarial shapes, at two sizes. The node and its child processes must
 * each stay below the same memory cap at both.
 */
import { cpSync, globSync, readFileSync, rmSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { KiB, MiB } from '../../src/common/units.ts';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { decodeExportResponse } from '../../src/otlp/responses.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { getJson } from '../support/json-spans.ts';
import { stopForPacking, waitUntilPacked } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { eventually } from '../support/quorate-client.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { trimLog } from '../support/trim-log.ts';

const maxMemoryBytes = 600 * MiB;
const protobuf = 'application/x-protobuf';
const traceId = Buffer.alloc(16, 7);

const encodeRecord = (span: number, ...fields: Buffer[]): Buffer =>
  messageField(2, [
    fixed64Field(1, 1_750_000_000n * 10n ** 9n),
    bytesField(9, traceId),
    bytesField(10, String(span).padStart(8)),
    bytesField(12, 'row'),
    ...fields,
  ]);
const encodeLogs = (records: Buffer[], resourceBytes = 0): Buffer =>
  messageField(1, [
    messageField(1, [encodeAttribute(1, 'process.command_line', 'x'.repeat(resourceBytes))]),
    messageField(2, records),
  ]);
const post = (url: string, body: Buffer, type = protobuf): Promise<Response> =>
  fetch(url, { method: 'POST', headers: { 'content-type': type }, body: new Uint8Array(body) });

/** Returns a function that returns the highest resident memory of any one process so far. */
function watchMemory(node: LocalNode): () => number {
  let peakBytes = 0;
  const sample = (pid = String(node.process?.pid)): number => {
    try {
      const peakKiB = Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0);
      peakBytes = Math.max(peakBytes, peakKiB * KiB);
      for (const path of globSync(`/proc/${pid}/task/*/children`))
        for (const child of readFileSync(path, 'utf8').match(/\d+/g) ?? []) sample(child);
    } catch {
      // The process has exited.
    }
    return peakBytes;
  };
  const timer = setInterval(sample, 200);
  onTestFinished(() => clearInterval(timer));
  return sample;
}

async function countRecords({ http }: LocalNode): Promise<number> {
  let count = 0;
  for (let path: string | undefined = `/api/v1/traces/${traceId.toString('hex')}/logs`; path !== undefined;) {
    const response: Response = await fetch(http + path, { headers: { accept: protobuf } });
    expect(response.status).toBe(200);
    for (const { spans } of splitByScope(await response.bytes())) count += spans.length;
    path = /<(.*)>/.exec(response.headers.get('link') ?? '')?.[1];
  }
  return count;
}

describe.each([1, 10])('at size %i', (scale) => {
  test.each([
    ['equal records', 5_000, 0, () => encodeRecord(0)],
    ['one huge trace', 5_000, 0, (index: number) => encodeRecord(index)],
    ['one huge resource', 100, 50 * KiB, (index: number) => encodeRecord(0, encodeAttribute(6, 'row', String(index)))],
  ])('%s can be read after packing, and from the archive', async (_, baseCount, resourceBytes, encode) => {
    const settings = { QUORATE_ARCHIVE: createTestDirectory('record-shapes'), QUORATE_ARCHIVE_EVERY: '1s' };
    const node = (await startTestCluster({ nodes: 1, settings })).node('n1');
    const getPeakBytes = watchMemory(node);
    // A pack is kept only if it saves space, which ordinary spans ensure.
    const workload = new OtlpWorkload({ seed: 7, batches: 1, spansPerBatch: 4_096, startMs: Date.now() });
    expect((await post(`${node.http}/v1/traces`, Buffer.from(workload.body(0)))).status).toBe(200);
    const count = baseCount * scale;
    const body = encodeLogs(
      Array.from({ length: count }, (__, index) => encode(index)),
      resourceBytes * scale,
    );
    const response = await post(`${node.http}/v1/logs`, body);
    expect([response.status, await response.text()]).toEqual([200, '']);
    const { archivedTo } = await eventually(
      'the archive',
      async () => {
        const { archive } = await getJson<{ archive: ArchiveStatus }>(`${node.http}/api/v1/cluster`);
        return archive.logRecords === count && archive;
      },
      { intervalMs: 200 },
    );
    await stopForPacking(node);
    // `trimLog` needs a log without packs.
    const unpackedData = createTestDirectory('unpacked');
    cpSync(node.data, unpackedData, { recursive: true, filter: (path) => !path.endsWith('ballast') });
    await node.start();
    await waitUntilPacked(node);
    expect(await countRecords(node)).toBe(count);
    await node.stop();
    rmSync(node.data, { recursive: true });
    cpSync(unpackedData, node.data, { recursive: true });
    await trimLog(node.data, archivedTo);
    await node.start();
    expect(await countRecords(node)).toBe(count);
    expect(getPeakBytes()).toBeLessThan(maxMemoryBytes);
  });

  test('requests with millions of fields or items are rejected while they are read', async () => {
    const node = (await startTestCluster({ nodes: 1 })).node('n1');
    const getPeakBytes = watchMemory(node);
    const count = 200_000 * scale;
    const repeat = (hex: string): Buffer => Buffer.alloc(2 * count, hex, 'hex');
    // Repeated bodies, attributes and unknown fields, and then empty records.
    const records = [...['2a00', '3200', '7801'].map((hex) => encodeRecord(0, repeat(hex))), repeat('1200')];
    const response = await post(`${node.http}/v1/logs`, encodeLogs(records));
    expect(decodeExportResponse(await response.bytes()).rejectedSpans).toBe(3 + count);
    const objects = `[{}${',{}'.repeat(count / 2)}]`;
    for (const [body, type] of [
      [repeat('0a00'), protobuf],
      [messageField(1, [bytesField(1, traceId), bytesField(3, '12345678'), repeat('5200')]), protobuf],
      [Buffer.from(objects), 'application/json'],
      [Buffer.from(`[{"traceId":"1","id":"1","annotations":${objects}}]`), 'application/json'],
    ] as const)
      expect((await post(`${node.http}/zipkin/api/v2/spans`, body, type)).status).toBe(400);
    expect(getPeakBytes()).toBeLessThan(maxMemoryBytes);
  });
});
