/** Links a span's attribute to Explore: all spans of the same operation, grouped by that attribute. */
import { formatUrl } from '../router.ts';
import { formatQueryKey, formatQueryValue, toGroupKey } from '../search-box/query-syntax.ts';
import { toNs } from '../format.ts';
import { hourMs, minuteMs } from '../../src/common/units.ts';
import { getServerTimeMs } from '../server-clock.ts';

export interface SpanIdentity {
  readonly service: string;
  readonly operation: string;
  /** The span kind as written in queries, or empty if unspecified. */
  readonly kind: string;
  readonly startMs: number;
}

/** The link covers the last hour for a recent span, and otherwise the hour around the span. */
export function buildSimilarSpansLink(
  key: string,
  { service, operation, kind, startMs }: SpanIdentity,
  nowMs = getServerTimeMs(),
): string {
  const q = `service:${formatQueryValue(service)} operation:${formatQueryValue(operation)}${kind === '' ? '' : ` kind:${kind}`}`;
  const fromMs = minuteMs * Math.floor((startMs - hourMs / 2) / minuteMs);
  const timeRange = nowMs - startMs < hourMs ? {} : { from: toNs(fromMs), to: toNs(fromMs + hourMs) };
  return formatUrl({ path: '/ui/groups', parameters: { q, by: toGroupKey(formatQueryKey(key)), ...timeRange } });
}
