/**
 * A node's log and index on a simulated machine. It counts spans per minute in two ways, so that tests can compare
 * them: from the index's rollups, and by a full scan of the exports.
 */
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, emptyLog, type LogIndex } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import type { SummaryFormat } from '../../../src/store/blocks/block-summary.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import type { RollupLabels, Rollups } from '../../../src/store/blocks/rollups.ts';
import type { SearchableWindow } from '../../../src/store/index/searchable-window.ts';
import { TraceIndexer, type TraceIndexerOptions } from '../../../src/store/index/trace-indexer.ts';
import type { WindowRollups } from '../../../src/store/index/window-rollups.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { randomExport } from '../blocks/random-spans.ts';
import {
  formatLabelBits,
  getRollupKey,
  type ReferenceRollup,
  computeReferenceRollups,
} from '../blocks/reference-rollups.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeEntryAfter } from '../entry-fixtures.ts';

export const nowMs = 1_750_000_000_000;

/** The longest duration and the span count of each bucket, keyed by minute and labels. */
export type RollupCountsByKey = Record<
  string,
  { readonly longestUs: number; readonly buckets: Record<number, number> }
>;

export function sumReferenceRollups(rows: Iterable<ReferenceRollup>): RollupCountsByKey {
  const sums: Record<string, { longestUs: number; buckets: Record<number, number> }> = {};
  for (const row of rows) {
    const sum = (sums[getRollupKey(row)] ??= { longestUs: 0, buckets: {} });
    sum.longestUs = Math.max(sum.longestUs, row.longestUs);
    for (const [bucket, count] of row.buckets) sum.buckets[bucket] = (sum.buckets[bucket] ?? 0) + count;
  }
  return sums;
}

function* toReferenceRollups({ labels, rows }: Rollups): Generator<ReferenceRollup, void, void> {
  for (const { minute, series, longestUs, buckets, counts } of rows) {
    const { service, version, operation, to, kind, status, isRoot } = labels[series] as RollupLabels;
    const countsByBucket = new Map([...buckets].map((bucket, i) => [bucket, counts[i] ?? 0]));
    yield {
      service,
      version,
      operation,
      to,
      bits: formatLabelBits(kind, status, isRoot),
      minute,
      longestUs,
      buckets: countsByBucket,
    };
  }
}

export const sumRollups = (rollupsList: readonly WindowRollups[]): RollupCountsByKey =>
  sumReferenceRollups(rollupsList.flatMap((rollups) => [...toReferenceRollups(rollups.expand())]));

export class IndexedNode {
  readonly machine: SimulatedMachine;
  readonly random: SeededRandom;
  readonly #options: Partial<TraceIndexerOptions>;
  /** The exports in each entry, starting with entry 1. */
  readonly exports: (readonly Uint8Array[])[] = [];
  #log: BlockLog | null = null;
  #indexer: TraceIndexer | null = null;
  #sequence = 0;
  /** The time between consecutive entries. */
  entryIntervalMs = 1_000;

