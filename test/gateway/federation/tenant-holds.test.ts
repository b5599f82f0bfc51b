/** Legal holds and proofs through a gateway apply to the selected tenant in every cell. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseCheckpoints } from '../../../src/archive/proofs/checkpoint.ts';
import { decodeProofs, listProvenance, verifyProofs } from '../../../src/archive/proofs/proof-set.ts';
import { TestNode } from '../../api/test-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestGateway } from '../test-gateway.ts';

const directory = createTestDirectory('federated-tenant-holds', afterAll);
const traceId = deriveTraceId('shared');
let nodes: readonly TestNode[];
let gateway: TestGateway;

async function send(tenant: string, method: string, path: string, body?: object): Promise<Record<string, unknown>> {
  const headers = { ...asClient('team', tenant), ...(body && { 'content-type': 'application/json' }) };
  const response = await fetch(`${gateway.url}/api/v1/cluster/${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  return { ...((await response.json()) as object), status: response.status };
}

beforeAll(async () => {
  const roles = ['read', 'write', 'admin'];
  const auth = writeAuthFile(join(directory, 'auth.json'), {
    tokens: [
      createTokenEntry('team', roles, { tenants: ['prod', 'staging', 'empty'] }),
      createTokenEntry('gateway', roles, { tenants: ['*'] }),
    ],
  });
  const settings = { everyMs: 1_000, keep: [], duckdb: null, proofs: true };
  nodes = await Promise.all(
    ['a', 'b'].map((name) => TestNode.start({ auth, archive: { ...settings, location: join(directory, name) } })),
  );
  const startNs = toNs(Date.now());
  for (const [index, { url }] of nodes.entries())
    for (const tenant of ['prod', 'staging'])
      await sendSpans(
        url,
        [{ trace: 'shared', id: `span-${index}`, startNs, endNs: startNs }],
        asClient('team', tenant),
      );
  const cells = join(directory, 'cells.json');
  writeFileSync(
    cells,
    JSON.stringify({ cells: nodes.map(({ url }, index) => ({ name: `c${index}`, state: 'write', urls: [url] })) }),
  );
  const nodeCredentials = { token: deriveTestToken('gateway'), ca: null, certificate: null };
  gateway = await TestGateway.start({ cells, auth, nodeCredentials });
  await eventually(
    'the spans to be archived',
    async () => (await send('staging', 'GET', `proofs/${traceId}`))['unproven'] === 0,
  );
});
afterAll(async () => {
  await gateway.stop();
  for (const node of nodes) await node.stop();
});

test('two tenants hold the same trace ID under the same ticket independently', async () => {
  const body = { traceId, ticket: 'case 1' };
  const matchHold = (tenant: string): object => ({ status: 200, holds: [{ ...body, tenant, cells: ['c0', 'c1'] }] });
  for (const tenant of ['prod', 'staging'])
    expect(await send(tenant, 'POST', 'holds', body)).toMatchObject(matchHold(tenant));
  expect(await send('empty', 'POST', 'holds', body)).toMatchObject({ status: 404 });
  expect(await send('empty', 'DELETE', `holds/${traceId}`)).toMatchObject({ status: 404 });
  expect(await send('prod', 'DELETE', `holds/${traceId}`)).toEqual({ status: 200, holds: [] });
  expect(await send('prod', 'GET', 'holds')).toEqual({ status: 200, holds: [] });
  expect(await send('staging', 'GET', 'holds')).toMatchObject(matchHold('staging'));
  expect(await send('prod|staging', 'GET', 'holds')).toMatchObject({ status: 400 });
});

test("a proof has the selected tenant's spans from every cell, and no others", async () => {
  const { proof } = await send('prod', 'GET', `proofs/${traceId}`);
  const { checkpoint } = await send('prod', 'GET', 'checkpoint');
  const parts = verifyProofs(decodeProofs(proof as string), parseCheckpoints(checkpoint as string));
  expect(listProvenance(parts)).toEqual(nodes.map(() => ({ tenant: 'prod', writer: 'team' })));
  expect(parts.map(({ checkpoint: covering }) => covering?.line)).toEqual([1, 2]);
  expect(await send('empty', 'GET', `proofs/${traceId}`)).toMatchObject({ status: 404 });
});
