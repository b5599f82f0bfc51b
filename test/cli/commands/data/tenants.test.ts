/** `quorate export` and `quorate import` never change or merge the tenants of spans unless they are told to. */
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { ImportRun } from '../../../../src/cli/import/import-run.ts';
import { splitByScope } from '../../../../src/otlp/logs/scoped-spans.ts';
import { readProvenance } from '../../../../src/otlp/provenance.ts';
import { silentLogger } from '../../../../src/common/logger.ts';
import { storedRecordsHeader } from '../../../../src/otlp/logs/stored-record.ts';
import { noSpanLimits } from '../../../../src/otlp/span-limits.ts';
import { walkExportSync } from '../../../../src/otlp/walk.ts';
import { realCodec } from '../../../../src/platform/real/codec.ts';
import { openRealPlatform } from '../../../../src/platform/real/platform.ts';
import { LocalLog } from '../../../../src/replication/ap/local-log.ts';
import { BlockBuilder } from '../../../../src/store/blocks/block-builder.ts';
import { TestNode } from '../../../api/test-node.ts';
import { FakeMember } from '../../../gateway/fake-members.ts';
import { TestGateway } from '../../../gateway/test-gateway.ts';
import { deepTest } from '../../../support/depth.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { sendLogs } from '../../../support/json-logs.ts';
import { deriveTraceId, sendSpans, toNs } from '../../../support/json-spans.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../../support/secrets.ts';
import { asClient } from '../../../support/tenants.ts';
import { runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('data-tenants', afterAll);
const tenants = ['default', 'prod', 'staging'];
const roles = ['read', 'write'];
const tokens = [
  createTokenEntry('legacy', roles),
  createTokenEntry('legacy-writer', ['write']),
  createTokenEntry('prod', roles, { tenants: ['prod'] }),
  createTokenEntry('cart', roles, { tenants: ['*'], writes: ['cart'] }),
  createTokenEntry('team', roles, { tenants: ['prod', 'staging'] }),
  createTokenEntry('ops', roles, { tenants: ['*'] }),
];
const auth = writeAuthFile(join(directory, 'auth.json'), { tokens });
const tracePath = `/api/v1/traces/${deriveTraceId('order')}`;
const dataDir = join(directory, 'stopped');
let source: TestNode;

async function sendTraces(url: string): Promise<void> {
  const startNs = toNs(Date.now());
  await Promise.all(
    tenants.map(async (tenant) => {
      const headers = asClient('ops', tenant);
      await sendSpans(url, [{ trace: 'order', id: tenant, startNs, endNs: startNs + 1_000n }], headers);
      await sendLogs(url, [{ trace: 'order', span: tenant, eventName: 'paid' }], headers);
    }),
  );
}

async function startTarget(): Promise<TestNode> {
  const node = await TestNode.start({ auth });
  onTestFinished(() => node.stop());
  return node;
}

function writeFile(name: string, content: string | Uint8Array): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

const runAs = (client: string, url: string, ...args: string[]) =>
  runCli([...args, '--url', url, '--token-file', writeFile(client, deriveTestToken(client))], {
    XDG_STATE_HOME: directory,
  });

async function fetchTrace(url: string, selection: string, accept: string, suffix = ''): Promise<Uint8Array> {
  const response = await fetch(url + tracePath + suffix, { headers: { ...asClient('ops', selection), accept } });
  return new Uint8Array(response.ok ? await response.arrayBuffer() : new ArrayBuffer(0));
}

/** Returns `TENANT/WRITER` for each scope of the trace. */
async function listOwners({ url }: TestNode, suffix = ''): Promise<string[]> {
  const trace = await fetchTrace(url, tenants.join('|'), 'application/x-protobuf', suffix);
  const owners = Array.from(splitByScope(trace), ({ scope }) => readProvenance(scope));
  return owners.map(({ tenant, writer }) => `${tenant}/${writer}`).toSorted();
}

beforeAll(async () => {
  source = await TestNode.start({ auth });
  await sendTraces(source.url);
  // A stopped node whose local log has one block, with the spans and records of all tenants.
  const headers = {
    ...asClient('ops', tenants.join('|')),
    accept: 'application/x-protobuf',
    [storedRecordsHeader]: '1',
  };
  const stored = await (await fetch(source.url + tracePath, { headers })).arrayBuffer();
  await (await TestNode.start({}, dataDir)).stopAndKeepData();
  const log = await LocalLog.open({
    platform: await openRealPlatform({ dataDir }),
    logger: silentLogger,
    origin: 'ab'.repeat(8),
    startCounter: 1,
    recordedEnd: null,
    isLowOnSpace: () => false,
    fatal: (error) => expect.fail(error.message),
  });
  const [body, builder] = [new Uint8Array(stored), new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) })];
  builder.add(body, walkExportSync(body, noSpanLimits));
  await log.append(builder.seal(0, Date.now()).payload);
  await log.close();
});
afterAll(() => source.stop());

