/** The service map as a table, with one row per edge. Enter opens the edge's traces. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import '../services/rates.css';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { formatCount } from '../../format.ts';
import { useRowNavigation } from '../../shared/use-row-navigation.ts';
import { ErrorRateCell } from '../services/error-rate-link.tsx';
import { formatQuantile } from '../services/rates.ts';
import { getSortProps, SortHeader } from '../services/sort-header.tsx';
import { getEdgeKey } from './service-map.ts';
import { buildEdgeLink, EdgeLink } from './edge-counts.tsx';
import { formatNodeName } from './edge-description.tsx';

export interface EdgeTableProps {
  readonly edges: readonly MapEdge[];
  readonly buildNodeLink: (name: string) => string;
}

/** The value by which each column sorts, in descending order. */
const sortKeys = {
  calls: ({ calls }: MapEdge) => calls,
  failed: ({ errors }: MapEdge) => errors,
  errors: ({ errors, calls }: MapEdge) => errors / Math.max(1, calls),
  median: ({ fineDurations }: MapEdge) => computeQuantileNs(fineDurations, 0.5) ?? 0,
  p95: ({ fineDurations }: MapEdge) => computeQuantileNs(fineDurations, 0.95) ?? 0,
} as const;

export function EdgeTable({ edges, buildNodeLink }: EdgeTableProps) {
  const sortProps = getSortProps(sortKeys, 'errors');
  const getSortKey = sortKeys[sortProps.order];
  const rows = edges.toSorted((a, b) => getSortKey(b) - getSortKey(a) || b.calls - a.calls);
  const { listRef, selectedRow } = useRowNavigation(rows, (edge) => buildEdgeLink(edge, 'calls'));
  const renderNode = (name: string) => (
    <a class="own" href={buildNodeLink(name)} title={formatNodeName(name)}>
      <bdi>{formatNodeName(name)}</bdi>
    </a>
  );
  return (
    <table class="table rates edges">
      <thead>
        <tr>
          <th>Caller</th>
          <th>Callee</th>
          <SortHeader column="calls" label="Calls" {...sortProps} />
          <SortHeader column="failed" label="Failed" {...sortProps} />
          <SortHeader column="errors" label="Error rate" {...sortProps} />
          <SortHeader column="median" label="p50" {...sortProps} />
          <SortHeader column="p95" label="p95" {...sortProps} />
        </tr>
      </thead>
      <tbody ref={listRef}>
        {rows.map((edge, row) => (
          <tr key={getEdgeKey(edge)} aria-current={row === selectedRow || undefined}>
            <th scope="row">{renderNode(edge.from)}</th>
            <td>{renderNode(edge.to)}</td>
            <td class="number calls">
              <EdgeLink edge={edge} count="calls">
                {formatCount(edge.calls)}
              </EdgeLink>
            </td>
            <td class="number failed">
              {edge.errors === 0 ? (
                <span class="quiet">0</span>
              ) : (
                <EdgeLink edge={edge} count="errors" class="failures">
                  {formatCount(edge.errors)}
                </EdgeLink>
              )}
            </td>
            <ErrorRateCell failed={edge.errors} total={edge.calls} href={buildEdgeLink(edge, 'errors')} />
            <td class="number median">{formatQuantile(sortKeys.median(edge))}</td>
            <td class="number p95">{formatQuantile(sortKeys.p95(edge))}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
