/** JSON is encoded and decoded on the main thread or on a worker. The results are identical unless the worker fails. */
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Worker } from 'node:worker_threads';
import Fastify, { type FastifyInstance } from 'fastify';
import { afterEach, describe, expect, test } from 'vitest';
import type { JsonWorkerRequest, WorkerData } from '../../../src/api/json/json-messages.ts';
import { JsonCodec } from '../../../src/api/json/json-codec.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { traceRoutes } from '../../../src/api/query/trace-routes.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { TraceService } from '../../../src/service/trace-store.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const random = new SeededRandom(3);
const createTraces = (spans: number): Uint8Array => new Uint8Array(createSmallExport(random, { spans }).body);
const small = createTraces(20);
const large = createTraces(10_000);
const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';

const resources: { close(): Promise<unknown> }[] = [];
afterEach(async () => {
  for (const resource of resources.splice(0)) await resource.close();
});

/** A clock whose timers fire only when the test calls `fire`. */
const fakeClock = {
  timers: new Set<() => void>(),
  monotonicMs: () => 0,
  after(_delayMs: number, fire: () => void): () => void {
    this.timers.add(fire);
    return () => this.timers.delete(fire);
  },
  fire(): void {
    const due = [...this.timers];
    this.timers.clear();
    for (const fire of due) fire();
  },
};
afterEach(() => fakeClock.timers.clear());

const failures: string[] = [];
const logger = { ...silentLogger, error: (_fields: object, message: string) => failures.push(message) };

function createCodec(workerUrl?: URL): JsonCodec {
  failures.length = 0;
  const codec = new JsonCodec({
    clock: fakeClock,
    executor: openRealExecutor(),
    logger,
    ...(workerUrl === undefined ? {} : { workerUrl }),
  });
  resources.push(codec);
  return codec;
}

const createFailingCodec = (): JsonCodec => createCodec(new URL('failing-json-worker.ts', import.meta.url));

/** Returns a function that reports how many JSON threads have started since this call. */
function startCountingThreads(): () => number {
  let started = 0;
  const count = (worker: Worker): void => void (started += Number(worker.threadName === 'json'));
  process.on('worker', count);
  resources.push({ close: async () => process.off('worker', count) });
  return () => started;
}

/** Returns the text and the number of chunks that it arrived in, which is 0 for a string. */
async function collectText(encoded: string | AsyncIterable<Uint8Array>): Promise<{ text: string; chunks: number }> {
  if (typeof encoded === 'string') return { text: encoded, chunks: 0 };
  const chunks: Uint8Array[] = [];
  for await (const chunk of encoded) chunks.push(chunk);
  return { text: Buffer.concat(chunks).toString('utf8'), chunks: chunks.length };
}

/** Returns each thread's nice value relative to the main thread's, omitting threads where they are equal. */
function listNiceOffsets(): number[] {
  const readNice = (thread: string): number => {
    const stat = readFileSync(`/proc/self/task/${thread}/stat`, 'latin1');
    // The nice value is the 17th field after the command name. See proc_pid_stat(5).
    return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[16]);
  };
  const mainNice = readNice(String(process.pid));
  return readdirSync('/proc/self/task')
    .map((thread) => readNice(thread) - mainNice)
    .filter((nice) => nice !== 0);
}

test.runIf(process.platform === 'linux')(
  'the encoding thread runs at a lower CPU priority, and the decoding thread does not',
  async () => {
    const codec = createCodec();
    const body = new TextEncoder().encode(tracesToJson(large));
    await codec.decode(body, { anyValueDepthMax: limits.anyValueDepthMax });
    expect(listNiceOffsets()).toEqual([]);
    await collectText(await codec.encode(large.slice()));
    expect(listNiceOffsets()).toEqual([limits.jsonNice]);
  },
);