  constructor(seed: number, options: Partial<TraceIndexerOptions> = {}) {
    this.machine = new SimulatedMachine(seed);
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

  /** Opens the log and the index, and replays any entries that the index lost in a crash. */
  async start(): Promise<void> {
    const { platform } = this.machine;
    await this.machine.run(async () => {
      const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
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
      for (let nextIndex = this.#indexer.applied + 1; nextIndex <= log.last.index; nextIndex += 1)
        this.#indexer.apply(await log.read(asIndex(nextIndex)));
    });
  }

  async crash(): Promise<void> {
    this.machine.crash('power');
    await this.start();
  }

  /**
   * Appends the exports as one entry. If `isMerged` is set, each export is built into its own block first, and the
   * blocks are merged.
   */
  async append(
    requests: readonly Uint8Array[] = this.#randomExports(),
    { format = 2, isMerged = false }: { readonly format?: SummaryFormat; readonly isMerged?: boolean } = {},
  ): Promise<void> {
    const { codec } = this.machine.platform;
    const buildBlock = (blockRequests: readonly Uint8Array[]): Uint8Array => {
      // With a small frame size, most blocks have several frames, and therefore a stored summary.
      const frameRawBytesTarget = isMerged ? limits.frameRawBytesTarget : 2_000;
      const builder = new BlockBuilder({ codec, bootId: 'ab'.repeat(16), frameRawBytesTarget });
      for (const request of blockRequests) builder.add(request, walkExportSync(request, limits));
      return builder.seal(this.exports.length, nowMs, format).payload;
    };
    const payload = isMerged
      ? new BlockMerger(codec).merge(requests.map((request) => buildBlock([request])))
      : buildBlock(requests);
    if (payload === null) throw new Error('the blocks are too large to merge');
    const entry = makeEntryAfter(this.log.last, {
      payload,
      timeMs: nowMs + this.entryIntervalMs * this.exports.length,
    });
    this.exports.push(requests);
    this.#sequence += 1;
    this.log.stage({ sequence: this.#sequence, truncateFrom: null, entries: [entry] });
    await this.machine.wait(this.log.flush());
    this.indexer.apply(entry);
  }

  #randomExports(): Uint8Array[] {
    const lowCardinality = { nowMs, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 4 };
    return Array.from({ length: 1 + this.random.below(3) }, () =>
      randomExport(this.random, 1 + this.random.below(12), lowCardinality),
    );
  }

  /** Appends and flushes `count` entries. With `flushEntries: 1`, each of them gets its own window. */
  async appendAndFlush(count: number): Promise<void> {
    for (let i = 0; i < count; i += 1) {
      await this.append();
      await this.machine.wait(this.indexer.maybeFlush());
    }
  }

  /** Polls the index as an idle node does, and gives its background work time to finish. */
  async runBackgroundWork(): Promise<void> {
    const { scheduler } = this.machine;
    for (let round = 0; round < 4; round += 1) {
      void this.indexer.maybeFlush();
      await scheduler.run({ untilMs: scheduler.nowMs + 1_000, afterEvent: () => false });
    }
  }

  /** Stops the index, runs `action` on its store, and starts the node again. */
  async withStoppedIndex<Result>(action: (store: KeyValueStore) => Promise<Result>): Promise<Result> {
    await this.machine.wait(this.indexer.close());
    const result = await this.machine.run(async () => {
      const store = await this.machine.platform.disk.openKeyValue('index');
      try {
        return await action(store);
      } finally {
        await store.close();
      }
    });
    this.machine.crash('process');
    await this.start();
    return result;
  }

  /** Trims the log up to and including `index`. */
  async trimTo(index: number): Promise<void> {
    const { base } = this.log;
    if (base === null) throw new Error('the log has no base');
    const position = await this.machine.wait(this.log.positionAt(asIndex(index)));
    if (position === null) throw new Error(`the log has no entry ${index}`);
    this.#sequence += 1;
    this.log.stage({ sequence: this.#sequence, base: { ...base, position }, replacesLog: false });
    await this.machine.wait(this.log.flush());
    this.indexer.trimTo(position.index);
  }

  /** The counts from a full scan of the exports above the base. */
  get expectedCounts(): RollupCountsByKey {
    return sumReferenceRollups(computeReferenceRollups(this.exports.slice(this.base).flat()).values());
  }

  /** The minute and span count of each rollup from the full scan, without labels. */
  get expectedSpansPerMinute(): { readonly minute: number; readonly spans: number }[] {
    return [...computeReferenceRollups(this.exports.slice(this.base).flat()).values()].map(({ minute, buckets }) => ({
      minute,
      spans: [...buckets.values()].reduce((sum, count) => sum + count, 0),
    }));
  }

  /** Reads the counts from the index's current windows. */
  readCounts(): Promise<RollupCountsByKey> {
    return this.readWindowCounts(this.indexer.getSearchableWindowsAfter(this.base));
  }

  async readWindowCounts(windows: readonly SearchableWindow[]): Promise<RollupCountsByKey> {
    const rows = await this.machine.wait(Promise.all(windows.map((window) => window.rollups(unlimited))));
    return sumRollups(rows.filter((rollups) => rollups !== null));
  }
}
