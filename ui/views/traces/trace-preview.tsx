/** Previews the selected trace next to the list: a timeline of its services, and where the time went. */
import type { TraceOverview } from '../../../src/common/api-types.ts';
import { getServiceColor } from '../../colors.ts';
import { formatDuration, pluralize } from '../../format.ts';
import { summarizeFailure } from '../../trace/failure-cause.ts';
import { summarizeBottleneck } from '../../trace/trace-summary.ts';
import { useTrace } from '../../trace/use-trace.ts';
import { getRootDurationNs } from './trace-duration.ts';
import { getTraceLabel } from './trace-label.ts';

/** Avoids requests while the user steps quickly through the list. */
const previewDelayMs = 150;

export function TracePreview({ trace }: { readonly trace: TraceOverview }) {
  const { traceId, startNs, durationNs, spans: spanCount, errors: errorCount, services } = trace;
  const { loaded, error } = useTrace(traceId, { delayMs: previewDelayMs });
  const label = getTraceLabel(trace);
  const totalNs = Math.max(1, Number(durationNs));
  return (
    <aside class="card preview" aria-label="Preview">
      <h2>
        <bdi>{label === null ? traceId : `${label.service} ${label.name}`}</bdi>
      </h2>
      <p class="quiet">
        {formatDuration(getRootDurationNs(trace))}, {pluralize(spanCount, 'span')},{' '}
        <span class={errorCount > 0 ? 'error' : ''}>
          {errorCount > 0 ? `✕ ${pluralize(errorCount, 'error')}` : 'no errors'}
        </span>
      </p>
      {loaded === null || loaded.failure === null ? null : <p>{summarizeFailure(loaded.trace, loaded.failure)}</p>}
      <p class="where">{loaded === null ? error?.message : summarizeBottleneck(loaded.trace, loaded.path).text}</p>
      <ul>
        {services.map(([name, serviceStartNs, serviceDurationNs]) => (
          <li key={name}>
            <bdi>{name}</bdi>
            <span class="number">{formatDuration(Number(serviceDurationNs))}</span>
            <i
              style={{
                'margin-left': `${Math.min(99, (100 * Number(BigInt(serviceStartNs) - BigInt(startNs))) / totalNs)}%`,
                width: `${(100 * Number(serviceDurationNs)) / totalNs}%`,
                background: getServiceColor(name),
              }}
            />
          </li>
        ))}
      </ul>
    </aside>
  );
}
