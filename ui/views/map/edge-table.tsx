/** The service map as a table, with one row per edge. Enter opens the edge's traces. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import '../services/rates.css';
import { useRef } from 'preact/hooks';
import { computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { currentLocation, navigate, replaceParameters } from '../../router.ts';
import { formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { useRowSelection } from '../../shared/use-row-selection.ts';
import { ErrorRateCell } from '../services/error-rate-link.tsx';
import { formatRate } from '../services/rates.ts';
import { SortHeader } from '../services/sort-header.tsx';
import { getEdgeKey } from './service-map.ts';
import { getEstimatePrefix, formatNodeName } from './edge-description.tsx';

export interface EdgeTableProps {
  readonly edges: readonly MapEdge[];
  readonly periodSeconds: number;
  readonly buildEdgeLink: (edge: MapEdge, isFailed?: boolean) => string;
  readonly buildNodeLink: (name: string) => string;
}

/** The value by which each column sorts, in descending order. */
const sortKeys = {
  calls: ({ calls }: MapEdge) => calls,
  errors: ({ errors, calls }: MapEdge) => errors / Math.max(1, calls),
  median: ({ fineDurations }: MapEdge) => computeQuantileNs(fineDurations, 0.5) ?? 0,
  p95: ({ fineDurations }: MapEdge) => computeQuantileNs(fineDurations, 0.95) ?? 0,
} as const;
type EdgeOrder = keyof typeof sortKeys;
const defaultOrder = 'errors';

export function EdgeTable({ edges, periodSeconds, buildEdgeLink, buildNodeLink }: EdgeTableProps) {
  const { sort = '' } = currentLocation.value.parameters;
  const order = Object.hasOwn(sortKeys, sort) ? (sort as EdgeOrder) : defaultOrder;
  const rows = edges.toSorted((a, b) => sortKeys[order](b) - sortKeys[order](a) || b.calls - a.calls);
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const [selectedRow, select] = useRowSelection(tableBodyRef, rows.length);
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const edge = rows[selectedRow];
      if (edge !== undefined) navigate(buildEdgeLink(edge, false));
    },
  });
  const sortProps = {
    order,
    onSort: (column: EdgeOrder) => replaceParameters({ sort: column === defaultOrder ? null : column }),
  };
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
          <SortHeader column="calls" label="Calls/s" {...sortProps} />
          <SortHeader column="errors" label="Error rate" {...sortProps} />
          <SortHeader column="median" label="p50" {...sortProps} />
          <SortHeader column="p95" label="p95" {...sortProps} />
        </tr>
      </thead>
      <tbody ref={tableBodyRef}>
        {rows.map((edge, row) => (
          <tr key={getEdgeKey(edge)} {...(row === selectedRow ? { 'aria-current': 'true' as const } : {})}>
            <th scope="row">{renderNode(edge.from)}</th>
            <td>{renderNode(edge.to)}</td>
            <td class="number">
              <a href={buildEdgeLink(edge, false)} title="View traces">
                {getEstimatePrefix(edge)}
                {formatRate(edge.calls / periodSeconds)}
              </a>
            </td>
            <ErrorRateCell
              failed={edge.errors}
              total={edge.calls}
              isEstimate={edge.about === true}
              href={buildEdgeLink(edge, true)}
            />
            <td class="number median">{formatDuration(sortKeys.median(edge))}</td>
            <td class="number p95">{formatDuration(sortKeys.p95(edge))}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
