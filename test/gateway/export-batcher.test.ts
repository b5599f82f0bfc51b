/** Small exports that a gateway sends as one: how long they wait, and what each client is told. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { beforeEach, expect, test } from 'vitest';
import type { Acknowledgement } from '../../src/api/otlp/intake.ts';
import { type ErrorCode, QuorateError } from '../../src/common/errors.ts';
import { ExportBatcher } from '../../src/gateway/export-batcher.ts';
import { limits } from '../../src/common/limits.ts';
import { bytesField } from '../support/protobuf-writer.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { ManualClock } from '../support/manual-clock.ts';

const random = new SeededRandom(24);
const full: Acknowledgement = { mode: 'cp', rejectedSpans: 0, message: '' };
const partial: Acknowledgement = { mode: 'cp', rejectedSpans: 1, message: 'span 0: a mistake' };

/** A request that the member has and has not answered. */
interface Request {
  readonly body: Buffer;
  readonly answer: (acknowledgement: Acknowledgement) => void;
  readonly refuse: (code: ErrorCode) => void;
}

let clock: ManualClock;
let requests: Request[];
let joiner: ExportBatcher;
beforeEach(() => {
  clock = new ManualClock();
  requests = [];
  const send = (body: Uint8Array): Promise<Acknowledgement> => {
    const { promise, resolve, reject } = Promise.withResolvers<Acknowledgement>();
    requests.push({
      body: Buffer.from(body),
      answer: resolve,
      refuse: (code) => reject(new QuorateError(code, 'refused')),
    });
    return promise;
  };
  joiner = new ExportBatcher({ clock, send });
});

const newExport = (noiseBytes = 0): Buffer => smallExport(random, { spans: 2, noiseBytes }).body;

const write = (body: Uint8Array): Promise<unknown> =>
  joiner.write(body).catch((error: unknown) => (error instanceof QuorateError ? error.code : error));

/** Takes the requests that the member got since the last call. */
async function arrived(): Promise<Request[]> {
  await nextTurn();
  return requests.splice(0);
}

async function arrivedOne(): Promise<Request> {
  const all = await arrived();
  expect(all).toHaveLength(1);
  return all[0] as Request;
}

/** Three exports that came while the member stored another one. Resolves with the request that has all of them. */
async function joinThree(): Promise<{ bodies: Buffer[]; told: Promise<unknown>[]; joined: Request }> {
  const before = write(newExport());
  const bodies = [newExport(), newExport(), newExport()];
  const first = await arrivedOne();
  const told = bodies.map(write);
  expect(await arrived()).toEqual([]);
  first.answer(full);
  await before;
  clock.pass(limits.returnMsMax);
  return { bodies, told, joined: await arrivedOne() };
}

test('a client that sends alone never waits', async () => {
  for (const body of [newExport(), newExport(), newExport()]) {
    const told = write(body);
    const request = await arrivedOne();
    expect(request.body).toEqual(body);
    request.answer(full);
    expect(await told).toEqual(full);
  }
});

test('exports that come while a member stores another one are sent together', async () => {
  const { bodies, told, joined } = await joinThree();
  expect(joined.body).toEqual(Buffer.concat(bodies));
  joined.answer(full);
  expect(await Promise.all(told)).toEqual([full, full, full]);
});

test('clients that were answered together wait for one another, and not for long', async () => {
  const { told, joined } = await joinThree();
  joined.answer(full);
  await Promise.all(told);
  const two = [newExport(), newExport()];
  void two.map(write);
  expect(await arrived()).toEqual([]);
  clock.pass(limits.returnMsMax);
  expect((await arrivedOne()).body).toEqual(Buffer.concat(two));
});

test('a member that does not answer delays no other export for long', async () => {
  void write(newExport());
  await arrivedOne();
  const next = newExport();
  void write(next);
  expect(await arrived()).toEqual([]);
  clock.pass(limits.joinMsMax);
  expect((await arrivedOne()).body).toEqual(next);
});

test('joined exports are sent before they are large', async () => {
  void write(newExport());
  await arrivedOne();
  for (const body of Array.from({ length: 20 }, () => newExport(limits.smallBytes / 4))) void write(body);
  const joined = await arrived();
  expect(joined.length).toBeGreaterThan(1);
  for (const { body } of joined) expect(body.length).toBeLessThan(limits.joinedBytesTarget + limits.smallBytes);
});

const good = newExport();
const badSpan = Buffer.from(good);
/** The trace id of the first span follows its tag and its length. */
const traceIdAt = badSpan.indexOf(Buffer.from([0x0a, 16])) + 2;
badSpan.fill(0, traceIdAt, traceIdAt + 16);
/** A node reads the resource once for each of its scopes. */
const scope = bytesField(
  2,
  bytesField(2, Buffer.concat([bytesField(1, Buffer.alloc(16, 1)), bytesField(2, Buffer.alloc(8, 1))])),
);
const text = bytesField(2, bytesField(1, 'x'.repeat(limits.smallBytes / 2)));
const resource = bytesField(1, bytesField(1, Buffer.concat([bytesField(1, 'key'), text])));
const repetitive = bytesField(1, Buffer.concat([resource, ...Array.from({ length: 30 }, () => scope)]));
test.each([
  ['an export whose scopes share a large resource', repetitive],
  ['an export that is cut, and would take the beginning of the next one for its own', good.subarray(0, -1)],
  ['an export that announces more than it has', Buffer.concat([good, Buffer.from([0x7a, 100])])],
  ['an export with a group that does not end', Buffer.concat([good, Buffer.from([0x7b])])],
  ['an export with a span that a node rejects', badSpan],
  ['an export without spans', Buffer.from([0x0a, 0])],
  ['a large export', newExport(limits.smallBytes)],
])('%s is sent at once and by itself', async (_, body) => {
  void write(newExport());
  await arrivedOne();
  void write(newExport());
  const told = write(body);
  const request = await arrivedOne();
  expect(request.body.equals(body)).toBe(true);
  request.answer(partial);
  expect(await told).toEqual(partial);
});

test('no client is told of the mistake of another one', async () => {
  const { bodies, told, joined } = await joinThree();
  joined.answer(partial);
  const alone = await arrived();
  expect(alone.map(({ body }) => body)).toEqual(bodies);
  alone[0]?.answer(full);
  alone[1]?.answer(partial);
  alone[2]?.refuse('too-large');
  expect(await Promise.all(told)).toEqual([full, partial, 'too-large']);
  // This costs more than it saves, so it is not tried again at once.
  void [newExport(), newExport()].map(write);
  expect(await arrived()).toHaveLength(2);
  clock.pass(limits.apartMs);
  void [newExport(), newExport()].map(write);
  expect(await arrived()).toHaveLength(1);
});

test.each(['bad-request', 'internal'] as const)('%s: each export is sent again by itself', async (code) => {
  const { told, joined } = await joinThree();
  joined.refuse(code);
  for (const { answer } of await arrived()) answer(full);
  expect(await Promise.all(told)).toEqual([full, full, full]);
});

test.each(['unavailable', 'overloaded'] as const)('%s: all clients are told to send again', async (code) => {
  const { told, joined } = await joinThree();
  joined.refuse(code);
  expect(await Promise.all(told)).toEqual([code, code, code]);
  expect(await arrived()).toEqual([]);
});
