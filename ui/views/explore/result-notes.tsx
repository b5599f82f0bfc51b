/** The text around an Explore result: what it shows, what it is based on, and what it lacks. */
import { describeGroupOverlap } from '../../../src/common/aggregate-table.ts';
import { formatCountAccuracy } from '../../../src/common/format.ts';
import { capitalize, formatCount, pluralize } from '../../format.ts';
import { pushParameters } from '../../router.ts';
import { addSpanCondition } from '../../search-box/narrow-query.ts';
import { buildPresenceCondition } from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';
import { describeMeasure, tryParseMeasure } from './measure-format.ts';
import { GapsLink } from '../../shared/manual-link.tsx';
import { settings } from '../../settings.ts';
import { formatPeriodSuffix, formatRange } from '../../shared/period.ts';

export function describeResult({ query: { sort, by }, period }: ExploreResult): string {
  const keys = by.length < 3 ? by.join(' and ') : `${by.slice(0, -1).join(', ')} and ${by.at(-1)}`;
  return `${describeMeasure(sort)}${keys === '' ? '' : ` by ${keys}`}${formatPeriodSuffix(period.label)}`;
}

export function ResultSummary({
  query,
  response: { total, groupCount, isComplete, counted, measures },
  comparison,
}: ExploreResult) {
  const groups = query.by.length === 0 ? '' : ` in ${pluralize(groupCount, 'group')}`;
  const missing = measures[query.measures.indexOf(query.sort)]?.missing ?? 0;
  const measured = missing === 0 ? '' : `the values of ${formatCount(total.spans - missing)} of `;
  const accuracy = formatCountAccuracy(counted);
  return (
    <p class="quiet">
      {isComplete ? 'Based on' : 'Incomplete: based on only'} {measured}
      {pluralize(total.spans, 'span')}
      {groups}
      {isComplete && accuracy === '' ? ', without sampling.' : '.'}
      {accuracy === '' ? '' : ` The count is approximate: ${accuracy}.`}
      {comparison === undefined
        ? ''
        : ` Compared with the period ${formatRange(comparison.range.from, comparison.range.to, settings.value.zone)}.`}
    </p>
  );
}

export function ResultWarnings({ response, comparison, comparisonError }: ExploreResult) {
  const renderWarning = (title: string, reasons: readonly string[], isIncomplete = false) => (
    <p class="notice warn" role="status">
      <b>{title}</b> {reasons.map(capitalize).join(' ')}
      {isIncomplete ? <GapsLink /> : null}
    </p>
  );
  const earlier = comparison?.response;
  const overlap = describeGroupOverlap(response);
  const warnings = response.warnings.filter((warning) => warning !== overlap);
  return (
    <>
      {response.isComplete || response.isPart === true
        ? null
        : renderWarning('This result is incomplete.', warnings, true)}
      {response.isComplete && warnings.length > 0 ? renderWarning('Some values are uncertain.', warnings) : null}
      {overlap === null ? null : <p class="notice quiet">{overlap}</p>}
      {earlier?.isComplete === false
        ? renderWarning('The comparison period is incomplete.', earlier.warnings, true)
        : null}
      {comparisonError === undefined ? null : renderWarning('The comparison failed.', [comparisonError])}
      {earlier?.isComplete === true && earlier.total.spans === 0 ? (
        <p class="notice quiet">There is nothing to compare with: no stored spans match in that period.</p>
      ) : null}
    </>
  );
}

/** Reports the spans that lack an attribute of the query, and which measures are estimates. */
export function ResultFootnotes({ query, response: { by, measures, heatmap, total } }: ExploreResult) {
  const missingCounts = new Map(query.by.map((key, index) => [key, by[index]?.missing ?? 0]));
  for (const { name, missing } of measures) {
    const measure = tryParseMeasure(name);
    if (measure !== null && 'operand' in measure) missingCounts.set(measure.operand, missing);
  }
  if (query.heatmap !== null) missingCounts.set(query.heatmap, heatmap?.missing ?? 0);
  const estimates = measures.filter(({ isApproximate }) => isApproximate).map(({ name }) => describeMeasure(name));
  return (
    <div class="footnote explore-notes">
      {Array.from(missingCounts, ([key, count]) => {
        if (count === 0) return null;
        const condition = buildPresenceCondition(key);
        const isAbsent = count === total.spans;
        const changes = isAbsent
          ? { q: condition, over: null, upTo: null }
          : { q: addSpanCondition(query.q, condition) };
        return (
          <p key={key} class={isAbsent ? 'notice warn' : ''}>
            No usable value of <bdi>{key}</bdi> in {formatCount(count)} of {pluralize(total.spans, 'span')}.{' '}
            {query.q.includes(condition) || key.startsWith('root.') || (isAbsent && query.q === '') ? null : (
              <button class="bare" onClick={() => pushParameters(changes)}>
                {isAbsent ? 'Search all spans for this attribute' : 'Exclude them'}
              </button>
            )}
          </p>
        );
      })}
      {estimates.length === 0 ? null : <p>~ marks approximate values: {estimates.join(', ')}.</p>}
      {query.estimate === undefined ? null : (
        <p>
          Distinct counts may be estimated.{' '}
          <button class="bare" onClick={() => pushParameters({ estimate: null })}>
            Count exactly
          </button>
        </p>
      )}
    </div>
  );
}
