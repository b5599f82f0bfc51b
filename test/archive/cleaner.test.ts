/** The entries that the cleaner proposes for a given journal (rule J5). */
import { expect, test } from 'vitest';
import type { CleanTask } from '../../src/archive/archive-worker.ts';
import { Cleaner, type CleanStep } from '../../src/archive/cleaner.ts';
import { nameOfClean } from '../../src/archive/file-name.ts';
import { cleanedFor, uncleanFiles } from '../../src/archive/kept-files.ts';
import type { LogGroup } from '../../src/group/log-group.ts';
import type { RaftNode } from '../../src/group/raft-node.ts';
import { limits } from '../../src/limits.ts';
import { silentLogger } from '../../src/logger.ts';
import { type ArchiveFact, asIndex } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import type { JournalEntry } from '../../src/store/log/journal.ts';
import { MemoryWorker } from './memory-worker.ts';

const erasedTo = asIndex(10);

/** Rewrites every file, except that the first request for a file in `busy` fails. */
class RewritingWorker extends MemoryWorker {
  readonly busy = new Set<string>();

  override clean({ file, cleanTo }: CleanTask): Promise<readonly ArchivedFile[]> {
    if (this.busy.delete(file.name)) return Promise.reject(new Error('the bucket is busy'));
    return Promise.resolve([{ ...file, name: nameOfClean(file.name, cleanTo), cleanTo }]);
  }
}

function proposeStep(entries: readonly JournalEntry[], worker: RewritingWorker): Promise<CleanStep | null> {
  const clock = { monotonicMs: () => 0, nowMs: () => 0 };
  const node = { parts: { journal: { entries }, platform: { clock }, limits, logger: silentLogger } };
  const group = {
    erased: { isEmpty: false, newest: erasedTo },
    erasures: { rebuilding: false },
    replica: { status: { applied: asIndex(20) } },
    facts: { now: {} },
  };
  const archive = { epoch: '687f40c2', to: asIndex(9), newest: { index: asIndex(12) } } as ArchiveFact;
  const cleaner = new Cleaner({ node: node as unknown as RaftNode, worker });
  return cleaner.work(group as unknown as LogGroup, archive, asIndex(20));
}

test.each([
  { reason: 'a file cannot be rewritten yet', fileCount: 2, busy: ['file-1'], remaining: ['file-1'] },
  { reason: 'the files do not fit into one entry', fileCount: 9, busy: [], remaining: ['file-8'] },
])('files recorded after the archive was declared clean stay unclean when $reason', async (scenario) => {
  // These uploads began before the deletion, but the log recorded them after the entry that completed it.
  const files = Array.from({ length: scenario.fileCount }, (_, n) => ({ name: `file-${n}`, cleanTo: 0 }));
  const entries = [
    { what: 'clean', index: 11, names: [], files: [], cleanTo: erasedTo, atMs: 0 },
    { what: 'files', index: 12, files },
  ] as unknown as JournalEntry[];
  const worker = new RewritingWorker();
  for (const name of scenario.busy) worker.busy.add(name);
  const applyStep = async (index: number): Promise<void> => {
    entries.push({ ...(await proposeStep(entries, worker)), index } as JournalEntry);
  };

  await applyStep(21);
  expect(uncleanFiles(entries, erasedTo).map(({ file }) => file.name)).toEqual(scenario.remaining);
  expect(cleanedFor(entries, erasedTo)).toMatchObject({ left: 1, sinceMs: null });

  await applyStep(22);
  expect(uncleanFiles(entries, erasedTo)).toEqual([]);
});
