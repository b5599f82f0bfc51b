/** How the groups of several cells become one list. */
import { joinedDurations } from '../../common/duration-quantile.ts';
import { groupsMax, type SpanSeries } from '../../query/aggregate/grouped-spans.ts';
import { sumOf } from '../../query/aggregate/statistics.ts';
import type { SpanGroupsAnswer } from '../../service/statistics-answers.ts';
import { added, joinCounted, joined, moreIn, summarisedIn } from './join-answers.ts';

export type Groups = SpanGroupsAnswer;

/** A cell says more of them, such as a query that knows only its own values. */
const countsOf = ({ calls, errors, fineDurations }: SpanSeries): SpanSeries => ({ calls, errors, fineDurations });

const addedSpans = <Series extends SpanSeries>(one: Series, other: SpanSeries): Series => ({
  ...one,
  calls: added(one.calls, other.calls),
  errors: added(one.errors, other.errors),
  fineDurations: joinedDurations([one.fineDurations, other.fineDurations]),
});

const together = (all: readonly SpanSeries[]): SpanSeries | null =>
  all.length === 0 ? null : all.map(countsOf).reduce((one, other) => addedSpans(one, other));

/**
 * `answers`: with as many groups as a cell lists. A span with several values that are not listed any more counts for each of them
 * among the others.
 */
export function joinGroups(answers: readonly Groups[], limit: number): Groups {
  const groups = answers.map((answer) => answer.groups.map((group) => ({ value: group.value, ...countsOf(group) })));
  const all = joined(groups, ({ value }) => value, addedSpans)
    .map((group) => ({ group, spans: sumOf(group.calls) }))
    .toSorted((one, other) => other.spans - one.spans || (one.group.value < other.group.value ? -1 : 1))
    .map(({ group }) => group);
  // A cell that does not list all of its values may have more spans of one that another cell lists.
  const mayLack = groups.some((ofCell) => ofCell.length >= groupsMax(ofCell[0]?.calls.length ?? 1));
  const counts = answers.map((answer) => ({
    counts: answer.groups.map(({ calls }) => sumOf(calls)),
    counted: answer.counted,
  }));
  return {
    groups: all.slice(0, limit),
    others: together([...all.slice(limit), ...answers.flatMap(({ others }) => others ?? [])]),
    without: together(answers.flatMap(({ without }) => without ?? [])),
    counted: joinCounted(counts),
    summarisedFrom: summarisedIn(answers),
    ...(mayLack ? { more: true } : moreIn(answers)),
  };
}
