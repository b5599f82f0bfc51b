/** A table of everything that distinguishes a group of traces from the rest, overall and within each operation. */
import { replaceParameters, navigate } from '../../router.ts';
import { getJson } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { buildGroupsLink, parseConditionKey } from '../groups/group-link.ts';
import { isSampleTooSmall, type Difference, type Differences, hasEnoughToCompare } from './differences.ts';
import { type PerOperationResult, compareByOperation } from './per-operation-differences.ts';
import { parseLastCondition, setLastCondition } from './search-period.ts';
import type { SearchCriteria } from './search.ts';
import { RepeatedCallsText, type Explanation, noBaselineMessage } from './explanation.tsx';

const maxRows = 8;

/** Must be remounted for each new comparison request. */
export function ExplanationTable({
  comparison,
  parameters,
  group,
  groups,
  criteria,
}: Explanation & { readonly criteria: SearchCriteria }) {
  const { from, to } = criteria;
  const { over = null, upTo = null } = group.parameters;
  const { value, isLoading } = useRequest<PerOperationResult>('closer', (signal, onPartial) =>
    compareByOperation(
      comparison,
      group.id,
      {
        compare: (query) =>
          getJson(
            '/api/v1/traces/differences',
            { ...parameters, q: setLastCondition(query, parseLastCondition(criteria.q)) },
            signal,
          ),
        fetchOperations: () =>
          getJson('/api/v1/groups', { q: parameters['q'], by: 'operation', from, to, over, upTo }, signal),
      },
      onPartial,
    ),
  );
  const { findings, comparedCount } = value ?? { findings: [], comparedCount: 0 };
  return (
    <section class="why" aria-label={`Why ${group.name} differ`}>
      {groups.length < 2 ? null : (
        <div role="group" aria-label="What is compared with the others">
          {groups.map((option) => (
            <button
              key={option.id}
              aria-pressed={option.id === group.id}
              onClick={() => replaceParameters({ why: option.id })}
            >
              {option.name}
            </button>
          ))}
        </div>
      )}
      {hasEnoughToCompare(comparison) || isLoading || findings.length > 0 ? null : (
        <p>
          {isSampleTooSmall(comparison)
            ? 'Too few traces were found in time to compare them. The page asks again.'
            : noBaselineMessage}
        </p>
      )}
      <table hidden={comparison.differences.length + findings.length === 0}>
        <thead>
          <tr>
            <th>traces that have</th>
            <th>{group.name}</th>
            <th>others</th>
            <th>
              <span class="spoken">search for</span>
            </th>
          </tr>
        </thead>
        <tbody>
          <DifferenceRows comparison={comparison} criteria={criteria} />
        </tbody>
        {findings.map((finding) => (
          <tbody key={finding.operation}>
            <tr>
              <th scope="rowgroup" colSpan={4} class="quiet">
                only within <bdi>{finding.operation || 'operations without a name'}</bdi>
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
        {isLoading
          ? 'Comparing the traces of each operation'
          : comparedCount > 0 && findings.length === 0
            ? `${pluralize(comparedCount, 'operation was', 'operations were')} also compared alone, and nothing more was found.`
            : null}
      </p>
    </section>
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
      {comparison.differences
        .slice(0, maxRows)
        .map(
          ({
            condition,
            calls,
            inside: groupCount,
            outside: baselineCount,
            also: equivalentConditions,
            only: matchingQuery,
            without: excludingQuery,
          }) => (
            <tr key={matchingQuery ?? calls?.operation}>
              <th scope="row">
                {condition === null ? null : <code>{condition}</code>}
                {calls === undefined || condition === null ? null : ' and '}
                {calls === undefined ? null : <RepeatedCallsText {...calls} />}
                {equivalentConditions.length === 0 ? null : (
                  <span class="quiet" title={equivalentConditions.join('\n')}>
                    {' '}
                    and {equivalentConditions.slice(0, 2).join(', ')}
                    {equivalentConditions.length > 2 ? ' ...' : ''}
                  </span>
                )}
              </th>
              {renderFractionCell(groupCount, comparison.inside)}
              {renderFractionCell(baselineCount, comparison.outside)}
              <td>
                {matchingQuery === null || excludingQuery === null ? null : (
                  <>
                    <button onClick={() => runSearch(matchingQuery)}>only these</button>{' '}
                    <button onClick={() => runSearch(excludingQuery)}>without these</button>
                  </>
                )}{' '}
                <GroupByButton condition={condition} criteria={criteria} />
              </td>
            </tr>
          ),
        )}
    </>
  );
}

/** Opens the groups view, which shows all values of the attribute and not only the outlier. */
function GroupByButton({
  condition,
  criteria,
}: {
  readonly condition: string | null;
  readonly criteria: SearchCriteria;
}) {
  const key = condition === null ? null : parseConditionKey(condition);
  return key === null ? null : (
    <button title={`Count by ${key}`} onClick={() => navigate(buildGroupsLink(key, criteria))}>
      group by
    </button>
  );
}
