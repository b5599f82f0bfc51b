/**
 * Tests finding the time since which the archive and the log together have every span. An old file does not prove that
 * all later spans still exist, because newer files may have expired or been skipped.
 */
import { expect, test } from 'vitest';
import { findCompleteFromMs } from '../../src/archive/coverage.ts';
import { asIndex, emptyLog, zeroHash } from '../../src/raft/types.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';

/** Each file has ten entries, and the time of each entry equals its index. */
const createFile = (name: string, first: number): ArchivedFile => ({
  ...{ name, first: asIndex(first), last: asIndex(first + 9), firstMs: first, lastMs: first + 9, earliestNanos: '0' },
  ...{ latestNanos: '0', spans: 1, bytes: 1, filterBytes: 1, sha256: '', filterSha256: '', cleanTo: asIndex(0) },
});
const archivedTo = (to: number) => ({
  ...{ epoch: 'e', previous: { index: asIndex(0), hash: zeroHash }, settings: { everyMs: 1, keep: [] } },
  ...{ index: asIndex(to + 1), to: asIndex(to) },
});
const write = (first: number, ...names: readonly string[]): JournalEntry => ({
  ...archivedTo(first + 9),
  what: 'files',
  first: asIndex(first),
  files: names.map((name) => createFile(name, first)),
});
const expire = (names: string[], held: ArchivedFile[] = []): JournalEntry => ({
  ...archivedTo(30),
  what: 'expire',
  names,
  held,
});
const skip = (first: number): JournalEntry => ({ ...archivedTo(first + 9), what: 'skip', first: asIndex(first) });
const begin = (to: number): JournalEntry => ({ ...archivedTo(to), what: 'begin' });
const stop = (to: number): JournalEntry => ({ ...archivedTo(to), what: 'stop' });
const threeRanges = [begin(0), write(1, 'a', 'a kept'), write(11, 'b', 'b kept'), write(21, 'c')];
const purge: JournalEntry = {
  ...archivedTo(30),
  what: 'clean',
  names: ['b'],
  files: [],
  cleanTo: asIndex(30),
  atMs: 0,
};
const dropMissing: JournalEntry = { ...archivedTo(30), what: 'adopt', names: ['b'], files: [], holdsBack: true };

test.each<[string, JournalEntry[], number]>([
  ['nothing has been removed', threeRanges, 0],
  ['a purge has emptied a file', [...threeRanges, purge], 0],
  ['a longer rule keeps the oldest files', [...threeRanges, expire(['a', 'b'])], 20],
  ['a hold keeps a trace of the oldest file', [...threeRanges, expire(['a', 'a kept'], [createFile('held', 1)])], 10],
  ['a file has expired before its entries', [...threeRanges, expire(['c'])], 25],
  ['a take-over has dropped a missing file', [...threeRanges, dropMissing], 20],
  ['a range was skipped', [write(1, 'a'), skip(11), write(21, 'c')], 21],
  ['the newest range was skipped', [write(1, 'a'), write(11, 'b'), skip(21)], 25],
  ['entries expired after a stop', [write(1, 'a'), stop(10)], 25],
  ['archiving resumed after entries had expired', [write(1, 'a'), stop(10), begin(20), write(21, 'c')], 21],
  ['archiving resumed in time', [write(1, 'a'), stop(10), begin(10), write(11, 'b'), write(21, 'c')], 0],
])('finds the end of the newest gap if %s', (_, entries, expectedMs) => {
  expect(findCompleteFromMs(entries, { position: { ...emptyLog, index: asIndex(25) }, timeMs: 25 })).toBe(expectedMs);
});
