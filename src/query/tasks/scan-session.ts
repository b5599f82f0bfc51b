/**
 * The worker's side of a scan of packs. It selects the spans of each segment that are visible, that may meet the condition, and
 * that are neither deleted nor hidden as duplicates.
 */
import type { TaskContext } from '../../platform/compute.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { Arena } from '../../store/packs/arena.ts';
import { Pack } from '../../store/packs/pack.ts';
import { entryColumn } from '../../store/segments/columns.ts';
import { type Column, SegmentReader } from '../../store/segments/segment.ts';
import { isCorruption } from '../../store/storage-errors.ts';
import { no, toVerdictArray } from '../filter/slot-verdicts.ts';
import { AssemblyScan } from './assembly-scan.ts';
import { type CompiledScan, ScanCaches } from './compiled-scan.ts';
import { findCopies, findDeletedSlots } from './hidden-slots.ts';
import type { ScanHost, ScanInput, ScanOutcome, TaskSegment } from './scan-protocol.ts';
import type { Selection } from './selection.ts';
import { AssembledSpanWriter } from './span-batch.ts';
import { applyTraceFilter, type TraceFilter } from './trace-filter.ts';

const maxIdleArenas = 2;

class PackUnavailableError extends Error {}

interface DeletedColumn extends Column {
  readonly slots: readonly number[];
}

interface DivertedScan {
  readonly scan: CompiledScan;
  readonly assembly: AssemblyScan;
  readonly writer: AssembledSpanWriter;
}

/** The state of one task. */
export class ScanSession {
  readonly #input: ScanInput<unknown>;
  readonly #context: TaskContext<ScanHost>;
  readonly #caches: ScanCaches;
  readonly #scan: CompiledScan;
  readonly #diverted: DivertedScan | null = null;
  readonly #arena: Arena | undefined;
  readonly #unavailablePositions = new Set<number>();
  #assembly: AssemblyScan | null = null;

  /** With `cachesPacks`, the packs that the task opens stay open, because the scan may return to them. */
  constructor(input: ScanInput<unknown>, context: TaskContext<ScanHost>, { cachesPacks = false } = {}) {
    const { spec, diversion, cacheBytes } = input;
    const caches = ScanCaches.open(context, cacheBytes);
    this.#input = input;
    this.#context = context;
    this.#caches = caches;
    this.#scan = caches.compile(spec);
    this.#arena = cachesPacks ? undefined : (caches.idleArenas.pop() ?? new Arena());
    if (diversion === null) return;
    const scan = caches.compile(diversion.spec);
    this.#diverted = { scan, assembly: new AssemblyScan(scan.matcher, spec.time), writer: new AssembledSpanWriter() };
  }

  get divertedBytes(): number {
    return this.#diverted?.writer.byteLength ?? 0;
  }

  get assembly(): AssemblyScan {
    return (this.#assembly ??= new AssemblyScan(this.#scan.matcher, this.#input.spec.time));
  }

  /** Calls `visit` unless the segment has no selected span. The selection is valid only during that call. */
  *visit(position: number, visit: (selection: Selection) => WaitingJob<void>): WaitingJob<void> {
    try {
      const selection = yield* this.#divertAndSelect(position);
      if (selection !== null) yield* visit(selection);
    } catch (error) {
      if (!(error instanceof PackUnavailableError)) throw error;
      this.#unavailablePositions.add(position);
    }
    yield;
  }

  /** Ends the session. The output is discarded if a segment could not be read. */
  finish<Output>(output: Output, outputBytes = 0): ScanOutcome<Output> {
    const { idleArenas } = this.#caches;
    if (this.#arena !== undefined && idleArenas.length < maxIdleArenas) idleArenas.push(this.#arena);
    const positions = [...this.#unavailablePositions];
    if (positions.length > 0) return { kind: 'unavailable', positions };
    const diverted = this.#diverted?.writer.finish() ?? null;
    return { kind: 'done', output, outputBytes: outputBytes + this.divertedBytes, diverted };
  }

  *#divertAndSelect(position: number): WaitingJob<Selection | null> {
    const { segments, diversion } = this.#input;
    const segment = segments[position] as TaskSegment;
    const reader = new SegmentReader(segment, {
      columns: this.#scan.columns,
      openPack: () => this.#openPack(position),
    });
    if (this.#diverted === null || !segment.mayHaveDivertedTraces)
      return yield* this.#select(position, reader, this.#scan);
    const { scan, assembly, writer } = this.#diverted;
    const traceIds = diversion?.traceIds ?? undefined;
    const diverted = yield* this.#select(position, reader, scan, traceIds && { mode: 'only', traceIds });
    if (diverted !== null) yield* assembly.visit(diverted, writer.add);
    return traceIds === undefined
      ? null
      : yield* this.#select(position, reader, this.#scan, { mode: 'except', traceIds });
  }

  *#select(
    position: number,
    reader: SegmentReader,
    { select, recentVerdicts }: CompiledScan,
    traces?: TraceFilter,
  ): WaitingJob<Selection | null> {
    const { spec, segments, selectsCopies } = this.#input;
    const { host } = this.#context;
    const segment = segments[position] as TaskSegment;
    let verdicts = recentVerdicts.get(segment.id) ?? (yield* select(reader));
    if (verdicts === no) return null;
    recentVerdicts.set(segment.id, verdicts);
    for (const filter of [spec.traces, traces])
      if (filter !== undefined) verdicts = yield* applyTraceFilter(reader, verdicts, filter);
    if (verdicts === no) return null;
    const deleted = segment.isPurged ? [] : yield* this.#readDeletedSlots(reader);
    const copies = yield* findCopies(reader, segment.markedBlocks, (index) => host.readMarks(position, index));
    if (selectsCopies && copies.length === 0) return null;
    if (deleted.length + copies.length > 0) {
      const matches = toVerdictArray(verdicts, (yield* reader.read(entryColumn)).entries.length);
      const selected = selectsCopies ? new Uint8Array(matches.length) : matches;
      for (const slot of copies) selected[slot] = selectsCopies ? (matches[slot] as number) : no;
      for (const slot of deleted) selected[slot] = no;
      verdicts = selected;
    }
    return { reader, blocks: segment.indexes, verdicts };
  }

  *#readDeletedSlots(reader: SegmentReader): WaitingJob<readonly number[]> {
    const { tombstoneIndex } = this.#input;
    if (tombstoneIndex === null) return [];
    const [{ columns }, key] = [this.#scan, `deleted ${tombstoneIndex}`];
    const cached = columns.get(reader.segment, key) as DeletedColumn | undefined;
    if (cached !== undefined) return cached.slots;
    const slots = yield* findDeletedSlots(reader, this.#context.host);
    const column: DeletedColumn = { slots, memoryBytes: 8 * slots.length };
    columns.add(reader.segment, key, column);
    return slots;
  }

  *#openPack(position: number): WaitingJob<Pack> {
    const { id, first, last } = this.#input.segments[position] as TaskSegment;
    const { codec, host } = this.#context;
    let pack = this.#caches.packs.get(id);
    if (pack !== undefined) return pack;
    const record = yield* waitFor(host.readPack(position));
    try {
      if (record !== null) pack = new Pack(record, codec, this.#arena);
    } catch (error) {
      if (!isCorruption(error)) throw error;
    }
    if (pack?.first !== first || pack.last !== last) throw new PackUnavailableError();
    if (this.#arena === undefined) this.#caches.packs.set(id, pack);
    return pack;
  }
}
