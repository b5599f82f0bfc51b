/**
 * Everything that a node can count: the windows of its index, with the blocks of the log behind them. In mode ap, the blocks
 * that only its own log has so far come first. Both logs are noted in the same turn (readable-logs.ts), so a block that moves
 * from one to the other counts once.
 */
import { QuorateError } from '../common/errors.ts';
import type { NodeParts } from '../replication/log-group.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { highestStart } from '../query/scan/candidate-blocks.ts';
import type { ReadableHour, ReadableWindow } from '../query/scan/readable-window.ts';
import type { TimeSpan as StartTime } from '../query/filter/trace-check.ts';
import type { SearchableHour, SearchableWindow } from '../store/index/searchable-window.ts';
import type { InTurn } from '../store/log/disk-reads.ts';
import type { FreshNode } from './consistency.ts';
import { raftLogName, readableLogs } from './readable-logs.ts';
import type { RecountedWindows } from './recounted-windows.ts';

/** ms since the Unix epoch, without `toMs`. */
export interface TimeSpan {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Spans that started in `started`, or blocks that entered the log in `entered`. */
export type WantedTime = { readonly started: StartTime } | { readonly entered: TimeSpan };

export interface ReadableWindows {
  /** Those that may have such spans or blocks, newest first. */
  readonly windows: readonly ReadableWindow[];
  /** To be called when no block will be read any more. */
  readonly release: () => void;
}

/** `recounted` has the windows that still count deleted traces. Rejects like `readableLogs`. */
export async function readableWindows(
  parts: NodeParts,
  fresh: FreshNode,
  wanted: WantedTime,
  { inTurn, recounted }: { readonly inTurn: InTurn; readonly recounted: RecountedWindows },
): Promise<ReadableWindows> {
  const { platform } = parts;
  const { unclean, uncleanOwn } = fresh.group;
  const [inLog, inOwn] = await Promise.all([unclean.known(), uncleanOwn.known()]);
  const { logs, release } = readableLogs(parts, fresh, inTurn);
  /** Rejects when the time is up: then more windows would only keep the node busy. */
  const inTime = async <Result>(look: () => Promise<Result>): Promise<Result> => {
    if (platform.clock.monotonicMs() < fresh.untilMs) return look();
    throw new QuorateError('unavailable', 'this node could not count so many spans in time: ask for a shorter time');
  };
  /** Those of an hour share its sum. A week has tens of thousands of windows. */
  const hours = new Map<SearchableHour, ReadableHour>();
  const hourOf = ({ hour }: SearchableWindow): ReadableHour | null => {
    if (hour === null) return null;
    const known = hours.get(hour) ?? { sum: hour.sum, rows: () => inTime(() => hour.rows(inTurn)) };
    hours.set(hour, known);
    return known;
  };
  const windows = logs.flatMap(({ name, windows: all, above, read }) =>
    ('entered' in wanted ? enteredIn(wanted.entered, all) : startedIn(wanted.started, all))
      .map((window) => {
        return {
          log: name,
          ...boundsOf(window, above),
          times: window.times,
          repeated: window.repeated,
          hour: hourOf(window),
          rows: () => inTime(() => window.rows(inTurn)),
          summary: () => inTime(() => window.summary(inTurn)),
          filterShard: (shard: number) => window.filterShard(shard, inTurn),
          read,
        };
      })
      .filter(isLeft)
      .map((window) => recounted.of(window, name === raftLogName ? inLog : inOwn))
      .toReversed(),
  );
  return { windows, release };
}

/** The windows that may have spans that start in this time. Late spans can be in any later window. */
function startedIn(time: StartTime, windows: readonly SearchableWindow[]): SearchableWindow[] {
  return windows.filter(({ times }) => highestStart(times, time) !== null);
}

/** The windows with entries of this time. Entry times never fall. */
function enteredIn({ fromMs, toMs }: TimeSpan, windows: readonly SearchableWindow[]): SearchableWindow[] {
  return windows.filter(({ weight }, at) => weight.timeMs >= fromMs && (windows[at - 1]?.weight.timeMs ?? 0) < toMs);
}

type Bounds = Pick<ReadableWindow, 'first' | 'last' | 'bytes' | 'timeMs'>;

/** The part of the window above entry `above`. */
function boundsOf({ first, last, weight }: SearchableWindow, above: LogIndex): Bounds {
  return { first: asIndex(Math.max(first, above + 1)), last, ...weight };
}

const isLeft = ({ first, last }: Bounds): boolean => first <= last;
