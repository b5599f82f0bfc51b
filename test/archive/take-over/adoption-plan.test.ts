/**
 * Tests how a take-over handles each file, hold and deletion, and which files of other clusters the sweep removes
 * afterward.
 */
import { describe, expect, test } from 'vitest';
import { buildAdoptedFile, planAdoption } from '../../../src/archive/take-over/adoption-plan.ts';
import { planCompliance } from '../../../src/archive/take-over/compliance-plan.ts';
import { toPurgedName, toHeldCopyName, toAdoptedName, parseRevision } from '../../../src/archive/file-name.ts';
import { listFilesToDelete, listLiveFiles } from '../../../src/archive/live-files.ts';
import { findAdoptedFiles } from '../../../src/archive/ownership.ts';
import { sweepOrphans } from '../../../src/archive/sweep.ts';
import { asIndex, emptyLog } from '../../../src/raft/types.ts';
import { getClusterEpoch } from '../../../src/store/epoch.ts';
import { toTraceSet } from '../../../src/store/tombstone-set.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { encodeDeletions } from '../../../src/store/log/deletion-list.ts';
import type { JournalEntry } from '../../../src/store/log/archive-journal.ts';
import { createMemoryStore } from '../memory-store.ts';

const [previousEpoch, epoch] = ['aaaaaaaa', 'bbbbbbbb'];
const dayMs = 86_400_000;
const dateMs = Date.parse('2026-12-17');
const knownName = `keep=30d/date=2026-12-17/${previousEpoch}-000000000010-000000000019`;
const newerName = `keep=30d/date=2026-12-17/${previousEpoch}-000000000020-000000000029`;
const withRevision = (name: string, number: number): string => toPurgedName(name, asIndex(number));
const traceId = '1'.repeat(32);

const createFile = (name: string): ArchivedFile => ({
  ...{ name, first: asIndex(10), last: asIndex(19), firstMs: dateMs, lastMs: dateMs, cleanTo: asIndex(0) },
  ...{ earliestNanos: '0', latestNanos: '0', spans: 1, bytes: 1, filterBytes: 1, sha256: name, filterSha256: '' },
});
const createJournal = (...steps: readonly object[]): readonly JournalEntry[] =>
  steps.map((step, offset) => ({ epoch, to: 19, index: 100 + offset, ...step }) as JournalEntry);
/** The journal entry that records the known file. */
const written = { what: 'files', files: [createFile(knownName)] };
/** The journal entry with which an earlier take-over dropped the known file, because it was missing. */
const dropped = { what: 'adopt', names: [knownName], files: [] };

function plan(
  names: readonly string[],
  { entries = createJournal(written), shouldRename = false, nowMs = dateMs, published = [] as string[] } = {},
) {
  const owner = { cluster: 'c', writer: 'nodes' } as const;
  const survey = {
    owner,
    names,
    namesWithoutFilter: [],
    hasState: false,
    publishedStates: published.map((name) => ({ kind: 'files', files: [createFile(name)] }) as const),
    unreadableStateFiles: [],
  };
  const { adoptions, removedFiles, missingFiles, missingNewFiles } = planAdoption({
    ...{ entries, survey, abandonedRecords: [], epoch, hadOtherOwner: true, shouldRename, nowMs },
  });
  return {
    adopted: adoptions.map(({ name, renameTo }) => (renameTo === null ? name : `rename ${name}`)),
    removed: removedFiles.length,
    missing: missingFiles.length + missingNewFiles.length,
  };
}

test.each<[string, Parameters<typeof plan>, Partial<ReturnType<typeof plan>>]>([
  ['a known file is kept', [[knownName]], {}],
  ['a newer file is adopted', [[knownName, newerName]], { adopted: [newerName] }],
  [
    'the highest revision wins',
    [[knownName, withRevision(knownName, 900), withRevision(knownName, 50)]],
    { adopted: [withRevision(knownName, 900)] },
  ],
  ['an absent file is missing', [[]], { missing: 1 }],
  ['an absent file past its retention counts as expired', [[], { nowMs: dateMs + 31 * dayMs }], { removed: 1 }],
  [
    'a newer file that the previous cluster listed is missing if it is absent',
    [[knownName], { published: [knownName, newerName, withRevision(newerName, 50)] }],
    { missing: 1 },
  ],
  [
    'a newer file is not missing if another revision is present',
    [[knownName, withRevision(newerName, 50)], { published: [knownName, newerName] }],
    { adopted: [withRevision(newerName, 50)] },
  ],
  [
    'a newer file is not missing once it is past its retention',
    [[knownName], { published: [knownName, newerName], nowMs: dateMs + 31 * dayMs }],
    {},
  ],
  ["this cluster's own unrecorded upload is ignored", [[knownName, newerName.replace(previousEpoch, epoch)]], {}],
  [
    'an expired file is not adopted again',
    [[knownName], { entries: createJournal(written, { what: 'expire', names: [knownName], held: [] }) }],
    {},
  ],
  [
    'a missing file is adopted when it reappears',
    [[knownName], { entries: createJournal(written, dropped) }],
    { adopted: [knownName] },
  ],
  ['a known file is renamed', [[knownName], { shouldRename: true }], { adopted: [`rename ${knownName}`] }],
  [
    'an interrupted copy is repeated',
    [[toAdoptedName(knownName), knownName], { shouldRename: true }],
    { adopted: [`rename ${knownName}`] },
  ],
  [
    'an unrecorded rename is recorded',
    [[toAdoptedName(knownName)], { shouldRename: true }],
    { adopted: [toAdoptedName(knownName)] },
  ],
])('%s', (_, input, expected) => {
  expect(plan(...input)).toEqual({ adopted: [], removed: 0, missing: 0, ...expected });
});

