/** Values that the `--redact` flags remove never reach the disk, whichever protocol and encoding the export used. */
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
import { TestNode } from './test-node.ts';

const secrets = ['ada@lovelace.example', 'hunter2', 'acme-tenant', '4111111111111111', '5500 0000 0000 0004'];
const redaction: RedactionRules = {
  remove: ['user.*', 'password'],
  hash: ['tenant'],
  hashKey: Buffer.from(testHashKey),
  cards: true,
  prompts: false,
};
const traceId = 'ab'.repeat(16);
const stringAttribute = (key: string, stringValue = ''): object => ({ key, value: { stringValue } });
const [email, password, tenant, card, otherCard] = secrets;
const attributes = [
  stringAttribute('user.email', email),
  stringAttribute('tenant', tenant),
  stringAttribute('order', `paid with ${card}`),
  {
    key: 'login',
    value: { kvlistValue: { values: [stringAttribute('password', password), stringAttribute('name', 'ada')] } },
  },
];

/** Builds an export with the same secrets in every OTLP field that can hold them. */
const buildExport = (spanId: string, encodeId: (hex: string) => unknown): object => ({
  resourceSpans: [
    {
      resource: { attributes: [stringAttribute('service.name', 'shop'), ...attributes] },
      scopeSpans: [
        {
          scope: { name: `scope ${card}`, attributes },
          spans: [
            {
              traceId: encodeId(traceId),
              spanId: encodeId(spanId),
              traceState: `shop=${card}`,
              name: `pay ${otherCard}`,
              startTimeUnixNano: '1797908928407550000',
              endTimeUnixNano: '1797908928407560000',
              attributes,
              events: [{ name: `charged ${card}`, attributes }],
              links: [{ traceId: encodeId(traceId), spanId: encodeId(spanId), traceState: `shop=${card}`, attributes }],
              status: { message: `declined: ${otherCard}`, code: 2 },
            },
          ],
        },
      ],
    },
  ],
});
const encodeProtobuf = (spanId: string): Buffer =>
  Buffer.from(
    encodeReference(
      'TracesData',
      buildExport(spanId, (hex) => Buffer.from(hex, 'hex')),
    ),
  );
const encodeJson = (spanId: string): string => JSON.stringify(buildExport(spanId, (hex) => hex));

/** Stores the trace on a new node, reads it back, and then searches the data directory for the secrets. */
async function storeAndSearch(
  mode: Mode,
  rules: RedactionRules | null,
): Promise<{ storedSecrets: string[]; traceJson: string }> {
  const node = await TestNode.start({ mode, redaction: rules });
  const post = async (body: Buffer | string, headers: Record<string, string>): Promise<void> => {
    const response = await fetch(`${node.url}/v1/traces`, { method: 'POST', body, headers });
    expect(response.status).toBe(200);
  };
  const protobuf = { 'content-type': 'application/x-protobuf' };
  await post(encodeProtobuf('01'.repeat(8)), protobuf);
  await post(gzipSync(encodeProtobuf('02'.repeat(8))), { ...protobuf, 'content-encoding': 'gzip' });
  await post(encodeJson('03'.repeat(8)), { 'content-type': 'application/json' });
  const client = new GrpcClient(node.grpcAddress);
  expect(await client.export(encodeProtobuf('04'.repeat(8)))).toMatchObject({ code: 0 });
  client.close();
  const traceJson = await eventually('the trace', async () => {
    const body = await (await fetch(`${node.url}/api/v1/traces/${traceId}`)).text();
    // Each of the four exports has two span IDs: one in its span and one in its link.
    return body.split('"spanId":"0').length > 8 && body;
  });
  // Each export has 11 card numbers: 1 in the resource, 2 in the scope and 8 in the span.
  expect(await node.readMetric('quorate_redactions_total{what="cards"}')).toBe(rules === null ? 0 : 4 * 11);
  await node.stopAndKeepData();
  const storedSecrets = await findStoredKeywords(node.dataDir, secrets);
  rmSync(node.dataDir, { recursive: true });
  return { storedSecrets, traceJson };
}

test.each(['cp', 'ap'] as const)('stores no secret on disk in mode %s', async (mode) => {
  const { storedSecrets, traceJson } = await storeAndSearch(mode, redaction);
  expect(storedSecrets).toEqual([]);
  expect(traceJson).toContain('paid with ****************');
  expect(traceJson).toContain('"name":"pay **** **** **** ****"');
});

test('without redaction, the same disk search finds every secret', async () => {
  expect((await storeAndSearch('cp', null)).storedSecrets).toEqual(secrets);
});
