/**
 * Measures how the cost of the archive journal depends on the cluster's age, with a synthetic journal in LevelDB.
 *
 *   node --expose-gc bench/journal-age.ts [--years 7] [--keep-days 90] [--no-snapshots]
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { listLiveFiles } from '../src/archive/live-files.ts';
import { decodeProof, verifyProof } from '../src/archive/proofs/trace-proof.ts';
import { hourMs, KiB, MiB } from '../src/common/units.ts';
import { openLevel } from '../src/platform/real/key-value.ts';
import type { ArchivedFile } from '../src/store/log/archive-record.ts';
import { encodeEntry } from '../src/store/log/entry.ts';
import { JournalStore } from '../src/store/log/journal-store.ts';
import { journalKey } from '../src/store/log/log-keys.ts';
import { LogStorage } from '../src/store/log/log-storage.ts';
import { openJournal, proveFile, SyntheticJournal } from '../test/archive/synthetic-journal.ts';
import { parsePositiveInteger } from './harness/command-line.ts';

const { values } = parseArgs({
  options: {
    years: { type: 'string', default: '7' },
    'keep-days': { type: 'string', default: '90' },
    'no-snapshots': { type: 'boolean', default: false },
  },
});
const years = parsePositiveInteger(values, 'years');
const synthetic = new SyntheticJournal({
  everyMs: hourMs,
  keepDays: parsePositiveInteger(values, 'keep-days'),
  ...(values['no-snapshots'] && { snapshotEntries: Infinity }),
});

function measureHeapBytes(): number {
  assert.ok(globalThis.gc, 'run node with --expose-gc');
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}

async function measureCpuMs<Result>(run: () => Promise<Result>): Promise<[Result, number]> {
  const before = process.cpuUsage();
  const result = await run();
  const { user, system } = process.cpuUsage(before);
  return [result, Math.round((user + system) / 1_000)];
}

async function measureJournal(dataDir: string): Promise<Record<string, number>> {
  const store = await openLevel(dataDir, { compression: false, writeBufferBytes: 4 * MiB, dataDir });
  const entries = [...synthetic.stored.values()];
  await store.batch(
    entries.map((entry) => ({ type: 'put', key: journalKey(entry.index), value: encodeEntry(entry) })),
    { sync: true },
  );
  const journal = openJournal(new JournalStore(new LogStorage(store)));
  const heapBefore = measureHeapBytes();
  const [files, loadCpuMs] = await measureCpuMs(() => journal.loadThrough(synthetic.state).then(listLiveFiles));
  const heapKiB = Math.round((measureHeapBytes() - heapBefore) / KiB);
  const [proof, proofCpuMs] = await measureCpuMs(() => proveFile(journal, files[0] as ArchivedFile));
  assert.ok(verifyProof(decodeProof(proof), [synthetic.checkpoint])[0]?.checkpoint);
  await store.close();
  const storedKiB = Math.round(entries.reduce((sum, { payload }) => sum + payload.length, 0) / KiB);
  return { files: files.length, storedKiB, loadCpuMs, heapKiB, proofCpuMs, proofKiB: Math.round(proof.length / KiB) };
}

const directory = mkdtempSync(join(tmpdir(), 'quorate-journal-'));
try {
  for (let year = 1; year <= years; year += 1) {
    await synthetic.runYear();
    if (year !== 1 && year !== years) continue;
    process.stdout.write(`${JSON.stringify({ year, ...(await measureJournal(join(directory, String(year)))) })}\n`);
  }
} finally {
  rmSync(directory, { recursive: true, force: true });
}
