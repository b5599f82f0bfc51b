/**
 * Decides which requests the day benchmark sends in each round.
 *
 * - A *plain* question is one of the eleven that every store answers. The *chart* is a twelfth, with a moving range.
 * - A *variant* adds one feature to a plain question.
 * - A *job* is what a page requests during an incident.
 * - A *run* is one request: the *first* since the restart, an immediate *repeat*, or a *rescan*, which is a repeat that
 *   cannot use cached results. Variants are asked late, when the node is warm, so only rescans compare them fairly.
 *   A *reload* is not reported. It precedes the rescan of a plain question, whose columns may have been evicted.
 */
import { type Job, listJobs } from './jobs.ts';
import { createChart, listPlainQuestions, type Question } from './questions.ts';
import type { DayTruth } from './traffic.ts';
import { listVariants } from './variants.ts';

export type RunKind = 'first' | 'repeat' | 'reload' | 'rescan';

export type QuestionRole =
  | { readonly kind: 'plain' }
  | { readonly kind: 'chart' }
  | { readonly kind: 'job' }
  | { readonly kind: 'variant'; readonly plainLabel: string };

export interface QuestionRun {
  readonly label: string;
  readonly kind: RunKind;
  readonly question: Question | Job;
}

export interface RoundPlan {
  /** Keyed by label, in the order of the report. */
  readonly roles: ReadonlyMap<string, QuestionRole>;
  /** For every store. */
  readonly sharedRuns: readonly QuestionRun[];
  /** For Quorate and the baseline. The variants and jobs follow the shared runs, so that they cannot warm the caches for those. */
  readonly variantRuns: readonly QuestionRun[];
}

const chartLabel = 'refreshed 20-hour chart';

/** Selects the questions whose label contains `filter`, and the plain questions of the selected variants. */
export function planRound(truth: DayTruth, isMessy: boolean, filter: string): RoundPlan {
  const variants = listVariants(truth, isMessy).filter(({ label }) => label.includes(filter));
  const comparedLabels = new Set<string>(variants.map(({ plainLabel }) => plainLabel));
  const roles = new Map<string, QuestionRole>();
  const sharedRuns: QuestionRun[] = [];
  const variantRuns: QuestionRun[] = [];
  for (const [label, plain] of Object.entries(listPlainQuestions(truth))) {
    if (!label.includes(filter) && !comparedLabels.has(label)) continue;
    const question = { ...plain, range: truth.range };
    roles.set(label, { kind: 'plain' });
    sharedRuns.push({ label, kind: 'first', question }, { label, kind: 'repeat', question });
    if (!comparedLabels.has(label)) continue;
    variantRuns.push({ label, kind: 'reload', question: bypassCachedResults(question, 'reload') });
    variantRuns.push({ label, kind: 'rescan', question: bypassCachedResults(question, 'rescan') });
  }
  if (chartLabel.includes(filter)) {
    roles.set(chartLabel, { kind: 'chart' });
    sharedRuns.push(
      { label: chartLabel, kind: 'first', question: createChart(truth, 0) },
      { label: chartLabel, kind: 'repeat', question: createChart(truth, 1) },
    );
  }
  for (const { label, plainLabel, question } of variants) {
    roles.set(label, { kind: 'variant', plainLabel });
    variantRuns.push(
      { label, kind: 'first', question },
      { label, kind: 'repeat', question },
      { label, kind: 'rescan', question: bypassCachedResults(question, 'rescan') },
    );
  }
  for (const [label, question] of Object.entries(listJobs(truth))) {
    if (!label.includes(filter)) continue;
    roles.set(label, { kind: 'job' });
    variantRuns.push({ label, kind: 'first', question }, { label, kind: 'repeat', question });
  }
  return { roles, sharedRuns, variantRuns };
}

/** Adds a condition that excludes nothing to the query, or to its first group in braces. */
const bypassCachedResults = (question: Question, kind: RunKind): Question => ({
  ...question,
  query: question.query.replace(/^\{?/, `$&-service:no-${kind} `),
});
