/** The response of `GET /api/v1/aggregate`. Its schema, in src/api/v1/schemas/aggregate.ts, describes every field. */
import type { CountAccuracy } from './api-types.ts';
import type { MeasureUnit } from './measures.ts';
import type { ReportScope } from './report-scope.ts';

/** An integer beyond 2^53 is a decimal string. Null if there is nothing to measure. */
export type MeasureValue = number | string | null;

export interface AggregateRow {
  readonly spans: number;
  /** Per measure: its value over the whole time range. */
  readonly values: readonly MeasureValue[];
  /** Per measure and step. Present only if the request has a step. */
  readonly series?: readonly (readonly MeasureValue[])[];
  /** The request's query, narrowed to these spans. Null if it would be too long or cannot be expressed. */
  readonly query: string | null;
}

export interface AggregateGroup extends AggregateRow {
  /** Per grouping key: its value, or null if the spans lack the attribute. */
  readonly key: readonly (string | null)[];
}

export interface MeasureSummary {
  readonly name: string;
  readonly unit: MeasureUnit;
  readonly isApproximate: boolean;
  /** The number of matching spans that lack a usable value. */
  readonly missing: number;
}

/** Bucket n holds the values over `bounds[n]` and up to `bounds[n + 1]`. */
export interface AggregateHeatmap {
  readonly unit: MeasureUnit;
  readonly bounds: readonly number[];
  /** Per step and bucket. */
  readonly counts: readonly (readonly number[])[];
  readonly missing: number;
}

export interface UnsearchedRange {
  readonly fromMs: number;
  readonly toMs: number;
  readonly reason: 'expired' | 'timeout';
}

export interface AggregateResponse {
  /** The start of the first step. */
  readonly fromMs: number;
  readonly toMs: number;
  /** With `stepStartsMs`, this is only the usual length of a step. */
  readonly stepMs: number | null;
  readonly timeZone?: string;
  /** Present if there are steps and a time zone. */
  readonly stepStartsMs?: readonly number[];
  readonly by: readonly { readonly name: string; readonly missing: number }[];
  readonly measures: readonly MeasureSummary[];
  readonly groups: readonly AggregateGroup[];
  readonly others: AggregateRow | null;
  readonly total: AggregateRow;
  /** Includes the groups in `others`. */
  readonly groupCount: number;
  readonly heatmap?: AggregateHeatmap;
  readonly counted: CountAccuracy;
  /** False if matching spans may be missing, for any reason. `warnings` then gives the reasons. */
  readonly isComplete: boolean;
  readonly notSearched: readonly UnsearchedRange[];
  readonly warnings: readonly string[];
  /** Absent in partial results. */
  readonly scope?: ReportScope;
}

export const getStepStartMs = (
  { fromMs, stepMs, stepStartsMs }: Pick<AggregateResponse, 'fromMs' | 'stepMs' | 'stepStartsMs'>,
  step: number,
): number => stepStartsMs?.[step] ?? fromMs + step * (stepMs ?? 0);
