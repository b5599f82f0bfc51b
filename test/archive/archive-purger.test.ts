/**
 * Tests which entries the purger proposes for a given archive journal (rule J5 in docs/protocol.md). A `clean` entry
 * records a purge, and `cleanTo` is the log index through which deletions have been purged.
 */
import { expect, test, vi } from 'vitest';
import { ArchiveFileError } from '../../src/common/archive-faults.ts';
import { UnindexedFilesError } from '../../src/archive/archive-reader.ts';
import type { PurgeTask } from '../../src/archive/archive-worker.ts';
import { ArchivePurger, type PurgerOptions, type PurgeStep } from '../../src/archive/archive-purger.ts';
import { toHeldCopyName, toPurgedName } from '../../src/archive/file-name.ts';
import { computePurgeProgress, listUnpurgedFiles } from '../../src/archive/live-files.ts';
import type { SweepResult, SweepTask } from '../../src/archive/sweep.ts';
import type { LogGroup } from '../../src/replication/log-group.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';
import { limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { type ArchiveState, asIndex } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import type { JournalEntry } from '../../src/store/log/archive-journal.ts';
import { MemoryWorker } from './memory-worker.ts';

const deletionIndex = asIndex(10);

const createCorruptionError = (files: readonly ArchivedFile[]): ArchiveFileError =>
  new ArchiveFileError(files.map(({ name }) => ({ name, problem: 'corrupt', reason: '' })));

/** Rewrites every file, except that a file in `busy` fails once, and a file in `corrupt` always fails. */
class RewritingWorker extends MemoryWorker {
  readonly busy = new Set<string>();
  readonly corrupt = new Set<string>();
  readonly sweeps: SweepTask[] = [];

  override async sweep(task: SweepTask): Promise<SweepResult> {
    this.sweeps.push(task);
    return { unsweptThrough: null };
  }

  override purge({ file, cleanTo }: PurgeTask): Promise<readonly ArchivedFile[]> {
    if (this.corrupt.has(file.name)) return Promise.reject(createCorruptionError([file]));
    if (this.busy.delete(file.name)) return Promise.reject(new Error('the bucket is busy'));
    return Promise.resolve([{ ...file, name: toPurgedName(file.name, cleanTo), cleanTo }]);
  }
}

function createPurger(
  entries: readonly JournalEntry[],
  options: Omit<PurgerOptions, 'node'>,
  status = { applied: asIndex(20) },
): { readonly purger: ArchivePurger; readonly runStep: () => Promise<PurgeStep | null> } {
  const clock = { monotonicMs: () => 0, nowMs: () => 0 };
  const tombstoneJournal = {
    loadThrough: async () => [{ index: deletionIndex, deletion: 1, isLast: true, traceIds: Buffer.alloc(16) }],
  };
  const node = {
    context: { archiveJournal: { entries }, tombstoneJournal, platform: { clock }, limits, logger: silentLogger },
  };
  const group = {
    tombstones: { isEmpty: false, newestIndex: deletionIndex },
    tombstoneTracker: { isRebuilding: false },
    replica: { status },
    metadata: { current: { erased: {} } },
  };
  const archive = { epoch: '687f40c2', to: asIndex(9), newest: { index: asIndex(12) } } as ArchiveState;
  const purger = new ArchivePurger({ node: node as unknown as RaftNode, ...options });
  return { purger, runStep: () => purger.runStep(group as unknown as LogGroup, archive, asIndex(20)) };
}

test.each([
  { reason: 'a file cannot be rewritten yet', fileCount: 2, busy: ['file-1'], remaining: ['file-1'] },
  { reason: 'the files do not fit into one entry', fileCount: 9, busy: [], remaining: ['file-8'] },
])('files recorded after a purge has completed remain unpurged when $reason', async (scenario) => {
  // These uploads started before the deletion, but the log recorded them after the entry that completed it.
  const files = Array.from({ length: scenario.fileCount }, (_, n) => ({ name: `file-${n}`, cleanTo: 0 }));
  const entries = [
    { what: 'clean', index: 11, names: [], files: [], cleanTo: deletionIndex, atMs: 0 },
    { what: 'files', index: 12, files },
  ] as unknown as JournalEntry[];
  const worker = new RewritingWorker();
  for (const name of scenario.busy) worker.busy.add(name);
  const applyStep = async (index: number): Promise<void> => {
    entries.push({ ...(await createPurger(entries, { worker }).runStep()), index } as JournalEntry);
  };

  await applyStep(21);
  expect(listUnpurgedFiles(entries, deletionIndex).map(({ file }) => file.name)).toEqual(scenario.remaining);
  expect(computePurgeProgress(entries, deletionIndex)).toMatchObject({ left: 1, sinceMs: null });

  await applyStep(22);
  expect(listUnpurgedFiles(entries, deletionIndex)).toEqual([]);
});

test('faulty files keep a deletion unfinished and are reported, while all other files are purged and swept', async () => {
  const files = Array.from({ length: 12 }, (_, n) => ({ name: `file-${n}`, cleanTo: 0 }) as ArchivedFile);
  const [corrupt, intact] = [files.slice(0, 10), files.slice(10)];
  const entries = [{ what: 'files', index: 9, files }] as unknown as JournalEntry[];
  const worker = new RewritingWorker();
  for (const { name } of corrupt) worker.corrupt.add(name);
  const locations = intact.map((file) => ({ file, groups: [0] }));
  const reader = {
    locateTrace: () => Promise.reject(new UnindexedFilesError(createCorruptionError(corrupt), locations, corrupt)),
  };
  const { purger, runStep } = createPurger(entries, { worker, reader });

  const step = await runStep();
  expect(step).toMatchObject({ names: ['file-10', 'file-11'], cleanTo: 0 });
  entries.push({ ...step, index: 21 } as JournalEntry);
  expect(await runStep()).toBeNull();
  expect(purger.failure).toMatch(/file-0 is corrupt.*and 5 more/);
  expect(worker.sweeps).toMatchObject([{ deletionIndex: null }]);
});

test.each([
  { tenant: 'default', isBlocked: true },
  { tenant: 'prod', isBlocked: false },
])(
  'a faulty held copy in tenant $tenant blocks a deletion in the default tenant: $isBlocked',
  async ({ tenant, isBlocked }) => {
    const copy = { name: toHeldCopyName('keep=1d/file', '0'.repeat(32), tenant), cleanTo: 0 } as ArchivedFile;
    const entries = [{ what: 'expire', index: 9, names: [], held: [copy] }] as unknown as JournalEntry[];
    const worker = new RewritingWorker();
    worker.corrupt.add(copy.name);
    const reader = { locateTrace: async () => [{ file: copy, groups: [0] }] };
    const { purger, runStep } = createPurger(entries, { worker, reader });

    expect((await runStep())?.cleanTo).toBe(isBlocked ? undefined : deletionIndex);
    expect(purger.failure !== null).toBe(isBlocked);
  },
);

test.each([
  { traceId: '0'.repeat(32), isBlocked: true },
  { traceId: '1'.repeat(32), isBlocked: false },
])('an unindexed held copy of $traceId blocks only the deletion of that trace', async ({ traceId, isBlocked }) => {
  const copy = { name: toHeldCopyName('keep=1d/file', traceId), cleanTo: 0 } as ArchivedFile;
  const entries = [{ what: 'expire', index: 9, names: [], held: [copy] }] as unknown as JournalEntry[];
  const worker = new RewritingWorker();
  worker.corrupt.add(copy.name);
  const reader = {
    locateTrace: () => Promise.reject(new UnindexedFilesError(createCorruptionError([copy]), [], [copy])),
  };
  const { purger, runStep } = createPurger(entries, { worker, reader });

  expect((await runStep())?.cleanTo).toBe(isBlocked ? undefined : deletionIndex);
  expect(purger.failure !== null).toBe(isBlocked);
});

test('a restarted leader does not mark files as purged before it has applied the deletion again', async () => {
  const entries = [{ what: 'files', index: 9, files: [{ name: 'file-0', cleanTo: 0 }] }] as unknown as JournalEntry[];
  const worker = new RewritingWorker();
  // Like the real worker, keep the file if the task names no trace.
  vi.spyOn(worker, 'purge').mockImplementation(async ({ file, deletedTraces }) =>
    deletedTraces.length === 0 ? [file] : [],
  );
  const status = { applied: asIndex(deletionIndex - 1) };
  const { runStep } = createPurger(entries, { worker }, status);

  expect(await runStep()).toBeNull();
  status.applied = asIndex(20);
  expect(await runStep()).toMatchObject({ names: ['file-0'], cleanTo: 0 });
});
