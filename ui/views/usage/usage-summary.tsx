/** The headline and footnotes of the usage views. */
import type { UsageResponse } from '../../../src/common/api-types.ts';
import { formatCompact, pluralize, formatCount, formatDollars } from '../../format.ts';
import { type UsageGrouping, type UsageSummary, getUnpricedModels } from './usage-rows.ts';

export function summarizeUsage(
  kind: UsageGrouping,
  { calls: callCount, errors: errorCount, read: inputTokens, written: outputTokens, cost, unpricedCalls }: UsageSummary,
  periodLabel: string,
): string {
  const subject = kind === 'tool' ? 'tools' : 'models';
  if (callCount === 0) return `No calls of ${subject} ${periodLabel}.`;
  const failureSentence = errorCount === 0 ? '' : ` ${formatCount(errorCount)} failed.`;
  const costClause = cost === null ? '' : `, for ${unpricedCalls === 0 ? '' : 'over '}${formatDollars(cost)}`;
  const tokenSentence =
    kind === 'tool'
      ? ''
      : ` They read ${formatCompact(inputTokens)} tokens and wrote ${formatCompact(outputTokens)}${costClause}.`;
  return `${pluralize(callCount, 'call')} of ${subject} ${periodLabel}.${failureSentence}${tokenSentence}`;
}

/** Maximum number of unpriced models to list by name. */
const maxListedModels = 5;

export function UsageNotes({ kind, response }: { readonly kind: UsageGrouping; readonly response: UsageResponse }) {
  const { usage, searchedTo, more: isTruncated } = response;
  const unpricedModels = kind === 'tool' ? [] : getUnpricedModels(usage);
  const hasCost = kind !== 'tool' && usage.some(({ cost }) => cost !== null);
  return (
    <p class="quiet">
      {kind === 'conversation' ? null : 'Each row leads to its traces.'}
      {hasCost ? ' Costs are at the prices of today, unless spans say what they cost.' : null}
      {unpricedModels.length === 0 ? null : (
        <>
          {' '}
          No price is known for <bdi>{unpricedModels.slice(0, maxListedModels).join(', ')}</bdi>
          {unpricedModels.length > maxListedModels
            ? ` and ${pluralize(unpricedModels.length - maxListedModels, 'other model')}`
            : null}
          : the file of <code>--prices</code> can have it.
        </>
      )}
      {searchedTo === null ? null : ' Older calls are not counted: choose a shorter time.'}
      {isTruncated === true ? ' There are so many rows that those with the fewest tokens are missing.' : null}
    </p>
  );
}
