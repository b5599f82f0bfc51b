/** Blocks of a realistic workload, as the windows of an index hold them, and the same spans in plain words. */
import { limits } from '../../src/common/limits.ts';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../src/platform/real/executor.ts';
import { emptyLog, type Entry } from '../../src/raft/types.ts';
import { createReadView, type ReadView, type RollupWindow } from '../../src/query/read-view.ts';
import { BlockBuilder } from '../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { Summarizer } from '../../src/store/blocks/summarizer.ts';
import { WindowSummary } from '../../src/store/index/window-summary.ts';
import { entryAfter } from '../store/support.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { naiveRows } from './naive-rows.ts';
import { type NaiveSpan, naiveSpans } from './naive-search.ts';
import { Visibility } from '../../src/query/visibility.ts';

type ViewPlatform = Pick<ReadView, 'clock' | 'codec' | 'executor'>;

/** Its clock stands still, so no sample ends early. */
export const platform: ViewPlatform = {
  clock: { monotonicMs: () => 0 },
  codec: realCodec,
  executor: openRealExecutor(),
};

/** Returns a view whose aggregations read `windows`. */
export const createTestView = (
  windows: readonly RollupWindow[],
  { clock, codec, executor }: ViewPlatform = platform,
  visibility = Visibility.all,
): ReadView => ({
  ...createReadView({ clock, codec, executor, visibility, logs: [], deadlineMs: Infinity }),
  rollupWindows: async () => windows,
});

export interface StoredExport {
  /** When its block entered the log. */
  readonly timeMs: number;
  readonly spans: readonly NaiveSpan[];
}

export interface StoredWindows {
  /** Newest first. */
  readonly windows: readonly RollupWindow[];
  readonly exports: readonly StoredExport[];
}

export interface StoredOptions {
  readonly seed: number;
  readonly blocks: number;
  readonly perWindow: number;
  readonly spansPerBlock?: number;
  readonly startMs: number;
  /** Between two blocks, at most. */
  readonly pauseMs: number;
  /** So long before its block a span can have started; absent: it has just started. */
  readonly lateMs?: number;
}

export function storedWindows(options: StoredOptions): StoredWindows {
  const { seed, blocks, perWindow, spansPerBlock = 60, startMs, pauseMs, lateMs = 1 } = options;
  const random = new SeededRandom(seed);
  const entries: Entry[] = [];
  const exports: StoredExport[] = [];
  let timeMs = startMs;
  for (let at = 0; at < blocks; at += 1) {
    timeMs += random.below(pauseMs);
    const startedMs = timeMs - random.below(lateMs);
    const request = new OtlpWorkload({
      ...{ seed: random.uint32(), batches: 1, spansPerBatch: spansPerBlock, startMs: startedMs },
    }).body(0);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 4_096 });
    builder.add(request, walkExportSync(request, limits));
    entries.push(entryAfter(entries.at(-1) ?? emptyLog, { timeMs, payload: builder.seal(at, timeMs).payload }));
    exports.push({ timeMs, spans: naiveSpans(tracesToJson(request)) });
  }
  const windows: RollupWindow[] = [];
  for (let at = 0; at < blocks; at += perWindow) {
    const end = at + perWindow;
    const spans = exports.slice(at, end).flatMap((one) => one.spans);
    windows.unshift(windowOf(entries.slice(at, end), spans));
  }
  return { windows, exports };
}

function windowOf(entries: readonly Entry[], spans: readonly NaiveSpan[]): RollupWindow {
  const [first, last] = [entries[0], entries.at(-1)];
  if (first === undefined || last === undefined) throw new Error('a window has entries');
  const summary = new WindowSummary();
  const summariser = new Summarizer();
  for (const { index, payload, timeMs } of entries)
    summary.add(index, new BlockReader(payload, realCodec).summary(summariser, timeMs));
  return {
    log: '',
    first: first.index,
    last: last.index,
    bytes: entries.reduce((sum, { payload }) => sum + payload.length, 0),
    timeMs: last.timeMs,
    times: { near: summary.near, far: summary.far },
    readRollups: async () => naiveRows(spans),
    resentSpans: [],
    hour: null,
    // As it comes back from the disk.
    summary: async () => WindowSummary.decode(summary.encode(realCodec), realCodec),
    filterShard: async (shard) => summary.filterShard(shard),
    read: async (index) => entries[index - first.index] ?? null,
  };
}
