/** Tests the result that a gateway returns to its client for an export. */
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { busyHeader } from '../../src/api/http/error-responses.ts';
import { failoverHeader } from '../../src/api/auth/authorizer.ts';
import type { CellRequest } from '../../src/gateway/cell.ts';
import { QuorateError } from '../../src/common/errors.ts';
import type { MemberResponse } from '../../src/gateway/member.ts';
import { ExportSender } from '../../src/gateway/export-sender.ts';
import { ResendDetector } from '../../src/gateway/resend-detector.ts';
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

test('marks a resent export, because another cell may already have stored it', async () => {
  const clock = new ManualClock();
  const resendFlags: boolean[] = [];
  let headers: Readonly<Record<string, string>> = modeHeader;
  const request = async (cellRequest: CellRequest): Promise<MemberResponse> => {
    resendFlags.push(cellRequest.headers[failoverHeader] === '1');
    return { status: headers === modeHeader ? 200 : 503, headers, body: Readable.from([]) };
  };
  const sender = new ExportSender({
    clock,
    token: null,
    cells: { request },
    resendDetector: new ResendDetector(clock),
  });
  const random = new SeededRandom(35);
  const [first, second, rejected] = [1, 2, 3].map(() => createSmallExport(random, { spans: 1 }).body) as [
    Buffer,
    Buffer,
    Buffer,
  ];
  const write = async (body: Buffer): Promise<boolean | undefined> => {
    // Complete each export before sending the next.
    const writing = sender.write(body, { quota: null }).catch(() => undefined);
    clock.advance(limits.exportBatchDelayMsMax);
    await writing;
    return resendFlags.at(-1);
  };
  expect([await write(first), await write(second), await write(first)]).toEqual([false, false, true]);
  // A busy node has certainly not stored the export, so its retry is not marked.
  headers = { [busyHeader]: 'node' };
  await write(rejected);
  headers = modeHeader;
  expect(await write(rejected)).toBe(false);
  // The record of an export expires.
  clock.advance(2 * limits.resendWindowMs + 2);
  await write(rejected);
  clock.advance(limits.resendWindowMs + 1);
  expect(await write(first)).toBe(false);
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

test.each([
  ['the gateway authorizes clients', { tenant: 'prod' }, { tenant: 'staging' }],
  [
    'the gateway knows only the tenant header',
    { accessHeaders: { [tenantHeader]: 'prod' } },
    { accessHeaders: { [tenantHeader]: 'staging' } },
  ],
  ['the gateway knows only the token', { authorization: 'Bearer prod' }, { authorization: 'Bearer staging' }],
])("does not mark a copy of another tenant's export as resent if %s", async (_, first, second) => {
  const clock = new ManualClock();
  const resendFlags: boolean[] = [];
  const request = async ({ headers }: CellRequest): Promise<MemberResponse> => {
    resendFlags.push(failoverHeader in headers);
    return { status: 200, headers: modeHeader, body: Readable.from([]) };
  };
  const sender = new ExportSender({
    clock,
    token: null,
    cells: { request },
    resendDetector: new ResendDetector(clock),
  });
  for (const client of [first, second, first]) await sender.write(new Uint8Array(1), { quota: null, ...client });
  expect(resendFlags).toEqual([false, false, true]);
});
