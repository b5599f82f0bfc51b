/** The headline and footnotes of the usage views. */
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { formatCompact, pluralize, formatCount, formatDollars } from '../../format.ts';
import { type UsageGrouping, type UsageSummary, getUnpricedModels } from './usage-rows.ts';

interface UsageScope {
  readonly periodLabel: string;
  readonly isFiltered?: boolean;
  /** Whether some calls were not counted. */
  readonly isPartial?: boolean;
}

export function summarizeUsage(
  kind: UsageGrouping,
  { calls: callCount, errors: errorCount, read: inputTokens, written: outputTokens, cost, unpricedCalls }: UsageSummary,
  { periodLabel, isFiltered = false, isPartial = false }: UsageScope,
): string {
  const noun = `${isFiltered ? 'matching ' : ''}${kind === 'tool' ? 'tool' : 'model'} call`;
  if (callCount === 0)
    return isPartial ? `The ${noun}s ${periodLabel} could not all be counted.` : `No ${noun}s ${periodLabel}.`;
  const callsClause = `${isPartial ? 'At least ' : ''}${pluralize(callCount, noun)} ${periodLabel}`;
  const failureSentence = errorCount === 0 ? '' : ` ${formatCount(errorCount)} failed.`;
  if (kind === 'tool' || inputTokens + outputTokens === 0) return `${callsClause}.${failureSentence}`;
  const costClause = cost === null ? '' : ` (${unpricedCalls === 0 ? '' : 'at least '}${formatDollars(cost)})`;
  return `${callsClause} used ${formatCompact(inputTokens)} input and ${formatCompact(outputTokens)} output tokens${costClause}.${failureSentence}`;
}

/** Maximum number of unpriced models to list by name. */
const maxListedModels = 5;

export function UsageNotes({ kind, response }: { readonly kind: UsageGrouping; readonly response: UsageResponse }) {
  const { usage, searchedTo, more: isTruncated } = response;
  const unpricedModels = kind === 'tool' ? [] : getUnpricedModels(usage);
  const hasCost = kind !== 'tool' && usage.some(({ cost }) => cost !== null);
  return (
    <p class="quiet usage-notes">
      {hasCost ? 'Costs are estimated at current prices, unless a span reports its own cost.' : null}
      {unpricedModels.length === 0 ? null : (
        <>
          {' '}
          No price is known for <bdi>{unpricedModels.slice(0, maxListedModels).join(', ')}</bdi>
          {unpricedModels.length > maxListedModels
            ? ` and ${pluralize(unpricedModels.length - maxListedModels, 'other model')}`
            : null}
          . Add prices with <code>--prices</code>.
        </>
      )}
      {searchedTo === null ? null : ' The query timed out before older calls were counted. Narrow the time range.'}
      {isTruncated === true ? ' The result is truncated: rows with the fewest tokens are omitted.' : null}
    </p>
  );
}
