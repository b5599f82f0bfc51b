/** `quorate import` copies log records, with their repeats and without their retries, or fails. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../../src/otlp/json/json-decode.ts';
import { TestNode } from '../../../api/test-node.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { sendLogs } from '../../../support/json-logs.ts';
import { deriveSpanId, deriveTraceId, sendSpans, toNs } from '../../../support/json-spans.ts';
import { runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('import-logs', afterAll);
let target: TestNode;
// The size limit makes the command split an export of equal records.
beforeAll(async () => (target = await TestNode.start({ requestBytesMax: 65_536 })));
afterAll(() => target.stop());

const runImport = (...args: string[]) =>
  runCli(['import', ...args, '--url', target.url], { XDG_STATE_HOME: directory });
const countRecords = async (trace: string): Promise<number> =>
  (await (await fetch(`${target.url}/api/v1/traces/${deriveTraceId(trace)}/logs`)).text()).match(/"traceId"/g)
    ?.length ?? 0;

function encodeExport(trace: string, fields: object = { eventName: 'tick' }): string {
  const record = {
    traceId: deriveTraceId(trace),
    spanId: deriveSpanId('s'),
    body: { stringValue: 'x'.repeat(10_000) },
    ...fields,
  };
  return JSON.stringify({
    resourceLogs: [{ scopeLogs: [{ logRecords: [{}, ...Array.from({ length: 20 }, () => record)] }] }],
  });
}

function saveFile(name: string, content: string | Uint8Array): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

test('imports files that contain an export and its retry', async () => {
  const { request } = decodeJsonExport(Buffer.from(encodeExport('protobuf')), limits, 'logs');
  const files = [
    saveFile('a.json', `${encodeExport('json')}\n`.repeat(2)),
    saveFile('a.pb', Buffer.concat([request, request])),
  ];
  expect(await runImport(...files)).toMatchObject({ code: 0, stdout: expect.stringContaining('no trace ID') });
  expect([await countRecords('json'), await countRecords('protobuf')]).toEqual([20, 20]);
});

test("fails if the target's policy drops records, unless only spans are requested", async () => {
  const file = saveFile('ordinary.json', encodeExport('ordinary', {}));
  expect(await runImport(file)).toMatchObject({ code: 1, stdout: expect.stringMatching(/20 log records.*--logs all/) });
  expect(await runImport(file, '--logs', 'off')).toMatchObject({ code: 0 });
});

test('copies the records of a cluster, including those of traces without spans', async () => {
  const source = await TestNode.start();
  onTestFinished(() => source.stop());
  await sendSpans(source.url, [{ trace: 'whole', id: 's', startNs: toNs(Date.now()), endNs: 0n }]);
  const records = ['whole', 'whole', 'whole', 'crashed'].map((trace) => ({ trace, span: 's', eventName: 'tick' }));
  for (let attempt = 0; attempt < 2; attempt += 1) await sendLogs(source.url, records);
  expect(await runImport('--from', source.url, '--last', '1h')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('1 span and 4 log records from 2 traces'),
  });
  expect([await countRecords('whole'), await countRecords('crashed')]).toEqual([3, 1]);
});
