/**
 * Finds the *orphans* of a report: the log records that have one of its amounts, but no stored span. Reports visit spans,
 * so they omit those amounts. The span may have been lost in a crash, or the record may name none.
 */
import { limits } from '../../../common/limits.ts';
import { MiB } from '../../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../../otlp/constants.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import { LocalJoinSource } from '../../join/local-source.ts';
import { createRowSink, toTraceIdSet } from '../../join/trace-table.ts';
import { getPrimarySpanCondition } from '../../language/query-rewrites.ts';
import {
  combineOperands,
  everySpan,
  matchAttribute,
  type SpanCondition,
  type TraceCondition,
} from '../../language/query.ts';
import { withoutRecordTests } from '../../language/record-condition.ts';
import type { ReadView } from '../../read-view.ts';
import { scanRecordColumns } from '../../records/record-windows.ts';
import { scanSpans, SpanScan } from '../../scan/span-scan.ts';
import type { SpanVisitor } from '../../spans/span-slice.ts';
import { toSingleStepGrid } from '../../time/step-grid.ts';
import { TraceValueSink } from '../../scan/trace-value-sink.ts';
import { visitSpanBatch } from '../../tasks/span-batch.ts';
import type { TraceIdSet } from '../../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../../time/time-range.ts';

export interface OrphanQuery {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** The attributes that can hold amounts. */
  readonly attributes: readonly string[];
}

export interface Orphans {
  readonly traceCount: number;
  /** One of those traces, in hex. */
  readonly traceId: string | undefined;
  /** False if there may be more. */
  readonly isComplete: boolean;
}

export const noOrphans: Orphans = { traceCount: 0, traceId: undefined, isComplete: true };
export const uncheckedOrphans: Orphans = { ...noOrphans, isComplete: false };

const maxBytes = 32 * MiB;
const maxSpanKeys = 500_000;

export const matchAmounts = (attributes: readonly string[]): SpanCondition =>
  combineOperands(
    'or',
    attributes.map((key) => matchAttribute(key, { kind: 'compare', operator: '>=', value: -Number.MAX_VALUE })),
  );

/** Keeps the tests that a record can answer for its missing span. That span may have met all others. */
export function toOriginCondition(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or') {
    const operands = condition.operands.map(toOriginCondition);
    const tests = operands.filter((operand) => operand !== everySpan);
    const isOpen = tests.length === 0 || (condition.kind === 'or' && tests.length < operands.length);
    return isOpen ? everySpan : combineOperands(condition.kind, tests);
  }
  const { kind } = condition.kind === 'not' ? condition.operands : condition;
  return ['service', 'version', 'tenant', 'trace-id'].includes(kind) ? condition : everySpan;
}

const toSpanKey = (...[scope, bytes, { traceIdOffset, spanIdOffset }]: Parameters<SpanVisitor>): string =>
  bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes) +
  bytes.toString('latin1', spanIdOffset, spanIdOffset + spanIdBytes) +
  readTenant(scope);

const listKeyTraces = (keys: Iterable<string>): Set<string> =>
  new Set(Iterator.from(keys).map((key) => key.slice(0, traceIdBytes)));

/** Covers the records in a node's log that are dated within the range. It stops at the view's deadline. */
export async function findOrphans(view: ReadView, query: OrphanQuery): Promise<Orphans> {
  const { time } = query;
  const { executor, deadlineMs } = view;
  if (view.windows(time, 'records').length === 0) return noOrphans;
  const condition = getPrimarySpanCondition(query.traces);
  const records: SpanCondition = {
    kind: 'and',
    operands: [toOriginCondition(condition), matchAmounts(query.attributes)],
  };
  const candidates = await findCandidateTraces(view, records, query);
  if (candidates === null) return uncheckedOrphans;
  const { traceIds, isComplete } = candidates;
  if (traceIds.size === 0) return { ...noOrphans, isComplete };

  const keys = new Set<string>();
  const scan = new SpanScan(view, records, time, { contents: 'records', traces: { mode: 'only', traceIds } });
  for (const window of view.windows(time, 'records')) {
    if (view.clock.monotonicMs() >= deadlineMs || keys.size > maxSpanKeys) return uncheckedOrphans;
    await scan.visit(await scan.findCandidates(window), (...record) => void keys.add(toSpanKey(...record)));
  }
  const removeKey: SpanVisitor = (...span) => void keys.delete(toSpanKey(...span));
  // Nearly all of the spans are among those that the report has just read.
  const likely = { condition: withoutRecordTests(condition), time, traces: { mode: 'only', traceIds } } as const;
  if ((await scanSpans({ ...likely, contents: 'spans' }, view, removeKey)).searchedToNs !== null)
    return uncheckedOrphans;
  if (keys.size === 0) return { ...noOrphans, isComplete };

  const among = await executor.run(toTraceIdSet(Buffer.from([...listKeyTraces(keys)].join(''), 'latin1')));
  const request = { condition: everySpan, time: allTime, among, deadlineMs };
  const { state, spans } = await new LocalJoinSource(view).readSpans(request, maxBytes);
  if (state !== 'complete') return uncheckedOrphans;
  await executor.run(visitSpanBatch(spans, removeKey));
  const orphanTraces = listKeyTraces(keys);
  const [first] = orphanTraces;
  return {
    traceCount: orphanTraces.size,
    traceId: first && Buffer.from(first, 'latin1').toString('hex'),
    isComplete,
  };
}

interface CandidateTraces {
  readonly traceIds: TraceIdSet;
  /** False if some traces with amounts in their records were skipped. */
  readonly isComplete: boolean;
}

/** Reads only columns. Resolves with null if that takes too much time or memory. */
async function findCandidateTraces(
  view: ReadView,
  records: SpanCondition,
  { time, attributes }: OrphanQuery,
): Promise<CandidateTraces | null> {
  const { executor, deadlineMs } = view;
  const sink = new TraceValueSink(toSingleStepGrid(time), []);
  const scan = new SpanScan(view, records, time, { contents: 'records' });
  const shouldStop = (): boolean => sink.memoryBytes > maxBytes;
  if (!(await scanRecordColumns(view, scan, sink, { spanTime: time, deadlineMs, shouldStop }))) return null;
  const { traceIds } = await executor.run(sink.collect());
  if (traceIds.size <= limits.orphanCheckTracesMax) return { traceIds, isComplete: true };
  // Many applications log the amount of each span. Matching all those records would cost more than the report.
  const hasOwnAmount = new Uint8Array(traceIds.size);
  const request = {
    condition: matchAmounts(attributes),
    contents: 'spans',
    time,
    among: traceIds,
    deadlineMs,
  } as const;
  const rows = createRowSink(traceIds, (row) => (hasOwnAmount[row] = 1));
  if ((await new LocalJoinSource(view).find(request, rows)).state !== 'complete') return null;
  const ids: Uint8Array[] = [];
  for (let row = hasOwnAmount.indexOf(0); row >= 0; row = hasOwnAmount.indexOf(0, row + 1))
    ids.push(traceIds.getId(row));
  return { traceIds: await executor.run(toTraceIdSet(Buffer.concat(ids))), isComplete: ids.length === traceIds.size };
}
