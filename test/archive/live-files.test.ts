/** What the journal says of deletions: which files may still have a deleted trace. */
import { expect, test } from 'vitest';
import {
  computePurgeProgress,
  listFilesToDelete,
  listLiveFiles,
  listUnpurgedFiles,
} from '../../src/archive/live-files.ts';
import { asIndex, zeroHash } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';

const file = (name: string, first: number, cleanTo = 0): ArchivedFile => ({
  ...{ name, first: asIndex(first), last: asIndex(first + 9), firstMs: 0, lastMs: 0, earliestNanos: '0' },
  ...{ latestNanos: '0', spans: 1, bytes: 1, filterBytes: 1, sha256: '', filterSha256: '', cleanTo: asIndex(cleanTo) },
});
const common = { epoch: 'e', previous: { index: asIndex(0), hash: zeroHash }, settings: { everyMs: 1, keep: [] } };
const files = (index: number, ...added: readonly ArchivedFile[]): JournalEntry => ({
  ...{ ...common, what: 'files', index: asIndex(index), first: asIndex(1), to: asIndex(index - 1), files: added },
});
const clean = (
  index: number,
  cleanTo: number,
  ended: readonly string[] = [],
  ...added: ArchivedFile[]
): JournalEntry => ({
  ...{ ...common, what: 'clean', index: asIndex(index), to: asIndex(index - 1), names: ended, files: added },
  ...{ cleanTo: asIndex(cleanTo), atMs: 1_000 * index },
});
const unclean = (entries: readonly JournalEntry[], erasedTo: number): string[] =>
  listUnpurgedFiles(entries, asIndex(erasedTo)).map(({ file: { name }, cleanTo }) => `${name} ${cleanTo}`);

test('a deletion is done once an entry says so, and a file that was being written meanwhile is looked at again', () => {
  const before = [files(20, file('a', 1), file('b', 1)), files(30, file('c', 11))];
  expect(unclean(before, 40)).toEqual(['c 0', 'a 0', 'b 0']);
  expect(computePurgeProgress(before, asIndex(40))).toEqual({ files: 0, left: 3, sinceMs: null });

  const begun = [...before, clean(50, 0, ['b'], file('b-c45', 1, 45))];
  expect(listLiveFiles(begun).map(({ name }) => name)).toEqual(['a', 'b-c45', 'c']);
  expect(listFilesToDelete(begun, asIndex(30)).map(({ name }) => name)).toEqual(['b']);
  expect(unclean(begun, 40)).toEqual(['c 0', 'a 0']);

  const done = [...begun, clean(60, 40)];
  expect(unclean(done, 40)).toEqual([]);
  expect(computePurgeProgress(done, asIndex(40))).toEqual({ files: 1, left: 0, sinceMs: 60_000 });
  const late = [...done, files(70, file('d', 21, 35), file('e', 21, 40))];
  expect(unclean(late, 40)).toEqual(['d 35']);
  expect(computePurgeProgress(late, asIndex(40))).toEqual({ files: 1, left: 1, sinceMs: null });
  // The next deletion looks at all files, from where each of them is clean.
  expect(unclean(late, 65)).toEqual(['d 35', 'e 40', 'b-c45 45', 'c 40', 'a 40']);
  expect(computePurgeProgress([], asIndex(40))).toBeNull();
});
