/**
 * The worker's side of a scan of one run index (rule P15 in docs/protocol.md).
 *
 * An index has no whole spans, span IDs or fractions of a second. The session *defers* each block with a selected span
 * that needs those: it selects none of that block's spans, and the main thread scans the block from its pack. The cost
 * of deletions, log records and odd time ranges therefore follows the number of blocks that they affect.
 */
import type { TaskContext } from '../../platform/compute.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { RunReader } from '../../store/runs/run-reader.ts';
import { slotTraceColumn, traceColumn } from '../../store/segments/columns.ts';
import { ColumnUnavailableError, type IndexedPart, type SegmentReader } from '../../store/segments/segment.ts';
import { isCorruption } from '../../store/storage-errors.ts';
import { maybe, no, type SlotVerdicts } from '../filter/slot-verdicts.ts';
import type { StepGrid } from '../scan/step-grid.ts';
import { readTickSteps, toTickTimes, undecidedStep } from '../scan/tick-steps.ts';
import { intersectTimeRanges } from '../time-range.ts';
import { type CompiledScan, ScanCaches } from './compiled-scan.ts';
import type { RunHost, RunInput } from './scan-protocol.ts';
import { type ColumnSelection, markEntries, restrictToEntries } from './selection.ts';
import { applyTraceFilter } from './trace-filter.ts';

export interface RunSelection {
  readonly selections: readonly ColumnSelection[];
  /** The offsets of the deferred entries, in ascending order. */
  readonly deferredEntries: number[];
}

/** Returns null if the job needs data that the index lacks. */
export function* catchUnavailable<Result>(job: WaitingJob<Result>): WaitingJob<Result | null> {
  try {
    return yield* job;
  } catch (error) {
    if (error instanceof ColumnUnavailableError || isCorruption(error)) return null;
    throw error;
  }
}

/** The state of one task. Its jobs throw like those of `RunReader`. */
export class RunSession {
  readonly scan: CompiledScan;
  readonly run: RunReader;
  readonly #input: RunInput<unknown>;
  readonly #host: RunHost;
  readonly #divertedScan: CompiledScan | null;

  constructor(input: RunInput<unknown>, context: TaskContext<RunHost>) {
    const { spec, diversion, run, cacheBytes } = input;
    const caches = ScanCaches.open(context, cacheBytes);
    this.scan = caches.compile(spec);
    this.run = new RunReader(run, {
      codec: context.codec,
      columns: this.scan.columns,
      usedColumns: this.scan.usedRunColumns,
      readChunks: (chunks) => context.host.readChunks(chunks),
    });
    this.#input = input;
    this.#host = context.host;
    this.#divertedScan = diversion && caches.compile(diversion.spec);
  }

  /** Returns a flag for each entry that may have a selected span, at any time. */
  *findEntries(): WaitingJob<Uint8Array> {
    const flags = yield* this.#flagUncoveredEntries();
    for (const reader of yield* this.run.listParts())
      yield* markEntries(reader, yield* this.#select(reader, this.scan), flags);
    return flags;
  }

  /** Every selected span has the verdict `yes`, and a start time whose step in the grid is decided. */
  *select(grid: StepGrid): WaitingJob<RunSelection> {
    const isDeferred = yield* this.#flagUncoveredEntries();
    const candidates: ColumnSelection[] = [];
    for (const reader of yield* this.run.listParts()) {
      const { fromNs, toNs } = intersectTimeRanges(grid.time, toTickTimes((reader.part as IndexedPart).starts));
      if (fromNs > toNs) continue;
      yield* this.#deferDivertedSpans(reader, isDeferred);
      const verdicts = yield* this.#select(reader, this.scan);
      if (verdicts === no) continue;
      if (typeof verdicts === 'number' ? verdicts === maybe : verdicts.includes(maybe))
        yield* markEntries(reader, verdicts, isDeferred);
      yield* markEntries(reader, yield* this.#findDeletedSpans(reader), isDeferred);
      yield* markEntries(reader, yield* findUndecidedSpans(grid, { reader, verdicts }), isDeferred);
      candidates.push({ reader, verdicts });
    }
    const isRequested = new Uint8Array(isDeferred.length);
    for (const [start, end] of this.#input.entryRanges) isRequested.fill(1, start, end);
    const isSelected = isRequested.map((flag, entry) => flag & ~(isDeferred[entry] as number));
    const selections: ColumnSelection[] = [];
    for (const { reader, verdicts } of candidates)
      selections.push({ reader, verdicts: yield* restrictToEntries(reader, verdicts, isSelected) });
    const deferredEntries: number[] = [];
    for (let entry = isDeferred.indexOf(1); entry >= 0; entry = isDeferred.indexOf(1, entry + 1))
      if (isRequested[entry] === 1) deferredEntries.push(entry);
    return { selections, deferredEntries };
  }

  *#flagUncoveredEntries(): WaitingJob<Uint8Array> {
    const { first, last } = this.#input.run;
    const flags = new Uint8Array(last - first + 1);
    for (const entry of (yield* this.run.readLayout()).uncoveredEntries) flags[entry] = 1;
    return flags;
  }

  *#select(reader: SegmentReader, { select }: CompiledScan): WaitingJob<SlotVerdicts> {
    const [verdicts, { traces }] = [yield* select(reader), this.#input.spec];
    return traces === undefined ? verdicts : yield* applyTraceFilter(reader, verdicts, traces);
  }

  *#deferDivertedSpans(reader: SegmentReader, isDeferred: Uint8Array): WaitingJob<void> {
    if (this.#divertedScan === null) return;
    const [verdicts, traceIds] = [yield* this.#select(reader, this.#divertedScan), this.#input.diversion?.traceIds];
    const diverted = traceIds ? yield* applyTraceFilter(reader, verdicts, { mode: 'only', traceIds }) : verdicts;
    yield* markEntries(reader, diverted, isDeferred);
  }

  /** It compares only fingerprints, and ignores tenants. The scan of a deferred block is exact. */
  *#findDeletedSpans(reader: SegmentReader): WaitingJob<SlotVerdicts> {
    const { tombstoneIndex, isPurged } = this.#input;
    if (tombstoneIndex === null || isPurged) return no;
    const { fingerprints } = yield* reader.read(traceColumn);
    const deletedTraces = yield* waitFor(this.#host.findDeletedFingerprints(fingerprints));
    if (deletedTraces.length === 0) return no;
    const isDeleted = new Uint8Array(fingerprints.length);
    for (const trace of deletedTraces) isDeleted[trace] = maybe;
    return Uint8Array.from((yield* reader.read(slotTraceColumn)).traces, (trace) => isDeleted[trace] as number);
  }
}

function* findUndecidedSpans(grid: StepGrid, { reader, verdicts }: ColumnSelection): WaitingJob<SlotVerdicts> {
  const part = reader.part as IndexedPart;
  const steps = yield* readTickSteps(grid, reader, part);
  if (steps?.mayBeUndecided !== true) return no;
  const slotSteps = new Int32Array(part.slotCount);
  steps.write?.(slotSteps);
  if (!slotSteps.includes(undecidedStep)) return no;
  const undecided = new Uint8Array(part.slotCount);
  for (let slot = 0; slot < undecided.length; slot += 1)
    if (slotSteps[slot] === undecidedStep)
      undecided[slot] = typeof verdicts === 'number' ? verdicts : (verdicts[slot] as number);
  return undecided;
}
