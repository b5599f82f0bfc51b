/** All incoming requests share one memory budget (rule C6 in docs/protocol.md). */
import { Readable } from 'node:stream';
import { deflateSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { AdmissionController } from '../../../src/api/http/admission.ts';
import {
  type ContentCoding,
  readBody,
  type DecompressedBody,
  type ReserveMemory,
} from '../../../src/api/otlp/request-body.ts';

const MiB = 1024 * 1024;
const alwaysReserve = (): boolean => true;

interface ReadOptions {
  readonly coding?: ContentCoding;
  readonly requestBytesMax?: number;
  readonly inflationRatioMax?: number;
  readonly declaredBytes?: number;
  readonly reserve?: ReserveMemory;
}

function read(chunks: readonly Uint8Array[], options: ReadOptions = {}): Promise<DecompressedBody> {
  const { coding = null, declaredBytes = null, reserve = alwaysReserve } = options;
  const { requestBytesMax = 64 * MiB, inflationRatioMax = Number.POSITIVE_INFINITY } = options;
  const body = { source: Readable.from(chunks), coding, declaredBytes };
  return readBody(body, { requestBytesMax, inflationRatioMax }, reserve);
}

const zeros = (...lengths: number[]): Buffer[] => lengths.map((length) => Buffer.alloc(length));

test('admits up to its budget, and again after a release', () => {
  const admission = new AdmissionController(100);
  const first = admission.admit(60);
  expect(admission.admit(50)).toBeNull();
  expect(first?.grow(100)).toBe(true);
  expect(first?.grow(101)).toBe(false);
  first?.release();
  first?.release();
  expect(admission.reservedBytes).toBe(0);
  expect(admission.admit(100)).not.toBeNull();
});

test('keeps half of the budget for other clients, but lets a single large request exceed that share', () => {
  const admission = new AdmissionController(100);
  const [greedyClient, otherClient] = [{}, {}];
  const stalled = admission.admit(40, greedyClient);
  expect(admission.admit(11, greedyClient)).toBeNull();
  expect(stalled?.grow(60)).toBe(true);
  expect(admission.admit(1, greedyClient)).toBeNull();
  expect(admission.admit(40, otherClient)).not.toBeNull();
  stalled?.release();
  expect(admission.admit(50, greedyClient)).not.toBeNull();
});

describe('tenants', () => {
  const budget = 1_600;
  /** Reserves small requests until one is rejected, and returns their total. */
  const flood = (admission: AdmissionController, tenant: string, getClient: () => object | null): number => {
    let bytes = 0;
    while (admission.admit(10, getClient(), tenant) !== null) bytes += 10;
    return bytes;
  };

  test.each([
    ['many clients', () => ({})],
    ['clients without a name', () => null],
  ])('a tenant with %s reserves at most as much as it leaves free', (_, getClient) => {
    const admission = new AdmissionController(budget);
    expect(['a', 'b', 'c'].map((tenant) => flood(admission, tenant, getClient))).toEqual([800, 400, 200]);
    expect(admission.admit(200, getClient(), 'quiet')).not.toBeNull();
  });

  test('a client is limited within each tenant, so that it blocks neither other clients nor its other tenants', () => {
    const admission = new AdmissionController(budget);
    const proxy = {};
    expect(['a', 'b'].map((tenant) => flood(admission, tenant, () => proxy))).toEqual([400, 400]);
    expect(admission.admit(200, {}, 'a')).not.toBeNull();
  });

  test('a request that takes the whole budget leaves a bounded headroom to other tenants', () => {
    // Other tenants may each exceed the budget by a sixteenth (100), and together by a quarter (400).
    const admission = new AdmissionController(budget);
    const largest = admission.admit(budget, null, 'a');
    expect(['a', 'b', 'c', 'd', 'e', 'f'].map((tenant) => flood(admission, tenant, () => null))).toEqual([
      0, 100, 100, 100, 100, 0,
    ]);
    expect(largest?.grow(budget)).toBe(true);
    largest?.release();
    expect(admission.reservedBytes).toBe(400);
  });
});

describe('memory for a request body', () => {
  const KiB = 1024;
  const recordReservations = async (chunks: readonly Uint8Array[], options: ReadOptions = {}): Promise<number[]> => {
    const reserved: number[] = [];
    const body = await read(chunks, { ...options, reserve: (total) => reserved.push(total) > 0 });
    expect(body.bytes.length).toBe(chunks.reduce((sum, { length }) => sum + length, 0));
    return reserved;
  };

  test('grows as data arrives, and is reserved before the data is buffered', async () => {
    expect(await recordReservations(zeros(10, 10, 10))).toEqual([64 * KiB]);
    expect(await recordReservations(zeros(60 * KiB, 60 * KiB, 60 * KiB))).toEqual([60 * KiB, 240 * KiB]);
    const reserve = (total: number): boolean => total <= 100 * KiB;
    await expect(read(zeros(60 * KiB, 60 * KiB), { reserve })).rejects.toMatchObject({ code: 'overloaded' });
  });

  test('equals the declared length if that is sufficient', async () => {
    expect(await recordReservations(zeros(10, 10), { declaredBytes: 20 })).toEqual([20]);
    expect(await recordReservations(zeros(20), { declaredBytes: 20 })).toEqual([20]);
    expect(await recordReservations(zeros(10, 20), { declaredBytes: 20 })).toEqual([20, 64 * KiB]);
  });

  test('never exceeds the maximum request size', async () => {
    expect(await recordReservations(zeros(60 * KiB, 30 * KiB), { requestBytesMax: 100 * KiB })).toEqual([
      60 * KiB,
      100 * KiB,
    ]);
    await expect(read(zeros(10, 10, 10), { requestBytesMax: 20 })).rejects.toMatchObject({
      code: 'too-large',
      limit: 'requestBytesMax',
    });
  });

  test('holds the original bytes when they arrive one at a time', async () => {
    const bytes = Buffer.from(Array.from({ length: 70_000 }, (_, index) => index % 251));
    const body = await read([...bytes].map((byte) => Buffer.of(byte)));
    expect(Buffer.compare(body.bytes, bytes)).toBe(0);
  });
});

describe.each([
  ['gzip', gzipSync],
  ['deflate', deflateSync],
  ['zstd', zstdCompressSync],
] as const)('reading a %s body', (coding, compress) => {
  test('decompresses a stream regardless of chunk boundaries', async () => {
    const raw = Buffer.from(Array.from({ length: 100_000 }, (_, index) => (index * 7919) >>> 5));
    const body = compress(raw);
    const { bytes, receivedBytes } = await read(
      [...body].map((byte) => Buffer.of(byte)),
      { coding },
    );
    expect(Buffer.compare(bytes, raw)).toBe(0);
    expect(receivedBytes).toBe(body.length);
  });

  // This is invariant R10 in test/sim/invariants.ts.
  test('reserves every decompressed byte before buffering it', async () => {
    const reserved: number[] = [];
    const reserve = (total: number): boolean => reserved.push(total) > 0 && total <= MiB;
    await expect(read([compress(Buffer.alloc(8 * MiB))], { coding, reserve })).rejects.toMatchObject({
      code: 'overloaded',
    });
    // Decompression stopped at the failed reservation.
    expect(Math.max(...reserved)).toBeLessThanOrEqual(4 * MiB);
  });

  test('rejects a body that exceeds the maximum request size after decompression', async () => {
    const bomb = read([compress(Buffer.alloc(3 * MiB))], { coding, requestBytesMax: 2 * MiB });
    await expect(bomb).rejects.toMatchObject({ code: 'too-large', limit: 'requestBytesMax' });
  });

  test('applies the compression ratio limit only beyond the first MiB', async () => {
    const limit = { coding, inflationRatioMax: 100 } as const;
    expect((await read([compress(Buffer.alloc(MiB))], limit)).bytes.length).toBe(MiB);
    await expect(read([compress(Buffer.alloc(2 * MiB))], limit)).rejects.toMatchObject({
      code: 'too-large',
      limit: 'inflationRatioMax',
    });
  });

  test('rejects truncated data, uncompressed data and trailing garbage', async () => {
    const body = compress(Buffer.from('some spans'));
    const withTrailingData = [
      Buffer.from('x'),
      Buffer.alloc(40, 'y'),
      Buffer.alloc(3),
      Buffer.concat([Buffer.alloc(1), body]),
    ].map((trailing) => Buffer.concat([body, trailing]));
    for (const bad of [body.subarray(0, -3), Buffer.from('plain text'), ...withTrailingData]) {
      await expect(read([bad], { coding })).rejects.toMatchObject({ code: 'bad-request' });
      const bytewise = [...bad].map((byte) => Buffer.of(byte));
      await expect(read(bytewise, { coding })).rejects.toMatchObject({ code: 'bad-request' });
    }
  });

  test('either reads or rejects a second concatenated stream, but never ignores it', async () => {
    const concatenated = Buffer.concat([compress(Buffer.alloc(500, 'a')), compress(Buffer.alloc(30, 'b'))]);
    const outcome = await read([concatenated], { coding }).then(
      ({ bytes }) => bytes.length,
      (error: unknown) => (error as { readonly code: string }).code,
    );
    // Older releases of Node.js 26 read only the first zstd frame, so the node rejects the request.
    expect(coding === 'gzip' ? [530] : [530, 'bad-request']).toContain(outcome);
  });
});

test('reads several gzip members as one body', async () => {
  const members = zeros(50_000, 10).map((raw) => gzipSync(raw));
  expect((await read(members, { coding: 'gzip' })).bytes.length).toBe(50_010);
  const bytewise = [...Buffer.concat(members)].map((byte) => Buffer.of(byte));
  expect((await read(bytewise, { coding: 'gzip' })).bytes.length).toBe(50_010);
});
