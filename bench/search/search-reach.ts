/**
 * Measures how far back a search for a rare value gets in two seconds, in a log of three billion spans (one week at
 * 5,000 spans per second). Ingesting that many would take too long, so the search store's index windows are copied with
 * shifted timestamps until they cover that count. Every copy refers to the original blocks.
 */
import { formatCount } from '../../src/common/format.ts';
import { nsPerMs } from '../../src/common/units.ts';
import type { KeyValueStore } from '../../src/platform/key-value.ts';
import type { Platform } from '../../src/platform/platform.ts';
import { openRealPlatform } from '../../src/platform/real/platform.ts';
import { compilePruner } from '../../src/query/filter/pruning.ts';
import type { SpanCondition } from '../../src/query/language/query.ts';
import { search } from '../../src/query/search/search.ts';
import { createReadView, type PinnedLog } from '../../src/query/read-view.ts';
import { asIndex, type LogIndex } from '../../src/raft/types.ts';
import type { SpanTimes, TimeRange } from '../../src/store/blocks/block-summary.ts';
import {
  decodeFlushRecord,
  decodeTimes,
  filterKey,
  firstKey,
  endKey,
  verifyRecord,
  addRecordChecksum,
  StoredWindow,
  summaryKey,
  timesKey,
  windowKey,
  parseFlushKey,
} from '../../src/store/index/index-records.ts';
import type { SearchableWindow } from '../../src/store/index/searchable-window.ts';
import { SummaryReader } from '../../src/store/index/summary-reader.ts';
import type { WindowSummary } from '../../src/store/index/window-summary.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { checksumBytes } from '../../src/store/record.ts';
import { Visibility } from '../../src/query/visibility.ts';
import { logProgress } from '../harness/command-line.ts';
import { type RoundStats, summarizeRounds } from '../harness/statistics.ts';
import { formatRoundStats } from '../harness/table.ts';
import { readNoDuplicates } from '../../test/query/no-duplicates.ts';
import { WindowDuplicates } from '../../src/store/index/duplicate-marks.ts';

const targetSpans = 3e9;
const spansPerSecond = 5_000;
const searchTimeoutMs = 2_000;
const runCount = 5;
/** The only shard of the attribute Bloom filters that is copied. */
const copiedShard = 0;
const copyStoreName = 'bench-windows';
const windowsPerSync = 64;

export interface ReachResult {
  /** Number of spans that the copied windows represent. */
  readonly spans: number;
  readonly windows: number;
  /** Hours of history that a search covered in two seconds. */
  readonly hours: RoundStats;
  /** CPU time used in those two seconds. */
  readonly cpuMs: RoundStats;
  readonly blocksOpened: RoundStats;
}

interface SourceWindow {
  readonly stored: StoredWindow;
  readonly times: SpanTimes;
  readonly summary: Uint8Array;
  readonly filterShard: Uint8Array;
}

/** Copies the windows of a stopped node into a temporary key-value store in its data directory. */
export async function measureReach(dataDir: string, spanCount: number): Promise<ReachResult> {
  const platform = await openRealPlatform({ dataDir });
  const index = await platform.disk.openKeyValue('index');
  const source = await readWindows(index);
  await index.close();
  const copyCount = Math.ceil(targetSpans / spanCount);
  logProgress(`copying ${source.length} index windows ${copyCount} times`);
  await platform.disk.destroyKeyValue(copyStoreName);
  const store = await platform.disk.openKeyValue(copyStoreName);
  const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
  try {
    const copied = await copyWindows(store, { source, copyCount, platform, spanCount });
    const hours: number[] = [];
    const cpuMs: number[] = [];
    const blocksOpened: number[] = [];
    for (const condition of createUnmatchedConditions()) {
      let openedBlockCount = 0;
      const searchedLog: PinnedLog = {
        name: '',
        windows: copied.windows,
        afterIndex: asIndex(0),
        lastIndex: copied.last,
        read: (logIndex) => {
          openedBlockCount += 1;
          return log.read(copied.toSourceIndex(logIndex));
        },
        lookup: async () => [],
        readDuplicates: readNoDuplicates,
      };
      const startCpuUsage = process.cpuUsage();
      hours.push(await measureHoursSearched(condition, searchedLog, platform));
      const { user, system } = process.cpuUsage(startCpuUsage);
      cpuMs.push((user + system) / 1_000);
      blocksOpened.push(openedBlockCount);
    }
    return {
      spans: copyCount * spanCount,
      windows: copied.windows.length,
      hours: summarizeRounds(hours),
      cpuMs: summarizeRounds(cpuMs),
      blocksOpened: summarizeRounds(blocksOpened),
    };
  } finally {
    await log.close();
    await store.close();
    await platform.disk.destroyKeyValue(copyStoreName);
  }
}

export function renderReach({ spans, windows, hours, cpuMs, blocksOpened }: ReachResult): string[] {
  return [
    `Search for a rare value in ${(spans / 1e9).toFixed(1)} billion spans at ${formatCount(spansPerSecond)} spans/s (${formatCount(windows)} copied index windows): ` +
      `covers ${formatRoundStats(hours)} hours of history in 2 s, with ${formatRoundStats(cpuMs)} ms of CPU time and ${formatRoundStats(blocksOpened)} blocks opened`,
  ];
}

/**
 * Returns conditions that match no span and hash to the same filter shard, so that only that shard has to be copied.
 */
function createUnmatchedConditions(): SpanCondition[] {
  const conditions: SpanCondition[] = [];
  for (let value = 0; conditions.length < runCount; value += 1) {
    const test = { kind: 'equals', text: `none${value}`, isString: true } as const;
    const condition: SpanCondition = { kind: 'attribute', key: 'order.id', test };
    if (compilePruner(condition).filterShards.join() === `${copiedShard}`) conditions.push(condition);
  }
  return conditions;
}

