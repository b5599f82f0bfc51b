/** Builds and verifies the scan index of every pack (rules P8 and P9 in docs/protocol.md). */
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import type { PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { allIndexParts, type BuiltScanIndex, encodeIndexRecords } from '../../store/packs/scan-index-records.ts';
import { getUint32 } from '../../store/record.ts';
import { buildScanIndexTask, verifyScanIndexTask } from '../../store/segments/scan-index-builder.ts';
import {
  Indexer,
  type IndexerOptions,
  type IndexKind,
  type IndexSource,
  type RunTask,
  type StoredIndex,
} from './indexer.ts';

const scanIndexKind: IndexKind = {
  jobName: 'scan-indexing',
  // They share one synced write.
  sourcesPerRound: 16,
  recomputeDelayMs: 0,
  messages: {
    buildFailed: 'failed to build a scan index; will retry',
    corrupt: 'log scrub found a corrupt scan index; rebuilding it',
    mismatch:
      'scan index does not match its pack, so queries may have missed spans; rebuilding it. Please report this bug',
  },
};

export class ScanIndexer extends Indexer<BuiltScanIndex> {
  readonly #packs: PackedLogStore;

  constructor(options: IndexerOptions) {
    super(options, scanIndexKind);
    this.#packs = options.packs;
  }

  protected plan(): IteratorObject<IndexSource> {
    return this.#packs.catalog.listUnindexed().map((info) => [info]);
  }

  protected async build(
    source: IndexSource,
    records: readonly Uint8Array[],
    runTask: RunTask,
  ): Promise<BuiltScanIndex> {
    const record = records[0] as Uint8Array;
    const parts = await runTask(buildScanIndexTask, record);
    return encodeIndexRecords(source[0] as PackInfo, getUint32(record, 0), parts);
  }

  protected install(indexes: readonly BuiltScanIndex[]): Promise<void> {
    return this.#packs.installIndexes(indexes);
  }

  protected findStored(info: PackInfo): StoredIndex | null {
    if (info.scanIndex === undefined) return null;
    const packs = this.#packs;
    return {
      source: [info],
      read: async () => {
        const parts = await packs.readIndexParts([info], allIndexParts);
        return parts.every((part) => part !== null) ? parts : 'corrupt';
      },
      isListed: () => packs.catalog.has(info),
      matches: (records, parts, runTask) => runTask(verifyScanIndexTask, { record: records[0] as Uint8Array, parts }),
      discard: () => packs.discardIndex(info),
    };
  }
}