test('`export` sends the spans and records of each tenant to that tenant', async () => {
  const target = await startTarget();
  expect(await runAs('ops', target.url, 'export', '--data', dataDir)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('3 spans and 3 log records') as string,
  });
  for (const suffix of ['', '/logs'])
    expect(await listOwners(target, suffix)).toEqual(['default/ops', 'prod/ops', 'staging/ops']);
});

for (const [client, flags, owners] of [
  ['legacy', [], ['default/legacy']],
  ['prod', [], ['prod/prod']],
  ['ops', ['--tenant', 'prod'], ['prod/ops']],
  ['cart', [], []],
] as const)
  deepTest(`\`${['export', ...flags].join(' ')}\` as ${client} reports the spans that it could not send`, async () => {
    const target = await startTarget();
    const { code, stdout, stderr } = await runAs(client, target.url, 'export', '--data', dataDir, ...flags);
    expect([code, stderr]).toEqual([1, expect.stringContaining('1 span of tenant "staging"')]);
    expect(stdout).toContain(`Sent ${owners.length} span`);
    expect(await listOwners(target)).toEqual(owners);
  });

deepTest('`export` sends only the default tenant to a server that ignores tenants', async () => {
  const member = await FakeMember.start('n1');
  onTestFinished(() => member.stop());
  const receivedTenants = new Set<unknown>();
  member.onRequest = ({ method, headers }, response) => {
    if (method === 'POST' && headers['content-length'] !== '0') receivedTenants.add(headers['x-scope-orgid']);
    response.writeHead(200, { 'content-type': 'application/x-protobuf' }).end();
  };
  const { code, stderr } = await runAs('ops', member.url, 'export', '--data', dataDir);
  expect([code, stderr]).toEqual([1, expect.stringContaining('ignores tenants')]);
  expect([...receivedTenants]).toEqual(['default']);
});

for (const accept of ['application/json', 'application/x-protobuf'])
  deepTest(`\`import\` of ${accept} neither merges tenants nor changes them without --tenant`, async () => {
    const target = await startTarget();
    const importAs = async (client: string, selection: string, ...flags: string[]) =>
      runAs(
        client,
        target.url,
        'import',
        writeFile('trace', await fetchTrace(source.url, selection, accept)),
        ...flags,
      );
    for (const [client, selection, flags, message] of [
      ['ops', 'prod|staging', ['--tenant', 'prod'], 'merge'],
      ['ops', 'default|prod', ['--tenant', 'prod'], 'merge'],
      ['ops', 'prod', [], 'pass --tenant prod'],
      ['prod', 'staging', [], 'pass --tenant staging'],
      ['team', 'default', [], 'single tenant'],
      ['legacy-writer', 'prod', ['--tenant', 'prod'], 'does not have access to tenant'],
    ] as const)
      expect(await importAs(client, selection, ...flags)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining(message) as string,
      });
    expect(await listOwners(target)).toEqual([]);
    expect((await importAs('prod', 'prod')).code).toBe(0);
    expect((await importAs('ops', 'prod', '--tenant', 'staging')).code).toBe(0);
    expect(await listOwners(target)).toEqual(['prod/prod', 'staging/ops']);
  });

