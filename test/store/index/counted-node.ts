/** The log of a node with its index, and how many spans started in each minute: by the index, and by a full scan of the exports. */
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, emptyLog, type LogIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import type { SummaryFormat } from '../../../src/store/blocks/block-summary.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import type { RollupLabels, Rollups } from '../../../src/store/blocks/rollups.ts';
import type { SearchableWindow } from '../../../src/store/index/searchable-window.ts';
import { TraceIndexer, type TraceIndexerOptions } from '../../../src/store/index/trace-indexer.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from '../blocks/random-spans.ts';
import { bitsOf, nameOf, type ScannedRow, scannedRows } from '../blocks/scanned-rows.ts';
import { Machine } from '../machine.ts';
import { entryAfter } from '../support.ts';

export const nowMs = 1_750_000_000_000;

/** By minute and labels: the longest duration, and the spans in each bucket. */
export type Counted = Record<string, { readonly longestUs: number; readonly buckets: Record<number, number> }>;

export function joined(rows: Iterable<ScannedRow>): Counted {
  const sums: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const row of rows) {
    const sum = (sums[nameOf(row)] ??= { longestUs: 0, buckets: {} });
    sum.longestUs = Math.max(sum.longestUs, row.longestUs);
    for (const [bucket, count] of row.buckets) sum.buckets[bucket] = (sum.buckets[bucket] ?? 0) + count;
  }
  return sums;
}

function* eachOf({ labels, rows }: Rollups): Generator<ScannedRow, void, void> {
  for (const { minute, series, longestUs, buckets, counts } of rows) {
    const { service, version, operation, to, kind, status, isRoot } = labels[series] as RollupLabels;
    const counted = new Map([...buckets].map((bucket, at) => [bucket, counts[at] ?? 0]));
    yield { service, version, operation, to, bits: bitsOf(kind, status, isRoot), minute, longestUs, buckets: counted };
  }
}

/** What these rows say together. */
export const toldBy = (all: readonly Rollups[]): Counted => joined(all.flatMap((rows) => [...eachOf(rows)]));

export class CountedNode {
  readonly machine: Machine;
  readonly random: SeededRandom;
  readonly #options: Partial<TraceIndexerOptions>;
  /** The exports in each entry, from entry 1 on. */
  readonly exports: (readonly Uint8Array[])[] = [];
  #log: BlockLog | null = null;
  #indexer: TraceIndexer | null = null;
  #sequence = 0;
  /** Between two entries. */
  everyMs = 1_000;

  constructor(seed: number, options: Partial<TraceIndexerOptions> = {}) {
    this.machine = new Machine(seed);
    this.random = new SeededRandom(seed);
    this.#options = options;
  }

