/** The cost of the model calls in a set of traces, as reported by the spans or computed by the node from `--prices`. */
import type { ModelUsage, UsageResponse } from '../../../src/common/api-types.ts';
import { getRangeJson, logOnly } from '../../api.ts';
import { formatDollars } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';

type PricedUsage = Pick<ModelUsage, 'model' | 'cost'> & {
  readonly unpriced: Pick<ModelUsage['unpriced'], 'calls'> & Partial<ModelUsage['unpriced']>;
};

export interface TracesUsage {
  /** Usage grouped by trace. The `value` of each entry is its trace ID. */
  readonly usage: readonly ModelUsage[];
  /** Whether the query timed out before all calls were counted. */
  readonly isPartial: boolean;
}

interface TraceSelection {
  readonly traceIds: readonly string[];
  /** Start of the first trace and end of the last, in ns since the epoch. */
  readonly from: string;
  readonly to: string;
}

/** Keeps each query within the node's length limit. */
const maxTracesPerQuery = 80;

/**
 * Fetches the token usage of the traces. It queries by trace ID rather than by conversation ID, because many SDKs set
 * the conversation ID on only one span of a trace.
 */
export async function fetchTracesUsage(
  { traceIds, from, to }: TraceSelection,
  signal: AbortSignal,
): Promise<TracesUsage> {
  const requests: Promise<UsageResponse & { readonly hasExpired?: boolean }>[] = [];
  for (let offset = 0; offset < traceIds.length; offset += maxTracesPerQuery) {
    const conditions = traceIds.slice(offset, offset + maxTracesPerQuery).map((id) => `trace:${id}`);
    requests.push(
      getRangeJson('/api/v1/usage', { q: conditions.join(' or '), by: 'trace', from, to, ...logOnly }, signal),
    );
  }
  const responses = await Promise.all(requests);
  return {
    usage: responses.flatMap(({ usage }) => usage),
    isPartial: responses.some(({ searchedTo, hasExpired }) => searchedTo !== null || hasExpired === true),
  };
}

export function CostSummary(props: TraceSelection) {
  const { value } = useRequest(props.traceIds.join(' '), (signal) => fetchTracesUsage(props, signal));
  return <>{value === null ? null : describeCost(value.usage, value.isPartial) || null}</>;
}

/** `read` and `written` are the input and output token counts. */
const hasNoTokens = ({ unpriced: { read, written } }: PricedUsage): boolean => read === 0 && written === 0;

/** Returns a sentence such as `Estimated cost: $0.0071.` With `isPartial`, the cost is stated as a lower bound. */
export function describeCost(usage: readonly PricedUsage[], isPartial = false): string {
  const costs = usage.flatMap(({ cost }) => cost ?? []);
  const cost = costs.reduce((sum, amount) => sum + amount, 0);
  const unpricedUsage = usage.filter(({ unpriced }) => unpriced.calls > 0);
  const unpricedModels = new Set(
    unpricedUsage.filter((entry) => !hasNoTokens(entry)).map(({ model }) => model ?? 'an unnamed model'),
  );
  const qualifier = isPartial || unpricedUsage.length > 0 ? 'at least ' : '';
  const sentences: string[] = [];
  if (costs.length > 0) sentences.push(`Estimated cost: ${qualifier}${formatDollars(cost)}.`);
  if (unpricedModels.size > 0)
    sentences.push(`No price is known for ${[...unpricedModels].join(', ')}. Add prices with --prices.`);
  if (unpricedUsage.some(hasNoTokens)) sentences.push('Some calls reported no token counts.');
  return sentences.join(' ');
}
