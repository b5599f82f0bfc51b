/** What the client of a gateway is told of its export. */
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
import { smallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const mode = { 'quorate-mode': 'cp' };

/** Sends an export to a member that answers so. */
async function send(
  status: number,
  headers: Readonly<Record<string, string>>,
  client: { readonly authorization?: string; readonly services?: ReadonlySet<string> } = {},
): Promise<{ readonly told: unknown; readonly asked: CellRequest | undefined }> {
  let asked: CellRequest | undefined;
  const sender = new ExportSender({
    clock: new ManualClock(),
    token: 'own',
    cells: {
      request: async (request) => {
        asked = request;
        return { status, headers, body: Readable.from([]) };
      },
    },
  });
  const told = await sender.write(new Uint8Array(1), { quota: null, ...client }).then(
    (acknowledgement) => acknowledgement.mode,
    (error: unknown) => (error instanceof QuorateError ? error.code : error),
  );
  return { told, asked };
}

test.each([
  ['a node has acknowledged the spans', 200, mode, {}, 'cp'],
  ['something else answered', 200, {}, {}, 'unavailable'],
  ['the node refuses the client', 401, {}, { authorization: 'Bearer x' }, 'unauthenticated'],
  ['the node refuses the gateway, which speaks for the client', 401, {}, {}, 'unavailable'],
  ['the same for a wrong role', 403, {}, {}, 'unavailable'],
])('%s', async (_, status, headers, client, told) => {
  expect((await send(status, headers, client)).told).toBe(told);
});

test('a client that may read some services can write', async () => {
  const { told, asked } = await send(200, mode, { services: new Set(['cart']) });
  expect([told, asked?.headers['authorization']]).toEqual(['cp', 'Bearer own']);
});

test('a slower cell is not waited for', async () => {
  expect((await send(200, mode)).asked?.signal?.aborted).toBe(true);
});

test('small exports are sent together only if their clients show the same token', async () => {
  const asked: CellRequest[] = [];
  const clock = new ManualClock();
  const request = async (one: CellRequest): Promise<never> => {
    asked.push(one);
    return new Promise<never>(() => undefined);
  };
  const sender = new ExportSender({ clock, token: 'own', cells: { request } });
  const random = new SeededRandom(24);
  const newExport = (): Buffer => smallExport(random, { spans: 1 }).body;
  const clients = [undefined, 'Bearer x', 'Bearer y'];
  const write = (body: Buffer, authorization: string | undefined): void =>
    void sender.write(body, { quota: null, ...(authorization !== undefined && { authorization }) });
  // The first export of each goes at once. The next two wait for its answer, and then go together.
  for (const client of clients) write(newExport(), client);
  const next = [...clients, ...clients].map((client) => ({ client, body: newExport() }));
  for (const { client, body } of next) write(body, client);
  clock.pass(limits.joinMsMax);
  expect(asked.splice(0, clients.length)).toHaveLength(clients.length);
  expect(asked.map(({ headers, body }) => [headers['authorization'], body])).toEqual(
    clients.map((client) => [
      client ?? 'Bearer own',
      Buffer.concat(next.filter((one) => one.client === client).map(({ body }) => body)),
    ]),
  );
});

test('an export that comes again says so, because another cell may have it', async () => {
  const clock = new ManualClock();
  const asked: boolean[] = [];
  let headers: Readonly<Record<string, string>> = mode;
  const request = async (one: CellRequest): Promise<MemberResponse> => {
    asked.push(one.headers[failoverHeader] === '1');
    return { status: headers === mode ? 200 : 503, headers, body: Readable.from([]) };
  };
  const sender = new ExportSender({
    clock,
    token: null,
    cells: { request },
    resendDetector: new ResendDetector(clock),
  });
  const random = new SeededRandom(35);
  const [one, other, refused] = [1, 2, 3].map(() => smallExport(random, { spans: 1 }).body) as [Buffer, Buffer, Buffer];
  const write = async (body: Buffer): Promise<boolean | undefined> => {
    // Each is answered before the next one.
    const writing = sender.write(body, { quota: null }).catch(() => undefined);
    clock.pass(limits.joinMsMax);
    await writing;
    return asked.at(-1);
  };
  expect([await write(one), await write(other), await write(one)]).toEqual([false, false, true]);
  headers = { [busyHeader]: 'node' };
  await write(refused);
  headers = mode;
  expect(await write(refused)).toBe(false);
  clock.pass(2 * limits.repeatedExportMs + 2);
  await write(refused);
  clock.pass(limits.repeatedExportMs + 1);
  expect(await write(one)).toBe(false);
});
