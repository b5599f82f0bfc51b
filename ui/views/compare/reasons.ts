/**
 * Explains why one of two traces was slower or failed. A reason is an attribute that the other trace lacks, and that is
 * also more common among slow or failed traces in general. Uniqueness alone proves little, because every trace has its
 * own IDs.
 */
import { unquoteQueryString } from '../../search-box/query-syntax.ts';
import type { SpanDetails } from '../../trace/span-details.ts';
import { type Differences, isMoreCommonInGroup } from '../traces/differences.ts';

export interface OutlierReason {
  /** For example, `tenant.id=kestrel`. */
  readonly condition: string;
  /** A query for the traces that have the attribute. */
  readonly query: string;
  /** Number of traces with the attribute among the slow or failed traces, and among the other traces. */
  readonly groupCount: number;
  readonly baselineCount: number;
  /** The service whose spans have the attribute, or null if there are several. */
  readonly service: string | null;
}

/**
 * Returns the services in one trace that have an attribute. The attribute is given as `key=value`, as in the trace's
 * search box.
 */
type AttributeLookup = (attribute: string) => Promise<ReadonlySet<string>>;

const maxReasons = 3;

export async function findReasons(
  comparison: Pick<Differences, 'inside' | 'outside' | 'differences'>,
  outlierLookup: AttributeLookup,
  otherLookup: AttributeLookup,
): Promise<OutlierReason[]> {
  const reasons: OutlierReason[] = [];
  for (const difference of comparison.differences) {
    const {
      condition,
      also: equivalentConditions,
      only: query,
      inside: groupCount,
      outside: baselineCount,
    } = difference;
    if (condition === null || query === null || !isMoreCommonInGroup(difference, comparison)) continue;
    for (const candidate of [condition, ...equivalentConditions]) {
      const attribute = parseAttributeCondition(candidate);
      if (attribute === null) continue;
      const [services, otherServices] = await Promise.all([outlierLookup(attribute), otherLookup(attribute)]);
      if (services.size === 0 || otherServices.size > 0) continue;
      const [service = null] = services.size === 1 ? services : [];
      reasons.push({ condition: candidate, query, groupCount, baselineCount, service });
      break;
    }
    if (reasons.length === maxReasons) break;
  }
  return reasons;
}

/** Returns the condition as unquoted `key=value`, or null if it is not an attribute equality. */
export function parseAttributeCondition(condition: string): string | null {
  const [, key, value] = /^("(?:[^"\\]|\\.)+"|[^\s"=!<>:]+)=("(?:[^"\\]|\\.)*"|[^\s"]+)$/s.exec(condition) ?? [];
  return key === undefined || value === undefined ? null : `${unquoteQueryString(key)}=${unquoteQueryString(value)}`;
}

export interface AttributeDiff {
  readonly key: string;
  /** Null if the span lacks the attribute. */
  readonly a: string | null;
  readonly b: string | null;
}

/** Returns the span and resource attributes that differ between two spans, sorted by key. */
export function diffAttributes(a: SpanDetails, b: SpanDetails): AttributeDiff[] {
  const toValueMap = ({ attributes, resource }: SpanDetails): ReadonlyMap<string, string> =>
    new Map([...resource, ...attributes].map(({ key, value }) => [key, value]));
  const [valuesA, valuesB] = [toValueMap(a), toValueMap(b)];
  return [...new Set([...valuesA.keys(), ...valuesB.keys()])]
    .toSorted()
    .map((key) => ({ key, a: valuesA.get(key) ?? null, b: valuesB.get(key) ?? null }))
    .filter((entry) => entry.a !== entry.b);
}
