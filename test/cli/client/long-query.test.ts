/** Tests how the CLI reads the stream of a long query, and when it repeats the query. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { fetchLongQuery } from '../../../src/cli/client/long-query.ts';

const progress = '{"isPart":true,"progress":{"fraction":0.5,"remainingMs":null},"partial":{"name":"partial"}}\n';
const result = '{"name":"é"}';
const createFailure = (code: string): Error =>
  new TypeError('fetch failed', { cause: Object.assign(new Error(code), { code }) });
const refused = createFailure('ECONNREFUSED');

beforeEach(() => {
  const { setTimeout: realSetTimeout } = globalThis;
  // Skips the delays between attempts, but not the idle timeout.
  vi.stubGlobal('setTimeout', (callback: () => void, ms: number) => realSetTimeout(callback, ms <= 20_000 ? 0 : ms));
  vi.spyOn(process.stderr, 'write').mockReturnValue(true);
});
afterEach(() => {
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
  process.exitCode = undefined;
});

/** Serves each body byte by byte, and repeats the last response. Returns the result or the error. */
async function runQuery(...responses: readonly (string | Error | Response)[]) {
  let requestCount = 0;
  vi.stubGlobal('fetch', async (url: string) => {
    if (url.endsWith('/livez')) return new Response(null, { headers: { 'quorate-version': '2.0.0' } });
    const response = responses[requestCount++] ?? responses.at(-1);
    if (response instanceof Error) throw response;
    if (typeof response !== 'string') return response;
    return new Response(ReadableStream.from(Array.from(Buffer.from(response), (byte) => Uint8Array.of(byte))));
  });
  const outcome = await fetchLongQuery('http://127.0.0.1:1', '/query').then(
    ({ body, gaps }) => ({ body, gaps }),
    (error: unknown) => ({ error: String(error) }),
  );
  return { ...outcome, requestCount };
}

test.each([
  ['a stream', [`${progress}${progress}${result}\n`]],
  ['a single line without a newline', [result]],
  ['a repetition after a reset before the headers', [createFailure('ECONNRESET'), result]],
  [
    'a node that restarts',
    [progress, refused, Response.json({ error: { code: 'not-ready' } }, { status: 503 }), result],
  ],
  ...[502, 503, 504].map((status): [string, (string | Response)[]] => [
    `a node that restarts behind a proxy, which returns ${status}`,
    [progress, new Response('<html>Bad Gateway</html>', { status }), result],
  ]),
  ['a proxy that explains its error', [new Response('no healthy upstream', { status: 503 }), result]],
])('returns the result of %s', async (_, responses) => {
  expect(await runQuery(...responses)).toEqual({ body: { name: 'é' }, gaps: [], requestCount: responses.length });
});

test('never takes a cut stream for a result, and gives up after three repetitions', async () => {
  for (const body of ['', progress.slice(0, 9), progress.trim(), progress, progress + result.slice(0, -1)])
    expect(await runQuery(body)).toEqual({ error: expect.stringContaining('incomplete response'), requestCount: 4 });
});

test.each([
  ['connection refused', refused],
  ['query timed out', `${progress}{"error":{"code":"unavailable","message":"query timed out"}}\n`],
  ['not a Quorate node', '<html>'],
  ['no quorum', Response.json({ error: { code: 'unavailable', message: 'no quorum' } }, { status: 503 })],
])('reports "%s" without repeating the query', async (message, response) => {
  expect(await runQuery(response)).toEqual({ error: expect.stringContaining(message), requestCount: 1 });
});

test('separates the gaps from the final line, and fails the command for a missing cell', async () => {
  expect(await runQuery(`${progress}{"count":1,"gaps":["cell-gone; cell=streamed"]}\n`)).toEqual({
    body: { count: 1 },
    gaps: [{ kind: 'cell-gone', cell: 'streamed' }],
    requestCount: 1,
  });
  expect(process.exitCode).toBe(1);
});
