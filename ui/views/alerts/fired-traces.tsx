/** Links to the traces for which a rule fired, newest first. */
import { useState } from 'preact/hooks';
import type { OpenAlertTrace } from '../../../src/common/alert-types.ts';
import { formatClock, formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';

const collapsedCount = 6;

export function FiredTraces({
  traces,
  target,
}: {
  readonly traces: readonly OpenAlertTrace[];
  readonly target?: '_blank';
}) {
  const [isExpanded, setIsExpanded] = useState(false);
  const listed = traces.toSorted((a, b) => b.firedAtMs - a.firedAtMs).slice(0, isExpanded ? Infinity : collapsedCount);
  return (
    <div>
      <ul class="fired-traces">
        {listed.map(({ traceId, firedAtMs, unconfirmed, unreplicated = [] }) => (
          <li key={traceId}>
            <span class="quiet">{formatClock(firedAtMs, settings.value.zone)}</span>
            <a class="plain" href={`/ui/trace/${traceId}`} target={target}>
              <code>{traceId}</code>
            </a>
            {unconfirmed === true ? <span class="warn">Unconfirmed: other cells may have more spans.</span> : null}
            {unreplicated.length === 0 ? null : (
              <span class="warn">{unreplicated.join(', ')} may have had unreplicated spans.</span>
            )}
          </li>
        ))}
      </ul>
      {traces.length <= collapsedCount ? null : (
        <button class="bare" aria-expanded={isExpanded} onClick={() => setIsExpanded(!isExpanded)}>
          {isExpanded ? 'Show fewer' : `Show ${formatCount(traces.length - collapsedCount)} more`}
        </button>
      )}
    </div>
  );
}