deepTest('`import --from` reads exactly one tenant of a Quorate source, and names it', async () => {
  const target = await startTarget();
  const importWith = (headers: Record<string, string>) => {
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
    const flags = ['--from', source.url, '--from-headers', writeFile('headers', lines.join('\n')), '--last', '1h'];
    return runAs('prod', target.url, 'import', ...flags);
  };
  expect((await importWith(asClient('team'))).stderr).toContain('merge');
  expect((await importWith(asClient('ops'))).stderr).toContain('merge');
  expect((await importWith(asClient('legacy', 'prod'))).stderr).toContain('403');
  expect(await listOwners(target)).toEqual([]);
  expect((await importWith(asClient('team', 'prod'))).stdout).toContain('Only tenant "prod"');
  expect(await listOwners(target)).toEqual(['prod/prod']);
});

test('an import resumes only in the same tenant, and remembers the tenant of its source', async () => {
  const member = await FakeMember.start('n1');
  onTestFinished(() => member.stop());
  member.onRequest = (_, response) => void response.setHeader('content-type', 'application/x-protobuf').end();
  vi.stubEnv('XDG_STATE_HOME', join(directory, 'resumed'));
  const importInto = async (name: string, ...selections: string[]): Promise<void> => {
    const files = selections.map((selection) => join(directory, `${selection}.json`));
    await new ImportRun(member.url, 'c1', { name, isExplicit: true }).importFiles(
      files.map((path) => ({ path, bytes: statSync(path).size, changedAtMs: 0, isFile: true })),
    );
  };
  for (const tenant of tenants) writeFile(`${tenant}.json`, await fetchTrace(source.url, tenant, 'application/json'));
  for (const name of ['a', 'a', 'b']) await importInto(name, 'prod');
  expect(member.requestCount).toBe(2);
  await expect(importInto('a', 'prod', 'staging')).rejects.toThrow('merge');
});

test('`export` rejects an empty 200 from a server that is not a node', async () => {
  const member = await FakeMember.start('n1');
  onTestFinished(() => member.stop());
  member.onRequest = (_, response) => void response.end();
  const { stdout, stderr } = await runAs('ops', member.url, 'export', '--data', dataDir);
  expect([stdout, stderr]).toEqual(['', expect.stringContaining('not a Quorate node')]);
});

test('`export` counts only the stored log records if a gateway also forwards them', async () => {
  const backend = await FakeMember.start('backend');
  onTestFinished(() => backend.stop());
  backend.onRequest = (_, response) => void response.writeHead(204).end();
  const signalForwarding = { metrics: null, logs: backend.url };
  const gateway = await TestGateway.start({ members: [(await startTarget()).url], logs: 'all', signalForwarding });
  onTestFinished(() => gateway.stop());
  const exportAs = (client: string) => runAs(client, gateway.url, 'export', '--data', dataDir, '--tenant', 'default');
  expect((await exportAs('cart')).stdout).toContain('0 spans and 0 log records');
  expect((await exportAs('ops')).stdout).toContain('1 span and 1 log record');
});

test('`export` reports log records that a gateway only forwarded to a log backend', async () => {
  const gateway = await FakeMember.start('n1');
  onTestFinished(() => gateway.stop());
  gateway.onRequest = ({ url }, response) => {
    if (url === '/v1/traces') response.setHeader('quorate-mode', 'cp');
    response.setHeader('content-type', 'application/x-protobuf').end();
  };
  const { stdout, stderr } = await runAs('ops', gateway.url, 'export', '--data', dataDir, '--tenant', 'default');
  expect(stdout).toContain('1 span and 0 log records');
  expect(stderr).toMatch(/Rejected: 1 log record \(.*--logs-to/);
});
