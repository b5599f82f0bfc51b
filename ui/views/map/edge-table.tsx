/** The map as a table: one row for each pair of services. Enter shows the traces. */
import type { MapEdge } from '../../../src/common/http-answers.ts';
import '../services/rates.css';
import { useRef, useState } from 'preact/hooks';
import { type CountedDurations, withinNs } from '../../../src/common/duration-quantile.ts';
import { navigate } from '../../router.ts';
import { formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { FailedShare } from '../services/failed-share.tsx';
import { perSecondText } from '../services/rates.ts';
import { edgeKey } from './service-map.ts';
import { aboutText, nameText } from './spot-words.tsx';

export interface EdgeTableProps {
  readonly edges: readonly MapEdge[];
  readonly seconds: number;
  readonly tracesOver: (edge: MapEdge, isFailed?: boolean) => string;
}

export function EdgeTable({ edges, seconds, tracesOver }: EdgeTableProps) {
  const [at, setAt] = useState(0);
  const body = useRef<HTMLTableSectionElement>(null);
  const select = (row: number): void => {
    const next = Math.min(Math.max(row, 0), edges.length - 1);
    setAt(next);
    body.current?.children[next]?.scrollIntoView({ block: 'nearest' });
  };
  useRowShortcuts(at, select, {
    open: () => {
      const edge = edges[at];
      if (edge !== undefined) navigate(tracesOver(edge, false));
    },
  });
  const time = (durations: CountedDurations, share: number): string => {
    const ns = withinNs(durations, share);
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
      <tbody ref={body}>
        {edges.map((edge, row) => (
          <tr key={edgeKey(edge)} {...(row === at ? { 'aria-current': 'true' as const } : {})}>
            <th scope="row" class="name" aria-label={nameText(edge.from)}>
              <a href={tracesOver(edge, false)}>
                <bdi>{nameText(edge.from)}</bdi>
              </a>
            </th>
            <td>
              <bdi>{nameText(edge.to)}</bdi>
            </td>
            <td class="number">
              {aboutText(edge)}
              {perSecondText(edge.calls / seconds)}
            </td>
            <td class="number">
              <FailedShare failed={edge.errors} total={edge.calls} href={tracesOver(edge)} />
            </td>
            <td class="number">{time(edge.fineDurations, 0.5)}</td>
            <td class="number">{time(edge.fineDurations, 0.95)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
