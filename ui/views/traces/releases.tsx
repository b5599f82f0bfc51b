/** On the chart of a search that is about one service: when other versions of it came, and when they went. */
import './releases.css';
import { getJson } from '../../api.ts';
import { formatClock, toNs } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import type { CallRates } from '../services/rates.ts';
import { findDeployments, getVersionLifetimes } from '../services/versions.ts';

interface ReleasesProps {
  readonly service: string;
  /** The time of the chart. */
  readonly fromMs: number;
  readonly toMs: number;
}

/** Behind this share of the chart, a label has no room at the right of its line. */
const lateShare = 0.85;
/** Labels stand below one another, on so many lines. Each ends where the next one on its line begins. */
const labelLines = 3;

export function Releases({ service, fromMs, toMs }: ReleasesProps) {
  const { value } = useRequest(`${service} ${fromMs} ${toMs}`, (stop) => {
    const asked = { by: 'version', from: toNs(fromMs), to: toNs(toMs) };
    return getJson<CallRates>(`/api/v1/services/${encodeURIComponent(service)}/red`, asked, stop);
  });
  const marks = value === null ? [] : findDeployments(getVersionLifetimes(value), value.stepMs);
  if (marks.length === 0) return null;
  const shareOf = (ms: number): number => Math.min(1, Math.max(0, (ms - fromMs) / (toMs - fromMs)));
  return (
    <ul class="releases" aria-label={`Releases of ${service}`}>
      {marks.map(({ atMs, label, text }, mark) => {
        const isLate = shareOf(atMs) > lateShare;
        const other = marks[isLate ? mark - labelLines : mark + labelLines];
        const room = other === undefined ? (isLate ? 0 : 1) : shareOf(other.atMs);
        const [left, right] = isLate ? [room, shareOf(atMs)] : [shareOf(atMs), room];
        return (
          <li
            key={text}
            class={isLate ? 'late' : ''}
            style={{ left: `${100 * left}%`, right: `${100 * (1 - right)}%`, '--line': mark % labelLines }}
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
