/** The output of a decompressor must not pile up as garbage while a request is read. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';

const bodyBytes = 24 * MiB;

test.each([
  ['gzip', 'gzipSync'],
  ['deflate', 'deflateSync'],
  ['zstd', 'zstdCompressSync'],
])('frees the output of an oversized %s body without a collection', (coding, compress) => {
  // In a fresh process, so few buffers trigger no collection.
  const script = `
    import { Readable } from 'node:stream';
    import zlib from 'node:zlib';
    import { readBody } from './src/api/otlp/request-body.ts';
    const zeros = Buffer.alloc(${bodyBytes});
    const body = { source: Readable.from([zlib.${compress}(zeros)]), coding: '${coding}', declaredBytes: null };
    gc();
    const startBytes = process.memoryUsage().arrayBuffers;
    const limits = { requestBytesMax: zeros.length - 1, inflationRatioMax: 0 };
    const code = await readBody(body, limits, () => true).catch((error) => error.code);
    const garbageBytes = process.memoryUsage().arrayBuffers - startBytes;
    process.stdout.write(JSON.stringify({ code, garbageBytes, liveBytes: zeros.length }));`;
  const flags = ['--max-semi-space-size=16', '--single-threaded-gc', '--expose-gc', '--input-type=module'];
  const output = String(execFileSync(process.execPath, [...flags, '--eval', script]));
  const { code, garbageBytes } = JSON.parse(output) as { code: string; garbageBytes: number };
  expect(code).toBe('too-large');
  expect(garbageBytes).toBeLessThan(4 * MiB);
});
