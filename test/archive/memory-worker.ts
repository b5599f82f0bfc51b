/** An archive in memory, for tests: a file is a list of the entries that it has. */
import type { ArchiveWorker, PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import { toPurgedName, formatFileName, toHeldCopyName, type FileNameRange } from '../../src/archive/file-name.ts';
import { removeRanges, sweep, type SweepTask } from '../../src/archive/sweep.ts';
import type { Entry } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { withoutTraces } from '../../src/store/blocks/trace-removal.ts';
import { toTraceSet } from '../../src/store/tombstone-set.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { createMemoryStore } from './memory-store.ts';

/** Whether a block has spans of this trace. */
export function hasTrace(payload: Uint8Array, traceId: string): boolean {
  const trace = computeFingerprint(Buffer.from(traceId, 'hex'));
  return [...new BlockReader(payload, simCodec).slices()].some(({ fingerprint }) => fingerprint === trace);
}

export class MemoryWorker implements ArchiveWorker {
  readonly files = new Map<string, readonly Entry[]>();
  /** The entries that the writer of a file looked at beside it. */
  readonly beside = new Map<string, readonly Entry[]>();
  /** Why it cannot be reached now; null: it can. */
  fault: string | null = null;
  /** How often a file was written, repeated ones included. */
  writes = 0;
  /** How long a file takes. */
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
    blocks,
    adjacentBlocks,
  }: WriteTask): Promise<readonly ArchivedFile[]> {
    if (this.fault !== null) throw new Error(this.fault);
    this.writes += 1;
    await this.delay();
    const entries: Entry[] = [];
    for await (const some of blocks(first)) entries.push(...some);
    const [begin, end] = [entries[0], entries.at(-1)];
    if (begin === undefined || end === undefined) return [];
    const folder = keep[0] === undefined ? 'always' : `${keep[0].days}d`;
    const name = formatFileName({ epoch, keep: folder, firstMs: begin.timeMs, first, last, cleanTo });
    const beside: Entry[] = [];
    for await (const some of adjacentBlocks()) beside.push(...some);
    this.files.set(name, entries);
    this.beside.set(name, beside);
    const bytes = entries.reduce((sum, { payload }) => sum + payload.length, 0);
    const nanos = (ms: number): string => String(BigInt(ms) * 1_000_000n);
    return [
      {
        ...{ name, first, last, firstMs: begin.timeMs, lastMs: end.timeMs },
        ...{ earliestNanos: nanos(begin.timeMs), latestNanos: nanos(end.timeMs), spans: entries.length, bytes },
        ...{ filterBytes: 0, sha256: end.hash, filterSha256: '', cleanTo },
      },
    ];
  }

  async purge({ file, traceIds, cleanTo }: PurgeTask): Promise<readonly ArchivedFile[]> {
    if (this.fault !== null) throw new Error(this.fault);
    await this.delay();
    const before = this.files.get(file.name) ?? [];
    const entries = before.map((entry) => ({
      ...entry,
      payload: withoutTraces(entry.payload, toTraceSet(traceIds), simCodec),
    }));
    if (entries.every(({ payload }, at) => payload === before[at]?.payload)) return [file];
    const left = entries.filter(({ payload }) => !new BlockReader(payload, simCodec).slices().next().done);
    if (left.length === 0) return [];
    const name = toPurgedName(file.name, cleanTo);
    this.files.set(name, left);
    return [{ ...file, name, cleanTo }];
  }

  sweep(task: SweepTask): Promise<void> {
    return sweep(this.#store, task);
  }

  copyTraces(file: ArchivedFile, traceIds: readonly string[]): Promise<readonly ArchivedFile[]> {
    if (this.fault !== null) return Promise.reject(new Error(this.fault));
    const entries = this.files.get(file.name) ?? [];
    return Promise.resolve(
      traceIds.flatMap((traceId) => {
        const own = entries.filter(({ payload }) => hasTrace(payload, traceId));
        const last = own.at(-1);
        if (last === undefined) return [];
        const name = toHeldCopyName(file.name, traceId);
        this.files.set(name, own);
        return [{ ...file, name, sha256: last.hash, spans: own.length }];
      }),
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
