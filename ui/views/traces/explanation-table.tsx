/** A table of everything that distinguishes a group of traces from the rest, overall and within each operation. */
import './explanation.css';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { hasGap, splitRecordsMessage } from '../../../src/common/gaps.ts';
import { replaceParameters, navigate } from '../../router.ts';
import { buildRequestPath, getJson, logOnly } from '../../api.ts';
import { runLongQuery } from '../../long-query.ts';
import { capitalize } from '../../format.ts';
import { Card } from '../../shared/layout.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { buildGroupsLink, parseConditionKey } from '../explore/explore-link.ts';
import { isSampleTooSmall, type Difference, type Differences, hasEnoughToCompare } from './differences.ts';
import { type PerOperationResult, compareByOperation, describeEmptyComparison } from './per-operation-differences.ts';
import { parseLastCondition, setLastCondition } from './search-period.ts';
import type { SearchCriteria } from './search.ts';
import { DifferenceText, type Explanation, noBaselineMessage } from './explanation.tsx';

const maxRows = 8;

/** Must be remounted for each new comparison request. */
export function ExplanationTable(props: Explanation & { readonly criteria: SearchCriteria }) {
  const { comparison, parameters, group, groups, criteria } = props;
  const { from, to } = criteria;
  const { over = null, upTo = null } = group.parameters;
  const request = useLongQuery<PerOperationResult>('operations', (control, onPartial) =>
    compareByOperation(
      comparison,
      group.id,
      {
        compare: (query) =>
          getJson(
            '/api/v1/traces/differences',
            { ...parameters, q: setLastCondition(query, parseLastCondition(criteria.q)) },
            control.signal,
          ),
        fetchOperations: async () => {
          const path = buildRequestPath('/api/v1/groups', {
            q: parameters['q'],
            by: 'operation',
            from,
            to,
            over,
            upTo,
            ...logOnly,
          });
          const { body, gaps } = await runLongQuery<GroupsResponse>(path, control);
          return { ...body, hasSplitRecords: hasGap(gaps, 'split-records') };
        },
      },
      onPartial,
    ),
  );
  const { value, error, isLoading } = request;
  const findings = value?.findings ?? [];
  const hasRows = comparison.differences.length + findings.length > 0;
  const describeStatus = (): string => {
    if (isLoading) return 'Comparing traces within each operation…';
    if (error !== null || value === null || request.isCancelled)
      return 'Could not compare traces within each operation.';
    if (hasRows)
      return `Counts are traces${comparison.sampled || value.isPartial ? ' in a sample' : ''}. Attributes that differ only because some traces have more spans are omitted.`;
    return describeEmptyComparison(comparison, value);
  };
  return (
    <Card
      class="explanation"
      title={`What distinguishes ${group.name}`}
      isFlush
      actions={
        groups.length < 2 ? undefined : (
          <SegmentedControl
            label="Traces to compare"
            options={groups.map(({ id, name }) => ({ value: id, label: capitalize(name) }))}
            value={group.id}
            onChange={(why) => replaceParameters({ why })}
          />
        )
      }
    >
      {hasEnoughToCompare(comparison) || isLoading || findings.length > 0 ? null : (
        <p>
          {isSampleTooSmall(comparison)
            ? 'Too few traces were found in time to compare them. Retrying…'
            : noBaselineMessage}
        </p>
      )}
      <QueryProgress queries={[request]} />
      <table class="table" hidden={!hasRows}>
        <thead>
          <tr>
            <th>Attribute</th>
            <th>{capitalize(group.name)}</th>
            <th>Other traces</th>
            <th>
              <span class="spoken">Actions</span>
            </th>
          </tr>
        </thead>
        <tbody>
          <DifferenceRows comparison={comparison} criteria={criteria} />
        </tbody>
        {findings.map((finding) => (
          <tbody key={finding.operation}>
            <tr>
              <th scope="rowgroup" colSpan={4}>
                Within <bdi>{finding.operation || 'unnamed operations'}</bdi>
              </th>
            </tr>
            <DifferenceRows
              comparison={finding}
              criteria={{ ...criteria, q: setLastCondition(finding.query, parseLastCondition(criteria.q)) }}
            />
          </tbody>
        ))}
      </table>
      <p class="quiet" role="status">
        {describeStatus()}
        {value?.hasSplitRecords === true ? ` ${splitRecordsMessage}` : null}
      </p>
    </Card>
  );
}

interface DifferenceRowsProps {
  readonly comparison: Pick<Differences, 'inside' | 'outside'> & { readonly differences: readonly Difference[] };
  readonly criteria: SearchCriteria;
}

function DifferenceRows({ comparison, criteria }: DifferenceRowsProps) {
  const runSearch = (q: string): void => replaceParameters({ q, over: null, upTo: null, why: null });
  const renderFractionCell = (count: number, total: number) => (
    <td>
      <i class="share" style={{ '--share': count / Math.max(1, total) }} /> {count} of {total}
    </td>
  );
  return (
    <>
      {comparison.differences.slice(0, maxRows).map((difference) => {
        const {
          condition,
          calls,
          also: equivalentConditions,
          only: matchingQuery,
          without: excludingQuery,
        } = difference;
        return (
          <tr key={matchingQuery ?? JSON.stringify(calls)}>
            <th scope="row">
              <DifferenceText {...difference} />
              {equivalentConditions.length === 0 ? null : (
                <span class="quiet" title={equivalentConditions.join('\n')}>
                  {' '}
                  also {equivalentConditions.slice(0, 2).join(', ')}
                  {equivalentConditions.length > 2 ? ', …' : ''}
                </span>
              )}
            </th>
            {renderFractionCell(difference.inside, comparison.inside)}
            {renderFractionCell(difference.outside, comparison.outside)}
            <td>
              {matchingQuery === null || excludingQuery === null ? null : (
                <>
                  <button onClick={() => runSearch(matchingQuery)} class="bare">
                    Include
                  </button>{' '}
                  <button onClick={() => runSearch(excludingQuery)} class="bare">
                    Exclude
                  </button>
                </>
              )}{' '}
              {condition === null ? null : <GroupByButton condition={condition} criteria={criteria} />}
            </td>
          </tr>
        );
      })}
    </>
  );
}

/** Opens Explore, which shows all values of the attribute and not only the outlier. */
function GroupByButton({ condition, criteria }: { readonly condition: string; readonly criteria: SearchCriteria }) {
  const key = parseConditionKey(condition);
  return key === null ? null : (
    <button
      class="bare"
      title={`Compare all values of ${key}`}
      onClick={() => navigate(buildGroupsLink(key, criteria))}
    >
      Group by
    </button>
  );
}
