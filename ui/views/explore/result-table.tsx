/** The table of an Explore result. Sorting by a measure runs the query again, because it changes the top groups. */
import type { Signal } from '@preact/signals';
import type { Ref } from 'preact';
import type { MeasureSummary } from '../../../src/common/aggregate-response.ts';
import { toKeyLabel } from '../../../src/common/key-labels.ts';
import { formatCount } from '../../format.ts';
import { currentLocation, pushParameters, replaceParameters } from '../../router.ts';
import { Card } from '../../shared/layout.tsx';
import { Menu, MenuItem } from '../../shared/menu.tsx';
import { SelectField } from '../../shared/select-field.tsx';
import { exploreDefaults } from './explore-query.ts';
import { buildRowLink, type ExploreRow, getSwatchColor } from './explore-rows.ts';
import type { ExploreResult } from './fetch-result.ts';
import { describeMeasure, formatChange, formatMarkedValue, formatMeasureValue } from './measure-format.ts';
import { downloadResult } from './result-download.ts';

interface ResultTableProps {
  readonly result: ExploreResult;
  readonly rows: readonly ExploreRow[];
  readonly activeId: Signal<string | null>;
  readonly bodyRef: Ref<HTMLTableSectionElement>;
}

export function ResultTable({ result, rows, activeId, bodyRef }: ResultTableProps) {
  const { query, response } = result;
  const { sortKey = '', limit = exploreDefaults.limit } = currentLocation.value.parameters;
  const sortIndex = query.measures.indexOf(query.sort);
  const sortedMeasure = query.by.includes(sortKey) ? null : query.sort;
  const direction = query.order === 'asc' ? 'ascending' : 'descending';
  const getSize = ({ kind, current }: ExploreRow): number =>
    kind === 'group' ? Math.abs(Number(current.values[sortIndex])) : 0;
  const maxSize = Math.max(...rows.map(getSize)) || 1;
  // The span count is the sample size of every other measure.
  const addsSpanCount = !query.measures.includes('count');
  const sortBy = (name: string): void =>
    pushParameters({
      sort: name,
      order: name === sortedMeasure && query.order === 'desc' ? 'asc' : null,
      sortKey: null,
    });
  const actions = (
    <>
      {query.by.length === 0 ? null : (
        <SelectField
          label={query.order === 'asc' ? 'Bottom' : 'Top'}
          value={limit}
          options={['5', '10', '25', '100'].map((count) => [count, count])}
          onChange={(count) => pushParameters({ limit: count === exploreDefaults.limit ? null : count })}
        />
      )}
      <Menu label="Download">
        <MenuItem onSelect={() => void downloadResult(result, 'totals', 'xlsx')}>Totals for Excel</MenuItem>
        <MenuItem onSelect={() => void downloadResult(result, 'time series', 'xlsx')}>Time series for Excel</MenuItem>
        <hr />
        <MenuItem onSelect={() => void downloadResult(result, 'totals', 'csv')}>Totals as CSV</MenuItem>
        <MenuItem onSelect={() => void downloadResult(result, 'time series', 'csv')}>Time series as CSV</MenuItem>
      </Menu>
    </>
  );
  return (
    <Card title="Results" actions={actions} isFlush>
      <div class="explore-table">
        <table class="table">
          <thead>
            <tr>
              {query.by.length === 0 ? <th>Group</th> : null}
              {query.by.map((key) => (
                <th key={key} aria-sort={key === sortKey ? 'ascending' : 'none'}>
                  <button class="bare" onClick={() => replaceParameters({ sortKey: key })}>
                    {key}
                  </button>
                </th>
              ))}
              <td class="share" aria-hidden="true" />
              {query.measures.map((name) => (
                <th key={name} class="number" aria-sort={name === sortedMeasure ? direction : 'none'}>
                  <button class="bare" onClick={() => sortBy(name)}>
                    {describeMeasure(name)}
                  </button>
                </th>
              ))}
              {addsSpanCount ? <th class="number">Spans</th> : null}
              <th>
                <span class="spoken">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody ref={bodyRef} onPointerLeave={() => (activeId.value = null)}>
            {rows.map((row) => (
              <tr
                key={row.id}
                data-kind={row.kind}
                aria-current={row.id === activeId.value || undefined}
                onPointerMove={() => (activeId.value = row.id)}
              >
                <KeyCells result={result} row={row} />
                <td class="share" aria-hidden="true">
                  <i style={{ width: `${(100 * getSize(row)) / maxSize}%`, background: getSwatchColor(row) }} />
                </td>
                {response.measures.map((measure, index) => (
                  <ValueCell key={measure.name} result={result} row={row} measure={measure} index={index} />
                ))}
                {addsSpanCount ? <td class="number quiet">{formatCount(row.current.spans)}</td> : null}
                <td>
                  <FilterButton row={row} />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </Card>
  );
}

interface CellProps {
  readonly result: ExploreResult;
  readonly row: ExploreRow;
}

function KeyCells({ result, row }: CellProps) {
  const href = buildRowLink(result, row.current);
  const values = row.key.length === 0 ? [row.label] : row.key;
  const colSpan = row.key.length === 0 ? Math.max(1, result.query.by.length) : 1;
  return (
    <>
      {values.map((value, column) => (
        <th key={column} scope="row" colSpan={colSpan}>
          <a
            {...(href === null ? {} : { href })}
            class={value ? 'truncate' : 'truncate quiet'}
            title={`View traces: ${row.label}`}
          >
            {column > 0 || row.kind === 'total' ? null : (
              <i class="swatch" style={{ background: getSwatchColor(row) }} />
            )}
            <bdi>{toKeyLabel(value)}</bdi>
          </a>
        </th>
      ))}
    </>
  );
}

interface ValueCellProps extends CellProps {
  readonly measure: MeasureSummary;
  readonly index: number;
}

function ValueCell(props: ValueCellProps) {
  const { result, row, measure, index } = props;
  const value = row.current.values[index] ?? null;
  const text =
    value === 0 && !result.response.isComplete
      ? `${formatMeasureValue(0, measure.unit)} so far`
      : formatMarkedValue(value, measure);
  const hasErrors = measure.name.startsWith('error') && Number(value) > 0;
  const href = hasErrors ? buildRowLink(result, row.current, { condition: 'error' }) : null;
  return (
    <td class="number">
      {href === null ? (
        text
      ) : (
        <a class="plain" href={href} title="View failed traces">
          {text}
        </a>
      )}
      {result.comparison === undefined ? null : <small class="quiet"> {describeChange(props)}</small>}
    </td>
  );
}

/** A change is reported only if both periods were searched completely. */
function describeChange({ result, row: { current, previous }, measure, index }: ValueCellProps): string {
  if (previous === 'unknown' || !result.response.isComplete || result.comparison?.response.isComplete !== true)
    return 'not compared';
  if (previous === 'absent' || previous.spans === 0) return 'new';
  const earlier = previous.values[index] ?? null;
  if (earlier === null) return '';
  const change = formatChange(current.values[index] ?? null, earlier, measure.unit);
  const text = formatMarkedValue(earlier, result.comparison.response.measures[index] ?? measure);
  return `${change === '' ? 'was' : `${change} from`} ${text}`;
}

function FilterButton({ row: { kind, label, current } }: Pick<CellProps, 'row'>) {
  const { query } = current;
  if (kind !== 'group' || query === null) return null;
  return (
    <button
      class="ghost icon"
      aria-label={`Filter to ${label}`}
      title="Filter to this group"
      onClick={() => pushParameters({ q: query })}
    >
      <svg width="14" height="14" fill="none" stroke="currentColor" aria-hidden="true">
        <path d="M1.5 2.5h11l-4 5v4l-3 1v-5z" />
      </svg>
    </button>
  );
}
