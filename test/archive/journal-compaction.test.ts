/** Snapshots bound the archive journal, and change nothing that is derived from it (rule J12 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { findCompleteFromMs, listLostFiles } from '../../src/archive/coverage.ts';
import { toHeldCopyName } from '../../src/archive/file-name.ts';
import {
  computePurgeProgress,
  getPurgeWatermark,
  listFilesToDelete,
  listLiveFiles,
  listSkippedRanges,
  listUnpurgedFiles,
} from '../../src/archive/live-files.ts';
import { buildClaim, findAdoptedFiles, getOwnership } from '../../src/archive/ownership.ts';
import { computeChainHash, DigestChain } from '../../src/archive/proofs/digest-chain.ts';
import { decodeProof, verifyProof } from '../../src/archive/proofs/trace-proof.ts';
import { dayMs } from '../../src/common/units.ts';
import { asIndex, emptyLog } from '../../src/raft/types.ts';
import { findArchiveSettings, type JournalEntry } from '../../src/store/log/archive-journal.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { decodeChainLink } from '../../src/store/log/journal-snapshot.ts';
import { SeededRandom, testSeed } from '../support/seeded-random.ts';
import { proveFile, SyntheticJournal } from './synthetic-journal.ts';

const options = { everyMs: dayMs, keepDays: 90, snapshotEntries: 180 };

test('after seven years, the stored entries, the loaded entries and a proof are about as large as after one', async () => {
  const synthetic = new SyntheticJournal(options);
  const measure = async () => {
    const journal = await synthetic.restart();
    const proof = await proveFile(journal, synthetic.files[0] as ArchivedFile);
    expect(verifyProof(decodeProof(proof), [synthetic.checkpoint])[0]?.checkpoint).not.toBeNull();
    // Like its tombstone, the entry that completes a deletion is permanent.
    const deletionCount = synthetic.deletionIndexes.length;
    const storedBytes = synthetic.stored.values().reduce((sum, { payload }) => sum + payload.length, 0);
    return [
      synthetic.stored.size,
      storedBytes - 400 * deletionCount,
      journal.entries.length - deletionCount,
      proof.length,
    ];
  };
  await synthetic.runYear();
  const initialSizes = await measure();
  for (let year = 2; year <= 7; year += 1) await synthetic.runYear();
  for (const [n, size] of (await measure()).entries()) expect(size).toBeLessThan(1.2 * (initialSizes[n] ?? 0));
});

test.each([false, true])(
  'a rewritten or held file verifies against checkpoints from before all snapshots (tenants: %s)',
  async (hasTenants) => {
    const synthetic = new SyntheticJournal({ ...options, hasTenants });
    for (let count = 0; count < 2; count += 1) synthetic.addFile();
    const checkpoints = [synthetic.checkpoint];
    for (let count = 0; count < 2; count += 1) synthetic.purge([0, 1]);
    const [rewritten, source] = synthetic.files.splice(0) as [ArchivedFile, ArchivedFile];
    const copy = { ...source, name: toHeldCopyName(source.name, 'a'.repeat(32)), tree: { root: '00', leaves: 1 } };
    synthetic.append({ what: 'expire', to: synthetic.state.to, names: [source.name], held: [copy] });
    await synthetic.runYear();
    checkpoints.push(synthetic.checkpoint);
    const journal = await synthetic.restart();
    expect(journal.entries.length).toBeLessThan(journal.history.length / 2);
    // A held copy carries the path in the tree of its source.
    for (const file of [rewritten, source]) {
      const proof = decodeProof(await proveFile(journal, file));
      for (const checkpoint of checkpoints) expect(verifyProof(proof, [checkpoint])[0]?.checkpoint).toBe(checkpoint);
    }
  },
);

test('a random journal with interleaved and abandoned snapshots yields the same state as its full history', async () => {
  const random = new SeededRandom(testSeed);
  const synthetic = new SyntheticJournal({ everyMs: dayMs, keepDays: 10, snapshotEntries: 40 });
  const allEntries = [...(await synthetic.restart()).entries];
  synthetic.onEntry = (entry) => allEntries.push(decodeChainLink(entry).record);
  const { files, deletionIndexes, journal } = synthetic;
  const change = (): void => {
    synthetic.addFile();
    const [{ to }, position] = [synthetic.state, random.below(files.length)];
    const removeFile = () => ({ to, names: files.splice(position, 1).map(({ name }) => name), files: [] });
    const actions = [
      () => synthetic.purge([position]),
      () => synthetic.purge([position], false),
      () => synthetic.append({ what: 'clean', ...removeFile(), cleanTo: emptyLog.index, atMs: 1, isLoss: true }),
      () => synthetic.append({ what: 'adopt', ...removeFile(), holdsBack: true }),
      () => synthetic.append({ what: 'take-over', to, from: null, inPlace: true, by: 'ada', atMs: 1 }),
      () => synthetic.append({ what: 'taken-over', to, skipped: [], warnings: [] }),
      () => synthetic.append({ what: 'skip', first: asIndex(to + 1), to: asIndex(to + 2) }),
      () => synthetic.append({ what: 'begin', to: asIndex(to + random.below(2)) }),
      () => (synthetic.settings = { ...synthetic.settings, everyMs: position + 1 }),
    ];
    actions[random.below(40)]?.();
  };
  const deriveState = (entries: readonly JournalEntry[]) => ({
    files: [listLiveFiles(entries), listLostFiles(entries), listFilesToDelete(entries, null)],
    purges: deletionIndexes.map((index) => [computePurgeProgress(entries, index), listUnpurgedFiles(entries, index)]),
    settings: files.map(({ first }) => findArchiveSettings(entries, first)),
    ownership: [getOwnership(entries), buildClaim(entries, 'c'), findAdoptedFiles(entries, synthetic.state.epoch)],
    gaps: [listSkippedRanges(entries), findCompleteFromMs(entries, { position: emptyLog, timeMs: Infinity })],
    watermark: getPurgeWatermark(entries),
  });
  const digests = new DigestChain();
  for (let round = 1; round <= 16; round += 1) {
    for (let count = 0; count < 15; count += 1) change();
    await synthetic.compactIfDue(() => {
      change();
      return round % 3 !== 0;
    }, 16_384);
    expect(deriveState(journal.entries)).toEqual(deriveState(allEntries));
    const runs = await digests.load(journal.history, journal.createPayloadReader());
    expect(computeChainHash(runs, journal.history.length).toString('hex')).toBe(synthetic.checkpoint.hash);
  }
  expect((await synthetic.restart()).history).toEqual(journal.history);
});
