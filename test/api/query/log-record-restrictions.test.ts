/** A client that is restricted to some services sees only the log records that those services sent. */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { storedRecordsHeader } from '../../../src/otlp/logs/stored-record.ts';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const token = 'token-of-shop';
const traceId = deriveTraceId('t');
let directory: string;
let node: TestNode;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-auth-'));
  const auth = join(directory, 'auth.json');
  const sha256 = createHash('sha256').update(token).digest('hex');
  const tokens = [{ name: 'shop', sha256, roles: ['read'], services: ['shop'] }];
  writeFileSync(auth, JSON.stringify({ tokens, anonymous: ['write'] }));
  node = await TestNode.start({ auth });
  const timeNs = toNs(Date.now() - 60_000);
  await sendSpans(node.url, [{ trace: 't', id: 'a', startNs: timeNs, endNs: timeNs + 1n }]);
  const record = { trace: 't', span: 'a', timeNs, eventName: 'note' };
  await sendLogs(node.url, [
    { ...record, values: { note: 'visible' } },
    { ...record, service: 'bank', values: { note: 'secret' } },
    { ...record, service: 'bank', span: 'missing', values: { note: 'secret' } },
  ]);
});
afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true });
});

async function fetchText(path: string, headers: Readonly<Record<string, string>> = {}): Promise<string> {
  const response = await fetch(`${node.url}${path}`, { headers: { authorization: `Bearer ${token}`, ...headers } });
  expect(response.status).toBe(200);
  return response.text();
}

test.each([
  [`/api/v1/traces/${traceId}/logs`, {}],
  [`/api/v1/traces/${traceId}`, { accept: 'application/x-protobuf', [storedRecordsHeader]: '1' }],
  [`/jaeger/api/traces/${traceId}`, {}],
  [`/tempo/api/v2/traces/${traceId}`, {}],
  [`/zipkin/api/v2/trace/${traceId}`, {}],
  ['/api/v1/groups?by=note', {}],
  ['/api/v1/aggregate?by=note', {}],
  ['/tempo/api/v2/search/tag/event.note/values', {}],
])('%s returns only the visible record', async (path, headers) => {
  const text = await fetchText(path, headers);
  expect(text).toContain('visible');
  expect(text).not.toMatch(/secret|bank|missing span/);
});

test.each([
  ['note=visible', true],
  ['note=secret', false],
  ['text:secret', false],
  ['service:shop -note=secret', true],
])('a search for %s ignores the hidden records (finds the trace: %s)', async (query, isFound) => {
  expect((await fetchText(`/api/v1/traces?q=${encodeURIComponent(query)}`)).includes(traceId)).toBe(isFound);
});
