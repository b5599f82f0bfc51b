/** What `--redact` and its like take out of exports is nowhere on the disk of a node, however the exports came. */
import { rmSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import type { RedactionRules } from '../../src/otlp/redaction/redaction-rules.ts';
import type { Mode } from '../../src/raft/types.ts';
import { encodeReference } from '../otlp/reference.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { eventually } from '../support/quorate-client.ts';
import { testHashKey } from '../support/secrets.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { OneNode } from './one-node.ts';

const hidden = ['ada@lovelace.example', 'hunter2', 'acme-tenant', '4111111111111111', '5500 0000 0000 0004'];
const redaction: RedactionRules = {
  remove: ['user.*', 'password'],
  hash: ['tenant'],
  hashKey: Buffer.from(testHashKey),
  cards: true,
  prompts: false,
};
const traceId = 'ab'.repeat(16);
const text = (key: string, stringValue = ''): object => ({ key, value: { stringValue } });
const [email, password, tenant, card, otherCard] = hidden;
const attributes = [
  text('user.email', email),
  text('tenant', tenant),
  text('order', `paid with ${card}`),
  { key: 'login', value: { kvlistValue: { values: [text('password', password), text('name', 'ada')] } } },
];

/** The same secrets in every place that OTLP has for them. */
const exportOf = (spanId: string, id: (hex: string) => unknown): object => ({
  resourceSpans: [
    {
      resource: { attributes: [text('service.name', 'shop'), ...attributes] },
      scopeSpans: [
        {
          scope: { name: `scope ${card}`, attributes },
          spans: [
            {
              traceId: id(traceId),
              spanId: id(spanId),
              traceState: `shop=${card}`,
              name: `pay ${otherCard}`,
              startTimeUnixNano: '1797908928407550000',
              endTimeUnixNano: '1797908928407560000',
              attributes,
              events: [{ name: `charged ${card}`, attributes }],
              links: [{ traceId: id(traceId), spanId: id(spanId), traceState: `shop=${card}`, attributes }],
              status: { message: `declined: ${otherCard}`, code: 2 },
            },
          ],
        },
      ],
    },
  ],
});
const asProtobuf = (spanId: string): Buffer =>
  Buffer.from(
    encodeReference(
      'TracesData',
      exportOf(spanId, (hex) => Buffer.from(hex, 'hex')),
    ),
  );
const asJson = (spanId: string): string => JSON.stringify(exportOf(spanId, (hex) => hex));

async function storeAndSearch(mode: Mode, rules: RedactionRules | null): Promise<{ found: string[]; answer: string }> {
  const node = await OneNode.start({ mode, redaction: rules });
  const post = async (body: Buffer | string, headers: Record<string, string>): Promise<void> => {
    const answer = await fetch(`${node.url}/v1/traces`, { method: 'POST', body, headers });
    expect(answer.status).toBe(200);
  };
  const protobuf = { 'content-type': 'application/x-protobuf' };
  await post(asProtobuf('01'.repeat(8)), protobuf);
  await post(gzipSync(asProtobuf('02'.repeat(8))), { ...protobuf, 'content-encoding': 'gzip' });
  await post(asJson('03'.repeat(8)), { 'content-type': 'application/json' });
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(asProtobuf('04'.repeat(8)))).toMatchObject({ code: 0 });
  client.close();
  const answer = await eventually('the trace', async () => {
    const body = await (await fetch(`${node.url}/api/v1/traces/${traceId}`)).text();
    return body.split('"spanId":"0').length > 8 && body;
  });
  // Resource 1, scope 2, span 8, for each export.
  expect(await node.metric('quorate_redactions_total{what="cards"}')).toBe(rules === null ? 0 : 4 * 11);
  await node.stopAndKeepData();
  const found = await findStoredKeywords(node.data, hidden);
  rmSync(node.data, { recursive: true });
  return { found, answer };
}

test.each(['cp', 'ap'] as const)('in mode %s', async (mode) => {
  const { found, answer } = await storeAndSearch(mode, redaction);
  expect(found).toEqual([]);
  expect(answer).toContain('paid with ****************');
  expect(answer).toContain('"name":"pay **** **** **** ****"');
});

test('without the flags, the same search finds all of it', async () => {
  expect((await storeAndSearch('cp', null)).found).toEqual(hidden);
});