  get log(): BlockLog {
    if (this.#log === null) throw new Error('the node has not started');
    return this.#log;
  }
  get indexer(): TraceIndexer {
    if (this.#indexer === null) throw new Error('the node has not started');
    return this.#indexer;
  }
  get base(): LogIndex {
    return this.log.base?.position.index ?? emptyLog.index;
  }

  /** Also after a crash: then the index takes what it lacks from the log. */
  async start(): Promise<void> {
    const { platform } = this.machine;
    await this.machine.tell(async () => {
      const log = await BlockLog.open({ keyValue: await platform.disk.openKeyValue('log') });
      if (log.base === null)
        await log.bootstrap({
          clusterId: 'c1',
          configuration: createVoterConfiguration([asReplicaId('n1#i1')]),
          formatLevel: 3,
        });
      this.#log = log;
      this.#indexer = await TraceIndexer.open({
        platform,
        log,
        entries: log,
        logger: silentLogger,
        incarnation: 'i1',
        ...this.#options,
      });
      for (let next = this.#indexer.applied + 1; next <= log.last.index; next += 1)
        this.#indexer.apply(await log.read(asIndex(next)));
    });
  }

  async crash(): Promise<void> {
    this.machine.crash('power');
    await this.start();
  }

  /** Takes exports as the next entry: as one block, or as blocks that were joined. */
  async take(
    requests: readonly Uint8Array[] = this.#randomExports(),
    { format = 2, isJoined = false }: { readonly format?: SummaryFormat; readonly isJoined?: boolean } = {},
  ): Promise<void> {
    const { codec } = this.machine.platform;
    const blockOf = (some: readonly Uint8Array[]): Uint8Array => {
      // Such small frames that most blocks have several, and a summary.
      const frameRawBytesTarget = isJoined ? limits.frameRawBytesTarget : 2_000;
      const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
      for (const request of some) builder.add(request, walkExportSync(request, limits));
      return builder.seal(this.exports.length, nowMs, format).payload;
    };
    const payload = isJoined ? new BlockMerger(codec).merge(requests.map((one) => blockOf([one]))) : blockOf(requests);
    if (payload === null) throw new Error('the blocks are too large to be joined');
    const entry = entryAfter(this.log.last, { payload, timeMs: nowMs + this.everyMs * this.exports.length });
    this.exports.push(requests);
    this.#sequence += 1;
    this.log.stage({ sequence: this.#sequence, truncateFrom: null, entries: [entry] });
    await this.machine.wait(this.log.flush());
    this.indexer.apply(entry);
  }

  #randomExports(): Uint8Array[] {
    const few = { nowMs, services: 2, versions: 2, operations: 3, addresses: 4 };
    return Array.from({ length: 1 + this.random.below(3) }, () =>
      randomExport(this.random, 1 + this.random.below(12), few),
    );
  }

  /** Everything up to this entry expires. */
  async trimTo(index: number): Promise<void> {
    const { base } = this.log;
    if (base === null) throw new Error('the log has a base');
    const position = await this.machine.wait(this.log.positionAt(asIndex(index)));
    if (position === null) throw new Error(`the log has no entry ${index}`);
    this.#sequence += 1;
    this.log.stage({ sequence: this.#sequence, base: { ...base, position }, replacesLog: false });
    await this.machine.wait(this.log.flush());
    this.indexer.trimTo(position.index);
  }

  /** By a full scan of the exports above the base. */
  get scanned(): Counted {
    return joined(scannedRows(this.exports.slice(this.base).flat()).values());
  }

  /** The same without labels. */
  get scannedMinutes(): { readonly minute: number; readonly spans: number }[] {
    return [...scannedRows(this.exports.slice(this.base).flat()).values()].map(({ minute, buckets }) => ({
      minute,
      spans: [...buckets.values()].reduce((sum, count) => sum + count, 0),
    }));
  }

  /** By entry: its spans in exports that came before, and are still there. */
  get sentAgain(): Record<number, number> {
    const last = new Map<string, number>();
    const found: Record<number, number> = {};
    for (const [at, requests] of this.exports.entries())
      for (const request of requests) {
        const text = Buffer.from(request).toString('latin1');
        const before = last.get(text) ?? 0;
        if (before > this.base) found[at + 1] = (found[at + 1] ?? 0) + walkExportSync(request, limits).spanCount;
        last.set(text, at + 1);
      }
    return found;
  }

  /** The same by the index. */
  get repeated(): Record<number, number> {
    const found: Record<number, number> = {};
    for (const { resentSpans } of this.indexer.searchableAbove(this.base))
      for (const { block, spans } of resentSpans) found[block] = (found[block] ?? 0) + spans;
    return found;
  }

  /** By the index, as it is now. */
  counted(): Promise<Counted> {
    return this.countedIn(this.indexer.searchableAbove(this.base));
  }

  async countedIn(windows: readonly SearchableWindow[]): Promise<Counted> {
    const rows = await this.machine.wait(Promise.all(windows.map((window) => window.rollups(unlimited))));
    return toldBy(rows.filter((each) => each !== null));
  }
}
