/** Writes years of archive journal without a cluster, using the real journal, snapshot and proof code. */
import type { ArchiveStep } from '../../src/archive/archive-state.ts';
import { formatFileName, toPurgedName } from '../../src/archive/file-name.ts';
import { buildSnapshot, isSnapshotDue } from '../../src/archive/journal-compactor.ts';
import {
  buildProof,
  type DigestedJournal,
  groupSpansByScope,
  type ProofReader,
} from '../../src/archive/proofs/build-proof.ts';
import { extendChainHash, initialChainHash, type NumberedCheckpoint } from '../../src/archive/proofs/checkpoint.ts';
import { DigestChain } from '../../src/archive/proofs/digest-chain.ts';
import { computeEntryDigest } from '../../src/archive/proofs/entry-digest.ts';
import { buildMerkleTree } from '../../src/archive/proofs/merkle-tree.ts';
import { computeTraceLeaf, hashScopeSpans } from '../../src/archive/proofs/trace-leaves.ts';
import { limits } from '../../src/common/limits.ts';
import { dayMs } from '../../src/common/units.ts';
import { fullSha256 } from '../../src/platform/digest.ts';
import { synchronousExecutor } from '../../src/platform/executor.ts';
import {
  type ArchiveState,
  asIndex,
  emptyLog,
  type Entry,
  type LogIndex,
  type LogPosition,
} from '../../src/raft/types.ts';
import { ArchiveJournal } from '../../src/store/log/archive-journal.ts';
import { type ArchivedFile, type ArchiveSettings, encodeArchiveRecord } from '../../src/store/log/archive-record.ts';
import { getPosition } from '../../src/store/log/entry.ts';
import type { JournalEntryFetcherOptions } from '../../src/store/log/journal-entry-fetcher.ts';
import { decodeChainLink, emptyHistory, extendHistory } from '../../src/store/log/journal-snapshot.ts';
import type { JournalStore } from '../../src/store/log/journal-store.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';
import { encodeTestExport, makeTraceId } from '../store/export-fixtures.ts';

const epoch = '687f40c2';
const traceId = makeTraceId(1);
const message = encodeTestExport([{ trace: 1, resource: 'r', scope: 's', text: 'span', startNs: 1, endNs: 2 }]);
const traceLeaf = computeTraceLeaf(traceId, groupSpansByScope(message).flatMap(hashScopeSpans));

/** Every file has the same trace, and another leaf that makes its tree unique. */
const buildLeaves = (first: number): Buffer => Buffer.concat([traceLeaf, fullSha256(Buffer.from(String(first)))]);

const reader: ProofReader = {
  locateTrace: async (_, files) => files.map((file) => ({ file, groups: [0] })),
  readTrace: async () => [message],
  readLeaves: async ({ first }) => buildLeaves(first),
};

export async function proveFile(
  journal: ArchiveJournal,
  file: ArchivedFile,
  digests = new DigestChain(),
): Promise<string> {
  const [{ history }, readPayload] = [journal, journal.createPayloadReader()];
  const runs = await digests.load(history, readPayload);
  return (await buildProof(traceId, { files: [file], journal: { history, runs, readPayload }, reader })).proof ?? '';
}

/** Returns an uncompacted journal with these entries. */
export async function digestPayloads(payloads: readonly Uint8Array[]): Promise<DigestedJournal> {
  const links = payloads.map((payload, n) => decodeChainLink({ ...emptyLog, index: asIndex(n + 1), payload }));
  const history = extendHistory(emptyHistory, links);
  const readPayload: DigestedJournal['readPayload'] = async ({ position }) => payloads[position] as Uint8Array;
  return { history, readPayload, runs: await new DigestChain().load(history, readPayload) };
}

/** The log counts as trimmed, so every entry must be in `store`. */
export const openJournal = (store: Pick<JournalStore, 'read' | 'deleteArchiveRange'>): ArchiveJournal =>
  new ArchiveJournal({ log: { journal: store, durableBase: Infinity } } as unknown as JournalEntryFetcherOptions);

export interface SyntheticOptions {
  readonly everyMs: number;
  readonly keepDays: number;
  readonly snapshotEntries?: number;
  readonly hasTenants?: boolean;
}

export class SyntheticJournal {
  /** The copies on a node's disk. */
  readonly stored = new Map<LogIndex, Entry>();
  readonly deletionIndexes: LogIndex[] = [];
  /** The live files, oldest first. */
  readonly files: ArchivedFile[] = [];
  readonly journal = this.#open();
  settings: ArchiveSettings;
  /** Receives every entry except snapshots. */
  onEntry: (entry: Entry) => void = () => undefined;
  readonly #options: SyntheticOptions;
  #last: LogPosition = emptyLog;
  #to = emptyLog.index;
  #timeMs = 0;
  #entryCount = 0;
  #chainHash: Buffer = initialChainHash;

