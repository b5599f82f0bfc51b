/** A node accepts AI agent spans with 10,000 attributes or a 3 MiB value, and stays within its memory budget. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { encodeSpanAttribute } from '../otlp/bytes.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { fetchMetric } from '../support/metrics.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';

useProductionDeadlines();

const MiB = 1 << 20;
const maxAdmissionBytes = 24 * MiB;
/** Memory that a node needs besides its requests: the runtime, in-flight blocks, and uncollected garbage. */
const maxOverheadBytes = 300 * MiB;
const clients = 16;
const spansPerExport = 4;

let cluster: TestCluster;
beforeAll(async () => {
  const settings = { QUORATE_REQUEST_BYTES_MAX: '16MiB', QUORATE_ADMISSION_BYTES_MAX: `${maxAdmissionBytes}` };
  cluster = await TestCluster.start({ nodes: 1, settings });
});
afterAll(async () => cluster.stop());

const promptAttribute = Buffer.from(encodeSpanAttribute(bytesField(1, 'word '.repeat((3 * MiB) / 5))));
const manyAttributes = Buffer.concat(
  Array.from({ length: 10_000 }, (_, index) =>
    messageField(9, [bytesField(1, `llm.messages.${index}`), bytesField(2, bytesField(1, 'part'))]),
  ),
);

test('stores all large agent spans without exceeding the memory budget', async () => {
  const [node] = cluster.nodes;
  if (node === undefined) throw new Error('there is no node');
  let peakBytes = 0;
  const sampler = setInterval(() => (peakBytes = Math.max(peakBytes, readAnonymousRssBytes(node.process?.pid))), 20);
  let rejections = 0;
  const send = async (client: number): Promise<void> => {
    const spans = Array.from({ length: spansPerExport }, (_, n) =>
      messageField(2, [
        bytesField(1, Buffer.alloc(16, client + 1)),
        bytesField(2, Buffer.alloc(8, n + 1)),
        n === 0 ? manyAttributes : promptAttribute,
      ]),
    );
    const body = new Uint8Array(messageField(1, [messageField(2, spans)]));
    for (;;) {
      const response = await fetch(`${node.http}/v1/traces`, {
        method: 'POST',
        headers: { 'content-type': 'application/x-protobuf' },
        body,
      });
      const text = await response.text();
      if (response.status === 200) {
        expect(text).toBe('');
        return;
      }
      expect(response.status).toBe(503);
      rejections += 1;
      await delay(100);
    }
  };
  try {
    await Promise.all(Array.from({ length: clients }, async (_, client) => send(client)));
  } finally {
    clearInterval(sampler);
  }
  expect(await fetchMetric(node.http, 'quorate_otlp_spans_accepted_total')).toBe(clients * spansPerExport);
  console.log(`at most ${(peakBytes / MiB).toFixed(0)} MiB; ${rejections} exports were rejected and retried`);
  expect(rejections).toBeGreaterThan(0);
  expect(peakBytes).toBeLessThan(maxOverheadBytes + 2 * maxAdmissionBytes);
});

function readAnonymousRssBytes(pid: number | undefined): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return Number(/^RssAnon:\s+(\d+) kB/m.exec(status)?.[1] ?? 0) * 1024;
}
