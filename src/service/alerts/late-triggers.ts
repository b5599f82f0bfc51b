/**
 * Backtests a trace rule on imported spans. They arrive long after they started, so the triggers of a past range are not
 * among its arrivals. An import also has an order of its own, which makes deadlines meaningless, so each of those traces
 * is judged as it is now.
 */
import type { Gap } from '../../common/gaps.ts';
import { minuteMs, nsPerMs, nsPerMsNumber } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import { joinTraces } from '../../query/join/trace-join.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import type { ReadView, ScanWindow } from '../../query/read-view.ts';
import { scanOrphans } from '../../query/records/orphan-scan.ts';
import { scanSpans, SpanScan } from '../../query/scan/span-scan.ts';
import type { ColumnSink } from '../../query/scan/span-sink.ts';
import type { SpanVisitor } from '../../query/spans/span-slice.ts';
import { toSingleStepGrid } from '../../query/time/step-grid.ts';
import type { ColumnParams } from '../../query/tasks/column-task.ts';
import { type SpanTally, tallyTask } from '../../query/tasks/span-number-task.ts';
import { getStartUpperBound, type TimeRangeMs, type TimeRangeNs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { LogIndex } from '../../raft/types.ts';
import { hasIndexInRange } from '../../store/log/sorted-indexes.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';

export interface LateTriggerRequest {
  /** The start times of the triggers. */
  readonly starts: TimeRangeMs;
  /** The arrivals up to this entry have been evaluated. */
  readonly afterIndex: number;
  readonly getRemainingMs: () => number;
}

export interface LateTriggers {
  count: number;
  lastStartMs: number;
  /** For each trace that matches: the start of its first late trigger. */
  readonly firings: Map<string, number>;
  readonly gaps: Gap[];
}

/** An exporter that batches or retries takes this long, so a span that arrives sooner has not been imported. */
const minDelayMs = minuteMs;
const shortSpanMs = minuteMs;
const blocksPerVisit = 16;

type Trigger = readonly [traceId: string, startMs: number];

const toTrigger = (bytes: Buffer, { traceIdOffset, startNs }: SpanFields): Trigger => [
  bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes),
  Number(startNs / nsPerMs),
];

