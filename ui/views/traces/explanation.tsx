/**
 * Explains why a group of traces is slow, fails or otherwise differs, by finding conditions that are common in the
 * group and rare in other traces.
 */
import { replaceParameters, currentLocation } from '../../router.ts';
import { getRangeJson, type QueryParameters, logOnly } from '../../api.ts';
import type { DurationRange } from '../../charts/heatmap-grid.ts';
import { capitalize, formatCount } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { type RequestState, useRequest } from '../../shared/use-request.ts';
import {
  isSampleTooSmall,
  minComparedTraces,
  type Difference,
  type Differences,
  fetchUntilConclusive,
  hasEnoughToCompare,
  isMoreCommonInGroup,
  pickBestDifference,
  type RepeatedCallCounts,
  describeComparedTraces,
} from './differences.ts';
import type { TraceGroupId } from './per-operation-differences.ts';
import { ensureSpanCondition } from './search-period.ts';
import type { SearchCriteria } from './search.ts';

/** A group of traces that can be compared with the rest. */
export interface TraceGroup {
  /** The value of the `why` URL parameter. */
  readonly id: TraceGroupId;
  /** For example, `slow traces`. */
  readonly name: string;
  /**
   * Whether all traces in the group failed. Failed traces lack the calls that would have followed the failure, so a
   * missing call is not reported as a cause.
   */
  readonly hasFailed?: boolean;
  /** Request parameters that select the group. `alike` restricts the baseline to traces with the same operations. */
  readonly parameters: Partial<DurationRange> & Partial<Readonly<Record<'slow' | 'failed' | 'alike', 'true'>>>;
}

/** The comparison result for one group. */
export interface Explanation {
  readonly comparison: Differences;
  /** The parameters of the comparison request. */
  readonly parameters: QueryParameters;
  readonly group: TraceGroup;
  readonly groups: readonly TraceGroup[];
}

/** Whether the user has expanded the explanation. */
export const isExplanationOpen = (): boolean => getOpenGroupId() !== undefined;
const getOpenGroupId = (): string | undefined => currentLocation.value.parameters['why'];

/** Explains the selected group, or else the first. The value is null if there is no group, or while loading. */
export function useExplanation(
  { q, from, to }: SearchCriteria,
  groups: readonly TraceGroup[],
): RequestState<Explanation> {
  const group = groups.find(({ id }) => id === getOpenGroupId()) ?? groups[0];
  useShortcuts(group === undefined ? {} : { why: () => toggleExplanation(group) });
  const parameters = { q: ensureSpanCondition(q), from, to, ...group?.parameters, ...logOnly };
  const { value: comparison, ...request } = useRequest(
    group === undefined ? null : JSON.stringify(parameters),
    (signal) =>
      fetchUntilConclusive(async () => {
        const response = await getRangeJson<Differences>('/api/v1/traces/differences', parameters, signal);
        const differences = response.differences.filter(
          (difference) => group?.hasFailed !== true || isMoreCommonInGroup(difference, response),
        );
        return { ...response, differences };
      }),
    // Retry, because a busy node may return a larger sample later.
    { isIncomplete: isSampleTooSmall },
  );
  return {
    ...request,
    value: group === undefined || comparison === null ? null : { comparison, parameters, group, groups },
  };
}

const toggleExplanation = ({ id }: TraceGroup): void =>
  replaceParameters({ why: getOpenGroupId() === undefined ? id : null });

export function DifferenceText({ condition, calls }: Pick<Difference, 'condition' | 'calls'>) {
  return (
    <>
      {condition === null ? null : <code>{condition}</code>}
      {calls === undefined || condition === null ? null : ' and '}
      {calls === undefined ? null : <RepeatedCallsText {...calls} />}
    </>
  );
}

/** Renders `extra calls to fleet GET → seats.example (median 55 instead of 2)`. */
function RepeatedCallsText(counts: RepeatedCallCounts) {
  const { service, operation, to: address, inside: groupCallCount, outside: baselineCallCount } = counts;
  return (
    <>
      extra calls to{' '}
      <bdi>
        {service} {operation}
        {address === undefined ? '' : ` → ${address}`}
      </bdi>{' '}
      (median {formatCount(groupCallCount)} instead of {formatCount(baselineCallCount)})
    </>
  );
}

/** Shown if the baseline is too small, for example because every call of one customer is slow. */
export const noBaselineMessage = 'There are too few other traces to compare these with.';

export function ExplanationSummary({ comparison, group }: Explanation) {
  const bestDifference = pickBestDifference(comparison);
  const renderName = (text: string) =>
    group.id === 'slow' ? (
      <button
        class="bare"
        title="Show the slowest 5% of each operation"
        onClick={() => replaceParameters({ q: comparison.query, order: 'longest' })}
      >
        {text}
      </button>
    ) : (
      text
    );
  const groupLabel = renderName(capitalize(group.name));
  const renderToggle = (label: string) => (
    <button
      class="bare"
      title="Shortcut: w"
      aria-expanded={isExplanationOpen()}
      onClick={() => toggleExplanation(group)}
    >
      {isExplanationOpen() ? 'Hide comparison' : label}
    </button>
  );
  if (isSampleTooSmall(comparison))
    return (
      <p class="sentence quiet">
        {groupLabel} could not be compared yet. {renderToggle('Compare by operation')}
      </p>
    );
  // The group or the baseline has too few traces for a comparison.
  if (!hasEnoughToCompare(comparison))
    return comparison.inside < minComparedTraces ? null : <p class="sentence quiet">{noBaselineMessage}</p>;
  if (bestDifference === undefined)
    return (
      <p class="sentence quiet">
        {comparison.sampled || comparison.hasExpired === true
          ? `A sample of ${describeComparedTraces(comparison)} does not show what`
          : 'No attribute'}{' '}
        distinguishes {renderName(group.name)}. {renderToggle('Compare by operation')}
      </p>
    );
  return (
    <p class="sentence">
      {groupLabel} {isMoreCommonInGroup(bestDifference, comparison) ? 'more' : 'less'} often have{' '}
      <DifferenceText {...bestDifference} />: {bestDifference.inside} of {comparison.inside}, compared with{' '}
      {bestDifference.outside} of {comparison.outside} others{comparison.sampled ? ' in a sample' : ''}.{' '}
      {renderToggle('Show comparison')}
    </p>
  );
}
