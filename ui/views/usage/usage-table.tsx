/** The table of what AI agents used. Tools have times, and all others have tokens. */
import type { ComponentChildren, Ref } from 'preact';
import { replaceParameters } from '../../router.ts';
import { Sparkline } from '../../charts/sparkline.tsx';
import { formatCompact, pluralize, formatCount, dollarText, formatDuration } from '../../format.ts';
import { buildTracesLink } from '../../shared/period.ts';
import { FailedShare } from '../services/failed-share.tsx';
import { shareText } from '../services/rates.ts';
import { type Kind, queryFor, type Row } from './rows.ts';

interface Column {
  readonly word: string;
  readonly title?: string;
  /** The rows with the most of it come first. */
  readonly of: (row: Row) => number;
  /** `failed`: a query that finds the traces of failed calls; null: none does. */
  readonly cell: (row: Row, failed: string | null) => ComponentChildren;
}

type Order = 'calls' | 'errors' | 'read' | 'cached' | 'written' | 'cost' | 'mean' | 'took';
const columns: Readonly<Record<Order, Column>> = {
  calls: { word: 'Calls', of: ({ calls }) => calls, cell: ({ calls }) => formatCount(calls) },
  errors: {
    word: 'Errors',
    of: ({ errors, calls }) => errors / calls,
    cell: ({ errors, calls }, failed) =>
      failed === null ? null : <FailedShare failed={errors} total={calls} href={buildTracesLink(failed)} />,
  },
  read: {
    word: 'Read',
    title: 'Tokens that the models were sent',
    of: ({ read }) => read,
    cell: ({ read }) => <Amount of={read} />,
  },
  cached: {
    word: 'Cached',
    title: 'The part of these that the provider had in its cache',
    of: ({ cached, read }) => cached / Math.max(1, read),
    cell: ({ cached, read }) => (cached === 0 ? null : shareText(cached, read)),
  },
  written: {
    word: 'Written',
    title: 'Tokens that the models answered',
    of: ({ written }) => written,
    cell: ({ written }) => <Amount of={written} />,
  },
  cost: { word: 'Cost', of: ({ cost }) => cost ?? -1, cell: (row) => <Cost row={row} /> },
  mean: {
    word: 'On average',
    title: 'How long a call took',
    of: ({ tookNs, calls }) => tookNs / calls,
    cell: ({ tookNs, calls }) => formatDuration(tookNs / calls),
  },
  took: {
    word: 'Together',
    title: 'How long all calls took',
    of: ({ tookNs }) => tookNs,
    cell: ({ tookNs }) => formatDuration(tookNs),
  },
};

const ofTools: readonly Order[] = ['calls', 'errors', 'mean', 'took'];
const ofModels: readonly Order[] = ['calls', 'errors', 'read', 'cached', 'written', 'cost'];
const usualOrder = (kind: Kind): Order => (kind === 'tool' ? 'calls' : 'read');

const orderNow = (kind: Kind, sort = ''): Order =>
  (kind === 'tool' ? ofTools : ofModels).find((one) => one === sort) ?? usualOrder(kind);

/** `sort`: as the address says it. */
export function inOrder(rows: readonly Row[], kind: Kind, sort: string | undefined): readonly Row[] {
  const { of } = columns[orderNow(kind, sort)];
  return rows.toSorted((a, b) => of(b) - of(a));
}

export interface UsageTableProps {
  readonly kind: Kind;
  /** In their order. */
  readonly rows: readonly Row[];
  readonly sort: string | undefined;
  /** Which calls count. */
  readonly q: string;
  readonly at: number;
  readonly body: Ref<HTMLTableSectionElement>;
}

export function UsageTable({ kind, rows, sort, q, at, body }: UsageTableProps) {
  const order = orderNow(kind, sort);
  // Nobody has to know of prices.
  const hasCost = rows.some(({ cost }) => cost !== null);
  const shown = kind === 'tool' ? ofTools : ofModels.filter((one) => one !== 'cost' || hasCost);
  return (
    <table class="rates usage">
      <thead>
        <tr>
          <th class="name">{kind}</th>
          <th class="line">{kind === 'tool' ? 'Calls' : 'Tokens'} over time</th>
          {shown.map((one) => (
            <th key={one} class={one} aria-sort={one === order ? 'descending' : 'none'}>
              <button
                class="bare"
                title={columns[one].title}
                onClick={() => replaceParameters({ sort: one === usualOrder(kind) ? null : one })}
              >
                {columns[one].word}
              </button>
            </th>
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {rows.map((row, index) => {
          const query = queryFor({ kind, value: row.value, q });
          const failed = queryFor({ kind, value: row.value, q, isFailed: true });
          const name =
            row.value === null ? (
              <span class="quiet" title="The spans of these calls do not say it">
                not named
              </span>
            ) : (
              <bdi title={row.value}>{row.value || 'empty'}</bdi>
            );
          return (
            <tr key={row.value} {...(index === at ? { 'aria-current': 'true' as const } : {})}>
              <th scope="row" class="name">
                {query === null ? name : <a href={buildTracesLink(query)}>{name}</a>}
              </th>
              <td class="line">
                {row.overTime === null ? null : kind === 'tool' ? (
                  <Sparkline values={row.overTime.calls} errors={row.overTime.errors} />
                ) : (
                  <Sparkline values={row.overTime.tokens} />
                )}
              </td>
              {shown.map((one) => (
                <td key={one} class={`number ${one}`}>
                  {columns[one].cell(row, failed)}
                </td>
              ))}
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

const Amount = ({ of }: { readonly of: number }) => <span title={formatCount(of)}>{formatCompact(of)}</span>;

function Cost({ row: { cost, unpriced } }: { readonly row: Row }) {
  if (cost === null) return unpriced === 0 ? null : <span class="quiet">no price</span>;
  if (unpriced === 0) return <>{dollarText(cost)}</>;
  return <span title={`${pluralize(unpriced, 'call')} without a price`}>&gt;{dollarText(cost)}</span>;
}
