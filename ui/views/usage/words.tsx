/** What the page of usage says above and below its table. */
import type { UsageAnswer } from '../../../src/common/http-answers.ts';
import { formatCompact, pluralize, formatCount, dollarText } from '../../format.ts';
import { type Kind, type Total, unpricedModels } from './rows.ts';

/** `words`: the time that the numbers are about. */
export function sentenceOf(kind: Kind, { calls, errors, read, written, cost, unpriced }: Total, words: string): string {
  const what = kind === 'tool' ? 'tools' : 'models';
  if (calls === 0) return `No calls of ${what} ${words}.`;
  const failed = errors === 0 ? '' : ` ${formatCount(errors)} failed.`;
  const money = cost === null ? '' : `, for ${unpriced === 0 ? '' : 'over '}${dollarText(cost)}`;
  const tokens =
    kind === 'tool' ? '' : ` They read ${formatCompact(read)} tokens and wrote ${formatCompact(written)}${money}.`;
  return `${pluralize(calls, 'call')} of ${what} ${words}.${failed}${tokens}`;
}

/** Models without a price that are named. */
const namedMax = 5;

export function Notes({ kind, answer }: { readonly kind: Kind; readonly answer: UsageAnswer }) {
  const { usage, searchedTo, more } = answer;
  const models = kind === 'tool' ? [] : unpricedModels(usage);
  const hasCost = kind !== 'tool' && usage.some(({ cost }) => cost !== null);
  return (
    <p class="quiet">
      {kind === 'conversation' ? null : 'Each row leads to its traces.'}
      {hasCost ? ' Costs are at the prices of today, unless spans say what they cost.' : null}
      {models.length === 0 ? null : (
        <>
          {' '}
          No price is known for <bdi>{models.slice(0, namedMax).join(', ')}</bdi>
          {models.length > namedMax ? ` and ${pluralize(models.length - namedMax, 'other model')}` : null}: the file of{' '}
          <code>--prices</code> can have it.
        </>
      )}
      {searchedTo === null ? null : ' Older calls are not counted: choose a shorter time.'}
      {more === true ? ' There are so many rows that those with the fewest tokens are missing.' : null}
    </p>
  );
}
