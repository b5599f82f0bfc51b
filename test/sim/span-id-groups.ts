/** Groups the spans of a tenant by the attribute that holds their ID, which shows how often a scan counts each one. */
import type { CountAccuracy } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { everySpan } from '../../src/query/language/query.ts';
import { createSingleStep } from '../../src/query/time/time-steps.ts';
import type { Consistency } from '../../src/service/views/consistency.ts';
import type { NodeReadApi } from '../../src/service/trace-store.ts';
import { groupSpans } from '../../src/service/span-groups.ts';

export interface SpanIdGroups {
  readonly countsById: ReadonlyMap<string, number>;
  readonly counted: CountAccuracy;
  /** False if the scan timed out, in which case spans can be missing. */
  readonly isComplete: boolean;
}

/** `createSmallExport` starts its spans within a second of this time. */
const spanStartMs = 1_750_000_000_000;
const steps = createSingleStep(spanStartMs, spanStartMs + minuteMs);
/** More than the spans of a run. */
const limit = 10_000;

export async function groupBySpanId(reader: NodeReadApi, consistency: Consistency | null): Promise<SpanIdGroups> {
  const request = { key: { attribute: 'span' }, steps, limit };
  const { result } = await groupSpans(reader, consistency, request, { kind: 'some', spans: everySpan });
  const { groups, counted, summarisedFrom } = result;
  return {
    countsById: new Map(groups.map(({ value, calls: [count = 0] }) => [value, count])),
    counted,
    isComplete: summarisedFrom === null,
  };
}
