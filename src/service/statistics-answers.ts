import type { Freshness } from './consistency.ts';

/** The result of an aggregation or listing, from a node or a gateway, and how it was read. */
export interface StatisticsRead<Answer extends object> extends Freshness {
  readonly answer: Answer;
}
