/**
 * Writes the metadata of a very large node without its spans: the pack catalog, the records of the trace index that
 * startup and lookups read, and the list of the pack store's table files. Only the first of the 256 posting buckets is
 * written, and lookups must stay within it.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { limits } from '../../src/common/limits.ts';
import { maskedCrc32c } from '../../src/platform/crc32c.ts';
import type { KeyValueOperation, KeyValueStore } from '../../src/platform/key-value.ts';
import { RealDisk } from '../../src/platform/real/disk.ts';
import { chooseTableBytes } from '../../src/platform/real/key-value.ts';
import { asHash, asIndex, asTerm, emptyLog, type EntryHash, type LogIndex } from '../../src/raft/types.ts';
import { emptyTimeRange } from '../../src/store/blocks/block-summary.ts';
import { type Fingerprint, mix32 } from '../../src/store/blocks/fingerprint.ts';
import { BloomFilter } from '../../src/store/index/bloom-filter.ts';
import { encodeDuplicateMarks } from '../../src/store/index/duplicate-marks.ts';
import * as records from '../../src/store/index/index-records.ts';
import { encodePostings, postingBucketCount } from '../../src/store/index/postings.ts';
import { createPutRecord } from '../../src/store/index/searchable-window.ts';
import { getLastWindowInGroup, SignatureWriter } from '../../src/store/index/trace-signatures.ts';
import { createCatalogPut, type PackInfo } from '../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { computePacksChecksum } from '../../src/store/packs/run-records.ts';
import { chunkBytes } from '../../src/store/runs/run-format.ts';
import { ByteWriter } from '../../src/store/varint.ts';

// These lie between the figures of the OpenTelemetry demo and those of the generator.
const spansPerTrace = 10;
const spansPerEntry = 512;
const entriesPerPack = 20;
const packedBytesPerSpan = 24;
/** With the run indexes. */
const storedBytesPerSpan = 36;
const unpackedBytesPerSpan = 80;
const spansPerMs = 30;

const spansPerWindow = spansPerTrace * limits.indexWindowTraces;
const entriesPerWindow = spansPerWindow / spansPerEntry;
const spansPerPack = entriesPerPack * spansPerEntry;
const tracesPerBucket = limits.indexWindowTraces / postingBucketCount;
const operationsPerBatch = 2_048;

export const indexIdentity = { clusterId: 'synthetic', incarnation: 'synthetic' };

export function countRecords(spans: number): {
  readonly windows: number;
  readonly packs: number;
  readonly tables: number;
} {
  const windows = Math.ceil(spans / spansPerWindow);
  return {
    windows,
    packs: (windows * entriesPerWindow) / entriesPerPack,
    tables: countTables(spans * storedBytesPerSpan),
  };
}

/** Assumes a store that has only grown, and so still has its smaller tables. */
function countTables(totalBytes: number): number {
  let count = 0;
  for (let bytes = 0; bytes < totalBytes; count += 1) bytes += chooseTableBytes(count);
  return count;
}

const getTimeMs = (index: number): number => 1_800_000_000_000 + Math.floor((index * spansPerEntry) / spansPerMs);
const getHash = (index: number): EntryHash => asHash(index.toString(16).padStart(emptyLog.hash.length, '0'));

/** Returns a trace of a window's first bucket, and the entry that holds it. Each has a different fingerprint. */
export function getTrace(
  window: number,
  trace: number,
): { readonly fingerprint: Fingerprint; readonly indices: [LogIndex] } {
  const fingerprint = (trace * 2 ** 32 + (mix32(window * tracesPerBucket + trace) >>> 0)) * postingBucketCount;
  return { fingerprint: fingerprint as Fingerprint, indices: [asIndex(window * entriesPerWindow + trace + 1)] };
}

export async function writeSyntheticStore(directory: string, spans: number): Promise<void> {
  const { windows, packs, tables } = countRecords(spans);
  const disk = new RealDisk(directory);
  writeTableList(join(directory, packStoreName), tables);
  await writeAll(await disk.openKeyValue('log'), generateCatalog(packs));
  await writeAll(await disk.openKeyValue('index'), generateIndex(windows));
}

async function writeAll(store: KeyValueStore, operations: Iterable<KeyValueOperation>): Promise<void> {
  const batch: KeyValueOperation[] = [];
  for (const operation of operations)
    if (batch.push(operation) === operationsPerBatch) await store.batch(batch.splice(0), { sync: false });
  await store.batch(batch, { sync: true });
  await store.close();
}

function createPack(pack: number): PackInfo {
  const [first, last, term] = [asIndex(pack * entriesPerPack + 1), asIndex((pack + 1) * entriesPerPack), asTerm(1)];
  return {
    first,
    last,
    state: 'packed',
    bytes: packedBytesPerSpan * spansPerPack,
    entryBytes: unpackedBytesPerSpan * spansPerPack,
    termRuns: [{ term, first }],
    previousHash: getHash(first - 1),
    end: { index: last, term, hash: getHash(last) },
    timeMs: getTimeMs(last),
    trimIndex: emptyLog.index,
  };
}

