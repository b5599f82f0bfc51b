/** The link from an attribute of a span to all spans that do the same, by the values of this attribute. */
import { formatUrl } from '../router.ts';
import { formatQueryKey, formatQueryValue } from '../search-box/query-syntax.ts';
import { toNs } from '../format.ts';
import { hourMs, minuteMs } from '../../src/common/units.ts';

export interface Alike {
  readonly service: string;
  readonly operation: string;
  /** As a query names it; empty: not given. */
  readonly kind: string;
  readonly startMs: number;
}

/** The hour is the last one, or the one around the span. */
export function alikeLink(key: string, { service, operation, kind, startMs }: Alike, nowMs = Date.now()): string {
  const q = `service:${formatQueryValue(service)} operation:${formatQueryValue(operation)}${kind === '' ? '' : ` kind:${kind}`}`;
  const from = minuteMs * Math.floor((startMs - hourMs / 2) / minuteMs);
  const time = nowMs - startMs < hourMs ? {} : { from: toNs(from), to: toNs(from + hourMs) };
  return formatUrl({ path: '/ui/groups', parameters: { q, by: formatQueryKey(key), ...time } });
}
