/** Legal holds, checkpoints and proofs over HTTP, for tenants that use the same trace ID. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Hold } from '../../../src/store/log/archive-record.ts';
import { type CliResult, runCli } from '../../cli/run-quorate.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('tenant-holds', afterAll);
const traceId = deriveTraceId('shared');
const roles = ['read', 'write', 'admin'];
let node: TestNode;

interface ApiResponse {
  readonly status: number;
  readonly holds?: readonly Hold[];
  readonly checkpoint?: string;
  readonly proof?: string | null;
  /** The number of stored spans that the proof does not cover yet. */
  readonly unproven?: number;
}

async function send(client: string, method: string, path: string, body?: object): Promise<ApiResponse> {
  const headers = { ...asClient(client), ...(body && { 'content-type': 'application/json' }) };
  const response = await fetch(`${node.url}/api/v1/cluster/${path}`, { method, headers, body: JSON.stringify(body) });
  return { ...((await response.json()) as object), status: response.status };
}
const placeHold = (client: string, ticket: string): Promise<ApiResponse> =>
  send(client, 'POST', 'holds', { traceId, ticket });
const listHolds = async (client: string): Promise<unknown> =>
  (await send(client, 'GET', 'holds')).holds?.map(({ tenant, ticket }) => [tenant, ticket]);

function runAs(client: string, args: readonly string[]): Promise<CliResult> {
  const tokenPath = join(directory, client);
  writeFileSync(tokenPath, deriveTestToken(client));
  return runCli([...args, '--url', node.url, '--token-file', tokenPath]);
}

beforeAll(async () => {
  const tokens = [
    // A token that lists no tenants belongs to the default tenant.
    createTokenEntry('legacy', roles),
    createTokenEntry('both', roles, { tenants: ['prod', 'staging'] }),
    ...['prod', 'staging', 'empty'].map((tenant) => createTokenEntry(tenant, roles, { tenants: [tenant] })),
  ];
  const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null, proofs: true };
  node = await TestNode.start({ auth: writeAuthFile(join(directory, 'auth.json'), { tokens }), archive });
  const startNs = toNs(Date.now());
  for (const client of ['legacy', 'prod', 'staging'])
    await sendSpans(node.url, [{ trace: 'shared', id: `${client}-span`, startNs, endNs: startNs }], asClient(client));
});
afterAll(() => node.stop());

test('each tenant places, lists and releases only its own holds', async () => {
  await eventually('the archiver to start', async () => (await placeHold('legacy', 'case 1')).status === 200);
  expect((await placeHold('prod', 'case 1')).holds).toMatchObject([{ traceId, tenant: 'prod', by: 'prod' }]);
  expect((await placeHold('staging', 'case 2')).holds).toHaveLength(1);
  expect(await Promise.all(['legacy', 'prod', 'staging', 'empty'].map(listHolds))).toEqual([
    [[undefined, 'case 1']],
    [['prod', 'case 1']],
    [['staging', 'case 2']],
    [],
  ]);
  expect(await placeHold('empty', 'case 1')).toMatchObject({ status: 404 });
  expect(await send('empty', 'DELETE', `holds/${traceId}`)).toMatchObject({ status: 404 });
  const mismatch = await send('prod', 'DELETE', `holds/${traceId}?ticket=case%202`);
  expect([mismatch.status, JSON.stringify(mismatch)]).toEqual([409, expect.not.stringContaining('case 2')]);
  // A client with several tenants must select one.
  expect(await send('both', 'GET', 'holds')).toMatchObject({ status: 400 });

  expect(await send('prod', 'DELETE', `holds/${traceId}`)).toEqual({ status: 200, holds: [] });
  expect(await Promise.all(['legacy', 'staging'].map(listHolds))).toEqual([
    [[undefined, 'case 1']],
    [['staging', 'case 2']],
  ]);
});

test('the CLI names the tenant of a hold', async () => {
  const placed = await runAs('both', ['trace', 'hold', traceId, '--ticket', 'case 3', '--tenant', 'prod']);
  expect(placed.stdout).toContain('in tenant prod is held for "case 3"');
  const { stdout } = await runAs('both', ['trace', 'holds', '--tenant', 'prod']);
  expect(stdout).toMatch(/^TRACE +TENANT .*\n\w+ +prod .*case 3\n$/);
});

test("a tenant's administrator gets a checkpoint and a proof of only that tenant's spans", async () => {
  const prove = (client: string): Promise<ApiResponse> => send(client, 'GET', `proofs/${traceId}`);
  await eventually('the spans to be archived', async () => (await prove('staging')).unproven === 0);
  expect(await prove('empty')).toMatchObject({ status: 404 });
  const [proofPath, checkpointPath] = [join(directory, 'trace.proof'), join(directory, 'auditor.txt')];
  writeFileSync(checkpointPath, (await send('prod', 'GET', 'checkpoint')).checkpoint ?? '');
  const { proof, unproven } = await prove('prod');
  expect([proof, unproven]).toEqual([expect.not.stringContaining('keep='), 0]);
  writeFileSync(proofPath, proof ?? '');
  const { code, stdout } = await runCli(['proof', 'verify', proofPath, '--checkpoint', checkpointPath]);
  expect([code, stdout]).toEqual([
    0,
    expect.stringMatching(/^1 span, .*\nTenant: prod\nWriter: "prod"\n[^]*prod-span/),
  ]);
  expect(stdout).not.toMatch(/staging|legacy/);
});

test('a hold blocks the deletion of a trace only in its own tenant', async () => {
  expect((await runAs('staging', ['trace', 'delete', traceId])).stderr).toMatch(/legal hold(?!.*case [13]).*case 2/);
  await send('staging', 'DELETE', `holds/${traceId}`);
  await runAs('staging', ['trace', 'delete', traceId]);
  expect(await send('staging', 'GET', `proofs/${traceId}`)).toMatchObject({ status: 404 });
  expect(await send('staging', 'POST', 'holds?allowMissing=true', { traceId, ticket: 'x' })).toMatchObject({
    status: 409,
  });
  expect(await listHolds('staging')).toEqual([]);
  expect((await placeHold('prod', 'case 4')).holds).toHaveLength(2);
  expect(await send('prod', 'GET', `proofs/${traceId}`)).toMatchObject({ status: 200, unproven: 0 });
});
