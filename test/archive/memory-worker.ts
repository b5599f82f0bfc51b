/** An in-memory archive worker, which stores each file as a list of log entries. */
import type { ArchiveWorker, ComparedFile, PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import { toPurgedName, formatFileName, toHeldCopyName, type FileNameRange } from '../../src/archive/file-name.ts';
import { removeRanges, sweepOrphans, type SweepResult, type SweepTask } from '../../src/archive/sweep.ts';
import type { Entry } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { removeTracesSync } from '../../src/store/blocks/trace-removal.ts';
import { toTraceSet } from '../../src/store/tombstone-set.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { scanTraceIds } from '../sim/deleted-traces.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { createMemoryStore } from './memory-store.ts';
import type { HeldTrace } from '../../src/store/log/hold-list.ts';

export function hasTrace(payload: Uint8Array, traceId: string): boolean {
  const traceFingerprint = computeFingerprint(Buffer.from(traceId, 'hex'));
  return [...new BlockReader(payload, simCodec).slices()].some(({ fingerprint }) => fingerprint === traceFingerprint);
}

export class MemoryWorker implements ArchiveWorker {
  readonly files = new Map<string, readonly Entry[]>();
  /** The adjacent entries that the writer of each file read, by file name. */
  readonly adjacentEntries = new Map<string, readonly Entry[]>();
  /** If set, writes, purges and copies fail with this message. */
  failureMessage: string | null = null;
  /** If set, overrides the retention period of new files, which is otherwise that of the first rule. */
  keepDays: number | null = null;
  /** The number of writes, including repeats. */
  writeCount = 0;
  /** Awaited during each write and purge, to simulate latency. */
  delay = (): Promise<void> => Promise.resolve();
  readonly #store = createMemoryStore({
    names: () => this.files.keys(),
    payloads: (name) => this.files.get(name)?.map(({ payload }) => payload),
    remove: (name) => void this.files.delete(name),
    delay: () => Promise.resolve(),
  });

  async write({
    epoch,
    first,
    last,
    keep,
    cleanTo,
    readBlocks,
    readAdjacentBlocks,
  }: WriteTask): Promise<readonly ArchivedFile[]> {
    if (this.failureMessage !== null) throw new Error(this.failureMessage);
    this.writeCount += 1;
    await this.delay();
    const entries: Entry[] = [];
    for await (const batch of readBlocks(first)) entries.push(...batch);
    const [firstEntry, lastEntry] = [entries[0], entries.at(-1)];
    if (firstEntry === undefined || lastEntry === undefined) return [];
    const folder = keep[0] === undefined ? 'always' : `${this.keepDays ?? keep[0].days}d`;
    const name = formatFileName({ epoch, keep: folder, firstMs: firstEntry.timeMs, first, last, cleanTo });
    const adjacentEntries: Entry[] = [];
    for await (const batch of readAdjacentBlocks()) adjacentEntries.push(...batch);
    this.files.set(name, entries);
    this.adjacentEntries.set(name, adjacentEntries);
    const bytes = entries.reduce((sum, { payload }) => sum + payload.length, 0);
    const toNanos = (ms: number): string => String(BigInt(ms) * 1_000_000n);
    return [
      {
        ...{ name, first, last, firstMs: firstEntry.timeMs, lastMs: lastEntry.timeMs },
        ...{
          earliestNanos: toNanos(firstEntry.timeMs),
          latestNanos: toNanos(lastEntry.timeMs),
          spans: entries.length,
          bytes,
        },
        ...{ filterBytes: 0, sha256: lastEntry.hash, filterSha256: '', cleanTo },
      },
    ];
  }

  async purge({ file, deletedTraces, retainedTraces, cleanTo }: PurgeTask): Promise<readonly ArchivedFile[]> {
    if (this.failureMessage !== null) throw new Error(this.failureMessage);
    await this.delay();
    const originalEntries = this.files.get(file.name) ?? [];
    if (retainedTraces !== undefined) {
      const name = toPurgedName(file.name, cleanTo);
      this.files.set(
        name,
        originalEntries.filter(({ payload }) => retainedTraces.some(({ traceId }) => hasTrace(payload, traceId))),
      );
      return [{ ...file, name, cleanTo }];
    }
    const entries = originalEntries.map((entry) => ({
      ...entry,
      payload: removeTracesSync(entry.payload, toTraceSet(deletedTraces), simCodec),
    }));
    if (entries.every(({ payload }, index) => payload === originalEntries[index]?.payload)) return [file];
    const remainingEntries = entries.filter(({ payload }) => !new BlockReader(payload, simCodec).slices().next().done);
    if (remainingEntries.length === 0) return [];
    const name = toPurgedName(file.name, cleanTo);
    this.files.set(name, remainingEntries);
    return [{ ...file, name, cleanTo }];
  }

  sweep(task: SweepTask): Promise<SweepResult> {
    return sweepOrphans(this.#store, task);
  }

  copyTraces(file: ArchivedFile, traces: readonly HeldTrace[]): Promise<readonly ArchivedFile[]> {
    if (this.failureMessage !== null) return Promise.reject(new Error(this.failureMessage));
    const entries = this.files.get(file.name) ?? [];
    return Promise.resolve(
      traces.flatMap(({ traceId, tenant }) => {
        const matchingEntries = entries.filter(({ payload }) => hasTrace(payload, traceId));
        const last = matchingEntries.at(-1);
        if (last === undefined) return [];
        const name = toHeldCopyName(file.name, traceId, tenant);
        this.files.set(name, matchingEntries);
        return [{ ...file, name, sha256: last.hash, spans: matchingEntries.length }];
      }),
    );
  }

  async findSharedTraces(file: ArchivedFile, otherFiles: readonly ComparedFile[]): Promise<HeldTrace[][]> {
    const listIds = ({ name }: ArchivedFile): Set<string> =>
      new Set(this.files.get(name)?.flatMap(({ payload }) => scanTraceIds(payload)));
    const ownIds = listIds(file);
    return otherFiles.map((other) =>
      [...listIds(other.file)].filter((traceId) => ownIds.delete(traceId)).map((traceId) => ({ traceId })),
    );
  }

  hasFiles(files: readonly ArchivedFile[]): Promise<boolean> {
    return Promise.resolve(files.every(({ name, sha256 }) => this.files.get(name)?.at(-1)?.hash === sha256));
  }

  remove(files: readonly ArchivedFile[]): Promise<void> {
    for (const { name } of files) this.files.delete(name);
    return Promise.resolve();
  }

  removeRanges(ranges: readonly FileNameRange[]): Promise<void> {
    return removeRanges(this.#store, ranges);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
