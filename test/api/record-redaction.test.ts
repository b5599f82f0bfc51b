/** What the `--redact` flags remove from log records never reaches the disk, whichever protocol the export used. */
import { rmSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import type { RedactionRules } from '../../src/otlp/redaction/redaction-rules.ts';
import {
  at,
  createClaudeRecord,
  createCodexRecord,
  createDetailsRecord,
  createJavaRecord,
  createPythonRecord,
} from '../support/agents/record-formats.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { buildLogsExport, type JsonLogRecord, sendLogs } from '../support/json-logs.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { testHashKey } from '../support/secrets.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { TestNode } from './test-node.ts';

interface Scenario {
  readonly rules: Partial<RedactionRules>;
  /** Redaction must remove the card number and every word that starts with `SECRET`. */
  readonly records: readonly JsonLogRecord[];
  /** Strings that must survive redaction, and so appear in the response of `/logs`. */
  readonly kept: readonly string[];
}

const card = '4111111111111111';
const nestedBodies: readonly JsonLogRecord[] = [
  { body: { 'user.email': 'SECRET_flat', plan: 'gold' } },
  { body: { user: { email: 'SECRET_nested' } } },
  { body: [{ user: [{ email: ['SECRET_array'] }] }] },
  { body: { login: { password: 'SECRET_any_depth' } } },
  { values: { 'user.email': 'SECRET_attribute' } },
];
const wholeBodies: readonly JsonLogRecord[] = [
  { body: 'SECRET_string', severityText: 'WARN' },
  { body: { SECRET_key: ['SECRET_map'] } },
  { body: 'SECRET_field', values: { 'log.body': 'SECRET_attribute' } },
  { values: { 'event.name': 'SECRET_name' } },
  { eventName: 'SECRET_both', values: { 'event.name': 'SECRET_both' } },
];

const scenarios: Readonly<Record<string, Scenario>> = {
  '--redact of attributes and body keys': {
    rules: { remove: ['user.email', 'password'] },
    records: nestedBodies,
    kept: ['gold'],
  },
  '--redact-hash of attributes and body keys': {
    rules: { hash: ['user.email', 'password'] },
    records: nestedBodies,
    kept: ['password'],
  },
  '--redact of the whole body and event name': {
    rules: { remove: ['log.body', 'event.name'] },
    records: wholeBodies,
    kept: ['WARN'],
  },
  '--redact-hash of the whole body and event name': {
    rules: { hash: ['log.body', 'event.name'] },
    records: wholeBodies,
    kept: ['"body"'],
  },
  '--redact-cards': {
    rules: { cards: true },
    records: [
      { body: `paid with ${card}`, eventName: `pay ${card}`, severityText: card },
      { body: { [card]: [{ note: card }] }, values: { 'event.name': card, 'exception.message': card } },
    ],
    kept: ['paid with ****************'],
  },
  '--redact-prompts': {
    rules: { prompts: true, keep: ['tenant'] },
    records: [
      createJavaRecord(0, 'user.message', { content: 'SECRET_java' }),
      createPythonRecord(0, 'choice', { message: { content: 'SECRET_python' } }),
      createDetailsRecord('SECRET_input', 'SECRET_output'),
      createCodexRecord(0, 'user_prompt', { prompt: 'SECRET_codex' }),
      createCodexRecord(0, 'tool_result', {
        call_id: 'call_7',
        arguments: 'SECRET_arguments',
        output: 'SECRET_result',
      }),
      createClaudeRecord(0, 'api_request_body', { body: 'SECRET_claude' }),
      {
        eventName: 'http.client.request.exception',
        severityText: 'ERROR',
        body: 'SECRET_body',
        values: {
          'exception.type': 'BadRequest',
          'exception.message': 'SECRET_message',
          'exception.stacktrace': 'SECRET_stack',
        },
      },
      { body: 'SECRET_plain', values: { question: 'SECRET_custom', tenant: 'acme' } },
      { eventName: 'asked SECRET_name', severityText: 'said SECRET_severity', body: 987_654_321 },
      { values: { 'event.name': 'asked SECRET_attribute_name' } },
      {
        eventName: 'gen_ai.evaluation.result',
        values: { 'gen_ai.evaluation.score.value': 0.25, 'gen_ai.evaluation.explanation': 'SECRET_explanation' },
      },
    ],
    kept: [
      ...['gen_ai.user.message', 'codex.user_prompt', 'api_request_body', 'http.client.request.exception', 'call_7'],
      ...['BadRequest', '"severityText":"ERROR"', '0.25', '"70"', 'opal-4', 'acme'],
    ],
  },
};

/** Sends the records once per protocol and encoding, each time in another trace. Returns the labels of the traces. */
async function exportOverAllProtocols(node: TestNode, records: readonly JsonLogRecord[]): Promise<string[]> {
  const inTrace = (trace: string): JsonLogRecord[] =>
    records.map((record, index) => ({ ...record, trace, span: 'call', timeNs: at(index) }));
  const encode = (trace: string): Buffer =>
    Buffer.from(
      decodeJsonExport(Buffer.from(JSON.stringify(buildLogsExport(inTrace(trace)))), undefined, 'logs').request,
    );
  expect(await sendLogs(node.url, inTrace('json'))).toEqual({});
  const headers = { 'content-type': 'application/x-protobuf', 'content-encoding': 'gzip' };
  const response = await fetch(`${node.url}/v1/logs`, { method: 'POST', headers, body: gzipSync(encode('protobuf')) });
  expect(response.status).toBe(200);
  const client = new GrpcClient(node.grpcAddress);
  const method = '/opentelemetry.proto.collector.logs.v1.LogsService/Export';
  expect(await client.call(method, encode('grpc'))).toMatchObject({ code: 0 });
  client.close();
  return ['json', 'protobuf', 'grpc'];
}

/** Stores the records on a new node, reads them back, and then searches its data directory for their secrets. */
async function storeAndSearch(
  records: readonly JsonLogRecord[],
  rules: Partial<RedactionRules> | null,
): Promise<{ secrets: string[]; storedSecrets: string[]; responses: string[] }> {
  const defaults = { remove: [], hash: [], hashKey: Buffer.from(testHashKey), cards: false, prompts: false };
  const node = await TestNode.start({ logs: 'all', redaction: rules && { ...defaults, ...rules } });
  onTestFinished(() => rmSync(node.dataDir, { recursive: true }));
  const responses: string[] = [];
  try {
    for (const trace of await exportOverAllProtocols(node, records)) {
      const url = `${node.url}/api/v1/traces/${deriveTraceId(trace)}`;
      // If redaction removed `recordScopeMarker` from their scope, the records would be returned as spans.
      expect((await fetch(url)).status).toBe(404);
      responses.push(await (await fetch(`${url}/logs`)).text());
    }
  } finally {
    await node.stopAndKeepData();
  }
  const secrets = [...new Set(JSON.stringify(buildLogsExport(records)).match(new RegExp(`SECRET\\w+|${card}`, 'g')))];
  return { secrets, storedSecrets: await findStoredKeywords(node.dataDir, secrets), responses };
}

test.for(Object.entries(scenarios))('%s stores no secret, and keeps the records', async ([, scenario]) => {
  const { storedSecrets, responses } = await storeAndSearch(scenario.records, scenario.rules);
  expect(storedSecrets).toEqual([]);
  for (const response of responses) {
    expect(response.match(/"timeUnixNano"/g)).toHaveLength(scenario.records.length);
    // The disk search finds only strings, so the numeric body in the `--redact-prompts` scenario is checked here.
    expect(response).not.toContain('"987654321"');
    for (const fragment of scenario.kept) expect(response).toContain(fragment);
  }
});

test('without redaction, the same disk search finds every secret', async () => {
  const records = Object.values(scenarios).flatMap((scenario) => scenario.records);
  const { secrets, storedSecrets } = await storeAndSearch(records, null);
  expect(storedSecrets).toEqual(secrets);
});
