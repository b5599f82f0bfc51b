/**
 * A gateway in front of two cells with an archive and one without. Searches cover both archives, and are canceled when
 * the client disconnects.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { FederatedCells } from '../gateway/federation/federated-cells.ts';
import { startArchivedNode, writeFakeDuckDb, writeHangingDuckDb } from '../support/archived-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';

const directory = createTestDirectory('archive-federation', afterAll);
const duckdbs = ['duckdb-1', 'duckdb-2'].map((name) => join(directory, name));
let cells: FederatedCells;
let traceIds: readonly (readonly string[])[];

beforeAll(async () => {
  const archived = await Promise.all(
    duckdbs.map((duckdb, index) =>
      startArchivedNode({ location: join(directory, `archive-${index}`), duckdb }, { seed: index + 1, traces: 2 }),
    ),
  );
  traceIds = archived.map((cell) => cell.traceIds);
  cells = await FederatedCells.fromNodes([...archived.map(({ node }) => node), await TestNode.start()]);
}, 200_000);
afterAll(async () => cells.stop());

const search = (signal: AbortSignal | null = null, url = cells.url): Promise<Response> =>
  fetch(`${url}/api/v1/traces?archive=true&q=service:small`, { signal });

test('a search merges the results of both archives, and lookups find the traces', async () => {
  duckdbs.forEach((path, index) => writeFakeDuckDb(path, traceIds[index] ?? []));
  expect(await (await fetch(`${cells.url}/api/v1/traces/archived`)).json()).toMatchObject({ hasArchive: true });
  const response = await search();
  const text = await response.text();
  expect([response.status, text]).toEqual([200, expect.stringContaining('"traces"') as string]);
  const { traces } = JSON.parse(text) as { readonly traces: readonly { readonly traceId: string }[] };
  expect(traces.map(({ traceId }) => traceId).toSorted()).toEqual(traceIds.flat().toSorted());
  for (const trace of traces) expect(trace).toMatchObject({ archived: true, spans: 2 });
  for (const traceId of traceIds.flat())
    expect((await fetch(`${cells.url}/api/v1/traces/${traceId}`)).status).toBe(200);
});

test.each(['a node', 'a gateway'])(
  'canceling a search sent to %s terminates DuckDB',
  async (target) => {
    const programs = target === 'a node' ? duckdbs.slice(0, 1) : duckdbs;
    for (const path of programs) writeHangingDuckDb(path);
    const controller = new AbortController();
    const url = target === 'a node' ? cells.nodes[0]?.url : cells.url;
    const response = search(controller.signal, url).catch((error: unknown) => error);
    const readPids = (): number[] => programs.map((path) => Number(readFileSync(`${path}.pid`, 'utf8')));
    const isRunning = (pid: number): boolean => {
      try {
        return pid > 0 && process.kill(pid, 0);
      } catch {
        return false;
      }
    };
    await eventually('DuckDB to start', async () => {
      try {
        return readPids().every(isRunning);
      } catch {
        return false;
      }
    });
    controller.abort();
    await response;
    await eventually('DuckDB to exit', async () => !readPids().some(isRunning));
  },
  60_000,
);
