/** Snappy request bodies, both as the reference implementation writes them and malformed. */
import { describe, expect, test } from 'vitest';
import { parseContentCoding, readBody, type DecompressedBody } from '../../../src/api/otlp/request-body.ts';
import { limits } from '../../../src/common/limits.ts';

const text = Buffer.concat([Buffer.from('hello snappy '.repeat(8)), Buffer.from([...Array(20).keys()])]);
/** `text` in Snappy's block format, as hex. The constants that follow are the parts of Snappy's framing format. */
const block = '7c3068656c6c6f20736e6170707920fe0d006a0d004c000102030405060708090a0b0c0d0e0f10111213';
const streamHeader = 'ff060000734e61507059';
const frame = `002e00007f639f59${block}`;
const padding = 'fe030000000000';

function read(hex: string, reserve: (total: number) => boolean = () => true): Promise<DecompressedBody> {
  const bytes = Buffer.from(hex, 'hex');
  const source = (async function* () {
    yield bytes.subarray(0, 7);
    yield bytes.subarray(7);
  })();
  return readBody(
    { source, coding: 'snappy', declaredBytes: bytes.length },
    { ...limits, inflationRatioMax: 100 },
    reserve,
  );
}

test.each([
  ['a block', block, text],
  ['a frame', streamHeader + frame, text],
  [
    'frames with padding and a second stream header',
    streamHeader + frame + padding + streamHeader + frame,
    Buffer.concat([text, text]),
  ],
  // The checksum is the masked CRC-32C of 32 zero bytes (RFC 3720, B.4).
  ['an uncompressed frame', `${streamHeader}01240000faffd70f${'00'.repeat(32)}`, Buffer.alloc(32)],
  ['an empty block', '00', Buffer.alloc(0)],
  ['an empty body', '', Buffer.alloc(0)],
])('decompresses %s', async (_, hex, raw) => {
  const { bytes, receivedBytes } = await read(hex);
  expect([Buffer.from(bytes).toString('hex'), receivedBytes]).toEqual([raw.toString('hex'), hex.length / 2]);
});

describe('rejects', () => {
  test.each([
    ['a truncated block', block.slice(0, -2), 'bad-request', 'block is truncated'],
    ['a block without a length', 'ff', 'bad-request', 'no length header'],
    ['a truncated frame', streamHeader + frame.slice(0, -2), 'bad-request', 'truncated frame'],
    ['a truncated frame header', `${streamHeader}0000`, 'bad-request', 'truncated frame'],
    ['a wrong checksum', streamHeader + frame.replace('7f', '7e'), 'bad-request', 'checksum'],
    ['a frame of an unknown kind', `${streamHeader}02040000${'00'.repeat(4)}`, 'bad-request', 'type 2'],
    ['an oversized frame', `${streamHeader}0007000000000000818004`, 'bad-request', '65536'],
    ['too many frames', streamHeader + 'fe000000'.repeat(70_000), 'bad-request', 'frames'],
    ['a block that declares 32 GiB', 'ffffffff7f', 'too-large', 'larger than'],
    ['a block that declares an excessive compression ratio', '80808001', 'too-large', 'ratio of 100'],
  ])('%s', async (_, hex, code, message) => {
    await expect(read(hex)).rejects.toMatchObject({ code, message: expect.stringContaining(message) });
  });

  test('a body whose decompressed size cannot be reserved', async () => {
    await expect(read(block, (total) => total <= block.length / 2)).rejects.toMatchObject({ code: 'overloaded' });
  });
});

test('accepts both Snappy content coding names for either format', () => {
  expect([parseContentCoding('Snappy'), parseContentCoding('x-snappy-framed'), parseContentCoding('lz4')]).toEqual([
    'snappy',
    'snappy',
    undefined,
  ]);
});
