/**
 * Tests which files may still contain a deleted trace, according to the archive journal. `cleanTo` is the purge
 * watermark: the log index through which deletions have been purged. In a purge's progress, `files` have been
 * rewritten, `left` are still to be checked, and `sinceMs` is the time of completion.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  type ArchivePurgeProgress,
  computePurgeProgress,
  getPurgeWatermark,
  listFilesToDelete,
  listLiveFiles,
  listUnpurgedFiles,
} from '../../src/archive/live-files.ts';
import { buildClaim } from '../../src/archive/ownership.ts';
import { asIndex, zeroHash } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';

const createFile = (name: string, first: number, cleanTo = 0): ArchivedFile => ({
  ...{ name, first: asIndex(first), last: asIndex(first + 9), firstMs: 0, lastMs: 0, earliestNanos: '0' },
  ...{ latestNanos: '0', spans: 1, bytes: 1, filterBytes: 1, sha256: '', filterSha256: '', cleanTo: asIndex(cleanTo) },
});
const common = { epoch: 'e', previous: { index: asIndex(0), hash: zeroHash }, settings: { everyMs: 1, keep: [] } };
const createFilesEntry = (index: number, ...added: readonly ArchivedFile[]): JournalEntry => ({
  ...{ ...common, what: 'files', index: asIndex(index), first: asIndex(1), to: asIndex(index - 1), files: added },
});
const createPurgeEntry = (
  index: number,
  cleanTo: number,
  removed: readonly string[] = [],
  ...added: ArchivedFile[]
): JournalEntry => ({
  ...{ ...common, what: 'clean', index: asIndex(index), to: asIndex(index - 1), names: removed, files: added },
  ...{ cleanTo: asIndex(cleanTo), atMs: 1_000 * index },
});
const listUnpurged = (entries: readonly JournalEntry[], deletionIndex: number): string[] =>
  listUnpurgedFiles(entries, asIndex(deletionIndex)).map(({ file: { name }, cleanTo }) => `${name} ${cleanTo}`);

test('a purge entry completes a deletion, and a file that was being written meanwhile is checked again', () => {
  const before = [
    createFilesEntry(20, createFile('a', 1), createFile('b', 1)),
    createFilesEntry(30, createFile('c', 11)),
  ];
  expect(listUnpurged(before, 40)).toEqual(['c 0', 'a 0', 'b 0']);
  expect(computePurgeProgress(before, asIndex(40))).toEqual({ files: 0, left: 3, sinceMs: null });

  const started = [...before, createPurgeEntry(50, 0, ['b'], createFile('b-c45', 1, 45))];
  expect(listLiveFiles(started).map(({ name }) => name)).toEqual(['a', 'b-c45', 'c']);
  expect(listFilesToDelete(started, asIndex(30)).map(({ name }) => name)).toEqual(['b']);
  expect(listUnpurged(started, 40)).toEqual(['c 0', 'a 0']);

  const done = [...started, createPurgeEntry(60, 40)];
  expect(listUnpurged(done, 40)).toEqual([]);
  expect(computePurgeProgress(done, asIndex(40))).toEqual({ files: 1, left: 0, sinceMs: 60_000 });
  const late = [...done, createFilesEntry(70, createFile('d', 21, 35), createFile('e', 21, 40))];
  expect(listUnpurged(late, 40)).toEqual(['d 35']);
  expect(computePurgeProgress(late, asIndex(40))).toEqual({ files: 1, left: 1, sinceMs: null });
  // The next deletion checks every file, starting from its own purge watermark.
  expect(listUnpurged(late, 65)).toEqual(['d 35', 'e 40', 'b-c45 45', 'c 40', 'a 40']);
  expect(computePurgeProgress([], asIndex(40))).toBeNull();
});

test('the purger and the writer replay each version of the journal only once', () => {
  let readCount = 0;
  const entries = new Proxy([createFilesEntry(20, createFile('a', 1)), createPurgeEntry(50, 40)], {
    get(target, key): unknown {
      if (key !== 'length') readCount += 1;
      return Reflect.get(target, key);
    },
  });
  const poll = (journal: readonly JournalEntry[]): unknown[] => [
    getPurgeWatermark(journal),
    listUnpurged(journal, 60),
    buildClaim(journal, 'c1').newestFileName,
  ];
  expect(poll(entries)).toEqual([40, ['a 40'], 'a']);
  readCount = 0;
  expect(poll(entries)).toEqual([40, ['a 40'], 'a']);
  expect(readCount).toBe(0);
  expect(poll([...entries, createPurgeEntry(70, 60, ['a'], createFile('b', 1, 60))])).toEqual([60, [], 'b']);
});

/** A naive reference implementation of `computePurgeProgress`. */
function scanPurgeProgress(entries: readonly JournalEntry[], deletionIndex: number): ArchivePurgeProgress | null {
  const purges = entries.filter((entry) => entry.what === 'clean');
  const left = listLiveFiles(entries).filter((file) => {
    const addedAt = entries.find((entry) => 'files' in entry && entry.files.includes(file))?.index ?? 0;
    const laterPurges = purges.filter(({ index }) => index >= addedAt);
    return [file, ...laterPurges].every(({ cleanTo }) => cleanTo < deletionIndex);
  }).length;
  const completion = purges.find(({ index, cleanTo }) => index > deletionIndex && cleanTo >= deletionIndex);
  const files = purges
    .filter(({ index }) => index > deletionIndex && index <= (completion?.index ?? Infinity))
    .flatMap(({ names }) => names).length;
  if (files === 0 && left === 0 && completion === undefined) return null;
  return { files, left, sinceMs: left > 0 ? null : (completion?.atMs ?? null) };
}

test('the progress of every deletion matches a scan of the journal', async () => {
  const names = fc.subarray(['a', 'b', 'c']);
  const watermark = fc.nat(25);
  const step = fc.record({
    isPurge: fc.boolean(),
    removed: names,
    added: names,
    cleanTo: watermark,
    fileCleanTo: watermark,
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 10 }), (steps) => {
      const entries = steps.map(({ isPurge, removed, added, cleanTo, fileCleanTo }, n) => {
        const files = added.map((name) => createFile(name, n, fileCleanTo));
        return isPurge
          ? createPurgeEntry(2 * n + 2, cleanTo, removed, ...files)
          : createFilesEntry(2 * n + 2, ...files);
      });
      for (let index = 1; index <= 26; index += 1)
        expect(computePurgeProgress(entries, asIndex(index))).toEqual(scanPurgeProgress(entries, index));
    }),
  );
});

test('computes the progress of 10,000 deletions without rescanning the journal for each one', () => {
  const deletionCount = 10_000;
  let readCount = 0;
  const countReads: ProxyHandler<JournalEntry> = {
    get(target, key): unknown {
      readCount += 1;
      if (readCount > 100 * deletionCount) throw new Error('the journal was read too often');
      return Reflect.get(target, key);
    },
  };
  // Each deletion is between the entry that adds a file and the entry that rewrites it.
  const deletionIndexes = Array.from({ length: deletionCount }, (_, n) => asIndex(3 * n + 2));
  const entries = deletionIndexes
    .flatMap((index) => [
      createFilesEntry(index - 1, createFile(`${index}`, index)),
      createPurgeEntry(index + 1, index, [`${index}`], createFile(`${index}-c`, index, index)),
    ])
    .map((entry) => new Proxy(entry, countReads));
  expect(deletionIndexes.map((index) => computePurgeProgress(entries, index))).toEqual(
    deletionIndexes.map((index) => ({ files: 1, left: 0, sinceMs: 1_000 * (index + 1) })),
  );
});
