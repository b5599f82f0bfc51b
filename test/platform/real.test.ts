/** Tests the real platform, using a temporary directory and the loopback interface. */
import { appendFile, mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { constants, deflateSync, zstdCompressSync } from 'node:zlib';
import { Level } from 'level';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { MiB } from '../../src/common/units.ts';
import { allInterfaces } from '../../src/platform/hosts.ts';
import { realClock } from '../../src/platform/real/clock.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../src/platform/real/executor.ts';
import { openLevel } from '../../src/platform/real/key-value.ts';
import { RealPipeNetwork } from '../../src/platform/real/pipe.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { realRandom } from '../../src/platform/real/random.ts';
import { toDiskError } from '../../src/platform/real/system-error.ts';
import { testSeed, SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { describeClockConformance, describeExecutorConformance } from './clock.conformance.ts';
import { describeCodecConformance, describeRandomConformance } from './codec.conformance.ts';
import {
  describeDiskSpaceConformance,
  describeKeyValueConformance,
  describeSlotFileConformance,
  type DiskSubject,
} from './disk.conformance.ts';
import { toBytes, realDriver, expectRejection } from './harness.ts';
import { describePipeConformance } from './pipe.conformance.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

let dataDir = '';
beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), 'quorate-platform-'));
});
afterEach(async () => {
  await rm(dataDir, { recursive: true, force: true });
});

const openSubject = async (): Promise<DiskSubject> => {
  const { disk } = await openRealPlatform({ dataDir });
  return { drive: realDriver, disk: () => disk };
};

describeKeyValueConformance('LevelDB', openSubject);
describeSlotFileConformance('file', openSubject);
describeDiskSpaceConformance('statfs', openSubject);
describeClockConformance('system', () => ({ clock: realClock, drive: realDriver }));
describeExecutorConformance('event loop', () => ({
  executor: openRealExecutor(),
  clock: realClock,
  drive: realDriver,
}));
describeCodecConformance('zstd', realCodec);
it('compression matches one-shot zstd, regardless of earlier inputs', () => {
  const params = { [constants.ZSTD_c_compressionLevel]: 1 };
  const random = new SeededRandom(testSeed);
  const raws = [3, 60_000, 0, 131_072, 500, 131_073, 64_000].map((length) =>
    random.bytes(length).fill(7, 0, length >>> 1),
  );
  for (const raw of [...raws, ...raws.toReversed()]) {
    const expected = zstdCompressSync(raw, { params, pledgedSrcSize: raw.length });
    expect(Buffer.compare(realCodec.compress(raw), expected), `${raw.length} bytes`).toBe(0);
  }
});
describeRandomConformance('system', realRandom);
describePipeConformance('TCP', () => {
  const network = new RealPipeNetwork();
  return { drive: realDriver, server: network, client: network, host: '127.0.0.1' };
});

async function measureDirectoryBytes(directory: string): Promise<number> {
  const files = await readdir(directory);
  const sizes = await Promise.all(files.map((file) => stat(join(directory, file)).catch(() => ({ size: 0 }))));
  return sizes.reduce((sum, { size }) => sum + size, 0);
}

describe('data directory', () => {
  it('is created with its parents, and the write probe leaves nothing behind', async () => {
    await openRealPlatform({ dataDir: join(dataDir, 'a', 'b') });
    expect(await readdir(join(dataDir, 'a', 'b'))).toEqual([]);
  });

  it('is rejected if the path is a file', async () => {
    await writeFile(join(dataDir, 'file'), '');
    await expectRejection(openRealPlatform({ dataDir: join(dataDir, 'file') }), {
      code: 'not-a-directory',
      message: /is not a directory: set --data to a directory$/,
    });
    await expectRejection(openRealPlatform({ dataDir: join(dataDir, 'file', 'below') }), { code: 'not-a-directory' });
  });

  it('completes a store removal that a crash interrupted', async () => {
    const { disk } = await openRealPlatform({ dataDir });
    // A store is renamed to NAME.gone before its files are deleted.
    await (await disk.openKeyValue('index.gone')).close();
    await openRealPlatform({ dataDir });
    expect(await readdir(dataDir)).toEqual([]);
  });

  it('reserves space with a ballast file that is neither sparse nor compressible', async () => {
    const { disk } = await openRealPlatform({ dataDir });
    await disk.space.addBallast(1 << 20);
    const path = join(dataDir, 'ballast');
    expect((await stat(path)).blocks * 512).toBeGreaterThanOrEqual(1 << 20);
    expect(deflateSync(await readFile(path)).length).toBeGreaterThanOrEqual(1 << 20);
  });

  it('reads the missing part of a truncated slot file as zeros', async () => {
    const { disk } = await openRealPlatform({ dataDir });
    const shape = { slotBytes: 512, slotCount: 4 };
    const file = await disk.openSlotFile('slots', shape);
    await file.write(0, new Uint8Array(2048).fill(9));
    await file.close();
    await truncate(join(dataDir, 'slots'), 700);
    const reopened = await disk.openSlotFile('slots', shape);
    expect((await reopened.read()).map((slot) => [slot[0], slot[511]])).toEqual([
      [9, 9],
      [9, 0],
      [0, 0],
      [0, 0],
    ]);
    await reopened.close();
    expect((await stat(join(dataDir, 'slots'))).size).toBe(2048);
  });
});

