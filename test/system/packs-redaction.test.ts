/** A value that is redacted from the body of a log record does not appear in packs (the columnar form of the log). */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { packLog } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

/** A pack can store hex values as bytes, so a search of the raw files would not find them. */
const [password, keptValue] = ['9f86d081884c7d659a2feaa0c55ad015', '60303ae22b998861bce3b28f33eec1be'];

test('a pack keeps the body of a log record, except for the redacted field', async () => {
  const cluster = await startTestCluster({ nodes: 1 });
  const [node, client] = [cluster.node('n1'), cluster.client('n1')];
  await node.stop();
  node.environment = { ...node.environment, QUORATE_REDACT: 'password' };
  await node.start();
  const workload = new OtlpWorkload({ seed: 7, batches: 4, spansPerBatch: 256, startMs: Date.now() });
  for (let batch = 0; batch < 4; batch += 1) {
    expect(await client.export(workload.body(batch))).toMatchObject({ outcome: 'ok' });
    const record = { trace: `t${batch}`, span: 'login', eventName: 'login', body: { password, session: keptValue } };
    expect(await sendLogs(client.url, [record])).toEqual({});
  }
  await packLog(node);
  expect(await node.stop()).toBe('exit code 0');
  expect(await findStoredKeywords(join(node.data, packStoreName), [password, keptValue])).toEqual([keptValue]);
  expect(await findStoredKeywords(node.data, [password])).toEqual([]);
});
