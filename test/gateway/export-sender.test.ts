/** Tests the result that a gateway returns to its client for an export. */
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import type { CellRequest } from '../../src/gateway/cell.ts';
import { QuorateError } from '../../src/common/errors.ts';
import { ExportSender } from '../../src/gateway/export-sender.ts';
import { limits } from '../../src/common/limits.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { tenantHeader } from '../../src/common/tenants.ts';

const modeHeader = { 'quorate-mode': 'cp' };

/** Sends an export to a member that responds with the given status and headers. */
async function send(
  status: number,
  headers: Readonly<Record<string, string>>,
  client: { readonly authorization?: string; readonly services?: ReadonlySet<string> } = {},
): Promise<{ readonly result: unknown; readonly upstreamRequest: CellRequest | undefined }> {
  let upstreamRequest: CellRequest | undefined;
  const sender = new ExportSender({
    clock: new ManualClock(),
    token: 'own',
    cells: {
      request: async (request) => {
        upstreamRequest = request;
        return { status, headers, body: Readable.from([]) };
      },
    },
  });
  const result = await sender.write(new Uint8Array(1), { quota: null, ...client }).then(
    (acknowledgement) => acknowledgement.mode,
    (error: unknown) => (error instanceof QuorateError ? error.code : error),
  );
  return { result, upstreamRequest };
}

test.each([
  ['succeeds when a node acknowledges the spans', 200, modeHeader, {}, 'cp'],
  ['is unavailable when the responder is not a node', 200, {}, {}, 'unavailable'],
  [
    "is unauthenticated when the node rejects the client's token",
    401,
    {},
    { authorization: 'Bearer x' },
    'unauthenticated',
  ],
  ["is unavailable when the node rejects the gateway's token", 401, {}, {}, 'unavailable'],
  ["is unavailable when the gateway's token lacks the role", 403, {}, {}, 'unavailable'],
])('an export %s', async (_, status, headers, client, result) => {
  expect((await send(status, headers, client)).result).toBe(result);
});

test('a client whose reads are restricted to some services can still write', async () => {
  const { result, upstreamRequest } = await send(200, modeHeader, { services: new Set(['cart']) });
  expect([result, upstreamRequest?.headers['authorization']]).toEqual(['cp', 'Bearer own']);
});

test('aborts the request to a slower cell after the first acknowledgement', async () => {
  expect((await send(200, modeHeader)).upstreamRequest?.signal?.aborted).toBe(true);
});

test('batches small exports only if their clients present the same token', async () => {
  const requests: CellRequest[] = [];
  const clock = new ManualClock();
  const request = async (cellRequest: CellRequest): Promise<never> => {
    requests.push(cellRequest);
    return new Promise<never>(() => undefined);
  };
  const sender = new ExportSender({ clock, token: 'own', cells: { request } });
  const random = new SeededRandom(24);
  const createExport = (): Buffer => createSmallExport(random, { spans: 1 }).body;
  const clients = [undefined, 'Bearer x', 'Bearer y'];
  const write = (body: Buffer, authorization: string | undefined): void =>
    void sender.write(body, { quota: null, ...(authorization !== undefined && { authorization }) });
  // Each client's first export is sent immediately. Its next two wait for the response, and then form a batch.
  for (const client of clients) write(createExport(), client);
  const next = [...clients, ...clients].map((client) => ({ client, body: createExport() }));
  for (const { client, body } of next) write(body, client);
  clock.advance(limits.exportBatchDelayMsMax);
  expect(requests.splice(0, clients.length)).toHaveLength(clients.length);
  expect(requests.map(({ headers, body }) => [headers['authorization'], body])).toEqual(
    clients.map((client) => [
      client ?? 'Bearer own',
      Buffer.concat(next.filter((queued) => queued.client === client).map(({ body }) => body)),
    ]),
  );
});

test('batches small exports only if they are for the same tenant', () => {
  const requests: CellRequest[] = [];
  const clock = new ManualClock();
  const request = async (cellRequest: CellRequest): Promise<never> => {
    requests.push(cellRequest);
    return new Promise<never>(() => undefined);
  };
  const sender = new ExportSender({ clock, token: 'own', cells: { request } });
  const random = new SeededRandom(25);
  const tenants = ['prod', 'staging'];
  const exports = [...tenants, ...tenants, ...tenants].map((tenant) => ({
    tenant,
    ...createSmallExport(random, { spans: 1 }),
  }));
  for (const { tenant, body } of exports)
    void sender.write(body, { quota: null, accessHeaders: { [tenantHeader]: tenant } });
  clock.advance(limits.exportBatchDelayMsMax);
  expect(requests).toHaveLength(2 * tenants.length);
  for (const tenant of tenants)
    expect(
      Buffer.concat(requests.flatMap(({ headers, body }) => (headers[tenantHeader] === tenant ? (body ?? []) : []))),
    ).toEqual(Buffer.concat(exports.filter((queued) => queued.tenant === tenant).map(({ body }) => body)));
});
