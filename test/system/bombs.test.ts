/**
 * Sends decompression and parser bombs, eight at a time, to the leader of three real nodes. The leader must stay within
 * its memory bound and keep its leadership, and other clients must still be served.
 */
import { readFileSync } from 'node:fs';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../otlp/bytes.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';
import { SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

const MiB = 1 << 20;
const concurrency = 8;
const rounds = 2;
/**
 * Allows 300 MiB for the runtime and in-flight blocks, plus twice the admission budget, because uncollected garbage can
 * be as large as the budget.
 */
const maxMemoryBytes = 300 * MiB + 2 * limits.admissionBytesMax;

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start();
});
afterAll(async () => cluster.stop());

const repeatToSize = (text: string | Uint8Array, bytes: number): Buffer => Buffer.alloc(bytes, text);
const wrapInJsonExport = (spans: string): string => `{"resourceSpans":[{"scopeSpans":[{"spans":[${spans}]}]}]}`;
const nearLimitBytes = 60 * MiB;

/** A 4xx is as acceptable as a 200. Only the presence of a response and its memory cost matter. */
const bombs: [string, Record<string, string>, () => Buffer][] = [
  ['gzip of 1 GiB of zeros', { 'content-encoding': 'gzip' }, () => gzipSync(Buffer.alloc(1024 * MiB))],
  ['zstd of 1 GiB of zeros', { 'content-encoding': 'zstd' }, () => zstdCompressSync(Buffer.alloc(1024 * MiB))],
  [
    'gzip of empty spans',
    { 'content-encoding': 'gzip' },
    () => gzipSync(wrapInProtobufExport(repeatToSize(Buffer.of(0x12, 0), nearLimitBytes))),
  ],
  ['60 MiB of empty spans', {}, () => wrapInProtobufExport(repeatToSize(Buffer.of(0x12, 0), nearLimitBytes))],
  ['60 MiB of empty resources', {}, () => repeatToSize(Buffer.of(0x0a, 0), nearLimitBytes)],
  [
    '60 MiB of unknown varints in a span',
    {},
    () => Buffer.from(encodeSpansAsExport(encodeSpanFields(repeatToSize(Buffer.of(0x50, 1), nearLimitBytes)))),
  ],
  [
    '4 MiB of empty attributes in each span',
    {},
    () =>
      Buffer.from(
        encodeSpansAsExport(
          ...Array.from({ length: 14 }, () => encodeSpanFields(repeatToSize(Buffer.of(0x4a, 0), 4 * MiB - 100))),
        ),
      ),
  ],
  ['60 MiB of unknown fields', {}, () => repeatToSize(Buffer.of(0x50, 1), nearLimitBytes)],
  ['60 MiB of [', { 'content-type': 'application/json' }, () => repeatToSize('[', nearLimitBytes)],
  [
    '60 MiB of [ in an unknown field',
    { 'content-type': 'application/json' },
    () => Buffer.from(`{"x":${'['.repeat(nearLimitBytes)}`),
  ],
  [
    '60 MiB of empty objects as spans',
    { 'content-type': 'application/json' },
    () => Buffer.from(wrapInJsonExport(`{}${',{}'.repeat(20 * MiB)}`)),
  ],
  [
    '60 MiB of JSON attributes',
    { 'content-type': 'application/json' },
    () => Buffer.from(wrapInJsonExport(`{"attributes":[{}${',{}'.repeat(20 * MiB)}]}`)),
  ],
  [
    '60 MiB of one JSON string',
    { 'content-type': 'application/json' },
    () => Buffer.from(wrapInJsonExport(`{"name":"${'\\u0041'.repeat(10 * MiB)}"}`)),
  ],
];

function wrapInProtobufExport(spans: Uint8Array): Buffer {
  return messageField(1, [bytesField(2, spans)]);
}

test.each(bombs)('survives %s', async (name, headers, createBody) => {
  const leader = await cluster.leader();
  const node = cluster.node(leader.id);
  const body = new Uint8Array(createBody());
  await fetchMetric(node.http, 'quorate_event_loop_delay_p99_seconds');
  let peakBytes = 0;
  const sampler = setInterval(
    () => (peakBytes = Math.max(peakBytes, readAnonymousRssBytes(node.process?.pid ?? 0))),
    20,
  );
  const statuses = new Map<number | 'busy', number>();
  const send = async (): Promise<void> => {
    for (let round = 0; round < rounds; round += 1) {
      const response = await fetch(`${node.http}/v1/traces`, {
        method: 'POST',
        headers: { 'content-type': 'application/x-protobuf', ...headers },
        body,
      });
      await response.arrayBuffer();
      const status = response.headers.has('quorate-busy') ? 'busy' : response.status;
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
    }
  };
  const bombsSent = Promise.all(Array.from({ length: concurrency }, send));
  // Meanwhile, other clients write through the second node and read through the third.
  const [writer, reader] = cluster.clientsExcept(leader.id);
  const random = new SeededRandom(7);
  for (let n = 0; n < 5; n += 1) {
    const { body: validBody, traceId, spanIds } = createSmallExport(random, { spans: 2 });
    expect(await writer?.export(validBody)).toMatchObject({ outcome: 'ok' });
    expect((await reader?.fetchSpanIds(traceId))?.toSorted()).toEqual([...spanIds].toSorted());
  }
  await bombsSent;
  clearInterval(sampler);
  const loopDelaySeconds = await fetchMetric(node.http, 'quorate_event_loop_delay_p99_seconds');
  const statusSummary = [...statuses].map(([status, count]) => `${count} x ${status}`).join(', ');
  console.log(
    `${name}: ${statusSummary}; at most ${(peakBytes / MiB).toFixed(0)} MiB; loop delay p99 ${(loopDelaySeconds * 1e3).toFixed(0)} ms`,
  );
  expect([...statuses.keys()].filter((status) => ![200, 400, 413, 'busy'].includes(status))).toEqual([]);
  expect(await cluster.leader()).toEqual(leader);
  expect(peakBytes).toBeLessThan(maxMemoryBytes);
});

/**
 * Returns the anonymous and shared resident memory of a process. LevelDB's mapped files are excluded, because the
 * kernel can reclaim them.
 */
function readAnonymousRssBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const readKiB = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(status)?.[1] ?? 0);
  return (readKiB('RssAnon') + readKiB('RssShmem')) * 1024;
}
