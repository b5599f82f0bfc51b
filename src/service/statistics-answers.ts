/** What the statistics of a node answer, and those of a gateway. */
import type { CountedDurations } from '../common/duration-quantile.ts';
import type { Counted, UsualCalls } from '../common/http-answers.ts';
import type { Sample } from '../query/scan/block-sample.ts';
import type { SpanGroups } from '../query/aggregate/grouped-spans.ts';
import type { FoundCalls } from '../query/analysis/joined-calls.ts';
import type { CallSeries } from '../query/aggregate/statistics.ts';
import type { CountedOverTime } from '../query/aggregate/step-sum.ts';
import type { Freshness } from './consistency.ts';

export interface StatisticsRead<Answer extends object> extends Freshness {
  readonly answer: Answer;
}

/** There if the answer has not everything. */
export interface More {
  readonly more?: true;
}

/** `summarisedFrom`: from this time on everything counts (ms); null: everything does. */
export interface Summarised extends More {
  readonly summarisedFrom: number | null;
}

/** How many blocks were looked into. */
export interface Sampled extends More {
  readonly sample: Sample;
}

export interface CallRatesAnswer extends Summarised {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly series: readonly CallSeries[];
  readonly counted: Counted;
}

export interface SpanGroupsAnswer extends Summarised, Omit<SpanGroups, 'hasMore'> {
  readonly counted: Counted;
}

export interface UsualAnswer extends Summarised {
  readonly fromMs: number;
  readonly toMs: number;
  readonly operations: readonly UsualCalls[];
  /** Of all calls that can match, also those of operations that are not listed. */
  readonly all: CountedDurations;
  readonly counted: Counted;
}

export interface HistogramAnswer extends CountedOverTime {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly counted: Counted;
  /** ns: the numbers are complete from this time on; null: all are. */
  readonly searchedTo: string | null;
  readonly sample?: Sample;
}

/** Calls without an address, and what they were found in. */
export type JoinedAnswer = FoundCalls;

export interface ServiceMapAnswer extends JoinedAnswer, Summarised {}
