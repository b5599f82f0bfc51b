/** Says how some traces differ from others, from a sample of both. */
import { limits } from '../../common/limits.ts';
import { readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { getPrimarySpanCondition, narrowQuery } from '../language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import type { SearchOptions } from '../search/search.ts';
import { sampleTraces, type TraceSample } from '../search/trace-sample.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type TraceDifference, TraceDifferences } from './trace-differences.ts';

/** Two kinds of traces. */
export interface ComparedTraces {
  readonly inside: TraceCondition;
  readonly outside: TraceCondition;
  readonly time: TimeRangeNs;
  /**
   * Traces outside have the operations of the spans that `inside` counts, and have them equally often. Otherwise an operation that
   * always takes long would be the reason for whatever is slow.
   */
  readonly isAlike: boolean;
  /** See `TraceDifferences.comparing`. */
  readonly isGiven: (condition: SpanCondition) => boolean;
}

export interface ComparedSamples {
  readonly inside: TraceSample;
  readonly outside: TraceSample;
  readonly differences: readonly TraceDifference[];
}

export async function compareTraces(compared: ComparedTraces, options: SearchOptions): Promise<ComparedSamples> {
  const { inside, outside, time, isAlike, isGiven } = compared;
  const found = new TraceDifferences();
  const maxTraces = limits.comparedTracesMax;
  const samples = isAlike
    ? await sampleAlike(compared, found, options)
    : await Promise.all([
        sampleTraces({ traces: inside, time, maxTraces, visit: (spans) => found.add('inside', spans) }, options),
        sampleTraces({ traces: outside, time, maxTraces, visit: (spans) => found.add('outside', spans) }, options),
      ]);
  const differences = await options.executor.run(found.comparing(isGiven));
  return { inside: samples[0], outside: samples[1], differences };
}

async function sampleAlike(
  { inside, outside, time }: ComparedTraces,
  found: TraceDifferences,
  options: SearchOptions,
): Promise<[TraceSample, TraceSample]> {
  const operations = new OperationCounts(inside);
  const nowMs = options.clock.monotonicMs();
  const ours = await sampleTraces(
    {
      traces: inside,
      time,
      maxTraces: limits.comparedTracesMax,
      *visit(spans) {
        operations.add(spans);
        yield* found.add('inside', spans);
      },
    },
    // The others need time, too.
    { ...options, untilMs: nowMs + (options.untilMs - nowMs) / 2 },
  );
  // More others make a few traces clearer.
  const each = Math.max(1, Math.floor(limits.comparedTracesMax / Math.max(1, ours.traces)));
  const seen = new Set<string>();
  // On a busy node, the first operation would take all the time, and then seem to be the difference.
  const shareOf = (turns: number): number => {
    const now = options.clock.monotonicMs();
    return now + Math.max(0, options.untilMs - now) / turns;
  };
  const sampleOthers = (traces: TraceCondition, maxTraces: number, turns: number): Promise<TraceSample> =>
    sampleTraces(
      {
        traces,
        time,
        maxTraces,
        visit(spans, traceId) {
          // It can have several of the operations.
          if (seen.has(traceId)) return [];
          seen.add(traceId);
          return found.add('outside', spans);
        },
      },
      { ...options, untilMs: shareOf(turns) },
    );
  const { counts } = operations;
  for (const [at, { condition, traces }] of counts.entries())
    await sampleOthers(narrowQuery(outside, condition), each * traces, counts.length - at);
  // Of an operation that always fails, there are no others. Then it is the difference.
  const wanted = each * ours.traces;
  const rest = seen.size < wanted ? await sampleOthers(outside, wanted - seen.size, 1) : null;
  return [ours, { traces: seen.size, isAll: seen.size >= wanted || rest?.isAll === true }];
}

/** In how many traces an operation is the first that makes them match. */
class OperationCounts {
  readonly #matcher: SpanMatcher;
  readonly #fields = new SpanFields();
  readonly #counts = new Map<string, { readonly condition: SpanCondition; traces: number }>();

  constructor(traces: TraceCondition) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  }

  /** Those in the most traces first. */
  get counts(): { readonly condition: SpanCondition; readonly traces: number }[] {
    return [...this.#counts.values()].toSorted((one, other) => other.traces - one.traces);
  }

  add(spans: readonly SpanSlice[]): void {
    const fields = this.#fields;
    for (const { scope, bytes, start, end } of spans) {
      fields.read(bytes, start, end);
      if (!this.#matcher.forScope(scope).matches(bytes, fields)) continue;
      const service = readServiceName(scope.resourceBytes);
      const { nameOffset, nameLength } = fields;
      this.#count(
        decodeUtf8Range(service, 0, service.length),
        decodeUtf8Range(bytes, nameOffset, nameOffset + nameLength),
      );
      return;
    }
  }

  #count(service: string, operation: string): void {
    const key = `${service}\0${operation}`;
    const known = this.#counts.get(key);
    if (known !== undefined) known.traces += 1;
    else
      this.#counts.set(key, {
        condition: {
          kind: 'and',
          of: [
            { kind: 'service', test: { kind: 'equals', text: service } },
            { kind: 'operation', test: { kind: 'equals', text: operation } },
          ],
        },
        traces: 1,
      });
  }
}
