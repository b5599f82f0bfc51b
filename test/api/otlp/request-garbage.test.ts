/** The chunks of a request must not pile up as garbage while it is read, even if it is then rejected. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { MiB } from '../../../src/common/units.ts';

const bodyBytes = 24 * MiB;
const read = (coding: string, source: string): string =>
  `readBody({ source: ${source}, coding: ${coding}, declaredBytes: null }, { ...limits, requestBytesMax: ${bodyBytes - 1} }, () => true)`;

test.each([
  ['an oversized gzip body', read("'gzip'", 'compress(zlib.gzipSync)'), 'too-large'],
  ['an oversized deflate body', read("'deflate'", 'compress(zlib.deflateSync)'), 'too-large'],
  ['an oversized zstd body', read("'zstd'", 'compress(zlib.zstdCompressSync)'), 'too-large'],
  ['an oversized body without a declared length', read('null', 'generateChunks()'), 'too-large'],
  ['a truncated body', 'fillBuffer(Readable.from(generateChunks()), target)', 'unavailable'],
])('frees the chunks of %s', (_, call, expectedCode) => {
  // Forced collections need a flag of V8, so this runs in a child process.
  const script = `
    import { Readable } from 'node:stream';
    import zlib from 'node:zlib';
    import { fillBuffer, readBody } from './src/api/otlp/request-body.ts';
    import { limits } from './src/common/limits.ts';
    const zeros = Buffer.alloc(${bodyBytes});
    const target = Buffer.alloc(${bodyBytes + 1});
    const compress = (compressSync) => Readable.from([compressSync(zeros)]);
    async function* generateChunks() {
      for (let bytes = 0; bytes < zeros.length; bytes += ${MiB / 4}) yield Buffer.alloc(${MiB / 4});
    }
    gc();
    const startBytes = process.memoryUsage().arrayBuffers;
    const code = await ${call}.catch((error) => error.code);
    const garbageBytes = process.memoryUsage().arrayBuffers - startBytes;
    process.stdout.write(JSON.stringify({ code, garbageBytes, liveBytes: zeros.length + target.length }));`;
  const flags = ['--max-semi-space-size=16', '--single-threaded-gc', '--expose-gc', '--input-type=module'];
  const output = String(execFileSync(process.execPath, [...flags, '--eval', script]));
  const { code, garbageBytes } = JSON.parse(output) as { code: string; garbageBytes: number };
  expect(code).toBe(expectedCode);
  expect(garbageBytes).toBeLessThan(2 * limits.heapDiscardedBytesMax);
});
