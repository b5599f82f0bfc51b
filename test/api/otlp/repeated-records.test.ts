/** Equal log records of one export are all kept, and a retry of that export adds none. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { type JsonLogRecord, sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
let gateway: TestGateway;
beforeAll(async () => {
  const redaction = {
    remove: ['user.id'],
    hash: [],
    hashKey: new Uint8Array(0),
    cards: false,
    prompts: false,
    keep: [],
  };
  node = await TestNode.start({ redaction });
  gateway = await TestGateway.start({ members: [node.url], logs: 'events' });
});
afterAll(async () => {
  await gateway.stop();
  await node.stop();
});

const timeNs = toNs(Date.now());
const countTicks = async (path: string): Promise<number> =>
  (await (await fetch(node.url + path)).text()).match(/"tick"/g)?.length ?? 0;

describe.each(['node', 'gateway'])('with a retry through the %s', (route) => {
  test.each<[name: string, expected: number, vary: (index: number) => JsonLogRecord]>([
    ['equal records', 200, () => ({ timeNs })],
    ['equal records without a time', 200, () => ({})],
    ['interleaved repeats of two services', 200, (index) => ({ timeNs, service: `s${index % 2}` })],
    ['records that redaction makes equal', 200, (index) => ({ timeNs, values: { 'user.id': index % 50 } })],
    ['repeats that fill several blocks', 200, () => ({ timeNs, body: 'x'.repeat(12_000) })],
    ['records that share 3 UIDs', 3, (index) => ({ timeNs, values: { 'log.record.uid': `u${index % 3}` } })],
  ])('of 200 %s, %i are returned', async (name, expected, vary) => {
    const trace = `${route} ${name}`;
    const records = Array.from({ length: 200 }, (_, index) => ({
      trace,
      span: 's',
      eventName: 'tick',
      ...vary(index),
    }));
    await sendLogs(node.url, records);
    // The additional record changes the positions, and makes the gateway split the export.
    await sendLogs(route === 'node' ? node.url : gateway.url, [{ body: 'untraced' }, ...records]);
    expect(await countTicks(`/api/v1/traces/${deriveTraceId(trace)}/logs`)).toBe(expected);
    expect(await countTicks(`/tempo/api/v2/traces/${deriveTraceId(trace)}`)).toBe(expected);
  });
});