  constructor(options: SyntheticOptions) {
    const { everyMs, keepDays, hasTenants = false } = options;
    this.#options = options;
    this.settings = { everyMs, keep: [{ service: '*', days: keepDays }], proofs: true, hasTenants };
    this.append({ what: 'begin', to: this.#to });
  }

  get state(): ArchiveState {
    return { epoch, newest: this.#last, to: this.#to, holdsBack: true };
  }

  /** Computed from the entries as they were written, independently of any snapshot. */
  get checkpoint(): NumberedCheckpoint {
    return { epoch, entries: this.#entryCount, hash: this.#chainHash.toString('hex'), timeMs: this.#timeMs, line: 1 };
  }

  #open(): ArchiveJournal {
    return openJournal({
      read: async (index) => this.stored.get(index) ?? null,
      deleteArchiveRange: async (first, end) => {
        for (const index of this.stored.keys()) if (index >= first && index < end) this.stored.delete(index);
      },
    });
  }

  async restart(): Promise<ArchiveJournal> {
    const journal = this.#open();
    await journal.loadThrough(this.state);
    return journal;
  }

  append(step: ArchiveStep): void {
    const record = { ...step, epoch, previous: this.#last, settings: this.settings };
    const payload = encodeArchiveRecord(record);
    // The gap stands for blocks and tombstones.
    const entry = makeEntryAfter({ ...this.#last, index: asIndex(this.#last.index + 9) }, { kind: 'archive', payload });
    this.stored.set(entry.index, entry);
    [this.#last, this.#to] = [getPosition(entry), step.to];
    if (step.what === 'snapshot') return;
    this.#entryCount += 1;
    this.#chainHash = extendChainHash(this.#chainHash, computeEntryDigest(payload, record));
    this.onEntry(entry);
  }

  /** Archives one period, and expires the oldest file if it is due. */
  addFile(): void {
    const { everyMs, keepDays } = this.#options;
    const [first, to, firstMs] = [asIndex(this.#to + 1), asIndex(this.#last.index + 5), this.#timeMs];
    this.#timeMs += everyMs;
    const range = { first, last: to, firstMs, cleanTo: this.deletionIndexes.at(-1) ?? emptyLog.index };
    const tree = buildMerkleTree(buildLeaves(first));
    const file = {
      ...{ ...range, name: formatFileName({ ...range, epoch, keep: `${keepDays}d` }), lastMs: this.#timeMs, tree },
      ...{ earliestNanos: `${firstMs}000000`, latestNanos: `${this.#timeMs}000000`, spans: 1e6 },
      ...{ bytes: 5e7, filterBytes: 1e6, sha256: tree.root, filterSha256: tree.root },
    };
    this.files.push(file);
    this.append({ what: 'files', first, to, files: [file] });
    if ((this.files[0] ?? file).lastMs + keepDays * dayMs > this.#timeMs) return;
    this.append({ what: 'expire', to, names: this.files.splice(0, 1).map(({ name }) => name), held: [] });
  }

  /** Records a deletion that rewrites the live files at these positions. */
  purge(positions: readonly number[], isCompleted = true): void {
    const deletionIndex = asIndex(this.#last.index + 1);
    this.deletionIndexes.push(deletionIndex);
    const step = { what: 'clean', to: this.#to, atMs: this.#timeMs } as const;
    for (const position of positions) {
      const file = this.files[position] as ArchivedFile;
      const revision = { ...file, name: toPurgedName(file.name, deletionIndex), cleanTo: deletionIndex };
      this.files[position] = revision;
      this.append({ ...step, names: [file.name], files: [revision], cleanTo: emptyLog.index });
    }
    if (isCompleted) this.append({ ...step, names: [], files: [], cleanTo: deletionIndex });
  }

  /** `afterPart` can append other entries. It abandons the snapshot by returning false. */
  async compactIfDue(
    afterPart = (): boolean => true,
    partBytes: number = limits.archiveSnapshotPartBytes,
  ): Promise<void> {
    const { journal, deletionIndexes } = this;
    const { snapshotEntries = limits.archiveSnapshotEntriesMin } = this.#options;
    const tuning = { archiveSnapshotEntriesMin: snapshotEntries, archiveSnapshotPartBytes: partBytes };
    await journal.loadThrough(this.state);
    if (!isSnapshotDue(journal.history, tuning)) return;
    const options = { executor: synchronousExecutor, limits: tuning, firstIndex: this.#to, deletionIndexes };
    for await (const part of buildSnapshot(journal, options)) {
      this.append({ ...part, to: this.#to });
      if (!afterPart()) break;
    }
    await journal.loadThrough(this.state);
  }

  /** Each month has one deletion, which rewrites two files. */
  async runYear(): Promise<void> {
    for (let month = 0; month < 12; month += 1) {
      for (const endMs = this.#timeMs + 30.5 * dayMs; this.#timeMs < endMs;) this.addFile();
      this.purge([0, this.files.length - 1]);
      await this.compactIfDue();
    }
  }
}
