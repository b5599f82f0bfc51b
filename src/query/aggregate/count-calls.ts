/** Counts the calls in index windows: whole minutes by their rows, and parts of minutes by their spans. */
import { limits } from '../../common/limits.ts';
import type { SpanRows } from '../../store/blocks/span-rows.ts';
import { blocksIn } from './count-spans.ts';
import { hasLongService } from '../language/long-service.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadableWindow } from '../scan/readable-window.ts';
import type { Counted } from '../../common/http-answers.ts';
import { countedOnce, repeatedInRows } from './repeated-spans.ts';
import { ScannedRows } from './scanned-rows.ts';
import { CallRates, type Grouping } from './statistics.ts';
import { CountedMinutes, type TimeSteps } from '../scan/time-steps.ts';
import { WholeHours } from '../scan/whole-hours.ts';
import { addingRows, sumWith } from '../scan/window-rows.ts';
import { type BlockToScan, type ScanPlatform, WindowScan } from '../scan/window-scan.ts';

/** Blocks without such spans need not be opened. */
const spansOf = ({ service }: Grouping): SpanCondition =>
  service === null ? { kind: 'and', of: [] } : { kind: 'service', test: { kind: 'equals', text: service } };

export interface CountedCalls {
  readonly rates: CallRates;
  /** Of all calls together. */
  readonly counted: Counted;
  /** Their spans are missing, because nobody has counted them yet. */
  readonly uncounted: readonly ReadableWindow[];
}

/** `windows`: newest first. */
export async function countCalls(
  steps: TimeSteps,
  grouping: Grouping,
  windows: readonly ReadableWindow[],
  platform: ScanPlatform,
): Promise<CountedCalls> {
  const rates = new CallRates(steps, grouping);
  const minutes = new CountedMinutes(steps.time);
  const atEdges = new Set<ReadableWindow>();
  /** Windows, and sums of hours. */
  const withLongServices = new Set<object>();
  const adding = function* (rows: SpanRows, window: ReadableWindow): Generator<void, boolean, void> {
    const hasLongServices = yield* rates.add(rows, (minute) => {
      if (minutes.isEdge(minute)) atEdges.add(window);
      return minutes.isWhole(minute);
    });
    if (hasLongServices) withLongServices.add(sumWith(window));
    return true;
  };
  const addSpans = async (scan: WindowScan, blocks: readonly BlockToScan[]): Promise<void> => {
    const rows = new ScannedRows(Infinity);
    await scan.look(blocks, (scope, bytes, fields) => rows.add(scope, bytes, fields));
    await platform.executor.run(rates.add(rows, () => true));
  };
  const uncounted = await addingRows(windows, platform, adding, WholeHours.of(steps));
  if (withLongServices.size > 0 && grouping.hasLongNames !== false) {
    const scan = new WindowScan({ kind: 'and', of: [spansOf(grouping), hasLongService] }, minutes.whole, platform);
    const { blocks, spans } = await blocksIn(
      windows.filter((window) => withLongServices.has(sumWith(window))),
      scan,
    );
    if (spans > limits.countedSpansMax) rates.noteMore();
    else await addSpans(scan, blocks);
  }
  for (const time of minutes.edges) {
    const scan = new WindowScan(spansOf(grouping), time, platform);
    const blocks: BlockToScan[] = [];
    for (const window of atEdges) blocks.push(...(await scan.blocksOf(window)));
    await addSpans(scan, blocks);
  }
  const repeated = await repeatedInRows(windows, platform, function* (rows) {
    const found = new CallRates(steps, grouping);
    yield* found.add(rows, (minute) => minutes.isWhole(minute) || minutes.isEdge(minute));
    return found.calls;
  });
  return { rates, counted: countedOnce(rates.calls, repeated), uncounted };
}
