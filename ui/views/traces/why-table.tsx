/** All that sets some traces apart from the others: over all operations, and within each of them. */
import { replaceParameters, navigate } from '../../router.ts';
import { getJson } from '../../api.ts';
import { pluralize } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { buildGroupsLink, parseConditionKey } from '../groups/group-link.ts';
import { areFew, type Difference, type Differences, isCompared } from './differences.ts';
import { type CloserLook, lookCloser } from './each-operation.ts';
import { lastOf, withLast } from './last.ts';
import type { Wanted } from './search.ts';
import { CallsWords, type Explanation, noOthers } from './why.tsx';

const rowsMax = 8;

/** Mounted anew for each request that it explains. */
export function WhyTable({ found, asked, group, groups, wanted }: Explanation & { readonly wanted: Wanted }) {
  const { from, to } = wanted;
  const { over = null, upTo = null } = group.parameters;
  const { value, isLoading } = useRequest<CloserLook>('closer', (stop, takePart) =>
    lookCloser(
      found,
      group.id,
      {
        compare: (query) =>
          getJson('/api/v1/traces/differences', { ...asked, q: withLast(query, lastOf(wanted.q)) }, stop),
        operations: () => getJson('/api/v1/groups', { q: asked['q'], by: 'operation', from, to, over, upTo }, stop),
      },
      takePart,
    ),
  );
  const { within, compared } = value ?? { within: [], compared: 0 };
  return (
    <section class="why" aria-label={`Why ${group.name} differ`}>
      {groups.length < 2 ? null : (
        <div role="group" aria-label="What is compared with the others">
          {groups.map((one) => (
            <button key={one.id} aria-pressed={one.id === group.id} onClick={() => replaceParameters({ why: one.id })}>
              {one.name}
            </button>
          ))}
        </div>
      )}
      {isCompared(found) || isLoading || within.length > 0 ? null : (
        <p>{areFew(found) ? 'Too few traces were found in time to compare them. The page asks again.' : noOthers}</p>
      )}
      <table hidden={found.differences.length + within.length === 0}>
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
          <Rows of={found} wanted={wanted} />
        </tbody>
        {within.map((its) => (
          <tbody key={its.operation}>
            <tr>
              <th scope="rowgroup" colSpan={4} class="quiet">
                only within <bdi>{its.operation || 'operations without a name'}</bdi>
              </th>
            </tr>
            <Rows of={its} wanted={{ ...wanted, q: withLast(its.query, lastOf(wanted.q)) }} />
          </tbody>
        ))}
      </table>
      <p class="quiet" role="status">
        {isLoading
          ? 'Comparing the traces of each operation'
          : compared > 0 && within.length === 0
            ? `${pluralize(compared, 'operation was', 'operations were')} also compared alone, and nothing more was found.`
            : null}
      </p>
    </section>
  );
}

interface RowsProps {
  readonly of: Pick<Differences, 'inside' | 'outside'> & { readonly differences: readonly Difference[] };
  readonly wanted: Wanted;
}

function Rows({ of, wanted }: RowsProps) {
  const search = (q: string): void => replaceParameters({ q, over: null, upTo: null, why: null });
  const share = (count: number, all: number) => (
    <td>
      <i class="share" style={{ '--share': count / Math.max(1, all) }} /> {count} of {all}
    </td>
  );
  return (
    <>
      {of.differences.slice(0, rowsMax).map(({ condition, calls, inside, outside, also, only, without }) => (
        <tr key={only ?? calls?.operation}>
          <th scope="row">
            {condition === null ? null : <code>{condition}</code>}
            {calls === undefined || condition === null ? null : ' and '}
            {calls === undefined ? null : <CallsWords {...calls} />}
            {also.length === 0 ? null : (
              <span class="quiet" title={also.join('\n')}>
                {' '}
                and {also.slice(0, 2).join(', ')}
                {also.length > 2 ? ' ...' : ''}
              </span>
            )}
          </th>
          {share(inside, of.inside)}
          {share(outside, of.outside)}
          <td>
            {only === null || without === null ? null : (
              <>
                <button onClick={() => search(only)}>only these</button>{' '}
                <button onClick={() => search(without)}>without these</button>
              </>
            )}{' '}
            <GroupBy condition={condition} wanted={wanted} />
          </td>
        </tr>
      ))}
    </>
  );
}

/** All values of the attribute, and not only the one that stands out. */
function GroupBy({ condition, wanted }: { readonly condition: string | null; readonly wanted: Wanted }) {
  const key = condition === null ? null : parseConditionKey(condition);
  return key === null ? null : (
    <button title={`Count by ${key}`} onClick={() => navigate(buildGroupsLink(key, wanted))}>
      group by
    </button>
  );
}
