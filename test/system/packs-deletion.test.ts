/** A deletion removes its traces from the unpacked contents of every pack in every file (docs/deletion.md). */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Deletion } from '../../src/common/api-types.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { fetchPackingStatus, packLog, waitUntilPacked } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { eventually } from '../support/quorate-client.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

/** A pack stores the hex value and the UUID as bytes, so a search of the raw files would not find them. */
const secrets = ['Ada-Lovelace-4711', '9f86d081884c7d659a2feaa0c55ad015', '123e4567-e89b-42d3-a456-426614174000'];
const keptValue = '60303ae22b998861bce3b28f33eec1be';

/** The value occurs only in an attribute, because a span name is always stored as text. */
function createExport(idByte: number, value: string): Buffer {
  const nowNs = BigInt(Date.now()) * 1_000_000n;
  const span = messageField(2, [
    ...[bytesField(1, Buffer.alloc(16, idByte)), bytesField(2, Buffer.alloc(8, idByte)), bytesField(5, 'sign in')],
    ...[fixed64Field(7, nowNs), fixed64Field(8, nowNs), encodeAttribute(9, 'user.name', value)],
  ]);
  return messageField(1, [messageField(2, [span])]);
}

test.each(['1s', 'off'])('with --pack-after %s, no pack contains a deleted secret', async (packAfter) => {
  const cluster = await startTestCluster({ nodes: 1 });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  const values = [...secrets, keptValue];
  const workload = new OtlpWorkload({ seed: 7, batches: values.length, spansPerBatch: 256, startMs: Date.now() });
  for (const [index, value] of values.entries()) {
    const body = Buffer.concat([workload.body(index), createExport(index + 1, value)]);
    expect(await client.export(body)).toMatchObject({ outcome: 'ok' });
  }
  await packLog(node);
  expect(await node.stop()).toBe('exit code 0');
  expect(await findStoredKeywords(join(node.data, packStoreName), values)).toEqual(values);

  node.environment = { ...node.environment, QUORATE_PACK_AFTER: packAfter };
  await node.start();
  const where = secrets.map((secret) => `user.name="${secret}"`).join(' or ');
  const response = await client.sendAdminRequest('POST', '/api/v1/deletions', { where, confirm: secrets.length });
  expect(response).toMatchObject({ status: 200, json: { complete: true } });
  await eventually('the purge', async () => {
    const { nodes } = (await (await fetch(`${client.url}/api/v1/deletions/1`)).json()) as Deletion;
    return nodes.every(({ state }) => state === 'clean');
  });
  if (packAfter === 'off') expect(await fetchPackingStatus(node)).toMatchObject({ packCount: 0 });
  else await waitUntilPacked(node);
  expect((await client.search(`user.name="${keptValue}"`)).traces).toHaveLength(1);

  // A clean shutdown could finish work that should have been done before the purge was reported.
  await node.kill('SIGKILL');
  expect(await findStoredKeywords(node.data, values)).toEqual([keptValue]);
  expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0 });
});
