/** Builds simple spans, and counts them in each way that the scan engine offers. */
import type { CountAccuracy } from '../../../src/common/api-types.ts';
import { minuteMs, nsPerMinute } from '../../../src/common/units.ts';
import { getMaxDuplicates } from '../../../src/query/count-bounds.ts';
import { groupSpans, type SpanGroupsResult } from '../../../src/service/span-groups.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { parseGroupKey } from '../../../src/query/language/group-key.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import { createStepsWithin } from '../../../src/query/time/time-steps.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { type PlainAttributes, toKeyValues } from '../../support/json-logs.ts';
import type { ClusterNode } from '../store-cluster.ts';
import type { EngineCluster } from './engine-cluster.ts';
import { nowNs } from './random-workload.ts';

export const lastHour = { fromNs: nowNs - 60n * nsPerMinute, toNs: nowNs - 1n };
export const minuteSteps = createStepsWithin(lastHour, minuteMs);
export const allSpans = { kind: 'some', spans: everySpan } as const;

export const toTraceId = (trace: number): string => (trace + 1).toString(16).padStart(32, '0');
export const toSpanId = (span: number): string => (span + 1).toString(16).padStart(16, '0');
export const createResource = (service: string): NaiveSpan['resource'] => ({
  attributes: toKeyValues({ 'service.name': service }),
});

const [resource, scope] = [createResource('shop'), {}];

/** Returns the only span of trace `number`. It starts in the given minute of `lastHour`. */
export function createSpan(number: number, values: PlainAttributes = {}, minute = 30): NaiveSpan {
  const startNs = lastHour.fromNs + BigInt(minute) * nsPerMinute + BigInt(number + 1);
  return {
    traceId: toTraceId(number),
    spanId: toSpanId(number),
    name: 'pay',
    startTimeUnixNano: String(startNs),
    endTimeUnixNano: String(startNs + 1_000n),
    attributes: toKeyValues(values),
    resource,
    scope,
  };
}

export const listNumbers = (count: number, first = 0): number[] => Array.from({ length: count }, (_, n) => first + n);

export async function readGroups(cluster: EngineCluster, node: ClusterNode, by: string): Promise<SpanGroupsResult> {
  const request = { key: parseGroupKey(by), steps: minuteSteps, limit: 100 };
  return (await cluster.scheduler.complete(groupSpans(node.runningStore, 'stale', request, allSpans))).result;
}

/** Returns the number of spans in each group. */
export async function countGroups(
  cluster: EngineCluster,
  node: ClusterNode,
  by: string,
): Promise<{ readonly counts: Record<string, number>; readonly counted: CountAccuracy }> {
  const { groups, counted, summarisedFrom } = await readGroups(cluster, node, by);
  if (summarisedFrom !== null) throw new Error(`the groups by ${by} are complete only from ${summarisedFrom}`);
  return { counts: Object.fromEntries(groups.map(({ value, calls }) => [value, sumCounts(calls)])), counted };
}

/** Returns the least and the greatest number of distinct spans that a result allows. */
export function getBounds(result: Awaited<ReturnType<typeof countGroups>>): [number, number] {
  const total = sumCounts(Object.values(result.counts));
  return [total - getMaxDuplicates(result), total];
}
