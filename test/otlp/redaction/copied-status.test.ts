/** A rule for a Zipkin or Jaeger tag also covers the OTLP field that the tag is copied or moved to. */
import { expect, onTestFinished, test } from 'vitest';
import { computeRedactionHash } from '../../../src/otlp/redaction/redaction-rules.ts';
import { TestNode } from '../../api/test-node.ts';
import { testHashKey } from '../../support/secrets.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { tracesData } from '../../../src/otlp/schema.ts';
import { convertJaegerTrace } from '../../../src/cli/import/jaeger-traces.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { walkTestExport } from '../bytes.ts';

const traceId = 'ab'.repeat(16);
const secret = 'no account for ada@lovelace.example';
const hashKey = Buffer.from(testHashKey);
const hashed = computeRedactionHash(hashKey, Buffer.from(secret));
const description = 'otel.status_description';

test.each([
  { remove: ['error'], hash: [], tags: { error: secret }, message: '' },
  { remove: [], hash: ['error'], tags: { error: secret }, message: hashed },
  { remove: ['otel.*'], hash: [], tags: { error: 'true', [description]: secret }, message: '' },
  { remove: [], hash: [description], tags: { error: 'true', [description]: secret }, message: hashed },
  { remove: [description], hash: ['error'], tags: { error: secret, [description]: secret }, message: '' },
  { remove: ['error'], hash: [], tags: { error: secret, [description]: 'timeout' }, message: 'timeout' },
  { remove: [], hash: ['error'], tags: { error: '' }, message: '' },
])(
  'removing $remove and hashing $hash leaves the status message $message (%#)',
  async ({ tags, message, ...rules }) => {
    const node = await TestNode.start({ redaction: { ...rules, hashKey, cards: true, prompts: false } });
    onTestFinished(() => node.stop());
    await fetch(`${node.url}/zipkin/api/v2/spans`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify([{ traceId, id: 'a'.repeat(16), tags }]),
    });
    const text = await (await fetch(`${node.url}/api/v1/traces/${traceId}`)).text();
    expect(text).not.toContain(secret);
    expect(JSON.parse(/"status":(\{.*?\})/.exec(text)?.[1] ?? '')).toEqual({
      code: 2,
      ...(message !== '' && { message }),
    });
  },
);

test.each(
  [
    description,
    'w3c.tracestate',
    'event',
    ...['scope', 'library'].flatMap((name) => [`otel.${name}.name`, `otel.${name}.version`]),
  ].flatMap((key) => [
    { key, remove: [key], hash: [] },
    { key, remove: [], hash: [key] },
  ]),
)('removing $remove and hashing $hash covers a converted Jaeger span', ({ key, ...rules }) => {
  const tags = [
    { key: 'error', value: true },
    { key, value: secret },
  ];
  const span = { traceID: traceId, spanID: 'a', startTime: 1, tags, logs: [{ timestamp: 1, fields: tags }] };
  const original = writeObject(tracesData, { resourceSpans: convertJaegerTrace({ spans: [span] }) });
  const redactor = new Redactor({ ...rules, hashKey, cards: false, prompts: false });
  const { request, walked } = runSync(redactor.redact({ request: original, walked: walkTestExport(original) }));
  const stored = Buffer.concat([request, ...walked.scopes.map(({ scopeBytes }) => scopeBytes)]);
  expect([stored.includes(secret), stored.includes(hashed)]).toEqual([false, rules.hash.length > 0]);
});
