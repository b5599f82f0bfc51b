/**
 * Links to the traces for which a rule fired, newest first. The alert state holds no span content, so the service,
 * operation and age of the visible rows come from a search.
 */
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import type { OpenAlertTrace } from '../../../src/common/alert-types.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { buildRequestPath, getErrorMessage, sendRequest } from '../../api.ts';
import { formatClock, formatInterval, toMs, truncateMiddle } from '../../format.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { settings } from '../../settings.ts';
import { useRequest } from '../../shared/use-request.ts';
import { getTraceLabel } from '../traces/trace-label.ts';
import { TraceCaveats, useCollapsedRows } from './alert-rows.tsx';

type SearchPage = ApiResponse<'searchTraces'>;
type FoundTrace = SearchPage['traces'][number];

/** Keeps the URL short enough for proxies. */
const tracesPerRequest = 50;
const maxNameLength = 80;

async function fetchTraces(traceIds: readonly string[], tenant: string, signal: AbortSignal): Promise<FoundTrace[]> {
  const traces: FoundTrace[] = [];
  for (let start = 0; start < traceIds.length; start += tracesPerRequest) {
    const terms = traceIds.slice(start, start + tracesPerRequest).map((traceId) => `trace:${traceId}`);
    // Like the list of rules, this must work without a quorum.
    const parameters = { q: terms.join(' or '), limit: terms.length, matching: 1, consistency: 'stale' };
    const headers = { [tenantHeader]: encodeURIComponent(tenant) };
    const response = await sendRequest(buildRequestPath('/api/v1/traces', parameters), { signal, headers });
    traces.push(...((await response.json()) as SearchPage).traces);
  }
  return traces;
}

interface FiredTracesProps {
  readonly traces: readonly OpenAlertTrace[];
  readonly tenant: string;
  readonly target?: '_blank';
}

export function FiredTraces({ traces, tenant, target }: FiredTracesProps) {
  const { listed, toggle } = useCollapsedRows(traces.toSorted((a, b) => b.firedAtMs - a.firedAtMs));
  const traceIds = listed.map(({ traceId }) => traceId);
  const { value, error } = useRequest(
    `${tenant} ${traceIds.join(' ')}`,
    (signal) => fetchTraces(traceIds, tenant, signal),
    // A root span can arrive after its trace has fired.
    { keepsPrevious: true, pollIntervalMs: minuteMs },
  );
  const foundById = new Map(value?.map((trace) => [trace.traceId, trace]));
  return (
    <div>
      <ul class="alert-rows">
        {listed.map(({ traceId, firedAtMs, ...caveats }) => (
          <li key={traceId}>
            <time title="When the rule fired">{formatClock(firedAtMs, settings.value.zone)}</time>
            <a class="plain" href={`/ui/trace/${traceId}`} target={target}>
              <code>{traceId}</code>
            </a>
            <TraceDescription trace={foundById.get(traceId)} />
            <TraceCaveats {...caveats} />
          </li>
        ))}
      </ul>
      {toggle}
      {error === null ? null : (
        <p class="quiet">The services and operations could not be loaded: {getErrorMessage(error)}</p>
      )}
    </div>
  );
}

function TraceDescription({ trace }: { readonly trace: FoundTrace | undefined }) {
  if (trace === undefined) return null;
  const span = getTraceLabel(trace) ?? trace.matching?.[0];
  const ageMs = Math.max(0, getServerTimeMs() - toMs(trace.startNs));
  return (
    <>
      {span === undefined ? null : (
        <span>
          <b>{truncateMiddle(span.service, maxNameLength)}</b> {truncateMiddle(span.name, maxNameLength)}
        </span>
      )}
      <span class="quiet">
        started {formatInterval(ageMs)} ago{trace.root === null ? ', no root span' : ''}
      </span>
    </>
  );
}