export async function evaluateLateTriggers(
  rule: TraceRule,
  log: AlertLog,
  request: LateTriggerRequest,
): Promise<LateTriggers> {
  const { starts, afterIndex, getRemainingMs } = request;
  const result: LateTriggers = { count: 0, lastStartMs: 0, firings: new Map(), gaps: [] };
  if (starts.toMs <= starts.fromMs) return result;
  const time = toTimeRangeNs(starts);
  const deadlineMs = log.view.clock.monotonicMs() + getRemainingMs();
  const view = { ...log.view, deadlineMs, visibility: log.view.visibility.narrowToTenant(rule.tenant) };
  const condition = getPrimarySpanCondition(rule.traces);
  const withDuration = (operator: '<=' | '>'): SpanCondition => ({
    kind: 'and',
    operands: [condition, { kind: 'duration', operator, ns: BigInt(shortSpanMs) * nsPerMs }],
  });
  const scans = {
    all: new SpanScan(view, condition, time, { isDistinct: true, keepsVersions: true }),
    long: new SpanScan(view, withDuration('>'), time, { isDistinct: true, keepsVersions: true }),
  };
  const delayMs = Math.max(rule.afterMs, minDelayMs);
  const timedOut = (): LateTriggers => ({
    ...result,
    gaps: [...result.gaps, { kind: 'not-searched', reason: 'time' }],
  });
  let matches: ReadonlySet<string> | null = null;
  const loadMatches = async (): Promise<ReadonlySet<string>> =>
    (matches ??= await findMatches(rule, view, time, result.gaps));
  const addFiring = ([traceId, startMs]: Trigger): void => {
    if (matches?.has(traceId) === true)
      result.firings.set(traceId, Math.min(startMs, result.firings.get(traceId) ?? Infinity));
  };
  /** Resolves with false if the time runs out. */
  const visitWindow = async (scan: SpanScan, window: ScanWindow): Promise<boolean> => {
    const blocks = (await scan.findCandidates(window)).filter(({ index }) => index > afterIndex);
    for (let start = 0; start < blocks.length; start += blocksPerVisit) {
      if (getRemainingMs() <= 0) return false;
      const triggers: Trigger[] = [];
      await scan.visit(blocks.slice(start, start + blocksPerVisit), (_, bytes, fields, arrivalMs = Infinity) => {
        if (arrivalMs > Number(fields.endNs / nsPerMs) + delayMs) triggers.push(toTrigger(bytes, fields));
      });
      if (triggers.length > 0) await loadMatches();
      result.count += triggers.length;
      for (const trigger of triggers) {
        result.lastStartMs = Math.max(result.lastStartMs, trigger[1]);
        addFiring(trigger);
      }
    }
    return true;
  };
  /** The windows whose short triggers are all late, so that columns can count them. */
  const importedWindows: ScanWindow[] = [];
  const windows = log.listWindows('spans', afterIndex, log.lastIndex);
  for (const [position, window] of windows.entries()) {
    const boundNs = getStartUpperBound(window.times, time);
    if (boundNs === null || Math.min(window.times.near.min, window.times.far.min) + delayMs > window.timeMs) continue;
    const firstArrivalMs = windows[position - 1]?.timeMs ?? 0;
    const isImported = Number(boundNs / nsPerMs) + shortSpanMs + delayMs < firstArrivalMs;
    if (isImported) importedWindows.push(window);
    if (!(await visitWindow(isImported ? scans.long : scans.all, window))) return timedOut();
  }
  // A log record is a trigger too, and may have no span that stands for it.
  const records = toRecordCondition(condition);
  if (records !== null) {
    const scan = new SpanScan(view, records, time, { contents: 'records' });
    for (const window of log.listWindows('records', afterIndex, log.lastIndex))
      if (getStartUpperBound(window.times, time, 'records') !== null && !(await visitWindow(scan, window)))
        return timedOut();
  }
  if (importedWindows.length === 0) return result;
  const selection = { condition: withDuration('<='), time, isDistinct: true, keepsVersions: true };
  const importedView: ReadView = {
    ...view,
    windows: (range, contents) => (contents === 'records' ? view.windows(range, contents) : importedWindows),
  };
  const addTally = ({ count, lastStartNs }: SpanTally): [] => {
    result.count += count;
    result.lastStartMs = Math.max(
      result.lastStartMs,
      Math.min(starts.toMs - 1, Math.round(lastStartNs / nsPerMsNumber)),
    );
    return [];
  };
  const columns: ColumnSink<ColumnParams, SpanTally> = {
    task: tallyTask,
    params: { grid: toSingleStepGrid(time) },
    merge: ({ output }) => addTally(output),
  };
  const addSpan: SpanVisitor = (_scope, _bytes, { startNs }) =>
    void addTally({ count: 1, lastStartNs: Number(startNs) });
  if ((await scanSpans(selection, importedView, { columns, addSpan })).searchedToNs !== null) return timedOut();
  const matchingIds = result.count > 0 ? await loadMatches() : new Set<string>();
  if (matchingIds.size === 0) return result;
  // Few traces match, so their blocks are looked up.
  const indexes = new Set<LogIndex>();
  for (const traceId of matchingIds) {
    if (getRemainingMs() <= 0) return timedOut();
    for (const { index } of await view.findBlocks(Buffer.from(traceId, 'hex'))) indexes.add(index);
  }
  const sortedIndexes = [...indexes].toSorted((a, b) => a - b);
  const firingScan = new SpanScan(view, selection.condition, time, { isDistinct: true, keepsVersions: true });
  for (const window of importedWindows.filter(({ first, last }) => hasIndexInRange(sortedIndexes, first, last))) {
    if (getRemainingMs() <= 0) return timedOut();
    const blocks = await firingScan.findCandidates(window, (index) => indexes.has(index));
    await firingScan.visit(blocks, (_, bytes, fields) => addFiring(toTrigger(bytes, fields)));
  }
  return result;
}

async function findMatches(
  { traces }: TraceRule,
  view: ReadView,
  time: TimeRangeNs,
  gaps: Gap[],
): Promise<Set<string>> {
  const traceIds = new Set<string>();
  const add = (traceId: Uint8Array): void => void traceIds.add(traceId.toHex());
  const end = await joinTraces({ traces, time }, view, {
    visitTrace: (_, traceId) => {
      add(traceId);
      return [];
    },
    visitRows: async (table, rows) => {
      for (const row of rows) add(table.ids.getId(row));
    },
  });
  const orphans = { traces, scannedTraces: traces, time, measuredRecords: undefined };
  const orphanGaps = await scanOrphans(view, orphans, ({ span: [, bytes, { traceIdOffset }], isFound }) => {
    if (isFound) add(bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes));
  });
  gaps.push(...end.gaps, ...orphanGaps);
  if (end.searchedToNs !== null) gaps.push({ kind: 'not-searched', reason: 'time' });
  return traceIds;
}
