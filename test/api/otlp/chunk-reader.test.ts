import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { ChunkReader } from '../../../src/api/otlp/chunk-reader.ts';

const readAll = (stream: PassThrough): Promise<string> => text(new ChunkReader(stream));

describe.each(['before', 'during'])('if it happens %s the read', (when) => {
  async function readAround(act: (stream: PassThrough) => void): Promise<string> {
    const stream = new PassThrough().on('error', () => undefined);
    stream.write('one ');
    const reading = when === 'during' ? readAll(stream) : null;
    await nextTurn();
    act(stream);
    if (reading === null) await nextTurn();
    return reading ?? readAll(stream);
  }

  test('the end of the stream completes the body', async () => {
    expect(await readAround((stream) => stream.end('two'))).toBe('one two');
  });

  test.each<[string, (stream: PassThrough) => void]>([
    ['a close', (stream) => stream.destroy()],
    ['an error', (stream) => stream.destroy(new Error('reset'))],
    ['a close that discards the last chunk', (stream) => stream.end('two').destroy()],
  ])('%s is a retryable failure', async (_, act) => {
    await expect(readAround(act)).rejects.toMatchObject({ code: 'unavailable' });
  });
});

test('stopping early fails a pending read, and leaves the rest of the stream to its owner', async () => {
  const stream = new PassThrough();
  const reader = new ChunkReader(stream);
  const pendingStep = reader.next();
  await reader.return();
  await expect(pendingStep).rejects.toMatchObject({ code: 'unavailable' });
  expect(await text(stream.end('rest'))).toBe('rest');
});
