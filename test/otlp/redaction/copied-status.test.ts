/** A rule for a Zipkin tag also covers the status message that is copied from that tag. */
import { expect, onTestFinished, test } from 'vitest';
import { computeRedactionHash } from '../../../src/otlp/redaction/redaction-rules.ts';
import { TestNode } from '../../api/test-node.ts';
import { testHashKey } from '../../support/secrets.ts';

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
