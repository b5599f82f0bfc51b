/** With the default ratio limit, compression never decides whether an export is accepted. */
import { createHash } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { constants, createZstdCompress, deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { maskedCrc32c } from '../../../src/platform/crc32c.ts';
import { encodeSpanFields, encodeSpansAsExport } from '../../otlp/bytes.ts';
import { bytesField } from '../../support/protobuf-writer.ts';
import { TestNode } from '../test-node.ts';

const requestBytesMax = 2 * MiB;
let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ requestBytesMax, admissionBytesMax: 1.5 * requestBytesMax });
});
afterAll(async () => node.stop());

/** Encodes a Snappy stream of small, uncompressed frames. */
function frameSnappy(body: Buffer): Buffer {
  const parts: Buffer[] = [Buffer.from('ff060000734e61507059', 'hex')];
  for (let offset = 0; offset < body.length; offset += 1_024) {
    const [header, chunk] = [Buffer.alloc(8, 1), body.subarray(offset, offset + 1_024)];
    header.writeUIntLE(chunk.length + 4, 1, 3);
    header.writeUInt32LE(maskedCrc32c(chunk), 4);
    parts.push(header, chunk);
  }
  return Buffer.concat(parts);
}

function compressWithLargestWindow(body: Buffer): Promise<Buffer> {
  const stream = createZstdCompress({ params: { [constants.ZSTD_c_windowLog]: 27 } });
  // A single write would reveal the size, and shrink the window.
  stream.write(body.subarray(0, 1));
  return buffer(stream.end(body.subarray(1)));
}

describe.each<[name: string, coding: string, compress: (body: Buffer) => Buffer | Promise<Buffer>]>([
  ['no compression', 'identity', (body) => body],
  ['gzip', 'gzip', gzipSync],
  ['deflate', 'deflate', deflateSync],
  ['zstd', 'zstd', zstdCompressSync],
  ['the largest zstd window', 'zstd', compressWithLargestWindow],
  ['snappy', 'snappy', frameSnappy],
])('with %s', (_, coding, compress) => {
  test.each([
    ['repetitive', Buffer.alloc(requestBytesMax)],
    ['random', createHash('shake128', { outputLength: requestBytesMax }).digest()],
  ])('%s data is accepted up to the size limit, and no further', async (__, filler) => {
    const spans = encodeSpansAsExport(encodeSpanFields());
    const post = async (sizeBytes: number): Promise<number> => {
      // The tag and length of the unknown field take four bytes.
      const body = await compress(
        Buffer.concat([spans, bytesField(9, filler.subarray(0, sizeBytes - spans.length - 4))]),
      );
      const headers = { 'content-type': 'application/x-protobuf', 'content-encoding': coding };
      return (await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) })).status;
    };
    expect([await post(requestBytesMax), await post(requestBytesMax + 1)]).toEqual([200, 413]);
  });
});
