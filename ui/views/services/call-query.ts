/** Builds the search for the traces behind a statistic or a chart selection. */
import { currentLocation, formatUrl } from '../../router.ts';
import { quoteQueryString, formatQueryValue, spanKinds } from '../../search-box/query-syntax.ts';
import type { DurationRange, TraceHistogram } from '../../charts/heatmap-grid.ts';
import type { AxisRange } from '../../charts/range.ts';
import { toNs } from '../../format.ts';
import { getPeriod } from '../../shared/period.ts';
import type { RateSeries } from './rates.ts';

type OperationLabels = Pick<RateSeries, 'name' | 'kind' | 'to'>;

export interface CallFilter {
  readonly service: string;
  /** Whether the service receives any calls. */
  readonly isCalled: boolean;
  /** Null selects all incoming calls. */
  readonly operation: OperationLabels | null;
  /** The service's operations, from which the selected one must be told apart. */
  readonly operations?: readonly OperationLabels[];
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
  { service, isCalled, operation, operations = [], isFailed = false }: CallFilter,
  isIncomingOnly = isFailed,
): string {
  return [
    `service:${formatQueryValue(service)}`,
    ...(operation === null && isCalled && isIncomingOnly ? [incomingCondition] : []),
    ...(operation === null ? [] : listOperationConditions(operation, operations)),
    ...(isFailed ? ['error'] : []),
  ].join(' ');
}

/** Keeps a query within the node's length limit. */
const maxExcludedAddresses = 50;

function listOperationConditions(
  { name, kind = '', to = '' }: OperationLabels,
  operations: readonly OperationLabels[],
): string[] {
  const conditions = [`operation:${formatOperationValue(name)}`];
  if (kind === 'unspecified' || spanKinds.includes(kind)) conditions.push(`kind:${kind}`);
  if (to !== '') return [...conditions, `to:${formatQueryValue(to)}`];
  // A row without an address also holds the calls whose name contains theirs, so it is defined by the other rows.
  const exclusions = operations.flatMap((other) =>
    other.name === name && other.kind === kind && other.to ? `-to:${formatQueryValue(other.to)}` : [],
  );
  return [...conditions, ...(exclusions.length > maxExcludedAddresses ? ['-to:*'] : exclusions)];
}

/** Returns a link to the traces in a chart selection. `steps` is a range of bucket indexes on the time axis. */
export function buildStepTracesLink(
  callFilter: CallFilter,
  axis: Pick<TraceHistogram, 'fromMs' | 'stepMs'>,
  steps: AxisRange,
  durationRange: DurationRange = { over: null, upTo: null },
): string {
  const { over, upTo } = durationRange;
  const { endMs, durationMs } = getPeriod(currentLocation.value);
  // An absolute period can start and end within a step, which then counts only the calls in the period.
  const getStepStartNs = (step: number): string => {
    const ms = axis.fromMs + step * axis.stepMs;
    return toNs(endMs === null ? ms : Math.min(endMs, Math.max(endMs - durationMs, ms)));
  };
  return formatUrl({
    path: '/ui/',
    parameters: {
      q: buildCallQuery(callFilter, true),
      from: getStepStartNs(steps.from),
      to: getStepStartNs(steps.to),
      ...(over === null ? {} : { over: String(over) }),
      ...(upTo === null ? {} : { upTo: String(upTo) }),
    },
  });
}