describe('behavior outside the conformance suites', () => {
  it('passes the sync option of a batch to LevelDB', async () => {
    const batch = vi.spyOn(Level.prototype, 'batch');
    const { disk } = await openRealPlatform({ dataDir });
    const store = await disk.openKeyValue('store');
    for (const sync of [true, false])
      await store.batch([{ type: 'put', key: toBytes('a'), value: toBytes('1') }], { sync });
    expect(batch.mock.calls.map((call: unknown[]) => call[1])).toEqual([{ sync: true }, { sync: false }]);
    await store.close();
    batch.mockRestore();
  });

  it('compaction frees the disk space of deleted keys in its range, and keeps the other keys', async () => {
    const { disk } = await openRealPlatform({ dataDir });
    const store = await disk.openKeyValue('store');
    const keys = Array.from({ length: 64 }, (_, n) => toBytes(`k${String(n).padStart(2, '0')}`));
    for (const key of keys)
      await store.batch([{ type: 'put', key, value: realRandom.bytes(128 * 1024) }], { sync: false });
    await store.batch(
      keys.slice(0, 48).map((key) => ({ type: 'del', key })),
      { sync: true },
    );
    const before = await measureDirectoryBytes(join(dataDir, 'store'));
    await store.compact({ gte: toBytes('k'), lt: toBytes('k48') });
    const after = await measureDirectoryBytes(join(dataDir, 'store'));
    expect(before).toBeGreaterThan(8 * 1024 * 1024);
    expect(after).toBeLessThan(3 * 1024 * 1024);
    expect((await store.keys({ gte: toBytes('k'), lt: toBytes('l') })).length).toBe(16);
    await store.close();
  });

  it('compaction removes overwritten and deleted values from all files, even recent ones and during concurrent reads', async () => {
    const { disk } = await openRealPlatform({ dataDir });
    const store = await disk.openKeyValue('log');
    const [replaced, deleted, kept] = ['Ada-Lovelace-4711', 'Grace-Hopper-1906', 'Charles-Babbage-12'];
    const put = (key: string, value: string) => ({ type: 'put' as const, key: toBytes(key), value: toBytes(value) });
    const noise = Array.from({ length: 5_000 }, (_, n) => put(`n${n}`, `noise ${n}`));
    await store.batch([put('k1', replaced), put('k2', deleted), put('k3', kept), ...noise], { sync: true });
    let isDone = false;
    const readers = Array.from({ length: 3 }, async () => {
      while (!isDone) await store.range({ gte: toBytes('k'), lt: toBytes('o') });
    });
    await store.batch([put('k1', 'new'), { type: 'del', key: toBytes('k2') }], { sync: true });
    await store.compact({ gte: toBytes('k1'), lt: toBytes('k3') });
    const stored = await findStoredKeywords(dataDir, [replaced, deleted, kept], { openDatabases: false });
    isDone = true;
    await Promise.all(readers);
    expect(stored).toEqual([kept]);
    await store.close();
  });

  it.runIf(process.platform === 'linux')(
    'listens on all interfaces, even if the port is taken at another address',
    async () => {
      // The port must be free at every address, which listening on port 0 at one address would not guarantee.
      const port = await allocatePort();
      const other = createServer().listen(port, '127.0.0.53');
      await once(other, 'listening');
      const network = new RealPipeNetwork({ getLocalAddresses: () => ['127.0.0.1'] });
      const listener = await network.listen({ host: allInterfaces, port }, (pipe) => pipe.close());
      (await network.connect({ host: '127.0.0.1', port }, { timeoutMs: hangTimeoutMs })).close();
      await expect(network.listen({ host: allInterfaces, port }, () => undefined)).rejects.toThrow('EADDRINUSE');
      await listener.close();
      other.close();
    },
  );

  it('a pipe closes when the peer ends it, even if its send queue cannot drain', async () => {
    const sockets: Socket[] = [];
    const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }, (socket) => sockets.push(socket));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const pipe = await new RealPipeNetwork().connect({ host: '127.0.0.1', port }, { timeoutMs: hangTimeoutMs });
    const closed = new Promise<void>((resolve) => (pipe.onClose = resolve));
    pipe.write([new Uint8Array(32 << 20)]);
    while (sockets.length === 0) await new Promise((resolve) => setImmediate(resolve));
    for (const socket of sockets) socket.end();
    await closed;
    for (const socket of sockets) socket.destroy();
    server.close();
  });
});

