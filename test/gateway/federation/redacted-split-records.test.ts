/**
 * A redacted log record can exclude its trace from a deletion. A gateway must not delete that trace when the record is
 * in a different cell than its span.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { sendSpans, toNs } from '../../support/json-spans.ts';
import { ProxiedCells, requestJson } from '../proxied-cells.ts';

const redaction = {
  remove: ['password'],
  hash: ['user.id'],
  hashKey: Buffer.alloc(32, 7),
  cards: true,
  prompts: false,
};
let setup: ProxiedCells<'a' | 'b'>;
let url: string;
/** Stores the same data as both cells together. */
let reference: TestNode;

beforeAll(async () => {
  [setup, reference] = await Promise.all([
    ProxiedCells.start({ a: null, b: null }, redaction),
    TestNode.start({ redaction }),
  ]);
  ({ url } = await setup.startGateway({ a: 'write', b: 'write' }));
  const timeNs = toNs(Date.now() - 60_000);
  for (const node of [setup.cells.a.node, reference])
    await sendSpans(node.url, [{ trace: 'order', id: 's', name: 'charge', startNs: timeNs, endNs: timeNs + 1n }]);
  const values = { 'user.id': 'ada', card: '4111111111111111', password: 'secret' };
  for (const node of [setup.cells.b.node, reference])
    await sendLogs(node.url, [{ trace: 'order', span: 's', timeNs, eventName: 'note', body: 'keep order 42', values }]);
});
afterAll(() => Promise.all([setup.stop(), reference.stop()]));

const previewDeletion = (base: string, where: string): Promise<unknown> =>
  requestJson(base, 'POST', '/api/v1/deletions/found', { where });

test.each(['-text:42', '-user.id=ad*', '-user.id=ada', '-card=4111*', '-password=secret'])(
  'rejects a deletion if the record may fail %s',
  async (negation) => {
    const where = `name=charge ${negation}`;
    expect(await previewDeletion(reference.url, where)).toMatchObject({ status: 200, body: { traces: 0 } });
    expect(await previewDeletion(url, where)).toMatchObject({ status: 409 });
  },
);

test.each(['user.id=ada', 'name=charge -user.id=grace', 'name=charge -tier=gold'])(
  'selects the trace by %s, as a single node does',
  async (where) => {
    for (const base of [reference.url, url])
      expect(await previewDeletion(base, where)).toMatchObject({ status: 200, body: { traces: 1 } });
  },
);
