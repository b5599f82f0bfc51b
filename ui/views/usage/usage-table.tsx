/** The usage table. Tools show durations, and all other groupings show tokens. */
import { toKeyLabel } from '../../../src/common/key-labels.ts';
import type { ComponentChildren, Ref } from 'preact';
import { replaceParameters } from '../../router.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatCompact, pluralize, formatCount, formatDollars, formatDuration } from '../../format.ts';
import { buildTracesLink } from '../../shared/period.ts';
import { ErrorRateLink } from '../services/error-rate-link.tsx';
import { formatPercent } from '../services/rates.ts';
import { type UsageGrouping, buildUsageQuery, groupingLabels, type UsageRow } from './usage-rows.ts';

interface UsageColumn {
  readonly label: string;
  readonly title?: string;
  /** Rows are sorted by this value, descending. */
  readonly getSortValue: (row: UsageRow) => number;
  /** `failedQuery` finds the traces with failed calls, or is null if no query can express that. */
  readonly renderCell: (row: UsageRow, failedQuery: string | null) => ComponentChildren;
}

/**
 * These IDs appear in the `sort` URL parameter. `read` and `written` are input and output tokens, and `took` is the
 * total duration.
 */
type ColumnId = 'calls' | 'errors' | 'read' | 'cached' | 'written' | 'cost' | 'mean' | 'took';
const columns: Readonly<Record<ColumnId, UsageColumn>> = {
  calls: { label: 'Calls', getSortValue: ({ calls }) => calls, renderCell: ({ calls }) => formatCount(calls) },
  errors: {
    label: 'Error rate',
    getSortValue: ({ errors, calls }) => errors / calls,
    renderCell: ({ errors, calls }, failedQuery) =>
      errors === 0 ? (
        <span class="quiet">0%</span>
      ) : failedQuery === null ? (
        formatPercent(errors, calls)
      ) : (
        <ErrorRateLink failed={errors} total={calls} href={buildTracesLink(failedQuery)} />
      ),
  },
  read: {
    label: 'Input tokens',
    getSortValue: ({ read }) => read,
    renderCell: ({ read }) => <CompactCount count={read} />,
  },
  cached: {
    label: 'Cached',
    title: 'Share of input tokens read from the prompt cache',
    getSortValue: ({ cached, read }) => cached / Math.max(1, read),
    renderCell: ({ cached, read }) => (cached === 0 ? null : formatPercent(cached, read)),
  },
  written: {
    label: 'Output tokens',
    getSortValue: ({ written }) => written,
    renderCell: ({ written }) => <CompactCount count={written} />,
  },
  cost: { label: 'Cost', getSortValue: ({ cost }) => cost ?? -1, renderCell: (row) => <CostCell row={row} /> },
  mean: {
    label: 'Mean duration',
    getSortValue: ({ tookNs, calls }) => tookNs / calls,
    renderCell: ({ tookNs, calls }) => formatDuration(tookNs / calls),
  },
  took: {
    label: 'Total duration',
    getSortValue: ({ tookNs }) => tookNs,
    renderCell: ({ tookNs }) => formatDuration(tookNs),
  },
};

const toolColumns: readonly ColumnId[] = ['calls', 'errors', 'mean', 'took'];
const modelColumns: readonly ColumnId[] = ['calls', 'errors', 'read', 'cached', 'written', 'cost'];
const getDefaultOrder = (kind: UsageGrouping): ColumnId => (kind === 'tool' ? 'calls' : 'read');

const resolveOrder = (kind: UsageGrouping, sort = ''): ColumnId =>
  (kind === 'tool' ? toolColumns : modelColumns).find((columnId) => columnId === sort) ?? getDefaultOrder(kind);

/** `sort` is the URL parameter. */
export function sortUsageRows(
  rows: readonly UsageRow[],
  kind: UsageGrouping,
  sort: string | undefined,
): readonly UsageRow[] {
  const { getSortValue } = columns[resolveOrder(kind, sort)];
  return rows.toSorted((a, b) => getSortValue(b) - getSortValue(a));
}

export interface UsageTableProps {
  readonly kind: UsageGrouping;
  /** Already sorted. */
  readonly rows: readonly UsageRow[];
  readonly sort: string | undefined;
  /** The filter that selects the counted calls. */
  readonly q: string;
  readonly selectedRow: number;
  readonly body: Ref<HTMLTableSectionElement>;
}

export function UsageTable({ kind, rows, sort, q, selectedRow, body }: UsageTableProps) {
  const order = resolveOrder(kind, sort);
  // Prices are optional, so the column is hidden without them.
  const hasCost = rows.some(({ cost }) => cost !== null);
  const visibleColumns =
    kind === 'tool' ? toolColumns : modelColumns.filter((columnId) => columnId !== 'cost' || hasCost);
  return (
    <table class="table usage">
      <thead>
        <tr>
          <th>{groupingLabels[kind].slice(0, -1)}</th>
          <th class="trend">{kind === 'tool' ? 'Calls' : 'Tokens'} over time</th>
          {visibleColumns.map((columnId) => (
            <th key={columnId} class={`number ${columnId}`} aria-sort={columnId === order ? 'descending' : 'none'}>
              <button
                class="bare"
                title={columns[columnId].title}
                onClick={() => replaceParameters({ sort: columnId === getDefaultOrder(kind) ? null : columnId })}
              >
                {columns[columnId].label}
              </button>
            </th>
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {rows.map((row, index) => {
          const query = buildUsageQuery({ kind, value: row.value, q });
          const failedQuery = buildUsageQuery({ kind, value: row.value, q, isFailed: true });
          const name =
            row.value === null ? (
              <span class="quiet" title="These spans do not have the attribute">
                (not set)
              </span>
            ) : (
              <bdi title={row.value}>{toKeyLabel(row.value)}</bdi>
            );
          return (
            <tr key={row.value} aria-current={index === selectedRow || undefined}>
              <th scope="row" class="truncate">
                {query === null ? (
                  name
                ) : (
                  <a class="row-link" href={buildTracesLink(query)}>
                    {name}
                  </a>
                )}
              </th>
              <td class="trend">
                {row.overTime === null ? null : kind === 'tool' ? (
                  <Sparkline values={row.overTime.calls} errors={row.overTime.errors} />
                ) : (
                  <Sparkline values={row.overTime.tokens} />
                )}
              </td>
              {visibleColumns.map((columnId) => (
                <td key={columnId} class={`number ${columnId}`}>
                  {columns[columnId].renderCell(row, failedQuery)}
                </td>
              ))}
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

const CompactCount = ({ count }: { readonly count: number }) => (
  <span title={formatCount(count)}>{formatCompact(count)}</span>
);

function CostCell({ row: { cost, unpricedCalls } }: { readonly row: UsageRow }) {
  if (cost === null) return unpricedCalls === 0 ? null : <span class="quiet">No price</span>;
  if (unpricedCalls === 0) return <>{formatDollars(cost)}</>;
  return <span title={`${pluralize(unpricedCalls, 'call')} without a price`}>≥ {formatDollars(cost)}</span>;
}
