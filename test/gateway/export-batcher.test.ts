/** Tests how a gateway batches small exports: how long they wait, and which response each client receives. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { beforeEach, expect, test } from 'vitest';
import type { Acknowledgement } from '../../src/api/otlp/ingest-pipeline.ts';
import { type ErrorCode, QuorateError } from '../../src/common/errors.ts';
import { ExportBatcher } from '../../src/gateway/export-batcher.ts';
import { limits } from '../../src/common/limits.ts';
import { bytesField } from '../support/protobuf-writer.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { ManualClock } from '../support/manual-clock.ts';

const random = new SeededRandom(24);
const fullSuccess: Acknowledgement = { mode: 'cp', rejectedSpans: 0, message: '' };
const partialSuccess: Acknowledgement = { mode: 'cp', rejectedSpans: 1, message: 'span 0: a mistake' };

/** A request that the member has received but not yet responded to. */
interface PendingRequest {
  readonly body: Buffer;
  readonly acknowledge: (acknowledgement: Acknowledgement) => void;
  readonly reject: (code: ErrorCode) => void;
}

let clock: ManualClock;
let requests: PendingRequest[];
let batcher: ExportBatcher;
beforeEach(() => {
  clock = new ManualClock();
  requests = [];
  const send = (body: Uint8Array): Promise<Acknowledgement> => {
    const { promise, resolve, reject } = Promise.withResolvers<Acknowledgement>();
    requests.push({
      body: Buffer.from(body),
      acknowledge: resolve,
      reject: (code) => reject(new QuorateError(code, 'refused')),
    });
    return promise;
  };
  batcher = new ExportBatcher({ clock, send });
});

const createExport = (noiseBytes = 0): Buffer => createSmallExport(random, { spans: 2, noiseBytes }).body;

const write = (body: Uint8Array): Promise<unknown> =>
  batcher.write(body).catch((error: unknown) => (error instanceof QuorateError ? error.code : error));

/** Removes and returns the requests that the member has received since the last call. */
async function takeRequests(): Promise<PendingRequest[]> {
  await nextTurn();
  return requests.splice(0);
}

async function takeOneRequest(): Promise<PendingRequest> {
  const taken = await takeRequests();
  expect(taken).toHaveLength(1);
  return taken[0] as PendingRequest;
}

/** Sends three exports while another is in flight. Resolves with the batch that contains all three. */
async function batchThree(): Promise<{ bodies: Buffer[]; results: Promise<unknown>[]; batch: PendingRequest }> {
  const firstResult = write(createExport());
  const bodies = [createExport(), createExport(), createExport()];
  const first = await takeOneRequest();
  const results = bodies.map(write);
  expect(await takeRequests()).toEqual([]);
  first.acknowledge(fullSuccess);
  await firstResult;
  clock.advance(limits.batchWaitMsMax);
  return { bodies, results, batch: await takeOneRequest() };
}

test('never delays a lone client', async () => {
  for (const body of [createExport(), createExport(), createExport()]) {
    const result = write(body);
    const request = await takeOneRequest();
    expect(request.body).toEqual(body);
    request.acknowledge(fullSuccess);
    expect(await result).toEqual(fullSuccess);
  }
});

test('batches the exports that arrive while another is in flight', async () => {
  const { bodies, results, batch } = await batchThree();
  expect(batch.body).toEqual(Buffer.concat(bodies));
  batch.acknowledge(fullSuccess);
  expect(await Promise.all(results)).toEqual([fullSuccess, fullSuccess, fullSuccess]);
});

test('holds the next batch briefly, so that the other clients of the previous batch can join it', async () => {
  const { results, batch } = await batchThree();
  batch.acknowledge(fullSuccess);
  await Promise.all(results);
  const bodies = [createExport(), createExport()];
  void bodies.map(write);
  expect(await takeRequests()).toEqual([]);
  clock.advance(limits.batchWaitMsMax);
  expect((await takeOneRequest()).body).toEqual(Buffer.concat(bodies));
});