/** Returns the hours of history that the search covered before its deadline. */
async function measureHoursSearched(condition: SpanCondition, log: PinnedLog, platform: Platform): Promise<number> {
  const nowNs = BigInt(platform.clock.nowMs()) * nsPerMs;
  const results = search(
    { traces: { kind: 'some', spans: condition }, time: { fromNs: 0n, toNs: nowNs }, limit: 20, after: null },
    createReadView({
      ...platform,
      visibility: Visibility.all,
      logs: [log],
      deadlineMs: platform.clock.monotonicMs() + searchTimeoutMs,
    }),
  );
  const step = await results.next();
  if (step.done !== true) throw new Error('a search for a nonexistent value returned a match');
  const oldestSearchedNs = step.value.searchedToNs ?? BigInt(log.windows[0]?.times.near.min ?? 0) * nsPerMs;
  return Number((nowNs - oldestSearchedNs) / nsPerMs) / 3_600_000;
}

async function readWindows(index: KeyValueStore): Promise<SourceWindow[]> {
  const [[key, flush] = []] = await index.range({ gte: firstKey, lt: endKey, reverse: true, limit: 1 });
  const last = key === undefined ? null : parseFlushKey(key);
  if (key === undefined || flush === undefined || last === null)
    throw new Error('the index of the search store is incomplete');
  const windows: SourceWindow[] = [];
  for (let windowNumber = decodeFlushRecord(key, flush).firstWindow; windowNumber <= last; windowNumber += 1) {
    const keys = [
      windowKey(windowNumber),
      timesKey(windowNumber),
      summaryKey(windowNumber),
      filterKey(windowNumber, copiedShard),
    ];
    const [window, ...records] = await index.getMany(keys);
    // The last window may contain no blocks, only the entry that a new leader appends.
    if (records.some((record) => record === undefined || record.length <= checksumBytes)) continue;
    const [times, summary, filterShard] = records.map((bytes, position) =>
      verifyRecord(keys[position + 1] as Uint8Array, bytes as Uint8Array, `window ${windowNumber}`),
    );
    windows.push({
      stored: StoredWindow.decode(windowNumber, window as Uint8Array),
      times: decodeTimes(times as Uint8Array),
      summary: summary as Uint8Array,
      filterShard: filterShard as Uint8Array,
    });
  }
  return windows;
}

interface CopyOptions {
  readonly source: readonly SourceWindow[];
  readonly copyCount: number;
  readonly platform: Platform;
  /** Number of spans in the source windows. */
  readonly spanCount: number;
}

interface CopiedWindows {
  readonly windows: readonly SearchableWindow[];
  readonly last: LogIndex;
  readonly toSourceIndex: (index: LogIndex) => LogIndex;
}

async function copyWindows(
  store: KeyValueStore,
  { source, copyCount, platform, spanCount }: CopyOptions,
): Promise<CopiedWindows> {
  const first = source[0]?.stored.first ?? 1;
  const entryCount = (source.at(-1)?.stored.last ?? 0) - first + 1;
  const windowCount = copyCount * source.length;
  const windowMs = ((spanCount / source.length) * 1_000) / spansPerSecond;
  const nowMs = platform.clock.nowMs();
  const reader = new SummaryReader({ codec: platform.codec, readRecords: (keys) => store.getMany(keys) });
  const windows: SearchableWindow[] = [];
  for (let windowNumber = 0; windowNumber < windowCount; windowNumber += 1) {
    const original = source[windowNumber % source.length] as SourceWindow;
    const indexOffset = Math.floor(windowNumber / source.length) * entryCount;
    const timeOffsetMs = Math.round(nowMs - (windowCount - 1 - windowNumber) * windowMs) - original.times.near.max;
    const shift = (range: TimeRange): TimeRange => ({ min: range.min + timeOffsetMs, max: range.max + timeOffsetMs });
    const shiftedSummaries = new WeakSet<WindowSummary>();
    windows.push({
      first: asIndex(original.stored.first + indexOffset),
      last: asIndex(original.stored.last + indexOffset),
      stats: original.stored.stats,
      times: { near: shift(original.times.near), far: shift(original.times.far) },
      summary: async (limiter) => {
        const summary = await reader.readSummary({ number: windowNumber }, limiter);
        if (!shiftedSummaries.has(summary))
          for (const [position, block] of summary.blocks.entries())
            summary.blocks[position] = {
              ...block,
              index: asIndex(block.index + indexOffset),
              near: shift(block.near),
              far: shift(block.far),
            };
        shiftedSummaries.add(summary);
        return summary;
      },
      filterShard: (shardNumber, limiter) => reader.readFilterShard({ number: windowNumber }, shardNumber, limiter),
      // Searches do not use rollups.
      rollups: async () => null,
      reroutedSpans: [],
      duplicates: WindowDuplicates.fromStored(asIndex(0), []),
      readDuplicateMarks: async () => [],
      hour: null,
      hasAllRollups: false,
    });
    const records = [
      [summaryKey(windowNumber), original.summary],
      [filterKey(windowNumber, copiedShard), original.filterShard],
    ] as const;
    const puts = records.map(([key, bytes]) => ({ type: 'put', key, value: addRecordChecksum(key, bytes) }) as const);
    await store.batch(puts, { sync: windowNumber % windowsPerSync === 0 });
  }
  return {
    windows,
    last: asIndex(first - 1 + copyCount * entryCount),
    toSourceIndex: (index) => asIndex(first + ((index - first) % entryCount)),
  };
}