test('a file that is adopted without its metadata record gets no log range, and does not expire early', () => {
  const adoption = { name: newerName, renameTo: null, replaces: null, record: null };
  const file = buildAdoptedFile(adoption, {
    name: newerName,
    contents: createFile(newerName),
    periodMs: 1_000,
    nowMs: dateMs + 9 * dayMs,
  });
  expect(file).toMatchObject({ first: 0, last: 0, cleanTo: 0, firstMs: dateMs, lastMs: dateMs + dayMs + 1_000 });
});

test.each([50, 900, 901])('a purge through entry %i gives a file with revision 900 a higher revision', (cleanTo) => {
  expect(parseRevision(withRevision(withRevision(knownName, 900), cleanTo))).toBeGreaterThan(900);
});

test('keeps a file that was removed from the journal and later adopted again', () => {
  const entries = createJournal(
    written,
    { what: 'clean', names: [knownName], files: [] },
    { ...written, what: 'adopt', names: [] },
  );
  expect([listLiveFiles(entries).length, listFilesToDelete(entries, null).length]).toEqual([1, 0]);
});

describe('the sweep after a take-over', () => {
  const current = withRevision(knownName, 900);
  const adopted = { what: 'adopt', names: [knownName], files: [createFile(current)] };
  const skipped = { what: 'taken-over', skipped: [{ name: withRevision(knownName, 50) }] };

  test.each<[string, string, readonly object[], boolean]>([
    ['removes an obsolete revision', withRevision(knownName, 800), [adopted], false],
    ['removes a held copy whose trace is in no source file', toHeldCopyName(current, traceId), [adopted], false],
    [
      'removes a revision of an expired file',
      knownName,
      [adopted, { what: 'expire', names: [current], held: [] }],
      false,
    ],
    ['keeps a revision that the log may still record', withRevision(current, 200), [adopted], true],
    ['keeps a file that was never adopted', newerName, [adopted], true],
    ['keeps a held copy of a file that was never adopted', toHeldCopyName(newerName, traceId), [adopted], true],
    ['keeps a file that was missing and has reappeared', knownName, [dropped], true],
    ['keeps a revision that could not be read', withRevision(knownName, 50), [skipped], true],
  ])('%s', async (_, name, steps, isKept) => {
    const entries = createJournal(written, { what: 'take-over' }, ...steps);
    const liveNames = new Set(listLiveFiles(entries).map((file) => file.name));
    const stored = new Set([...liveNames, name]);
    const store = createMemoryStore({
      names: () => stored,
      payloads: () => [],
      remove: (removedName) => void stored.delete(removedName),
      delay: () => Promise.resolve(),
    });
    await sweepOrphans(store, {
      epoch,
      archivedThrough: asIndex(99),
      latestEntryIndex: asIndex(110),
      liveNames,
      adoptedFiles: findAdoptedFiles(entries, epoch),
    });
    expect(stored).toEqual(new Set(isKept ? [...liveNames, name] : liveNames));
  });
});

test.each([
  [
    'an inherited hold is released, and the trace is deleted',
    5,
    { endedHolds: [{ traceId }], deletions: [{ ticket: 'DSR-1' }], conflicts: [] },
  ],
  [
    'a hold that this cluster placed prevents the deletion',
    15,
    { endedHolds: [], deletions: [], conflicts: [{ traceId }] },
  ],
])('the previous cluster deleted a held trace: %s', (_, sinceMs, expected) => {
  const part = {
    previous: emptyLog,
    index: asIndex(1),
    deletion: 1,
    isLast: true,
    ticket: 'DSR-1',
    by: null,
    atMs: 20,
    spans: 1,
  };
  const list = encodeDeletions({
    clusterId: 'c',
    atMs: 20,
    parts: [{ ...part, traceIds: Buffer.from(traceId, 'hex') }],
  });
  const result = planCompliance({
    publishedStates: [
      { kind: 'deletions', list },
      { kind: 'holds', holds: [], asOf: { epoch: getClusterEpoch('c'), term: 1, index: 1 } },
    ],
    holds: [{ traceId, ticket: 'case 12', sinceMs, by: 'ada' }],
    ...{
      abandonedHolds: [],
      newFileNames: [],
      tombstones: toTraceSet([]),
      inheritedLogEnds: [],
      inheritedAtMs: 10,
      nowMs: 30,
    },
  });
  expect(result).toMatchObject(expected);
});

test.for([
  // The hold was published at index 40. If the inherited log extends past that index, the hold has since been released.
  ['includes its release', { epoch: 'aaaaaaaa', term: 3, index: 41 }, false],
  ['includes its release, and ends in a later term', { epoch: 'aaaaaaaa', term: 4, index: 50 }, false],
  ['ends before the hold', { epoch: 'aaaaaaaa', term: 3, index: 39 }, true],
  ['comes from a deposed leader', { epoch: 'aaaaaaaa', term: 2, index: 90 }, true],
  ['comes from another cluster', { epoch: 'bbbbbbbb', term: 3, index: 41 }, true],
] as const)('adds a published hold unless it was released: the inherited log %s', ([, end, isAdded]) => {
  const hold = { traceId: '1'.repeat(32), ticket: 'case 12', sinceMs: 5, by: 'ada' };
  const { addedHolds } = planCompliance({
    publishedStates: [{ kind: 'holds', holds: [hold], asOf: { epoch: 'aaaaaaaa', term: 3, index: 40 } }],
    inheritedLogEnds: [end],
    ...{
      holds: [],
      abandonedHolds: [],
      newFileNames: [],
      tombstones: toTraceSet([]),
      inheritedAtMs: 10,
      nowMs: 30,
    },
  });
  expect(addedHolds).toEqual(isAdded ? [hold] : []);
});