describe('system error messages', () => {
  const createSystemError = (code: string, message = code): Error => Object.assign(new Error(message), { code });
  it.each([
    ['EACCES', 'permission', 'no permission to write to DIR: grant this user write access, or choose another --data'],
    ['ENOSPC', 'full', 'no space left on the disk that holds DIR: free up space and try again'],
    [
      'EMFILE',
      'resources',
      'too many open files while accessing DIR: raise the limit with `ulimit -n 65536` and try again',
    ],
    ['EIO', 'io', 'I/O error on DIR (EIO): check the disk and try again, or use an empty --data'],
  ])('maps %s to %s', (code, expected, message) => {
    expect(toDiskError(createSystemError(code), 'DIR')).toMatchObject({ code: expected, message });
  });

  it.each([
    ['EACCES', `EACCES: permission denied, open '${import.meta.filename}'`],
    ['LEVEL_IO_ERROR', `IO error: ${import.meta.filename}: Permission denied`],
  ])('names the file that %s could not open', (code, message) => {
    expect(toDiskError(createSystemError(code, message), import.meta.dirname).message).toContain(import.meta.filename);
  });

  it('finds the errno in the message of a nested LevelDB error', () => {
    const level = createSystemError('LEVEL_IO_ERROR', 'IO error: DIR/000003.log: No space left on device');
    const outer = Object.assign(new Error('Database failed to open', { cause: level }), {
      code: 'LEVEL_DATABASE_NOT_OPEN',
    });
    expect(toDiskError(outer, 'DIR')).toMatchObject({ code: 'full' });
  });
});

describe('a LevelDB store without a valid CURRENT file', () => {
  it.each([
    ['lost', null],
    ['altered', 'MANIFEST-999999\n'],
  ])('%s: is rejected with repair instructions, and no file is deleted', async (_, current) => {
    const path = join(dataDir, 'headless');
    const options = { compression: false, writeBufferBytes: 64 * 1024, dataDir };
    const value = new Uint8Array(1_000);
    for (let session = 0; session < 2; session += 1) {
      const store = await openLevel(path, options);
      await store.batch([{ type: 'put', key: Uint8Array.of(session), value }], { sync: true });
      await store.close();
    }
    const originalContent = await readFile(join(path, 'CURRENT'), 'utf8');
    if (current === null) await rm(join(path, 'CURRENT'));
    else await writeFile(join(path, 'CURRENT'), current);
    const before = (await readdir(path)).toSorted();
    await expect(openLevel(path, options)).rejects.toMatchObject({
      code: 'damaged',
      message: expect.stringMatching(/CURRENT file is missing or invalid.*Write the line MANIFEST-\d+ to/),
    });
    // A `Level` instance opens automatically. If one had been created anyway, it would modify the files during this
    // delay.
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect((await readdir(path)).toSorted()).toEqual(before);
    await writeFile(join(path, 'CURRENT'), originalContent);
    const repaired = await openLevel(path, options);
    expect(await repaired.get(Uint8Array.of(0))).toEqual(value);
    await repaired.close();
  });
});

it("frees the disk space of LevelDB's info log while the store stays open", async () => {
  const path = join(dataDir, 'long-running');
  const store = await openLevel(path, { compression: false, writeBufferBytes: MiB, dataDir });
  await appendFile(join(path, 'LOG'), 'Compacting 1@0 + 1@1 files\n'.repeat(100_000));
  const value = Uint8Array.of(1);
  for (let batch = 0; batch < 300; batch += 1) await store.batch([{ type: 'put', key: value, value }], { sync: false });
  await store.compact({ gte: Uint8Array.of(1), lt: Uint8Array.of(2) });
  const readAllocatedBytes = async (): Promise<number> => (await stat(join(path, 'LOG'))).blocks * 512;
  await expect.poll(readAllocatedBytes, { timeout: hangTimeoutMs }).toBeLessThan(MiB);
  expect(await store.get(value)).toEqual(value);
  await store.close();
});

it('bounds the MANIFEST of an open store, without disturbing concurrent reads or losing writes', async () => {
  const path = join(dataDir, 'compacting');
  const store = await openLevel(path, { compression: false, writeBufferBytes: MiB, dataDir, manifestBytesMin: 8_192 });
  // The MANIFEST records the key range of every table, so long keys make it grow quickly.
  const key = new Uint8Array(2_000).fill(1);
  for (let round = 0; round < 6; round += 1) {
    await store.compact({ gte: Uint8Array.of(1), lt: Uint8Array.of(2) });
    for (let batch = 0; batch < 256; batch += 1) {
      const value = Uint8Array.of(round, batch);
      const write = store.batch([{ type: 'put', key, value }], { sync: false });
      await Promise.all([write, store.get(key).then(() => store.get(key))]);
      expect(await store.get(key)).toEqual(value);
    }
  }
  // The size is checked in the background, and only a later write acts on the result.
  const measureAfterWrite = async (): Promise<number> => {
    await store.batch([{ type: 'del', key: Uint8Array.of(3) }], { sync: false });
    const manifest = (await readFile(join(path, 'CURRENT'), 'latin1')).trimEnd();
    return (await stat(join(path, manifest))).size;
  };
  await expect.poll(measureAfterWrite, { timeout: 10_000 }).toBeLessThan(32_768);
  await store.close();
});