describe('encode', () => {
  test('returns a string for small input and chunks for large input, both equal to tracesToJson', async () => {
    const codec = createCodec();
    expect(await collectText(await codec.encode(small.slice()))).toEqual({ text: tracesToJson(small), chunks: 0 });
    const { text, chunks } = await collectText(await codec.encode(large.slice()));
    expect(text === tracesToJson(large)).toBe(true);
    expect(chunks).toBeGreaterThan(3);
    expect(chunks).toBeLessThanOrEqual(Math.ceil(text.length / limits.jsonChunkBytes));
  });

  test('preserves multi-byte characters at chunk boundaries', async () => {
    const buildExport = (text: string): Uint8Array =>
      Buffer.from(
        JSON.stringify({
          resourceSpans: [
            { scopeSpans: [{ spans: [{ traceId, spanId: '00000000000000aa', name: text.repeat(100_000) }] }] },
          ],
        }),
      );
    const text = buildExport('日本€');
    const traces = new Uint8Array(decodeJsonExport(text).request);
    expect((await collectText(await createCodec().encode(traces))).text === text.toString()).toBe(true);
  });

  test('handles concurrent requests', async () => {
    const codec = createCodec();
    const texts = await Promise.all([1, 2, 3].map(async () => collectText(await codec.encode(large.slice()))));
    for (const { text } of texts) expect(text === tracesToJson(large)).toBe(true);
  });

  test('keeps working after many consumers abandon their streams', async () => {
    const codec = createCodec();
    for (let n = 0; n < 50; n += 1) {
      const encoded = await codec.encode(large.slice());
      if (typeof encoded !== 'string') for await (const chunk of encoded) if (chunk.length > 0) break;
    }
    expect((await collectText(await codec.encode(large.slice()))).text === tracesToJson(large)).toBe(true);
  });

  test('corrupt input fails only its own request', async () => {
    const codec = createCodec();
    await expect(collectText(await codec.encode(large.slice(0, large.length - 3)))).rejects.toThrow(
      'extends past the end',
    );
    expect((await collectText(await codec.encode(large.slice()))).chunks).toBeGreaterThan(3);
    expect(failures).toEqual([]);
  });

  test('does not detach a buffer that the input shares with other data', async () => {
    const shared = Buffer.concat([Buffer.from('before'), large]);
    const encoded = await createCodec().encode(shared.subarray(6));
    expect((await collectText(encoded)).text === tracesToJson(large)).toBe(true);
    expect(shared.toString('latin1', 0, 6)).toBe('before');
  });
});

describe('decode', () => {
  const toJsonBody = (traces: Uint8Array): Uint8Array => Buffer.from(tracesToJson(traces));

  test.each([
    ['small', small],
    ['large', large],
  ])('decodes a %s body exactly like decodeJsonExport', async (_, traces) => {
    const decoded = await createCodec().decode(toJsonBody(traces), limits);
    expect(decoded.hint).toBeNull();
    expect(Buffer.compare(decoded.request, decodeJsonExport(toJsonBody(traces)).request)).toBe(0);
  });

  test.each([
    ['small', '{"resourceSpans":7}'],
    ['large', `{"resourceSpans":7,"x":"${'x'.repeat(limits.jsonInlineBytesMax)}"}`],
  ])('rejects an invalid %s body with the same JsonError', async (_, text) => {
    const error: unknown = await createCodec()
      .decode(Buffer.from(text), limits)
      .catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(JsonError);
    expect(error).toMatchObject({ message: 'resourceSpans: must be an array' });
  });
});

describe('a worker failure', () => {
  test('rejects requests in flight, and the next request starts a new worker', async () => {
    const codec = createFailingCodec();
    for (let n = 1; n <= 2; n += 1) {
      const encoded = await codec.encode(large.slice());
      await expect(collectText(encoded)).rejects.toThrow('planted failure');
      expect(failures).toHaveLength(n);
    }
    // The client is not at fault, so the error is retryable.
    await expect(codec.decode(Buffer.alloc(limits.jsonInlineBytesMax), limits)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('planted failure'),
    });
  });

  test('closing the codec rejects requests in flight and all later ones', async () => {
    const codec = createCodec();
    const encoded = await codec.encode(large.slice());
    const decoding = codec.decode(Buffer.alloc(limits.jsonInlineBytesMax), limits).catch((thrown: unknown) => thrown);
    await codec.close();
    expect(await decoding).toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('the JSON worker thread was stopped'),
    });
    await expect(collectText(encoded)).rejects.toThrow('the JSON worker thread was stopped');
    await expect(codec.encode(large.slice())).rejects.toThrow('this node is shutting down');
    expect(failures).toEqual([]);
  });
});

