/**
 * A simulated bucket for the archive, and whether the log keeps its promises about it (invariants V1 to V4). It knows no conditions. Uploads
 * fail, come late, even after the death of their process, or end without an answer.
 */
import type { ArchiveOptions } from '../../src/archive/archiver.ts';
import type { PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import { toPurgedName, formatFileName, toHeldCopyName, parseHeldTraceId } from '../../src/archive/file-name.ts';
import { removeRanges, sweep } from '../../src/archive/sweep.ts';
import type { Entry, LogIndex } from '../../src/raft/types.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { toTraceSet } from '../../src/store/tombstone-set.ts';
import { withoutTraces } from '../../src/store/blocks/trace-removal.ts';
import {
  type ArchivedFile,
  type ArchiveRecord,
  decodeArchiveRecord,
  type Hold,
} from '../../src/store/log/archive-record.ts';
import { replayHolds } from '../../src/store/log/hold-list.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import { createMemoryStore } from '../archive/memory-store.ts';
import { hasTrace } from '../archive/memory-worker.ts';
import { DeletedTraces } from './deleted-traces.ts';
import type { BrokenInvariant } from './invariants.ts';
import { simCodec } from './platform/codec.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';

export interface ArchivePlaceOptions {
  readonly scheduler: SimScheduler;
  readonly random: SimRandom;
  readonly broken: (what: BrokenInvariant) => void;
  /** Begins to delete some traces of these blocks through this process. Returns false if there are none to delete. */
  readonly deleteSome: (payloads: readonly Uint8Array[], process: SimProcess) => boolean;
  /** Uploads fail no more. A leader waits longer after each failure, so otherwise no time would be enough to clean all files. */
  readonly isCalm: () => boolean;
}

interface StoredFile {
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The hashes of the blocks in it. */
  readonly blocks: readonly string[];
  readonly payloads: readonly Uint8Array[];
  /** The blocks that its writer looked at beside it. */
  readonly around: string;
}

/** Of seeds. In the others, no node has an archive. */
const archiveShare = 0.2;
/** Of those. In the others, nothing expires from the archive. */
const expiryShare = 0.5;
/** Of uploads, in seeds that delete: traces of the file are deleted while it is on its way. */
const overtakenShare = 0.4;
/** Some of these files cannot be cleaned for this long, so others are cleaned before them. */
const busyMs = 6_000;
const fates = ['stored', 'stored', 'stored', 'stored', 'refused', 'no answer', 'late'];

export class ArchivePlace {
  readonly #options: ArchivePlaceOptions;
  readonly #isOn: boolean;
  /** Then files wait for the minute after them. */
  readonly #hasRules: boolean;
  readonly #files = new Map<string, StoredFile>();
  /** The committed blocks that are not archived yet, by their entries. */
  readonly #blocks = new Map<LogIndex, string>();
  /** null: the archive has not begun. */
  #archivedTo: LogIndex | null = null;
  /** Whether files expire, as soon as they can. */
  readonly #expires: boolean;
  /** Copies of held traces, by the name of the file: the hashes of the blocks that they come from. */
  readonly #copies = new Map<string, string>();
  /** Files that the log lets go. */
  readonly #expired = new Set<string>();
  /** As the log says. */
  #holds: readonly Hold[] = [];
  /** Files that the log names. */
  files = 0;
  readonly #erased = new DeletedTraces();
  /** Names that the log has now, each with the entry up to which the log says that the file respects deletions. */
  readonly #named = new Map<string, LogIndex>();
  /** By name: the file cannot be cleaned before this time. */
  readonly #busyUntilMs = new Map<string, number>();
  /** How many `erase` entries leaders have appended. */
  #deletions = 0;
  /** See `isClean`; null: something has changed since then. */
  #clean: boolean | null = null;
  /** Copies that it names. */
  held = 0;

  constructor(options: ArchivePlaceOptions) {
    this.#options = options;
    this.#isOn = options.random.chance(archiveShare);
    this.#hasRules = options.random.fork('minute').chance(0.5);
    this.#expires = options.random.fork('expiry').chance(expiryShare);
  }

  /** Whether traces are held. */
  get hasHolds(): boolean {
    return this.#isOn && this.#expires;
  }

  /** For one run of a node. Each has settings of its own: those of the leader count, and only for later files. */
  for(process: SimProcess, random: SimRandom): ArchiveOptions | null {
    if (!this.#isOn) return null;
    const { scheduler, isCalm } = this.#options;
    const never = new Promise<never>(() => undefined);
    const pause = (ms: number): Promise<void> => new Promise((resolve) => void process.after(ms, resolve));
    const untilDeletion = async (): Promise<void> => {
      const before = this.#deletions;
      for (let waitedMs = 0; waitedMs < 200 && this.#deletions === before; waitedMs += 1) await pause(1);
    };
    const overtaking = random.fork('overtaking');
    const upload = async (written: readonly Written[]): Promise<readonly ArchivedFile[]> => {
      const payloads = written.flatMap(({ stored }) => stored.payloads);
      const isOvertaken = overtaking.chance(overtakenShare) && this.#options.deleteSome(payloads, process);
      // A quick one ends when the deletion is not applied yet. Then the log names the file later, perhaps after it has called the archive clean.
      const isQuick = isOvertaken && overtaking.chance(0.5);
      if (isQuick) for (const { file } of written) this.#busyUntilMs.set(file.name, scheduler.nowMs + busyMs);
      await (isQuick ? untilDeletion() : pause(random.between(10, 400)));
      const fate = isQuick || isCalm() ? 'stored' : random.pick(isOvertaken ? ['stored', 'late'] : fates);
      const store = (): void => {
        for (const { file, stored } of written) this.#store(file.name, stored);
      };
      if (fate === 'late') scheduler.after(random.between(500, 15_000), store);
      else if (fate !== 'refused') store();
      if (!process.alive) return never;
      if (fate !== 'stored') throw new Error(`the upload was ${fate}`);
      return written.map(({ file }) => file);
    };
    const latency = random.fork('latency');
    const bucket = createMemoryStore({
      names: () => [...this.#files.keys(), ...this.#copies.keys()],
      payloads: (name) => this.#files.get(name)?.payloads,
      remove: (name) => this.#delete(name),
      delay: () => pause(latency.between(5, 100)),
    });
    return {
      location: 'simulated',
      settings: { everyMs: 1_000 * (2 + random.below(7)), keep: this.#hasRules ? [{ service: '*', days: 1 }] : [] },
      worker: {
        write: async (task) => upload(await fileOf(task, this.#expires ? '0d' : 'always')),
        purge: async (task) => {
          const held = parseHeldTraceId(task.file.name);
          // A copy of a held trace has nothing else.
          if (held !== null) return toTraceSet(task.traceIds).has(Buffer.from(held, 'hex')) ? [] : [task.file];
          const stored = this.#files.get(task.file.name);
          if (stored === undefined) throw new Error(`${task.file.name} is missing`);
          if (!isCalm() && scheduler.nowMs < (this.#busyUntilMs.get(task.file.name) ?? 0))
            throw new Error(`${task.file.name} cannot be read now`);
          const written = cleaned(task, stored);
          return written === null ? [task.file] : upload(written);
        },
        sweep: (task) => sweep(bucket, task),
        hasFiles: (files) => Promise.resolve(files.every(({ name }) => this.#files.has(name))),
        copyTraces: async (file, traceIds) => {
          await pause(random.between(10, 400));
          if (random.chance(0.2)) throw new Error('a copy was refused');
          return this.#copy(file, traceIds);
        },
        remove: (files) => {
          for (const { name } of files)
            if (!this.#expired.has(name)) this.#options.broken(`V2: ${name} is deleted, and the log does not say so`);
          return Promise.resolve();
        },
        removeRanges: (ranges) => removeRanges(bucket, ranges),
        close: () => Promise.resolve(),
      },
    };
  }

  /** No file has a deleted trace, whether the log names it or not. */
  get isClean(): boolean {
    this.#clean ??= [...this.#files.values()].every(({ payloads }) => this.#erased.findDeleted(payloads) === null);
    return this.#clean;
  }

  /**
   * A query of DuckDB reads every file that it finds, also one that the log does not name yet. Once traces were deleted, there are files with
   * them and without them for a while.
   */
  #store(name: string, file: StoredFile): void {
    for (const [other, { first, last }] of this.#files)
      if (this.#erased.isEmpty && other !== name && first <= file.last && file.first <= last)
        this.#options.broken(`V1: the files ${other} and ${name} have the same spans`);
    if ((this.#files.get(name) ?? file).around !== file.around)
      this.#options.broken(
        `V1: two writers of ${name} looked at other spans beside it, so they sort traces differently`,
      );
    this.#files.set(name, file);
    this.#clean = null;
    this.#checkRespects(name, 'an upload has ended');
  }

  #checkRespects(name: string, when: string): void {
    const cleanTo = this.#named.get(name) ?? 0;
    const trace = this.#erased.findDeleted(this.#files.get(name)?.payloads ?? [], cleanTo);
    if (trace !== null)
      this.#options.broken(
        `V4: ${when}. The log says that ${name} is clean up to entry ${cleanTo}, and it has ${trace}`,
      );
  }

  #delete(name: string): void {
    if (this.#named.has(name)) this.#options.broken(`V1: ${name} is deleted, and the log names it`);
    this.#files.delete(name);
    this.#copies.delete(name);
    this.#clean = null;
  }

  #copy(file: ArchivedFile, traceIds: readonly string[]): readonly ArchivedFile[] {
    return traceIds.flatMap((traceId) => {
      const blocks = this.#blocksWith(file.name, traceId);
      if (blocks === '') return [];
      const name = toHeldCopyName(file.name, traceId);
      this.#copies.set(name, blocks);
      return [{ ...file, name }];
    });
  }

  /** The blocks of a file that have the trace. */
  #blocksWith(name: string, traceId: string): string {
    const { blocks = [], payloads = [] } = this.#files.get(name) ?? {};
    return blocks.filter((_, at) => hasTrace(payloads[at] as Uint8Array, traceId)).join();
  }

  /** A leader has appended an `erase` entry. */
  deletionBegun(): void {
    this.#deletions += 1;
  }

  /** An entry is applied for the first time. */
  committed(entry: Entry): void {
    if (!this.#isOn) return;
    if (entry.kind === 'block') this.#blocks.set(entry.index, entry.hash);
    if (entry.kind === 'archive') this.#archived(entry);
    if (entry.kind === 'erase') {
      this.#erased.onCommitted(entry);
      this.#clean = null;
    }
    if (entry.kind === 'trim') this.#trimmed(decodeTrim(entry.payload).position.index);
  }

  #archived({ index, payload }: Entry): void {
    const record = decodeArchiveRecord(payload);
    if (record.what === 'files' || record.what === 'clean')
      for (const { name, cleanTo } of record.files) this.#named.set(name, cleanTo);
    if (record.what === 'expire') for (const { name, cleanTo } of record.held) this.#named.set(name, cleanTo);
    if (record.what === 'expire' || record.what === 'clean') for (const name of record.names) this.#named.delete(name);
    // Such an entry speaks of all files that the log names by then.
    if (record.what === 'clean')
      for (const [name, cleanTo] of this.#named) if (cleanTo < record.cleanTo) this.#named.set(name, record.cleanTo);
    for (const name of this.#named.keys()) this.#checkRespects(name, `entry ${index} is committed`);
    if (record.what === 'files') {
      const { first, to, files } = record;
      if (first !== (this.#archivedTo ?? 0) + 1)
        this.#options.broken(
          `V1: entry ${index} archives from ${first} on, and the last one ended at ${this.#archivedTo}`,
        );
      const expected = [...this.#blocks].filter(([at]) => at >= first && at <= to);
      const found = files.flatMap(({ name }) => this.#files.get(name)?.blocks ?? []);
      if (found.join() !== expected.map(([, hash]) => hash).join())
        this.#options.broken(`V1: the files of entry ${index} have ${found.length} of ${expected.length} blocks`);
      for (const [at] of expected) this.#blocks.delete(at);
      this.files += files.length;
    }
    if (record.what === 'clean') {
      for (const { name } of record.files)
        if (!this.#files.has(name)) this.#options.broken(`V1: entry ${index} names ${name}, which is not there`);
      for (const name of record.names) this.#expired.add(name);
    }
    if (record.what === 'holds')
      this.#holds = replayHolds([...(record.holds === undefined ? [] : [{ added: this.#holds, ended: [] }]), record]);
    if (record.what === 'expire') this.#expire(index, record);
    this.#archivedTo = record.to;
  }

  #expire(index: LogIndex, { names, held }: Pick<ArchiveRecord & { what: 'expire' }, 'names' | 'held'>): void {
    this.held += held.length;
    for (const name of names) {
      this.#expired.add(name);
      for (const { traceId, ticket } of this.#holds) {
        const blocks = this.#blocksWith(name, traceId);
        const copy = held.find((one) => one.name === toHeldCopyName(name, traceId));
        const isLost = blocks !== '' && (copy === undefined || this.#copies.get(copy.name) !== blocks);
        if (isLost || parseHeldTraceId(name) === traceId)
          this.#options.broken(`V2: entry ${index} lets ${name} expire, and ${traceId} is held for ${ticket}`);
      }
    }
  }

  #trimmed(base: LogIndex): void {
    const lost = [...this.#blocks.keys()].filter((at) => at <= base);
    if (this.#archivedTo !== null && lost.length > 0)
      this.#options.broken(`V1: ${lost.length} blocks up to ${base} expire and are not archived`);
    for (const at of lost) this.#blocks.delete(at);
  }
}

interface Written {
  readonly file: ArchivedFile;
  readonly stored: StoredFile;
}

/** null: the file has none of these traces. */
function cleaned({ file, traceIds, cleanTo }: PurgeTask, stored: StoredFile): readonly Written[] | null {
  const deleted = toTraceSet(traceIds);
  const payloads = stored.payloads.map((payload) => withoutTraces(payload, deleted, simCodec));
  if (payloads.every((payload, at) => payload === stored.payloads[at])) return null;
  if (payloads.every((payload) => new BlockReader(payload, simCodec).slices().next().done)) return [];
  return [{ file: { ...file, name: toPurgedName(file.name, cleanTo), cleanTo }, stored: { ...stored, payloads } }];
}

async function fileOf(
  { epoch, first, last, cleanTo, blocks, adjacentBlocks }: WriteTask,
  keep: string,
): Promise<readonly Written[]> {
  const entries: Entry[] = [];
  for await (const some of blocks(first)) entries.push(...some);
  const beside: string[] = [];
  for await (const some of adjacentBlocks()) beside.push(...some.map(({ hash }) => hash));
  const [begin, end] = [entries[0], entries.at(-1)];
  if (begin === undefined || end === undefined) return [];
  const file: ArchivedFile = {
    ...{
      name: formatFileName({ epoch, keep, firstMs: begin.timeMs, first, last, cleanTo }),
      first,
      last,
      firstMs: begin.timeMs,
      lastMs: end.timeMs,
    },
    ...{ earliestNanos: '0', latestNanos: '0', spans: entries.length, bytes: 1, filterBytes: 1 },
    ...{ sha256: '', filterSha256: '', cleanTo },
  };
  const stored = {
    ...{ first, last, around: beside.join() },
    blocks: entries.map(({ hash }) => hash),
    payloads: entries.map(({ payload }) => payload),
  };
  return [{ file, stored }];
}