test('an unresponsive member delays other exports by at most the batching timeout', async () => {
  void write(createExport());
  await takeOneRequest();
  const next = createExport();
  void write(next);
  expect(await takeRequests()).toEqual([]);
  clock.advance(limits.exportBatchDelayMsMax);
  expect((await takeOneRequest()).body).toEqual(next);
});

test('sends a batch when it reaches the target size', async () => {
  void write(createExport());
  await takeOneRequest();
  for (const body of Array.from({ length: 20 }, () => createExport(limits.smallWriteBytes / 4))) void write(body);
  const batches = await takeRequests();
  expect(batches.length).toBeGreaterThan(1);
  for (const { body } of batches)
    expect(body.length).toBeLessThan(limits.exportBatchBytesTarget + limits.smallWriteBytes);
});

const validExport = createExport();
const exportWithInvalidSpan = Buffer.from(validExport);
/** The first span's trace ID follows its tag and length. */
const traceIdOffset = exportWithInvalidSpan.indexOf(Buffer.from([0x0a, 16])) + 2;
exportWithInvalidSpan.fill(0, traceIdOffset, traceIdOffset + 16);
/** A node processes a resource once per scope, so `repetitive` below costs far more than its size suggests. */
const scope = bytesField(
  2,
  bytesField(2, Buffer.concat([bytesField(1, Buffer.alloc(16, 1)), bytesField(2, Buffer.alloc(8, 1))])),
);
const largeValue = bytesField(2, bytesField(1, 'x'.repeat(limits.smallWriteBytes / 2)));
const resource = bytesField(1, bytesField(1, Buffer.concat([bytesField(1, 'key'), largeValue])));
const repetitive = bytesField(1, Buffer.concat([resource, ...Array.from({ length: 30 }, () => scope)]));
test.each([
  ['an export whose scopes share a large resource', repetitive],
  ['a truncated export, which would absorb the start of the next one,', validExport.subarray(0, -1)],
  ['an export with a field length beyond its end', Buffer.concat([validExport, Buffer.from([0x7a, 100])])],
  ['an export with an unterminated group', Buffer.concat([validExport, Buffer.from([0x7b])])],
  ['an export with a span that a node rejects', exportWithInvalidSpan],
  ['an export without spans', Buffer.from([0x0a, 0])],
  ['a large export', createExport(limits.smallWriteBytes)],
])('%s is sent immediately, without batching', async (_, body) => {
  void write(createExport());
  await takeOneRequest();
  void write(createExport());
  const result = write(body);
  const request = await takeOneRequest();
  expect(request.body.equals(body)).toBe(true);
  request.acknowledge(partialSuccess);
  expect(await result).toEqual(partialSuccess);
});

test('resends the exports of a partially rejected batch one by one, so each client receives only its own error', async () => {
  const { bodies, results, batch } = await batchThree();
  batch.acknowledge(partialSuccess);
  const resent = await takeRequests();
  expect(resent.map(({ body }) => body)).toEqual(bodies);
  resent[0]?.acknowledge(fullSuccess);
  resent[1]?.acknowledge(partialSuccess);
  resent[2]?.reject('too-large');
  expect(await Promise.all(results)).toEqual([fullSuccess, partialSuccess, 'too-large']);
  // Resending costs more than batching saves, so batching is suspended for a while.
  void [createExport(), createExport()].map(write);
  expect(await takeRequests()).toHaveLength(2);
  clock.advance(limits.unbatchedPeriodMs);
  void [createExport(), createExport()].map(write);
  expect(await takeRequests()).toHaveLength(1);
});

test.each(['bad-request', 'internal'] as const)('resends each export separately after the error %s', async (code) => {
  const { results, batch } = await batchThree();
  batch.reject(code);
  for (const { acknowledge } of await takeRequests()) acknowledge(fullSuccess);
  expect(await Promise.all(results)).toEqual([fullSuccess, fullSuccess, fullSuccess]);
});

test.each(['unavailable', 'overloaded'] as const)(
  'returns the retryable error %s to all clients of the batch',
  async (code) => {
    const { results, batch } = await batchThree();
    batch.reject(code);
    expect(await Promise.all(results)).toEqual([code, code, code]);
    expect(await takeRequests()).toEqual([]);
  },
);
