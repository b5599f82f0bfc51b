/**
 * `compare()`: the values that attributes have on the selected spans, and on all others that the query finds.
 *
 * Few spans are counted in whole traces, which also tells the names of their roots. Of many, a sample of single spans is
 * counted, and what the spans of a block stand for. If only whole traces can tell which spans are meant, traces are sampled:
 * the shares of the values are then right, but the counts are lower.
 */
import { limits } from '../../common/limits.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import type { SpanCondition } from '../language/query.ts';
import { sampleSpans } from '../scan/sample.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import type { SearchOptions } from '../search/search.ts';
import { sampleTraces, type TraceSample } from '../search/trace-sample.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { compileCheck, elementsOf, searchable, valueOf } from './evaluate.ts';
import { bytesIn, timeOf } from './metrics.ts';
import { compileStages, type Note } from './run.ts';
import { type Grid, sampleAt, type Series } from './series.ts';
import { placing, type SpanPlace } from './span-tree.ts';
import { readStored } from './stored-span.ts';
import { type Comparison, type IntrinsicName, intrinsics, type Scalar, type Stage } from './syntax.ts';
import { exactCondition, traceCondition } from './translate.ts';

export interface Compared {
  readonly series: readonly Series[];
  /** Not all values were counted. */
  readonly hasMore: boolean;
  /** Not all spans were counted. */
  readonly isSample: boolean;
}

type Side = 'selection' | 'baseline';

/** If there are no more bytes of blocks, all traces are counted. */
const wholeBytesMax = 512 * 1024;
const spansPerStep = 16;
/** Durations and ids are not compared: nearly every span has others. */
const comparedIntrinsics = [
  ...(['name', 'kind', 'status', 'statusMessage', 'rootName', 'rootServiceName', 'span:childCount'] as const),
  ...(['instrumentation:name', 'instrumentation:version'] as const),
] satisfies IntrinsicName[];

export async function compareSpans(
  stage: Stage,
  comparison: Comparison,
  grid: Grid,
  options: SearchOptions,
): Promise<Compared> {
  const counts = new ComparedValues(grid, comparison.valuesMax);
  const of = stage.kind === 'filter' ? exactCondition(stage.of) : null;
  const selected = exactCondition(comparison.selection);
  const isRemote = options.remote !== undefined;
  const areFew = !isRemote && bytesIn(timeOf(grid), options) <= wholeBytesMax;
  const isSample =
    areFew || isRemote || of === null || selected === null
      ? await countTraces(stage, comparison, timeOf(grid), areFew ? Infinity : limits.sampleTracesMax, options, counts)
      : await countSpans(of, selected, comparison.time, timeOf(grid), options, counts);
  return { series: counts.result(), hasMore: counts.hasMore, isSample };
}

/** Resolves with whether it counted only a sample. */
async function countSpans(
  of: SpanCondition,
  selected: SpanCondition,
  selectedTime: TimeRangeNs | null,
  time: TimeRangeNs,
  options: SearchOptions,
  counts: ComparedValues,
): Promise<boolean> {
  const inside = selectedTime === null ? time : overlap(time, selectedTime);
  const parts = [
    { side: 'selection', of: [of, selected], time: inside },
    { side: 'baseline', of: [of, { kind: 'not', of: selected }], time: inside },
    { side: 'baseline', of: [of], time: { fromNs: time.fromNs, toNs: inside.fromNs - 1n } },
    { side: 'baseline', of: [of], time: { fromNs: inside.toNs + 1n, toNs: time.toNs } },
  ] as const;
  let isSample = false;
  for (const part of parts) {
    if (part.time.fromNs > part.time.toNs) continue;
    const found: { readonly span: DecodedSpan; readonly standsFor: number }[] = [];
    const condition: SpanCondition = { kind: 'and', of: part.of };
    const wanted = { condition, time: part.time, maxSpans: limits.comparedSpansMax };
    const deadlineMs = Math.min(options.untilMs, options.clock.monotonicMs() + limits.sampleMs);
    const share = await sampleSpans(wanted, { ...options, untilMs: deadlineMs }, (span, standsFor) =>
      found.push({ span: readStored(span), standsFor }),
    );
    isSample ||= share < 1 || found.some(({ standsFor }) => standsFor > 1);
    for (const { span, standsFor } of found) counts.add(part.side, span, null, standsFor / share);
  }
  return isSample;
}

/** The same. */
async function countTraces(
  stage: Stage,
  { selection, time: selectedTime }: Comparison,
  time: TimeRangeNs,
  maxTraces: number,
  options: SearchOptions,
  counts: ComparedValues,
): Promise<boolean> {
  const [run, meets] = [compileStages(stage), compileCheck(selection)];
  const isSelected = (span: DecodedSpan, place: SpanPlace): boolean =>
    (selectedTime === null || isWithin(selectedTime, place.startNs)) && meets(span, place);
  const sample = (side: Side, of: Stage, within: TimeRangeNs): Promise<TraceSample> => {
    const visit = function* (spans: readonly SpanSlice[]): Generator<void, void, void> {
      for (const set of yield* run(yield* placing(spans)))
        for (const [at, place] of set.spans.entries()) {
          if (at % spansPerStep === 0) yield;
          const span = readStored(place.found);
          if (isSelected(span, place) === (side === 'selection')) counts.add(side, span, place, 1);
        }
    };
    return sampleTraces({ traces: traceCondition(of), time: within, maxTraces, visit }, options);
  };
  const selected: Stage = { kind: 'pipeline', stages: [stage, { kind: 'filter', of: selection }] };
  const samples = await Promise.all([
    sample('selection', selected, selectedTime === null ? time : overlap(time, selectedTime)),
    sample('baseline', stage, time),
  ]);
  return samples.some(({ isAll }) => !isAll);
}

