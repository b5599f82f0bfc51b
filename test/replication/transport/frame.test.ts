/** The frame reader must reject a corrupt frame as soon as it has arrived, because no more bytes may follow for a while. */
import { expect, test } from 'vitest';
import { FrameError, packFields } from '../../../src/replication/transport/frame-header.ts';
import { encodeFrame, FrameReader } from '../../../src/replication/transport/frame.ts';

const cases: [string, object, Uint8Array[]][] = [
  ['without a body', { signal: 'ping' }, []],
  ['with a body', { kind: 'forward', term: 70_000, from: 'n'.repeat(40) }, [Uint8Array.of(1, 2, 3)]],
];

/** Returns the number of frames that the chunks complete. */
function readFrames(chunks: readonly Uint8Array[]): number {
  let count = 0;
  const reader = new FrameReader({ maxFrameBytes: 2 ** 25, onFrame: () => (count += 1) });
  for (const chunk of chunks) reader.push(chunk);
  return count;
}

test.for(cases)('rejects any flipped bit in the prefix or header of a frame %s', ([, fields, body]) => {
  const [start = new Uint8Array(0)] = encodeFrame(packFields(fields), body);
  for (let bit = 0; bit < 8 * start.length; bit += 1) {
    const corrupt = start.map((byte, offset) => (offset === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte));
    expect(() => readFrames([corrupt, ...body]), `bit ${bit}`).toThrow(FrameError);
  }
});

test.for(cases)('accepts a frame %s that arrives one byte at a time', ([, fields, body]) => {
  const bytes = Buffer.concat(encodeFrame(packFields(fields), body));
  expect(readFrames([...bytes].map((byte) => Uint8Array.of(byte)))).toBe(1);
});
