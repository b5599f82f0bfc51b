/**
 * The interface between the scan engine and an aggregation. The engine asks an aggregator for the group of each class
 * of equal spans, and then adds summaries of those spans, one per group and time step. An aggregator receives data in
 * this one way, whether it comes from rollups, from columns or from single spans, and only what the client may see.
 */
import type { DurationHistogram } from '../../common/duration-histogram.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';

/** A class of spans that an aggregator cannot tell apart. It is valid only during `classify`. */
export type SpanClass =
  /** A series of rollups. Its labels are null if it holds the services whose names are too long for the index. */
  | { readonly kind: 'series'; readonly labels: RollupLabels | null }
  /** `fields` describes a span in `bytes`, which may have only the fields in the aggregator's projection. */
  | {
      readonly kind: 'span';
      readonly scope: BlockScope;
      readonly bytes: Buffer;
      readonly fields: SpanFields;
      /** If true, the span lacks the aggregator's `amount`, whose values are in the summaries instead. */
      readonly hasSummarizedAmount?: boolean;
    };

/** Groups with equal keys are interchangeable. */
export interface Group {
  readonly key: string;
}

/** The result of `classify` for a series whose labels do not determine its group. Its spans are then scanned. */
export const needsSpans = Symbol('needs spans');

/** Only `count`, and the fields of the aggregator's measure, are set. The object is valid only during `add`. */
export interface SpanSummary extends DurationHistogram {
  readonly count: number;
  /** Rollups lack these two, and have NaN instead. */
  readonly sumNs: number;
  readonly shortestNs: number;
  /** The timestamps of the first and last entries that hold the spans. */
  readonly firstMs: number;
  readonly lastMs: number;
}

type MutableSummary = { -readonly [Field in keyof SpanSummary]: SpanSummary[Field] };

const noBuckets = new Uint16Array(0);
const noCounts = new Uint32Array(0);

export const createSummary = (): MutableSummary => ({
  count: 0,
  longestNs: 0,
  sumNs: Number.NaN,
  shortestNs: Number.NaN,
  firstMs: Number.NaN,
  lastMs: Number.NaN,
  buckets: noBuckets,
  counts: noCounts,
});

/** What a summary holds besides the count. `entry-times` requires a projection, and excludes rollups and log records. */
export type Measure = 'count' | 'durations' | 'entry-times';

/** The buckets that an aggregator can tell apart (see common/duration-buckets.ts). It may receive finer ones. */
export type BucketResolution = 'none' | 'coarse' | 'fine';

/**
 * An attribute of the span whose values the engine may summarize, in the fields for durations. Otherwise each value would
 * form a class with each group. That applies to the values in (1, 2^31), whose sums and buckets are exact.
 */
export interface SummarizedAmount {
  readonly key: string;
  /** The summaries have no exact sums of fractions. */
  readonly values: 'integers' | 'numbers';
  /** The fields that `classify` reads besides the attribute. */
  readonly projection: SpanProjection;
}

export interface Aggregator<Result, SpanGroup extends Group = Group> {
  /** The fields that `classify` reads. If it is null, each span is assembled and classified, which is much slower. */
  readonly projection: SpanProjection | null;
  /**
   * With a projection, these are the attributes of the resource and scope that `classify` reads. It may also read the
   * tenant. Spans whose resources differ only in other respects, such as the pod, form one class.
   */
  readonly scopeKeys: readonly string[];
  readonly measure: Measure;
  /** By default, it is `fine`. */
  readonly resolution?: BucketResolution;
  /** Requires a projection, and the measure `count`. */
  readonly amount?: SummarizedAmount | undefined;
  /** The number of spans counted so far. */
  readonly spanCount: number;
  /** Returns null if the spans do not count. The engine remembers the result, so it must have no side effects. */
  classify(spans: SpanClass): SpanGroup | null | typeof needsSpans;
  /** Receives the groups of a batch, largest first, before its summaries. For aggregators that limit their groups. */
  reserve?(groups: readonly SpanGroup[]): void;
  add(group: SpanGroup, step: number, spans: SpanSummary): void;
  result(): Result;
}

/** One kind of statistic: how a node computes it, and how a gateway merges the responses of its cells. */
export interface Aggregation<Request, Result, Response> {
  readonly create: (request: Request) => Aggregator<Result>;
  readonly merge: (responses: readonly Response[], request: Request) => Response;
}
