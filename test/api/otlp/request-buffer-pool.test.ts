/** The pool of reusable buffers for request bodies, and reading a body into such a buffer. */
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { fillBuffer } from '../../../src/api/otlp/request-body.ts';
import { RequestBufferPool } from '../../../src/api/otlp/request-buffer-pool.ts';
import { limits } from '../../../src/common/limits.ts';

const KiB = 1024;
const alwaysReserve = (): boolean => true;

describe('RequestBufferPool', () => {
  test('reuses a released buffer for one request at a time', () => {
    const pool = new RequestBufferPool();
    const first = pool.acquire(100 * KiB, alwaysReserve);
    expect(first.length).toBe(100 * KiB);
    pool.release(first);
    const second = pool.acquire(90 * KiB, alwaysReserve);
    const third = pool.acquire(90 * KiB, alwaysReserve);
    expect(second.buffer).toBe(first.buffer);
    expect(third.buffer).not.toBe(first.buffer);
    expect(second.length).toBe(90 * KiB);
  });

  test('ignores a double release, and a buffer that it did not allocate', () => {
    const pool = new RequestBufferPool();
    const acquired = pool.acquire(100 * KiB, alwaysReserve);
    pool.release(acquired);
    pool.release(acquired);
    const foreign = Buffer.allocUnsafeSlow(128 * KiB).subarray(0, 100 * KiB);
    pool.release(foreign);
    const next = [1, 2, 3].map(() => pool.acquire(100 * KiB, alwaysReserve).buffer);
    expect(next[0]).toBe(acquired.buffer);
    expect(next).not.toContain(foreign.buffer);
    expect(new Set(next).size).toBe(3);
  });

  test('reserves the full size class of a buffer', () => {
    const reserved: number[] = [];
    const acquired = new RequestBufferPool().acquire(100 * KiB, (bytes) => reserved.push(bytes) > 0);
    expect(reserved).toEqual([128 * KiB]);
    expect(acquired.buffer.byteLength).toBe(128 * KiB);
  });

  test('allocates an unpooled buffer of the exact size if the size class cannot be reserved', () => {
    const pool = new RequestBufferPool();
    const acquired = pool.acquire(100 * KiB, () => false);
    expect(acquired.buffer.byteLength).toBe(100 * KiB);
    pool.release(acquired);
    expect(pool.acquire(100 * KiB, alwaysReserve).buffer).not.toBe(acquired.buffer);
  });

  test('retains no more than the limit for spare buffers', () => {
    const pool = new RequestBufferPool();
    const size = 256 * KiB;
    const originals = Array.from({ length: limits.spareBufferBytesMax / size + 1 }, () =>
      pool.acquire(size, alwaysReserve),
    );
    for (const original of originals) pool.release(original);
    const reacquired = new Set(originals.map(() => pool.acquire(size, alwaysReserve).buffer));
    expect(originals.filter(({ buffer }) => reacquired.has(buffer))).toHaveLength(originals.length - 1);
  });

  test('returns a view of exactly the requested length', () => {
    const pool = new RequestBufferPool();
    for (const bytes of [0, 1, 8 * KiB - 1, 8 * KiB, 16 * KiB, 1024 * KiB, 1024 * KiB + 1]) {
      const acquired = pool.acquire(bytes, alwaysReserve);
      expect(acquired.length).toBe(bytes);
      pool.release(acquired);
    }
  });
});

describe('a body with a declared length', () => {
  const fill = async (declaredBytes: number, ...chunks: readonly string[]): Promise<string> => {
    const stream = new PassThrough();
    const buffer = new Uint8Array(declaredBytes);
    const done = fillBuffer(stream, buffer);
    for (const chunk of chunks) stream.write(chunk);
    stream.end();
    await done;
    return Buffer.from(buffer).toString();
  };

  test('is assembled from its chunks', async () => {
    expect(await fill(7, 'ab', 'cde', 'fg')).toBe('abcdefg');
    expect(await fill(0)).toBe('');
  });

  test('is rejected if the client disconnected before it was read', async () => {
    const stream = new PassThrough();
    await once(stream.destroy(), 'close');
    await expect(fillBuffer(stream, new Uint8Array(7))).rejects.toMatchObject({ code: 'unavailable' });
  });

  test('is rejected if it is shorter, longer or aborted', async () => {
    await expect(fill(7, 'abc')).rejects.toMatchObject({ code: 'unavailable' });
    await expect(fill(2, 'a', 'bc')).rejects.toMatchObject({ code: 'unavailable' });
    const stream = new PassThrough();
    const done = fillBuffer(stream, new Uint8Array(7));
    stream.write('abc');
    stream.destroy();
    await expect(done).rejects.toMatchObject({ code: 'unavailable' });
  });
});
