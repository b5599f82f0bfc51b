/** `sendJsonStream` joins the pieces of a response into few chunks, without delaying a slow response. */
import Fastify from 'fastify';
import { expect, onTestFinished, test, vi } from 'vitest';
import { sendJsonStream } from '../../../src/api/http/streaming.ts';
import { limits } from '../../../src/common/limits.ts';

/** Serves the pieces, of which each takes `pieceMs`. An error among them is thrown. */
async function serve(pieces: readonly (string | Error | Promise<string>)[], pieceMs = 0) {
  let nowMs = 0;
  const release = vi.fn<() => void>();
  const generate = async function* (): AsyncGenerator<string, void, void> {
    for (const piece of pieces) {
      if (piece instanceof Error) throw piece;
      nowMs += pieceMs;
      yield await piece;
    }
  };
  const server = Fastify({ forceCloseConnections: true });
  server.get('/', (_, reply) => sendJsonStream(reply, generate(), { clock: { monotonicMs: () => nowMs }, release }));
  onTestFinished(() => server.close());
  return { response: await fetch(await server.listen({ host: '127.0.0.1', port: 0 })), release };
}

const largePiece = 'é'.repeat(limits.jsonChunkBytes);

test('a small body is sent whole, and then released', async () => {
  const { response, release } = await serve(['[', '"é"', ']']);
  expect(Object.fromEntries(response.headers)).toMatchObject({
    'content-type': 'application/json',
    'content-length': '6',
  });
  expect(await response.text()).toBe('["é"]');
  await expect.poll(() => release.mock.calls).toHaveLength(1);
});

test('a large body is streamed', async () => {
  const { response } = await serve([largePiece, 'a', largePiece]);
  expect(response.headers.get('transfer-encoding')).toBe('chunked');
  expect((await response.text()) === `${largePiece}a${largePiece}`).toBe(true);
});

test('the client of a slow source receives what is ready', async () => {
  const lastPiece = Promise.withResolvers<string>();
  const { response } = await serve(['[', lastPiece.promise], 1_000);
  lastPiece.resolve(']');
  expect(await response.text()).toBe('[]');
});

test('a failure is an error response if nothing was sent, and otherwise aborts the connection', async () => {
  const { response, release } = await serve(['[', new Error('unreadable')]);
  expect(response.status).toBe(500);
  await expect.poll(() => release.mock.calls).toHaveLength(1);
  const lateFailure = serve([largePiece, new Error('unreadable')]).then((result) => result.response.text());
  await expect(lateFailure).rejects.toThrow(TypeError);
});