describe('an idle worker', () => {
  const expectEncodes = async (codec: JsonCodec): Promise<void> => {
    expect((await collectText(await codec.encode(large.slice()))).text === tracesToJson(large)).toBe(true);
  };

  test('stops at the second idle check after its last use, and the next request starts a new one', async () => {
    const codec = createCodec();
    const started = startCountingThreads();
    await expectEncodes(codec);
    fakeClock.fire();
    await expectEncodes(codec);
    expect(started()).toBe(1);
    fakeClock.fire();
    fakeClock.fire();
    expect(fakeClock.timers.size).toBe(0);
    await expectEncodes(codec);
    expect(started()).toBe(2);
    expect(fakeClock.timers.size).toBe(1);
    expect(failures).toEqual([]);
  });

  test('does not stop while it has a pending request or an open stream', async () => {
    const codec = createCodec();
    const encoded = await codec.encode(large.slice());
    if (typeof encoded === 'string') throw new Error('expected a chunked result');
    const chunks = encoded[Symbol.asyncIterator]();
    await chunks.next();
    for (let n = 0; n < 3; n += 1) fakeClock.fire();
    const decoding = codec.decode(Buffer.from(tracesToJson(large)), limits);
    for (let n = 0; n < 3; n += 1) fakeClock.fire();
    expect(Buffer.compare((await decoding).request, large)).toBe(0);
    expect((await chunks.next()).done).toBe(false);
    await chunks.return?.(undefined);
    // The prefetched chunk must arrive before the worker counts as idle.
    await eventually('the worker to stop', async () => {
      fakeClock.fire();
      return fakeClock.timers.size === 0;
    });
    expect(failures).toEqual([]);
  });

  test('is no longer checked after the codec is closed', async () => {
    const codec = createCodec();
    await expectEncodes(codec);
    await codec.close();
    expect(fakeClock.timers.size).toBe(0);
  });
});

test('frees the input of a canceled stream immediately, without waiting for garbage collection', async () => {
  const worker = new Worker(new URL('../../../src/api/json/json-worker.ts', import.meta.url), {
    workerData: { nice: 0 } satisfies WorkerData,
  });
  resources.push({ close: () => worker.terminate() });
  const post = (message: JsonWorkerRequest, buffers: ArrayBuffer[] = []): void => worker.postMessage(message, buffers);
  const getExternalBytes = async (): Promise<number> => (await worker.getHeapStatistics()).external_memory;
  const traces = new Uint8Array(large);
  post({ kind: 'encode', requestId: 1, streamId: 1, traces, options: {} }, [traces.buffer]);
  await once(worker, 'message');
  const before = await getExternalBytes();
  post({ kind: 'cancel', streamId: 1 });
  // The worker handles messages in order, so the response to this one shows that it has processed the cancellation.
  post({ kind: 'decode', requestId: 2, body: Buffer.from('{}'), limits });
  await once(worker, 'message');
  expect(await getExternalBytes()).toBeLessThan(before - large.length / 2);
});

describe('a streamed HTTP response', () => {
  /** Serves the trace routes from a store that always returns `large`. `released` counts the released reads. */
  async function startServer(json: JsonCodec): Promise<{ url: string; released: () => number }> {
    let released = 0;
    const reads = {
      read: async () => ({
        trace: large.slice(),
        applied: asIndex(1),
        next: null,
        gaps: [],
        release: () => (released += 1),
      }),
    };
    const store = { id: 'n1', getScopedReadApi: () => reads };
    const server: FastifyInstance = Fastify({ forceCloseConnections: true });
    server.decorateRequest('principal', { getter: () => ({ name: 'anybody', services: null, quota: null }) });
    await server.register(traceRoutes, {
      store: store as unknown as TraceService,
      json,
      clock: realClock,
      metrics: new ServerMetrics(),
    });
    await server.listen({ host: '127.0.0.1', port: 0 });
    resources.push(server);
    const { port } = server.server.address() as AddressInfo;
    return { url: `http://127.0.0.1:${port}/api/v1/traces/${traceId}`, released: () => released };
  }

  test('breaks the connection on a mid-stream failure, so that it never appears complete', async () => {
    const { url, released } = await startServer(createFailingCodec());
    const response = await fetch(url);
    expect(response.status).toBe(200);
    await expect(response.text()).rejects.toThrow('terminated');
    await eventually('the release', async () => released() === 1);
  });

  test('stops encoding and releases the trace when the client disconnects', async () => {
    const { url, released } = await startServer(createCodec());
    const request = get(url, { agent: false });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    await once(response, 'readable');
    expect(released()).toBe(0);
    response.destroy();
    await eventually('the release', async () => released() === 1);
  });
});

test("a tenant's export is decoded ahead of another tenant's backlog", async () => {
  const codec = createCodec();
  const json = Buffer.from(tracesToJson(small).padEnd(limits.jsonInlineBytesMax));
  const order: string[] = [];
  const decode = async (tenant: string): Promise<unknown> =>
    codec.decode(new Uint8Array(json), limits, 'traces', tenant).then(() => order.push(tenant));
  await Promise.all(['busy', 'busy', 'busy', 'busy', 'busy', 'quiet'].map(decode));
  expect(order).toEqual(['busy', 'busy', 'quiet', 'busy', 'busy', 'busy']);
});
