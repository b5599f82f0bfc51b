/**
 * Runs each archive operation successfully over HTTP, so that test/support/response-validation.ts checks its response
 * against the route's schema.
 */
import { globSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('archive-responses', afterAll);
const data = join(directory, 'data');
let node: TestNode | undefined;
afterAll(() => node?.stopAndKeepData());

/** Restarts the node with an archive in the subdirectory `location`, or without an archive. */
async function restart(location: string | null): Promise<TestNode> {
  await node?.stopAndKeepData();
  const settings = { everyMs: 1_000, keep: [], proofs: true, duckdb: null };
  node = await TestNode.start(
    { archive: location === null ? null : { ...settings, location: join(directory, location) } },
    data,
  );
  return node;
}

/** Retries until the request succeeds, because the archive works in the background. */
function request(path: string, body?: object): Promise<Record<string, unknown>> {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  return eventually(`a successful response from ${path}`, async () => {
    const response = await fetch(`${node?.url}/api/v1/cluster${path}`, body === undefined ? {} : post);
    const json = (await response.json()) as Record<string, unknown>;
    return response.ok && json;
  });
}

test('the proof, verification, take-over and stop routes return valid responses', async () => {
  const { url } = await restart('first');
  const { traceId, body } = createSmallExport(new SeededRandom(1), { spans: 2 });
  const headers = { 'content-type': 'application/x-protobuf' };
  await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(await request('/checkpoint')).toEqual({ checkpoint: expect.any(String) });
  expect(await request(`/proofs/${traceId}`)).toMatchObject({ proof: expect.any(String), unproven: 0 });

  const [file = ''] = globSync('spans/**/*.parquet', { cwd: join(directory, 'first') });
  expect(await request('/archive/accept', { file, ticket: 'case 1' })).toMatchObject({ stored: { spans: 2 } });
  rmSync(join(directory, 'first', file));
  expect(await request('/archive/verification')).toMatchObject({ faults: [{ problem: 'missing' }] });

  // `place` is the archive's location.
  await restart('second');
  expect(await request('/archive/take-over', { acceptLoss: true })).toMatchObject({ place: join(directory, 'second') });
  const archivedTo = await eventually('the end of the take-over', async () => {
    const status = (await request(''))['archive'] as { readonly ownership: string; readonly archivedTo: number };
    return status.ownership === 'owned' && status.archivedTo;
  });

  // Once the archive is stopped, it no longer holds back retention.
  await restart(null);
  expect(await request('/archive', { what: 'stop', archivedTo })).toMatchObject({ holdsBack: false });
});
