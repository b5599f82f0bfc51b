/** Marks deployments and rollbacks on the chart of a search for one service. */
import './release-markers.css';
import { formatClock, toNs } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { fetchVersionRates, findDeployments, getVersionLifetimes } from '../services/versions.ts';

interface ReleaseMarkersProps {
  readonly service: string;
  /** The time range of the chart. */
  readonly fromMs: number;
  readonly toMs: number;
}

/** Beyond this fraction of the width, a label goes to the left of its marker. */
const rightEdgeFraction = 0.85;
/** Labels are staggered over this many lines. Each extends to the next label on its line. */
const labelLineCount = 3;

export function ReleaseMarkers({ service, fromMs, toMs }: ReleaseMarkersProps) {
  const { value } = useRequest(`${service} ${fromMs} ${toMs}`, (signal) =>
    fetchVersionRates(service, { from: toNs(fromMs), to: toNs(toMs) }, { signal }),
  );
  const marks = value === null ? [] : findDeployments(getVersionLifetimes(value), value.stepMs);
  if (marks.length === 0) return null;
  const toFraction = (ms: number): number => Math.min(1, Math.max(0, (ms - fromMs) / (toMs - fromMs)));
  return (
    <ul class="releases" aria-label={`Deployments of ${service}`}>
      {marks.map(({ atMs, label, text }, index) => {
        const isNearRightEdge = toFraction(atMs) > rightEdgeFraction;
        const neighbor = marks[isNearRightEdge ? index - labelLineCount : index + labelLineCount];
        const labelEdge = neighbor === undefined ? (isNearRightEdge ? 0 : 1) : toFraction(neighbor.atMs);
        const [left, right] = isNearRightEdge ? [labelEdge, toFraction(atMs)] : [toFraction(atMs), labelEdge];
        return (
          <li
            key={text}
            class={isNearRightEdge ? 'late' : ''}
            style={{ left: `${100 * left}%`, right: `${100 * (1 - right)}%`, '--label-line': index % labelLineCount }}
          >
            <bdi aria-hidden="true">{label}</bdi>
            <span class="spoken">
              {formatClock(atMs, settings.value.zone)} {text}
            </span>
          </li>
        );
      })}
    </ul>
  );
}
