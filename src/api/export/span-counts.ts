/** Counts the spans of an export over time, to plan its queries. */
import type { Gap } from '../../common/gaps.ts';
import type { SpanMeasure } from '../../common/measures.ts';
import { hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { createMeasureGrid } from '../../query/measure/measure-plan.ts';
import { getStepRange } from '../../query/time/step-grid.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import { resolveMeasureSteps } from '../parameters/measure-steps.ts';
import type { RunQuery } from './export-part.ts';
import { createArchivedSpansError } from '../../query/archive-support.ts';
import { type ArchiveMode, readFromSources } from '../../service/read-sources.ts';

export interface CountedQuery {
  readonly traces: TraceCondition;
  readonly consistency: Consistency | null;
  readonly archive: ArchiveMode;
  /** Whether the spans themselves will be read, which a gateway can do only in the logs. */
  readonly needsSpans?: boolean;
  /** A slice in which one of these has a value counts as at least one span. */
  readonly probes?: readonly SpanMeasure[];
}

export interface Slice extends TimeRangeNs {
  /** After a timeout, this is too low. */
  readonly count: number;
}

export interface SpanCounts {
  /** They cover the whole range. */
  readonly slices: readonly Slice[];
  readonly hasTimedOut: boolean;
  /** A lower bound on the spans. */
  readonly minTotal: number;
  /** Without a timeout, which only makes the export slower. */
  readonly gaps: readonly Gap[];
}

/** The slices are longer than `stepMs` if there would be too many. */
export function countSpans(run: RunQuery, query: CountedQuery, time: TimeRangeNs, stepMs: number): Promise<SpanCounts> {
  const { traces, consistency, archive, needsSpans = false } = query;
  const steps = { time, ...resolveMeasureSteps(stepMs, time, null) };
  const grid = createMeasureGrid(steps);
  return run(async (reads) => {
    const probes = query.probes ?? [];
    const measures: SpanMeasure[] = [{ kind: 'count' }, ...probes];
    const sources = { archive, time, dependsOnWholeTraces: !hasOnlySpanConditions(traces) };
    const { result, gaps } = await readFromSources(reads.searches, sources, async (includesArchive) => {
      if (includesArchive && needsSpans && reads.searches.isFederated) throw createArchivedSpansError();
      return measureSpans(reads, consistency, { traces, includesArchive, measures, isEstimate: true, ...steps });
    });
    const { total, counted, notSearched } = result;
    const [counts = [], ...probeSeries] = total.series ?? [];
    const hasValue = (step: number): boolean =>
      probeSeries.some(
        (values, position) => (values[step] ?? null) !== (probes[position]?.kind === 'distinct' ? 0 : null),
      );
    const countStep = (step: number): number => Number(counts[step] ?? 0) || Number(hasValue(step));
    return {
      slices: Array.from({ length: grid.count }, (_, step) => ({
        ...getStepRange(grid, step),
        count: countStep(step),
      })),
      hasTimedOut: notSearched.some(({ reason }) => reason === 'timeout'),
      minTotal: counted === 'all' ? total.spans : 'atLeast' in counted ? counted.atLeast : 0,
      gaps: gaps.filter(({ kind }) => kind !== 'not-searched'),
    };
  });
}