const isWithin = ({ fromNs, toNs }: TimeRangeNs, ns: bigint): boolean => ns >= fromNs && ns <= toNs;

const overlap = (one: TimeRangeNs, other: TimeRangeNs): TimeRangeNs => ({
  fromNs: one.fromNs > other.fromNs ? one.fromNs : other.fromNs,
  toNs: one.toNs < other.toNs ? one.toNs : other.toNs,
});

interface Counted {
  readonly label: Note;
  /** In all samples. */
  total: number;
  /** By number of the sample. */
  readonly spans: number[];
}

interface Attribute {
  readonly all: Counted;
  readonly values: Map<string, Counted>;
}

class ComparedValues {
  readonly #grid: Grid;
  readonly #valuesMax: number;
  readonly #sides: Readonly<Record<Side, Map<string, Attribute>>> = { baseline: new Map(), selection: new Map() };
  #values = 0;
  hasMore = false;

  constructor(grid: Grid, valuesMax: number) {
    this.#grid = grid;
    this.#valuesMax = valuesMax;
  }

  /** `place`: null if the rest of the trace is not known. */
  add(side: Side, span: DecodedSpan, place: SpanPlace | null, standsFor: number): void {
    const at = sampleAt(this.#grid, span.startTimeUnixNano);
    if (at === null) return;
    for (const [name, values] of valuesOf(span, place)) {
      const attribute = this.#attribute(side, name);
      count(attribute.all, at, standsFor);
      for (const value of values) {
        const counted = this.#value(attribute, name, value);
        if (counted !== undefined) count(counted, at, standsFor);
      }
    }
  }

  #attribute(side: Side, name: string): Attribute {
    const known = this.#sides[side].get(name);
    if (known !== undefined) return known;
    const attribute: Attribute = { all: counted({ name, value: undefined, type: 'nil' }), values: new Map() };
    this.#sides[side].set(name, attribute);
    return attribute;
  }

  #value({ values }: Attribute, name: string, value: Scalar): Counted | undefined {
    const key = `${typeof value} ${String(value)}`;
    let known = values.get(key);
    if (known !== undefined) return known;
    if (this.#values >= limits.statisticsCellsMax / this.#grid.count) {
      this.hasMore = true;
      return undefined;
    }
    this.#values += 1;
    values.set(key, (known = counted({ name, value, type: 'any' })));
    return known;
  }

  /** The most frequent values of each attribute on each side, and how many spans have the attribute. */
  result(): Series[] {
    return (['baseline', 'selection'] as const).flatMap((side) =>
      [...this.#sides[side].values()].flatMap(({ all, values }) => [
        this.#series(`${side}_total`, all),
        ...[...values.values()]
          .toSorted((a, b) => b.total - a.total || (String(a.label.value) < String(b.label.value) ? -1 : 1))
          .slice(0, this.#valuesMax)
          .map((value) => this.#series(side, value)),
      ]),
    );
  }

  #series(group: string, { label, spans }: Counted): Series {
    const { firstNs, stepNs, count: samples } = this.#grid;
    return {
      labels: [{ name: '__meta_type', value: group, type: 'string' }, label],
      samples: Array.from({ length: samples }, (_, at) => ({
        atNs: firstNs + stepNs * BigInt(at),
        value: Math.round(spans[at] ?? 0),
      })),
    };
  }
}

const counted = (label: Note): Counted => ({ label, total: 0, spans: [] });

function count(of: Counted, at: number, spans: number): void {
  of.total += spans;
  of.spans[at] = (of.spans[at] ?? 0) + spans;
}

/** By name, as TraceQL names it. A list stands for each of its elements, and so do the events of a span. */
function valuesOf(span: DecodedSpan, place: SpanPlace | null): ReadonlyMap<string, ReadonlySet<Scalar>> {
  const found = new Map<string, Set<Scalar>>();
  const add = (name: string, values: readonly Scalar[]): void => {
    if (values.length === 0) return;
    const known = found.get(name);
    if (known === undefined) found.set(name, new Set(values));
    else for (const value of values) known.add(value);
  };
  const subject = { span, place, event: null, link: null };
  for (const name of comparedIntrinsics)
    add(name, elementsOf(valueOf({ kind: 'intrinsic', name, type: intrinsics[name] }, subject)));
  const levels = [
    ['resource', span.resource.attributes],
    ['instrumentation', span.scope.attributes],
    ['span', span.attributes],
    ...span.events.map(({ attributes }) => ['event', attributes] as const),
  ] as const;
  for (const [level, attributes] of levels)
    // If a key occurs twice, the last value counts.
    for (const [key, value] of new Map(attributes)) add(`${level}.${key}`, elementsOf(searchable(value)));
  return found;
}
