/**
 * The official OpenTelemetry exporters against one node: their spans are stored, and they retry when the node is busy.
 */
import { connect } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { QuorateClient, eventually } from '../support/quorate-client.ts';
import { SdkSender, senderKinds } from '../support/sdk-sender.ts';
import { TestNode } from './test-node.ts';

const MiB = 1 << 20;
const admissionLimitSeries = 'quorate_limits_met_total{limit="admissionBytesMax"}';

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ requestBytesMax: MiB, admissionBytesMax: 1.5 * MiB });
});
afterAll(async () => node.stop());

const createSender = (kind: (typeof senderKinds)[number]): SdkSender =>
  new SdkSender({ kind, http: node.url, grpc: node.grpcAddress });

async function expectStored({ ackedSpanIds }: SdkSender): Promise<void> {
  const client = new QuorateClient({ id: 'n1', url: node.url });
  for (const [traceId, spanIds] of ackedSpanIds) expect(new Set(await client.fetchSpanIds(traceId))).toEqual(spanIds);
  client.close();
}

test.each(senderKinds)('%s: stores an exported batch', async (kind) => {
  const sender = createSender(kind);
  expect(await sender.exportBatch()).toBe('success');
  expect([...sender.ackedSpanIds.values()].map(({ size }) => size)).toEqual([10]);
  await expectStored(sender);
  await sender.stop();
});

test.each(senderKinds)('%s: stores spans with numbers that do not fit a 64-bit integer', async (kind) => {
  const sender = createSender(kind);
  const max = Number.MAX_VALUE;
  expect(await sender.exportBatch({ max, min: -max, big: 1e19, nan: Number.NaN, infinite: Infinity })).toBe('success');
  await expectStored(sender);
  await sender.stop();
});

test.each(['http/json', 'http/protobuf'] as const)(
  '%s: the exporter retries after a busy node rejects it',
  async (kind) => {
    const sender = createSender(kind);
    const before = await node.readMetric(admissionLimitSeries);
    // Two requests whose bodies never arrive reserve the entire admission budget.
    const stalledSockets = [MiB, MiB / 2].map((length) => {
      const socket = connect(node.node.http.port, '127.0.0.1');
      socket.on('error', () => undefined);
      socket.write(
        `POST /v1/traces HTTP/1.1\r\nhost: n1\r\ncontent-type: application/json\r\ncontent-length: ${length}\r\n\r\n`,
      );
      return socket;
    });
    await eventually(
      'the budget to be exhausted',
      async () => (await node.readMetric('quorate_admitted_bytes')) === 1.5 * MiB,
    );
    const exported = sender.exportBatch();
    await eventually('a rejection', async () => (await node.readMetric(admissionLimitSeries)) > before);
    for (const socket of stalledSockets) socket.destroy();
    expect(await exported).toBe('success');
    await expectStored(sender);
    await sender.stop();
  },
);
