/**
 * `--redact-prompts` with real agent SDKs, whose prompts and responses contain marker words. Each export goes to two
 * nodes. The one without the flag proves that the SDK sent the markers. The one with the flag must store none of them,
 * and must report the same token usage.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { usageKeys } from '../../src/query/agents/agent-usage.ts';
import { TestNode } from '../api/test-node.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { createAppEnvironment } from './agents/agent-apps.ts';
import { type ContentKind, markedApps, markerPrefix, markers } from './agents/marked-apps.ts';
import { CanaryModel } from './agents/canary-model.ts';
import { modelName } from './agents/mock-model.ts';

const run = promisify(execFile);
const redaction = { remove: [], hash: [], hashKey: new Uint8Array(0), cards: false, prompts: true };

/** Starts an OTLP endpoint that forwards each export to all nodes, and returns its URL. */
async function startTee(nodes: readonly TestNode[]): Promise<string> {
  const forward = async (request: IncomingMessage): Promise<number> => {
    const init = { method: 'POST', headers: { 'content-type': 'application/x-protobuf' }, body: await buffer(request) };
    const responses = await Promise.all(nodes.map(async ({ url }) => fetch(`${url}/v1/traces`, init)));
    return Math.max(...responses.map(({ status }) => status));
  };
  const server = createServer(
    (request, response) => void forward(request).then((status) => response.writeHead(status).end()),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Returns the rows of the usage report for every grouping. */
async function readUsage({ url }: TestNode): Promise<Record<string, unknown>> {
  const reports = usageKeys.map(async (by) => {
    const { usage } = (await (await fetch(`${url}/api/v1/usage?q=last:1h&by=${by}`)).json()) as { usage: unknown[] };
    return [by, usage] as const;
  });
  return Object.fromEntries(await Promise.all(reports));
}

test.for(markedApps)('redacts $sdk', async ({ sdk, prepare, env, unsentContent = [] }, { skip }) => {
  const { command, cwd } = await prepare(skip);
  const [program, ...args] = command;
  const home = mkdtempSync(join(tmpdir(), 'quorate-agents-'));
  onTestFinished(() => rmSync(home, { recursive: true, force: true }));
  const model = await CanaryModel.start();
  onTestFinished(() => model.stop());
  const plain = await TestNode.start({}, join(home, 'plain'));
  const redacting = await TestNode.start({ redaction }, join(home, 'redacting'));
  try {
    const otlpUrl = await startTee([plain, redacting]);
    const environment = { ...createAppEnvironment({ service: sdk, modelUrl: model.url, otlpUrl }), HOME: home, ...env };
    await run(program, args, { cwd, env: environment });
    expect(model.rejectedRequests).toEqual([]);

    const usage = await readUsage(redacting);
    expect(usage).toEqual(await readUsage(plain));
    expect(usage['model']).toContainEqual(expect.objectContaining({ value: modelName }));
    expect(usage['tool']).toContainEqual(expect.objectContaining({ value: 'find_order' }));
    expect(usage['conversation']).toContainEqual(expect.objectContaining({ value: `about ${sdk}` }));
  } finally {
    await Promise.all([plain.stopAndKeepData(), redacting.stopAndKeepData()]);
  }
  const sent = Object.entries(markers).flatMap(([kind, word]) =>
    unsentContent.includes(kind as ContentKind) ? [] : [word],
  );
  expect(await findStoredKeywords(plain.dataDir, Object.values(markers))).toEqual(sent);
  expect(await findStoredKeywords(redacting.dataDir, [markerPrefix, ...Object.values(markers)])).toEqual([]);
});
