/** Tests which failures of a bucket are retried, and for how long, on a clock that skips every wait. */
import { expect, onTestFinished, test } from 'vitest';
import { minuteMs } from '../../src/common/units.ts';
import { StoreUnreachableError } from '../../src/object-store/object-store.ts';
import type { Clock } from '../../src/platform/clock.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket } from './mock-bucket.ts';

class SkippingClock implements Clock {
  elapsedMs = 0;
  readonly nowMs = (): number => this.elapsedMs;
  readonly monotonicMs = this.nowMs;

  after(delayMs: number, callback: () => void): () => void {
    this.elapsedMs += delayMs;
    queueMicrotask(callback);
    return () => undefined;
  }
}

const outageMs = minuteMs;
const content = Buffer.from('spans');

async function openBucket(retryForMs = 2 * outageMs) {
  const [bucket, clock, warnings] = [new MockBucket(), new SkippingClock(), [] as string[]];
  onTestFinished(() => bucket.close());
  bucket.put('file', content);
  const onRetry = ({ message }: Error): void => void warnings.push(message);
  const store = await bucket.listen(createTestDirectory('retries'), {}, 's3://traces', { retryForMs, onRetry, clock });
  return { bucket, clock, warnings, store };
}

test.for([
  [503, 'SlowDown'],
  [500, 'InternalError'],
  [429, 'TooManyRequests'],
  [400, 'RequestTimeout'],
] as const)('a read outlasts a minute of %i %s, and warns once', async ([status, code]) => {
  const { bucket, clock, warnings, store } = await openBucket();
  bucket.override = () => (clock.elapsedMs < outageMs ? createErrorResponse(status, code) : null);
  expect(await store.read('file', 0, 5)).toEqual(new Uint8Array(content));
  expect(warnings).toEqual([expect.stringContaining(code)]);
});

test('a read fails with the last error once retryForMs has passed', async () => {
  const { bucket, clock, store } = await openBucket(outageMs / 2);
  bucket.override = () => (clock.elapsedMs < outageMs ? createErrorResponse(503, 'SlowDown') : null);
  await expect(store.read('file', 0, 5)).rejects.toThrow('SlowDown');
});

test('lost connections are retried for retryForMs only after the store has served a request', async () => {
  const { bucket, clock, warnings, store } = await openBucket();
  let endMs = outageMs;
  bucket.override = () => (clock.elapsedMs < endMs ? 'disconnect' : null);
  await expect(store.read('file', 0, 5)).rejects.toThrow(StoreUnreachableError);
  expect(warnings).toEqual([]);
  endMs = 0;
  await store.read('file', 0, 5);
  endMs = clock.elapsedMs + outageMs;
  expect(await store.read('file', 0, 5)).toHaveLength(5);
});

test.for([
  [403, 'SignatureDoesNotMatch', 1],
  [403, 'InvalidAccessKeyId', 1],
  [404, 'NoSuchBucket', 1],
  [501, 'NotImplemented', 1],
  [502, 'BadGateway', 4],
] as const)('a first response of %i %s fails after %i attempts despite retryForMs', async ([status, code, count]) => {
  const { bucket, store } = await openBucket();
  let attempts = 0;
  bucket.override = () => {
    attempts += 1;
    return createErrorResponse(status, code);
  };
  await expect(store.read('file', 0, 5)).rejects.toThrow(code);
  expect(attempts).toBe(count);
});

test('an aborted read is not retried', async () => {
  const { bucket, clock, store } = await openBucket();
  const controller = new AbortController();
  let attempts = 0;
  bucket.override = () => {
    attempts += 1;
    return createErrorResponse(503, 'SlowDown');
  };
  clock.after = () => {
    queueMicrotask(() => controller.abort());
    return () => undefined;
  };
  await expect(store.read('file', 0, 5, controller.signal)).rejects.toThrow('SlowDown');
  expect(attempts).toBe(1);
});

test.for([
  [409, 'ConditionalRequestConflict'],
  [409, 'OperationAborted'],
  [400, 'RequestTimeout'],
  [408, ''],
] as const)('a conditional write is retried after %i %s, without retryForMs', async ([status, code]) => {
  const { bucket, store } = await openBucket(0);
  const failures = [createErrorResponse(status, code), createErrorResponse(status, code)];
  bucket.override = ({ method }) => (method === 'PUT' ? (failures.shift() ?? null) : null);
  expect(await store.putIf('new', content, null)).not.toBeNull();
  expect(bucket.get('new')).toEqual(content);
});
