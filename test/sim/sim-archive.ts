/**
 * A simulated object store for the archive, which also checks the log's guarantees about it (the V invariants). It
 * has no conditional writes. Uploads can fail, succeed without a response, or complete late, even after their process
 * has died.
 *
 * In an archive record, `what` is the kind: `files` adds files, `clean` replaces files with purged versions, `expire`
 * removes files, and `holds` changes the legal holds. `cleanTo` is the log index up to which deletions are purged.
 */
import type { ArchiveOptions } from '../../src/archive/archiver.ts';
import type { PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import { toPurgedName, formatFileName, toHeldCopyName, parseHeldTrace } from '../../src/archive/file-name.ts';
import { removeRanges, sweepOrphans } from '../../src/archive/sweep.ts';
import type { Entry, LogIndex } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { toTraceSet } from '../../src/store/tombstone-set.ts';
import { removeTracesSync } from '../../src/store/blocks/trace-removal.ts';
import {
  type ArchivedFile,
  type ArchiveRecord,
  decodeArchiveRecord,
  type Hold,
} from '../../src/store/log/archive-record.ts';
import { getHoldTenant, type HeldTrace, replayHolds } from '../../src/store/log/hold-list.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import { createMemoryStore } from '../archive/memory-store.ts';
import { toTraceKey } from '../support/trace-keys.ts';
import { DeletedTraces, scanTraceKeys } from './deleted-traces.ts';
import type { ViolationMessage } from './invariants.ts';
import { simCodec } from './platform/codec.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';

export interface SimArchiveOptions {
  readonly scheduler: SimScheduler;
  readonly random: SimRandom;
  /** If undefined, the seed decides. */
  readonly isEnabled: boolean | undefined;
  readonly reportViolation: (message: ViolationMessage) => void;
  /**
   * Starts to delete some traces of these blocks through the given process. Returns false if there are none to delete.
   */
  readonly startDeletion: (payloads: readonly Uint8Array[], process: SimProcess) => boolean;
  /**
   * True once uploads must stop failing. The leader backs off after each failure, so the purge would otherwise have no
   * time bound.
   */
  readonly areUploadsReliable: () => boolean;
}

interface StoredFile {
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** Hashes of the blocks in the file. */
  readonly blocks: readonly string[];
  readonly payloads: readonly Uint8Array[];
  /** Hashes of the adjacent blocks that the writer also read. */
  readonly adjacentHashes: string;
}

/** Fraction of seeds that have an archive. */
const archiveShare = 0.2;
/** Fraction of those seeds in which archive files expire. */
const expiryShare = 0.5;
/** In seeds with deletions, the fraction of uploads during which traces of the file are deleted. */
const racingDeletionShare = 0.4;
/** Some files whose upload races with a deletion cannot be purged for this long, so that others are purged first. */
const busyMs = 6_000;
const uploadOutcomes = ['stored', 'stored', 'stored', 'stored', 'refused', 'no answer', 'late'];

const toKey = (trace: HeldTrace): string => toTraceKey({ traceId: trace.traceId, tenant: getHoldTenant(trace) });

export class SimArchive {
  readonly #options: SimArchiveOptions;
  readonly #isEnabled: boolean;
  /** With retention rules, a file is not written until the blocks that follow it are available. */
  readonly #hasRetentionRules: boolean;
  readonly #files = new Map<string, StoredFile>();
  /** Hashes of the committed blocks that are not archived yet, by index. */
  readonly #blocks = new Map<LogIndex, string>();
  /** The committed blocks that have not been trimmed, in seeds with holds. */
  readonly #untrimmedBlocks = new Set<Entry>();
  /** Null until archiving has started. */
  #archivedTo: LogIndex | null = null;
  /** If true, files expire as soon as possible. */
  readonly #hasExpiry: boolean;
  /** Copies of held traces: the hashes of their source blocks, by file name. */
  readonly #copies = new Map<string, string>();
  /** Files that the log has expired or replaced, and that may be removed. */
  readonly #expired = new Set<string>();
  /** Every committed version of the holds, oldest first. */
  readonly holdHistory: (readonly Hold[])[] = [[]];
  /** Number of files that the log has recorded. */
  fileCount = 0;
  readonly #deleted = new DeletedTraces();
  /**
   * The files that the log currently references, each with the index up to which its deletions are recorded as purged.
   */
  readonly #referenced = new Map<string, LogIndex>();
  /** The time before which each file cannot be purged, by name. */
  readonly #busyUntilMs = new Map<string, number>();
  /** Number of `erase` entries that leaders have appended. */
  #tombstoneCount = 0;
  /** The cached value of `isPurged`, or null if it is outdated. */
  #isPurgedCache: boolean | null = null;
  /** Number of copies of held traces that the log has recorded. */
  heldCopyCount = 0;

  constructor(options: SimArchiveOptions) {
    this.#options = options;
    // Draw the random number even if the option overrides it, so that later draws stay the same.
    const isDrawn = options.random.chance(archiveShare);
    this.#isEnabled = options.isEnabled ?? isDrawn;
    this.#hasRetentionRules = options.random.fork('minute').chance(0.5);
    this.#hasExpiry = options.random.fork('expiry').chance(expiryShare);
  }

  get #holds(): readonly Hold[] {
    return this.holdHistory.at(-1) ?? [];
  }

  /** Whether this seed places holds on traces. */
  get hasHolds(): boolean {
    return this.#isEnabled && this.#hasExpiry;
  }

  /**
   * Creates the archive options for one boot. Each boot has different settings; only the leader's apply, and only to
   * later files.
   */
  createOptions(process: SimProcess, random: SimRandom): ArchiveOptions | null {
    if (!this.#isEnabled) return null;
    const { scheduler, areUploadsReliable } = this.#options;
    const never = new Promise<never>(() => undefined);
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => void process.after(ms, resolve));
    const waitForDeletion = async (): Promise<void> => {
      const initialCount = this.#tombstoneCount;
      for (let waitedMs = 0; waitedMs < 200 && this.#tombstoneCount === initialCount; waitedMs += 1) await sleep(1);
    };
    const raceRandom = random.fork('overtaking');
    const upload = async (prepared: readonly PreparedFile[]): Promise<readonly ArchivedFile[]> => {
      const payloads = prepared.flatMap(({ stored }) => stored.payloads);
      const racesWithDeletion =
        raceRandom.chance(racingDeletionShare) && this.#options.startDeletion(payloads, process);
      // A quick upload finishes before the deletion is applied. The log then records the file late, possibly after it
      // has declared the archive purged.
      const isQuick = racesWithDeletion && raceRandom.chance(0.5);
      if (isQuick) for (const { file } of prepared) this.#busyUntilMs.set(file.name, scheduler.nowMs + busyMs);
      await (isQuick ? waitForDeletion() : sleep(random.between(10, 400)));
      const outcome =
        isQuick || areUploadsReliable()
          ? 'stored'
          : random.pick(racesWithDeletion ? ['stored', 'late'] : uploadOutcomes);
      const store = (): void => {
        for (const { file, stored } of prepared) this.#store(file.name, stored);
      };
      if (outcome === 'late') scheduler.after(random.between(500, 15_000), store);
      else if (outcome !== 'refused') store();
      if (!process.alive) return never;
      if (outcome !== 'stored') throw new Error(`the upload was ${outcome}`);
      return prepared.map(({ file }) => file);
    };
    const latency = random.fork('latency');
    const bucket = createMemoryStore({
      names: () => [...this.#files.keys(), ...this.#copies.keys()],
      payloads: (name) => this.#files.get(name)?.payloads,
      remove: (name) => this.#delete(name),
      delay: () => sleep(latency.between(5, 100)),
    });
    return {
      location: 'simulated',
      settings: {
        everyMs: 1_000 * (2 + random.below(7)),
        keep: this.#hasRetentionRules ? [{ service: '*', days: 1 }] : [],
      },
      worker: {
        write: async (task) => upload(await prepareFile(task, this.#hasExpiry ? '0d' : 'always')),
        purge: async (task) => {
          const held = parseHeldTrace(task.file.name);
          // A copy of a held trace contains no other trace.
          if (held !== null)
            return toTraceSet(task.deletedTraces).has(Buffer.from(held.traceId, 'hex'), 0, getHoldTenant(held))
              ? []
              : [task.file];
          const stored = this.#files.get(task.file.name);
          if (stored === undefined) throw new Error(`${task.file.name} is missing`);
          if (!areUploadsReliable() && scheduler.nowMs < (this.#busyUntilMs.get(task.file.name) ?? 0))
            throw new Error(`${task.file.name} cannot be read now`);
          const prepared = purgeFile(task, stored);
          return prepared === null ? [task.file] : upload(prepared);
        },
        sweep: (task) => sweepOrphans(bucket, task),
        hasFiles: (archivedFiles) => Promise.resolve(archivedFiles.every(({ name }) => this.#files.has(name))),
        // All files of a seed have the same retention period, so none is compared with another.
        findSharedTraces: () => Promise.reject(new Error('files were compared although none is longer-lived')),
        copyTraces: async (file, traces) => {
          await sleep(random.between(10, 400));
          if (random.chance(0.2)) throw new Error('a copy was refused');
          return this.#copy(file, traces);
        },
        remove: (archivedFiles) => {
          for (const { name } of archivedFiles)
            if (!this.#expired.has(name))
              this.#options.reportViolation(`V2: ${name} was deleted before the log recorded its expiry`);
          return Promise.resolve();
        },
        removeRanges: (ranges) => removeRanges(bucket, ranges),
        close: () => Promise.resolve(),
      },
    };
  }

  /** True if no file contains a deleted trace, whether or not the log references the file. */
  get isPurged(): boolean {
    this.#isPurgedCache ??= [...this.#files.values()].every(
      ({ payloads }) => this.#deleted.describeDeletedTrace(payloads) === null,
    );
    return this.#isPurgedCache;
  }

  /**
   * Files must not overlap, because a DuckDB query reads every file that it finds, even one that the log does not
   * reference yet. After a deletion, the original and purged versions of a file coexist for a while.
   */
  #store(name: string, file: StoredFile): void {
    for (const [otherName, { first, last }] of this.#files)
      if (this.#deleted.isEmpty && otherName !== name && first <= file.last && file.first <= last)
        this.#options.reportViolation(`V1: the files ${otherName} and ${name} have the same spans`);
    if ((this.#files.get(name) ?? file).adjacentHashes !== file.adjacentHashes)
      this.#options.reportViolation(
        `V1: two writers of ${name} read different adjacent spans, so they may assign traces to different files`,
      );
    this.#files.set(name, file);
    this.#isPurgedCache = null;
    this.#checkPurged(name, 'an upload has ended');
  }

  #checkPurged(name: string, occasion: string): void {
    const cleanTo = this.#referenced.get(name) ?? 0;
    const trace = this.#deleted.describeDeletedTrace(this.#files.get(name)?.payloads ?? [], cleanTo);
    if (trace !== null)
      this.#options.reportViolation(
        `V4: ${occasion}. The log records ${name} as purged through entry ${cleanTo}, but it contains ${trace}`,
      );
  }

  #delete(name: string): void {
    if (this.#referenced.has(name))
      this.#options.reportViolation(`V1: ${name} was deleted while the log references it`);
    this.#files.delete(name);
    this.#copies.delete(name);
    this.#isPurgedCache = null;
  }

  #copy(file: ArchivedFile, traces: readonly HeldTrace[]): readonly ArchivedFile[] {
    return traces.flatMap((trace) => {
      const blocks = this.#findBlocksWithTrace(file.name, trace);
      if (blocks === '') return [];
      const name = toHeldCopyName(file.name, trace.traceId, trace.tenant);
      this.#copies.set(name, blocks);
      return [{ ...file, name }];
    });
  }

  /** Returns the joined hashes of the file's blocks that contain the trace. */
  #findBlocksWithTrace(name: string, trace: HeldTrace): string {
    const { blocks = [], payloads = [] } = this.#files.get(name) ?? {};
    return blocks
      .filter((_, position) => scanTraceKeys(payloads[position] as Uint8Array).includes(toKey(trace)))
      .join();
  }

  /** Called when a leader has appended an `erase` entry. */
  onTombstoneAppended(): void {
    this.#tombstoneCount += 1;
  }

  /** Called when an entry is applied for the first time on any node. */
  onCommitted(entry: Entry): void {
    if (!this.#isEnabled) return;
    if (entry.kind === 'block') this.#blocks.set(entry.index, entry.hash);
    if (entry.kind === 'block' && this.hasHolds) this.#untrimmedBlocks.add(entry);
    if (entry.kind === 'archive') this.#applyArchiveRecord(entry);
    if (entry.kind === 'erase') {
      this.#deleted.onCommitted(entry);
      this.#isPurgedCache = null;
    }
    if (entry.kind === 'trim') this.#checkTrim(decodeTrim(entry.payload).position.index);
  }

  #applyArchiveRecord({ index, payload }: Entry): void {
    const record = decodeArchiveRecord(payload);
    if (record.what === 'files' || record.what === 'clean')
      for (const { name, cleanTo } of record.files) this.#referenced.set(name, cleanTo);
    if (record.what === 'expire') for (const { name, cleanTo } of record.held) this.#referenced.set(name, cleanTo);
    if (record.what === 'expire' || record.what === 'clean')
      for (const name of record.names) this.#referenced.delete(name);
    // A `clean` record covers every file that the log references at that point.
    if (record.what === 'clean')
      for (const [name, cleanTo] of this.#referenced)
        if (cleanTo < record.cleanTo) this.#referenced.set(name, record.cleanTo);
    for (const name of this.#referenced.keys()) this.#checkPurged(name, `entry ${index} is committed`);
    if (record.what === 'files') {
      const { first, to, files: recordedFiles } = record;
      if (first !== (this.#archivedTo ?? 0) + 1)
        this.#options.reportViolation(
          `V1: entry ${index} archives from ${first}, but the previous range ended at ${this.#archivedTo}`,
        );
      const expected = [...this.#blocks].filter(([blockIndex]) => blockIndex >= first && blockIndex <= to);
      const actual = recordedFiles.flatMap(({ name }) => this.#files.get(name)?.blocks ?? []);
      if (actual.join() !== expected.map(([, hash]) => hash).join())
        this.#options.reportViolation(
          `V1: the files of entry ${index} have ${actual.length} of ${expected.length} blocks`,
        );
      for (const [blockIndex] of expected) this.#blocks.delete(blockIndex);
      this.fileCount += recordedFiles.length;
    }
    if (record.what === 'clean') {
      for (const { name } of record.files)
        if (!this.#files.has(name))
          this.#options.reportViolation(`V1: entry ${index} references ${name}, which does not exist`);
      for (const name of record.names) this.#expired.add(name);
    }
    if (record.what === 'holds')
      this.holdHistory.push(
        replayHolds([...(record.holds === undefined ? [] : [{ added: this.#holds, ended: [] }]), record]),
      );
    if (record.what === 'expire') this.#expire(index, record);
    this.#archivedTo = record.to;
  }

  #expire(index: LogIndex, { names, held: copies }: Pick<ArchiveRecord & { what: 'expire' }, 'names' | 'held'>): void {
    this.heldCopyCount += copies.length;
    for (const name of names) {
      this.#expired.add(name);
      const heldTrace = parseHeldTrace(name);
      for (const hold of this.#holds) {
        const blocks = this.#findBlocksWithTrace(name, hold);
        const copy = copies.find((candidate) => candidate.name === toHeldCopyName(name, hold.traceId, hold.tenant));
        const isLost = blocks !== '' && (copy === undefined || this.#copies.get(copy.name) !== blocks);
        if (isLost || (heldTrace !== null && toKey(heldTrace) === toKey(hold)))
          this.#options.reportViolation(
            `V2: entry ${index} expires ${name}, although ${toKey(hold)} is held for ${hold.ticket}`,
          );
      }
    }
  }

  #checkTrim(base: LogIndex): void {
    const lost = [...this.#blocks.keys()].filter((blockIndex) => blockIndex <= base);
    if (this.#archivedTo !== null && lost.length > 0)
      this.#options.reportViolation(`V1: ${lost.length} blocks up to ${base} expired before they were archived`);
    for (const blockIndex of lost) this.#blocks.delete(blockIndex);
    for (const block of this.#untrimmedBlocks) {
      if (block.index > base) continue;
      this.#untrimmedBlocks.delete(block);
      for (const key of this.#holds.map(toKey))
        if (scanTraceKeys(block.payload).includes(key) && !this.#deleted.has(key) && !this.#isArchived(block, key))
          this.#options.reportViolation(`V6: entry ${block.index} was trimmed with the only copy of held trace ${key}`);
    }
  }

  /** Whether a file that the log references has the block's part of the trace. */
  #isArchived({ hash }: Entry, key: string): boolean {
    return this.#referenced.keys().some((name) => {
      const trace = parseHeldTrace(name);
      if (trace === null) return this.#files.get(name)?.blocks.includes(hash) === true;
      return toKey(trace) === key && this.#copies.get(name)?.includes(hash) === true;
    });
  }
}

interface PreparedFile {
  readonly file: ArchivedFile;
  readonly stored: StoredFile;
}

/** Rewrites a file without the deleted traces. Returns null if it contains none of them. */
function purgeFile({ file, deletedTraces, cleanTo }: PurgeTask, stored: StoredFile): readonly PreparedFile[] | null {
  const deleted = toTraceSet(deletedTraces);
  const payloads = stored.payloads.map((payload) => removeTracesSync(payload, deleted, simCodec));
  if (payloads.every((payload, position) => payload === stored.payloads[position])) return null;
  if (payloads.every((payload) => new BlockReader(payload, simCodec).slices().next().done)) return [];
  return [{ file: { ...file, name: toPurgedName(file.name, cleanTo), cleanTo }, stored: { ...stored, payloads } }];
}

async function prepareFile(
  { epoch, first, last, cleanTo, readBlocks, readAdjacentBlocks }: WriteTask,
  keep: string,
): Promise<readonly PreparedFile[]> {
  const entries: Entry[] = [];
  for await (const batch of readBlocks(first)) entries.push(...batch);
  const adjacentHashes: string[] = [];
  for await (const batch of readAdjacentBlocks()) adjacentHashes.push(...batch.map(({ hash }) => hash));
  const [firstEntry, lastEntry] = [entries[0], entries.at(-1)];
  if (firstEntry === undefined || lastEntry === undefined) return [];
  const file: ArchivedFile = {
    name: formatFileName({ epoch, keep, firstMs: firstEntry.timeMs, first, last, cleanTo }),
    first,
    last,
    firstMs: firstEntry.timeMs,
    lastMs: lastEntry.timeMs,
    earliestNanos: '0',
    latestNanos: '0',
    spans: entries.length,
    bytes: 1,
    filterBytes: 1,
    sha256: '',
    filterSha256: '',
    cleanTo,
  };
  const stored = {
    first,
    last,
    adjacentHashes: adjacentHashes.join(),
    blocks: entries.map(({ hash }) => hash),
    payloads: entries.map(({ payload }) => payload),
  };
  return [{ file, stored }];
}
