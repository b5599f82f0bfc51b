/** Builds the search for the traces behind a statistic or a chart selection. */
import { formatUrl } from '../../router.ts';
import { quoteQueryString, formatQueryValue, spanKinds } from '../../search-box/query-syntax.ts';
import type { DurationRange, TraceHistogram } from '../../charts/heatmap-grid.ts';
import type { AxisRange } from '../../charts/range.ts';
import { toNs } from '../../format.ts';

export interface CallFilter {
  readonly service: string;
  /** Whether the service receives any calls. */
  readonly isCalled: boolean;
  /** Null selects all incoming calls. */
  readonly operation: { readonly name: string; readonly kind: string; readonly to?: string } | null;
  /** Whether to select only failed calls. */
  readonly isFailed?: boolean;
}

/** Longer names are truncated in the statistics, so they must be matched by prefix. */
const maxFullNameBytes = 124;

const formatOperationValue = (name: string): string =>
  new TextEncoder().encode(name).length > maxFullNameBytes ? `${quoteQueryString(name)}*` : formatQueryValue(name);

const incomingCondition = '(kind:server or kind:consumer or root)';

/**
 * Builds the query for the selected calls. `isIncomingOnly` restricts it to incoming calls, excluding the service's
 * other spans.
 */
export function buildCallQuery(
  { service, isCalled, operation, isFailed = false }: CallFilter,
  isIncomingOnly = isFailed,
): string {
  return [
    `service:${formatQueryValue(service)}`,
    ...(operation === null && isCalled && isIncomingOnly ? [incomingCondition] : []),
    ...(operation === null ? [] : [`operation:${formatOperationValue(operation.name)}`]),
    ...(operation !== null && spanKinds.includes(operation.kind) ? [`kind:${operation.kind}`] : []),
    ...(operation?.to === undefined || operation.to === '' ? [] : [`to:${formatQueryValue(operation.to)}`]),
    ...(isFailed ? ['error'] : []),
  ].join(' ');
}

/** Returns a link to the traces in a chart selection. `steps` is a range of bucket indexes on the time axis. */
export function buildStepTracesLink(
  callFilter: CallFilter,
  axis: Pick<TraceHistogram, 'fromMs' | 'stepMs'>,
  steps: AxisRange,
  durationRange: DurationRange = { over: null, upTo: null },
): string {
  const { over, upTo } = durationRange;
  const isIncomingOnly = callFilter.isFailed === true || over !== null || upTo !== null;
  return formatUrl({
    path: '/ui/',
    parameters: {
      q: buildCallQuery(callFilter, isIncomingOnly),
      from: toNs(axis.fromMs + steps.from * axis.stepMs),
      to: toNs(axis.fromMs + steps.to * axis.stepMs),
      ...(over === null ? {} : { over: String(over) }),
      ...(upTo === null ? {} : { upTo: String(upTo) }),
    },
  });
}
