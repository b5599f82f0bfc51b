/** The service map as a table, with one row per edge. Enter opens the edge's traces. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import '../services/rates.css';
import { useRef, useState } from 'preact/hooks';
import { type DurationHistogram, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { navigate } from '../../router.ts';
import { formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorRateLink } from '../services/error-rate-link.tsx';
import { formatRate } from '../services/rates.ts';
import { getEdgeKey } from './service-map.ts';
import { getEstimatePrefix, formatNodeName } from './edge-description.tsx';

export interface EdgeTableProps {
  readonly edges: readonly MapEdge[];
  readonly periodSeconds: number;
  readonly buildEdgeLink: (edge: MapEdge, isFailed?: boolean) => string;
}

export function EdgeTable({ edges, periodSeconds, buildEdgeLink }: EdgeTableProps) {
  const [selectedRow, setSelectedRow] = useState(0);
  const tableBodyRef = useRef<HTMLTableSectionElement>(null);
  const select = (row: number): void => {
    const clampedRow = Math.min(Math.max(row, 0), edges.length - 1);
    setSelectedRow(clampedRow);
    tableBodyRef.current?.children[clampedRow]?.scrollIntoView({ block: 'nearest' });
  };
  useRowShortcuts(selectedRow, select, {
    open: () => {
      const edge = edges[selectedRow];
      if (edge !== undefined) navigate(buildEdgeLink(edge, false));
    },
  });
  const formatQuantile = (durations: DurationHistogram, quantile: number): string => {
    const ns = computeQuantileNs(durations, quantile);
    return ns === null ? '' : formatDuration(ns);
  };
  return (
    <table class="rates edges">
      <thead>
        <tr>
          <th class="name">Caller</th>
          <th class="name">Called</th>
          <th>Calls/s</th>
          <th>Errors</th>
          <th class="median">Half within</th>
          <th class="p95">95 % within</th>
        </tr>
      </thead>
      <tbody ref={tableBodyRef}>
        {edges.map((edge, row) => (
          <tr key={getEdgeKey(edge)} {...(row === selectedRow ? { 'aria-current': 'true' as const } : {})}>
            <th scope="row" class="name" aria-label={formatNodeName(edge.from)}>
              <a href={buildEdgeLink(edge, false)}>
                <bdi>{formatNodeName(edge.from)}</bdi>
              </a>
            </th>
            <td>
              <bdi>{formatNodeName(edge.to)}</bdi>
            </td>
            <td class="number">
              {getEstimatePrefix(edge)}
              {formatRate(edge.calls / periodSeconds)}
            </td>
            <td class="number">
              <ErrorRateLink failed={edge.errors} total={edge.calls} href={buildEdgeLink(edge)} />
            </td>
            <td class="number">{formatQuantile(edge.fineDurations, 0.5)}</td>
            <td class="number">{formatQuantile(edge.fineDurations, 0.95)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
