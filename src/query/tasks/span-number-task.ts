/** Tasks that need only one number of each selected span, which a run index can supply: its arrival, start or duration. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { concatUnpooled } from '../../store/segments/columns.ts';
import { type Doubles, none, type Vector } from '../vector/operators.ts';
import type { Part } from '../vector/part.ts';
import { bitwiseOr, rejected } from '../vector/vector-constants.ts';
import { type ColumnParams, defineColumnTask } from './column-task.ts';
import type { PartCollector, PartSelection } from './part-collector.ts';

export interface SpanNumbers {
  /** 16 bytes per span. */
  readonly ids: Uint8Array;
  readonly numbers: Float64Array;
}

/** `numbers` has one element per slot. */
function* readSpanNumbers(part: Part, mask: Vector, numbers: Doubles): WaitingJob<SpanNumbers> {
  const { kernel, slotCount } = part;
  const { op } = kernel;
  const list = op.listEqual(mask, slotCount, 0);
  const count = kernel.getWord(list);
  if (count === 0) return { ids: new Uint8Array(0), numbers: new Float64Array(0) };
  const slots = (list + 4) as Vector;
  const { ids, slotTraces } = yield* part.readTraces();
  const slotIds = op.gather(op.gather(slots, count, slotTraces, rejected), count, ids, rejected);
  return {
    ids: kernel.copyBytes(op.collectTraceIds(slotIds, count), traceIdBytes * count),
    numbers: new Float64Array(kernel.copyBytes(op.gatherDoubles(slots, count, numbers), 8 * count).buffer),
  };
}

class ArrivalCollector implements PartCollector<SpanNumbers> {
  memoryBytes = 0;
  readonly #parts: SpanNumbers[] = [];

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const entries = yield* part.readEntries();
    const arrivalsMs = part.kernel.op.gatherDoubles(entries, part.slotCount, yield* part.readEntryTimes());
    const spans = yield* readSpanNumbers(part, mask, arrivalsMs);
    this.#parts.push(spans);
    this.memoryBytes += spans.ids.byteLength + spans.numbers.byteLength;
  }

  *finish(): WaitingJob<SpanNumbers> {
    const ids = new Uint8Array(concatUnpooled(this.#parts.map((spans) => spans.ids)).buffer);
    yield;
    const numbers = concatUnpooled(this.#parts.map((spans) => new Uint8Array(spans.numbers.buffer)));
    return { ids, numbers: new Float64Array(numbers.buffer) };
  }
}

/** Lists every span with the timestamp of its entry. */
export const arrivalsTask = defineColumnTask<ColumnParams, SpanNumbers>('arrivals', () => new ArrivalCollector());

export interface SpanTally {
  readonly count: number;
  /** The latest start, as the nearest double. */
  readonly lastStartNs: number;
}

class TallyCollector implements PartCollector<SpanTally> {
  readonly memoryBytes = 0;
  #count = 0;
  #lastStartNs = 0;

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const starts = yield* part.readStarts();
    // All selected slots are treated as one trace.
    const slotTraces = op.choose(mask, slotCount, 0, 0, rejected);
    const timesNs = op.collectTraceTimes(op.createVector(0, 1), 1, slotTraces, slotCount, starts, none);
    this.#lastStartNs = Math.max(
      this.#lastStartNs,
      new Float64Array(kernel.copyBytes(timesNs, 16).buffer)[1] as number,
    );
    this.#count += op.countEqual(mask, slotCount, 0);
  }

  *finish(): WaitingJob<SpanTally> {
    yield;
    return { count: this.#count, lastStartNs: this.#lastStartNs };
  }
}

export const tallyTask = defineColumnTask<ColumnParams, SpanTally>('tally', () => new TallyCollector());

const spansPerYield = 1_024;

/** Keeps the traces with the longest spans. The lower trace ID wins a tie, so the order of the scan does not matter. */
export class DurationRanking {
  /** A shorter span cannot enter the ranking. */
  minDurationNs = -Infinity;
  readonly #size: number;
  /** Keyed by the trace ID in latin1. */
  #durationsNs = new Map<string, number>();

  constructor(size: number) {
    this.#size = size;
  }

  addSpan(bytes: Buffer, traceIdOffset: number, durationNs: number): void {
    if (durationNs < this.minDurationNs) return;
    const id = bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes);
    if (durationNs > (this.#durationsNs.get(id) ?? -Infinity)) this.#durationsNs.set(id, durationNs);
    if (this.#durationsNs.size < 2 * this.#size) return;
    const ranked = this.list();
    this.#durationsNs = new Map(ranked);
    this.minDurationNs = ranked.at(-1)?.[1] ?? -Infinity;
  }

  *add({ ids, numbers }: SpanNumbers): Generator<void, void, void> {
    const bytes = Buffer.from(ids.buffer, ids.byteOffset, ids.length);
    for (let span = 0; span < numbers.length; span += 1) {
      this.addSpan(bytes, span * traceIdBytes, numbers[span] as number);
      if (span % spansPerYield === 0) yield;
    }
  }

  /** Returns the traces, longest first. */
  list(): [id: string, durationNs: number][] {
    return [...this.#durationsNs].toSorted((a, b) => b[1] - a[1] || (a[0] < b[0] ? -1 : 1)).slice(0, this.#size);
  }
}

export interface LongestSpanParams extends ColumnParams {
  readonly traceCount: number;
}

class LongestSpanCollector implements PartCollector<SpanNumbers> {
  readonly memoryBytes: number;
  readonly #ranking: DurationRanking;

  constructor({ traceCount }: LongestSpanParams) {
    this.memoryBytes = traceCount * (traceIdBytes + 8);
    this.#ranking = new DurationRanking(traceCount);
  }

  *add({ part, mask }: PartSelection): WaitingJob<void> {
    const { op } = part.kernel;
    const durations = yield* part.readDurations();
    const isLong = op.compareDoubles(durations, part.slotCount, this.#ranking.minDurationNs, rejected, 0, 0);
    const selected = op.combine(isLong, mask, part.slotCount, bitwiseOr);
    yield* this.#ranking.add(yield* readSpanNumbers(part, selected, durations));
  }

  *finish(): WaitingJob<SpanNumbers> {
    const ranked = this.#ranking.list();
    yield;
    return {
      ids: new Uint8Array(Buffer.from(ranked.map(([id]) => id).join(''), 'latin1')),
      numbers: Float64Array.from(ranked, ([, durationNs]) => durationNs),
    };
  }
}

/** Lists the longest span of each of the first `traceCount` traces in a `DurationRanking`. */
export const longestSpansTask = defineColumnTask(
  'longest-spans',
  (params: LongestSpanParams) => new LongestSpanCollector(params),
  { isCached: true },
);