function* generateCatalog(packCount: number): Generator<KeyValueOperation, void, void> {
  for (let start = 0; start < packCount; start += limits.runPacks) {
    const run = Array.from({ length: Math.min(limits.runPacks, packCount - start) }, (_, n) => createPack(start + n));
    const bytes = run.length * spansPerPack * (storedBytesPerSpan - packedBytesPerSpan - 1);
    (run[0] as PackInfo).runIndex = {
      last: (run.at(-1) as PackInfo).last,
      packsChecksum: computePacksChecksum(run),
      checksum: mix32(start),
      chunkCount: Math.ceil(bytes / chunkBytes),
      bytes,
    };
    yield* run.map(createCatalogPut);
  }
}

function* generateIndex(windowCount: number): Generator<KeyValueOperation, void, void> {
  const emptyFilter = BloomFilter.withCapacity(limits.indexWindowTraces);
  const firstWithFilter = windowCount - limits.traceFilterBytesMax / emptyFilter.bytes.length;
  const buckets = new Uint8Array(postingBucketCount / 8).fill(0xff);
  let signatures: SignatureWriter | null = null;
  for (let number = 0; number < windowCount; number += 1) {
    const [first, last] = [asIndex(number * entriesPerWindow + 1), asIndex((number + 1) * entriesPerWindow)];
    const postings = Array.from({ length: tracesPerBucket }, (_, trace) => getTrace(number, trace));
    const hasSignatures = getLastWindowInGroup(number) < firstWithFilter;
    // Startup reads and discards the filter of a window with signatures, so only its size matters. The other filters
    // have half of their bits set, as when they are full.
    const filter = hasSignatures
      ? emptyFilter
      : new BloomFilter(emptyFilter.bytes.map((_, n) => mix32(n ^ (number << 14))));
    if (!hasSignatures) for (const { fingerprint } of postings) filter.add(fingerprint);
    const stats = { bytes: unpackedBytesPerSpan * spansPerWindow, timeMs: getTimeMs(last) };
    const window = new records.StoredWindow(number, { first, last, stats, filter, buckets });
    window.rollupFormat = 2;
    const times = { near: { min: getTimeMs(first), max: stats.timeMs }, far: emptyTimeRange };
    yield { type: 'put', key: records.windowKey(number), value: window.encode() };
    yield createPutRecord(records.timesKey(number), records.encodeTimes(times));
    yield createPutRecord(records.duplicatesKey(number), encodeDuplicateMarks([]));
    yield createPutRecord(records.bucketKey(number, 0), encodePostings(postings, first));
    if (!hasSignatures) continue;
    (signatures ??= new SignatureWriter([window])).add(window, 0, postings);
    if (number < getLastWindowInGroup(number)) continue;
    yield* signatures.records.slice(0, 1);
    signatures = null;
  }
  const [key, applied] = [records.flushKey(windowCount - 1), asIndex(windowCount * entriesPerWindow)];
  yield {
    type: 'put',
    key,
    value: records.encodeFlushRecord(key, { ...indexIdentity, applied, hash: getHash(applied), firstWindow: 0 }),
  };
}

/**
 * Creates a LevelDB store whose MANIFEST lists empty files as tables of the last level. Their keys sort before all
 * packs, so LevelDB tracks them, but never opens them. The format is in LevelDB's db/version_edit.cc.
 */
function writeTableList(path: string, tableCount: number): void {
  const tags = { logNumber: 2, nextFile: 3, lastSequence: 4, newFile: 7 };
  // With these sizes, each record has 64 bytes, so none crosses a block boundary.
  const [firstNumber, keyBytes, lastLevel] = [2 ** 14, 23, 6];
  const manifest = new ByteWriter();
  const writeEdit = (numbers: readonly number[], keys: readonly Uint8Array[]): void => {
    const edit = new ByteWriter();
    // The type of a record that is not fragmented.
    edit.writeByte(1);
    edit.writeVarints(Uint32Array.from(numbers));
    for (const key of keys) edit.writeBytes(Uint8Array.of(key.length, ...key));
    const header = Buffer.alloc(6);
    header.writeUInt32LE(maskedCrc32c(edit.bytes));
    header.writeUInt16LE(edit.bytes.length - 1, 4);
    for (const bytes of [header, edit.bytes]) manifest.writeBytes(bytes);
  };
  mkdirSync(path, { recursive: true });
  for (let number = firstNumber; number < firstNumber + tableCount; number += 1) {
    const key = Buffer.alloc(keyBytes);
    key.writeUInt32BE(number, 1);
    writeEdit([tags.newFile, lastLevel, number, chooseTableBytes(number - firstNumber)], [key, key]);
    writeFileSync(join(path, `${String(number).padStart(6, '0')}.ldb`), '');
  }
  writeEdit([tags.logNumber, 0, tags.nextFile, firstNumber + tableCount, tags.lastSequence, 0], []);
  writeFileSync(join(path, 'MANIFEST-000002'), manifest.bytes);
  writeFileSync(join(path, 'CURRENT'), 'MANIFEST-000002\n');
}
