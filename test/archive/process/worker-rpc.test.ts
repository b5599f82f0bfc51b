/** Tests requests to a child process: streamed input, cancellation, and recovery from a crash. */
import { afterAll, expect, test } from 'vitest';
import { WorkerClient } from '../../../src/archive/process/worker-rpc.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import type { Script } from './scripted-worker.ts';

const client = new WorkerClient<Script, string>({
  entryPoint: new URL('scripted-worker.ts', import.meta.url),
  getArgs: () => [],
  nodeFlags: [],
  toRequestError: (code, message) => new QuorateError(code, message),
  toExitError: (reason) => new Error(`exited: ${reason}`),
});
afterAll(() => client.stop());

test('a request can pull input from the client', async () => {
  expect(await client.request('pull', { readInput: async (source) => source.toUpperCase() })).toEqual(['A', 'B']);
});

test('a canceled request fails with the error of the worker, which keeps running', async () => {
  const pid = await client.request('pid');
  const controller = new AbortController();
  const response = client.request('wait', { signal: controller.signal });
  controller.abort();
  await expect(response).rejects.toMatchObject({ code: 'conflict' });
  expect(await client.request('pid')).toBe(pid);
});

test('a failure to read input rejects the request and replaces the worker', async () => {
  const pid = await client.request('pid');
  const error = new Error('unreadable');
  await expect(client.request('pull', { readInput: () => Promise.reject(error) })).rejects.toBe(error);
  expect(await client.request('pid')).not.toBe(pid);
});

test('a crash rejects all pending requests, and the next request starts a new worker', async () => {
  const results = await Promise.allSettled([client.request('wait'), client.request('crash')]);
  for (const result of results) expect(result).toMatchObject({ reason: { message: 'exited: exit code 3' } });
  expect(await client.request('pid')).toBeTypeOf('number');
});
