/** Reads what the join of the service map needs from the spans of some blocks, without assembling them. */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { LogIndex } from '../../raft/types.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { growArray } from '../../store/blocks/grow-array.ts';
import type { BlockMarks } from '../../store/index/duplicate-marks.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { type ClassColumn, defineClassColumn } from '../../store/segments/class-column.ts';
import { listDurations, listStarts, scopeColumn, spanIdColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { ByteWriter } from '../../store/varint.ts';
import { readMarkColumn } from '../tasks/hidden-slots.ts';
import type { MarkedBlock, TaskSegment } from '../tasks/scan-protocol.ts';
import { defineScanTask } from '../tasks/scan-session.ts';
import type { Selection } from '../tasks/selection.ts';
import { no } from '../vector/vector-constants.ts';
import { fullSpanLabelProjection, spanLabelProjection } from './call-labels.ts';
import { RoleTable, type SpanRole } from './role-table.ts';

/** The words of a span. A root has its own ID as that of its parent. */
export const spanWords = { id: 0, parentId: 2, trace: 4, role: 5, count: 6 } as const;
/**
 * The numbers of a span. It starts `offsetNs` after the beginning of `minute`. It counts from the entry at `position`
 * until the one at `endPosition`, which has its finished version, or is Infinity.
 */
export const spanNumbers = { minute: 0, offsetNs: 1, durationNs: 2, position: 3, endPosition: 4, count: 5 } as const;

/** Spans in log order. Entries are identified by their *position*: see `LogOrder` in edge-join.ts. */
export interface CallSpans {
  readonly count: number;
  readonly words: Int32Array;
  readonly numbers: Float64Array;
  readonly roles: readonly SpanRole[];
  /** A trace is listed once for each segment. */
  readonly traceIds: Uint8Array;
  readonly fingerprints: Float64Array;
  /** The oldest entry whose expiry makes an omitted copy or version count, or Infinity. */
  readonly oldestOriginal: number;
  /** Whether spans were omitted because of `maxSpans`. */
  readonly isTruncated: boolean;
}

export interface CallSpanParams {
  /** The position of an entry, minus its log index. */
  readonly offset: number;
  /** The fingerprints of the traces to read, or `all`. */
  readonly traces: Float64Array | 'all';
  readonly maxSpans: number;
}

const roleColumn = defineClassColumn(spanLabelProjection);
const fullRoleColumn = defineClassColumn(fullSpanLabelProjection);
const rowsPerYield = 2_048;

/** The scan must be distinct, and keep versions: which of them counts depends on the entries that a table covers. */
export const callSpansTask = defineScanTask<CallSpanParams, CallSpans>('call-spans', function* (session, input, host) {
  const reader = new CallSpanReader(input.params);
  for (const [position, segment] of input.segments.entries()) {
    if (reader.count >= input.params.maxSpans) return session.finish(reader.finish({ isTruncated: true }));
    yield* session.visit(position, (selection) =>
      reader.add(selection, segment, (index) => host.readMarks(position, index)),
    );
  }
  return session.finish(reader.finish({ isTruncated: false }));
});

type MarkReader = (index: LogIndex) => Promise<BlockMarks['marks']>;

/** Per slot: the oldest entry that has a copy, or a version that takes precedence. Null if no slot has one. */
function* findOriginals(
  reader: SegmentReader,
  blocks: readonly MarkedBlock[],
  readMarks: MarkReader,
): WaitingJob<Float64Array | null> {
  if (blocks.length === 0) return null;
  const entries = new Float64Array((yield* reader.openPack()).rows.rowCount).fill(Infinity);
  for (const block of blocks) {
    const { slots, originals, supersededBy } = yield* readMarkColumn(reader, block, readMarks);
    for (const [mark, slot] of slots.entries())
      for (const entry of [originals[mark] as number, supersededBy[mark] as number])
        if (entry > block.expiredThrough) entries[slot] = Math.min(entries[slot] as number, entry);
  }
  return entries;
}

class CallSpanReader {
  count = 0;
  readonly #offset: number;
  readonly #traces: FingerprintTable | 'all';
  #words = new Int32Array(0);
  #numbers = new Float64Array(0);
  readonly #traceIds = new ByteWriter();
  readonly #fingerprints: number[] = [];
  #oldestOriginal = Infinity;
  readonly #roleTable = new RoleTable();

  constructor({ offset, traces }: CallSpanParams) {
    this.#offset = offset;
    this.#traces = traces === 'all' ? traces : new FingerprintTable();
    if (this.#traces !== 'all') for (const trace of traces as Float64Array) this.#traces.add(trace as Fingerprint);
  }

  /** The columns bypass the cache, because no other query reads them, and each block is read about once. */
  *add(selection: Selection, { markedBlocks }: TaskSegment, readMarks: MarkReader): WaitingJob<void> {
    const { reader } = selection;
    const pack = yield* reader.openPack();
    const originals = yield* findOriginals(reader, markedBlocks, readMarks);
    const first = this.count;
    const slots = yield* this.#addRows(pack, selection, originals);
    const { scopes } = yield* reader.read(scopeColumn);
    const words = this.#words;
    const roleTable = this.#roleTable;
    /** Returns the spans whose role needs the fallback attributes. */
    const setRoles = (classes: ClassColumn, spans: readonly number[]): number[] => {
      const classRoles = new Int32Array(classes.classCount).fill(-1);
      const pending: number[] = [];
      for (const span of spans) {
        const spanClass = classes.codes[slots[span] as number] as number;
        if (classRoles[spanClass] === -1) classRoles[spanClass] = roleTable.add(scopes, classes, spanClass);
        const role = classRoles[spanClass] as number;
        words[spanWords.count * (first + span) + spanWords.role] = role;
        if ((roleTable.roles[role] as SpanRole).needsFallback) pending.push(span);
      }
      return pending;
    };
    let pending = slots.map((_, span) => span);
    for (const column of [roleColumn, fullRoleColumn]) {
      if (pending.length === 0) return;
      const pendingSlots = pending.map((span) => slots[span] as number);
      pending = setRoles(yield* column.buildFor(pack, pendingSlots), pending);
      yield;
    }
  }

  /** Adds the spans without their roles, and returns their slots. */
  *#addRows(pack: Pack, { reader, blocks, verdicts }: Selection, originals: Float64Array | null): WaitingJob<number[]> {
    const { rowCount, rowSlot, rowTrace } = pack.rows;
    const { ids, parents } = yield* spanIdColumn.build(pack, reader);
    const idWords = new Int32Array(ids.buffer, ids.byteOffset, ids.length / 4);
    const { ticks, fractionsNs } = listStarts(pack);
    const durationsNs = listDurations(pack);
    const traceNumbers = this.#addTraces(pack);
    if (this.#numbers.length < spanNumbers.count * (this.count + rowCount)) {
      this.#words = growArray(this.#words, spanWords.count * (2 * this.count + rowCount));
      this.#numbers = growArray(this.#numbers, spanNumbers.count * (2 * this.count + rowCount));
    }
    const words = this.#words;
    const numbers = this.#numbers;
    const slots: number[] = [];
    const addRow = (row: number, position: number): void => {
      const slot = rowSlot[row] as number;
      const trace = traceNumbers[rowTrace[row] as number] as number;
      if (trace < 0) return;
      const original = originals === null ? Infinity : (originals[slot] as number);
      if (original <= position) this.#oldestOriginal = Math.min(this.#oldestOriginal, original);
      if (original <= position || (typeof verdicts !== 'number' && verdicts[slot] === no)) return;
      let parent = parents[slot] as number;
      if (parent < 0 || (idWords[2 * parent] === 0 && idWords[2 * parent + 1] === 0)) parent = slot;
      const word = spanWords.count * this.count;
      words[word + spanWords.id] = idWords[2 * slot] as number;
      words[word + spanWords.id + 1] = idWords[2 * slot + 1] as number;
      words[word + spanWords.parentId] = idWords[2 * parent] as number;
      words[word + spanWords.parentId + 1] = idWords[2 * parent + 1] as number;
      words[word + spanWords.trace] = trace;
      const second = Math.floor((ticks[slot] as number) / 2);
      const minute = Math.floor(second / 60);
      const number = spanNumbers.count * this.count;
      numbers[number + spanNumbers.minute] = minute;
      numbers[number + spanNumbers.offsetNs] = (second - 60 * minute) * 1e9 + (fractionsNs[slot] as number);
      numbers[number + spanNumbers.durationNs] = durationsNs[slot] as number;
      numbers[number + spanNumbers.position] = position;
      numbers[number + spanNumbers.endPosition] = original;
      slots.push(slot);
      this.count += 1;
    };
    let nextYieldRow = 0;
    for (const index of blocks) {
      const { start, end } = PackedBlock.open(pack, index)?.getRows() ?? { start: 0, end: 0 };
      for (let row = start; row < end; row += 1) addRow(row, index + this.#offset);
      if (end < nextYieldRow) continue;
      nextYieldRow = end + rowsPerYield;
      yield;
    }
    return slots;
  }

  /** Returns the number that each trace of the pack has in the result, or -1 if it is not to be read. */
  #addTraces({ traceIds, fingerprints }: Pack): Int32Array {
    const numbers = new Int32Array(fingerprints.length).fill(-1);
    for (let trace = 0; trace < numbers.length; trace += 1) {
      const fingerprint = fingerprints[trace] as Fingerprint;
      if (this.#traces !== 'all' && this.#traces.find(fingerprint) < 0) continue;
      numbers[trace] = this.#fingerprints.push(fingerprint) - 1;
      this.#traceIds.writeBytes(traceIds.subarray(traceIdBytes * trace, traceIdBytes * (trace + 1)));
    }
    return numbers;
  }

  finish({ isTruncated }: Pick<CallSpans, 'isTruncated'>): CallSpans {
    const { count } = this;
    return {
      count,
      words: this.#words.slice(0, spanWords.count * count),
      numbers: this.#numbers.slice(0, spanNumbers.count * count),
      roles: this.#roleTable.roles,
      traceIds: this.#traceIds.bytes.slice(),
      fingerprints: Float64Array.from(this.#fingerprints),
      oldestOriginal: this.#oldestOriginal,
      isTruncated,
    };
  }
}

export function isRootSpan({ words }: CallSpans, span: number): boolean {
  const word = spanWords.count * span;
  return (
    words[word + spanWords.id] === words[word + spanWords.parentId] &&
    words[word + spanWords.id + 1] === words[word + spanWords.parentId + 1]
  );
}

export const getSpanFingerprint = ({ words, fingerprints }: CallSpans, span: number): Fingerprint =>
  fingerprints[words[spanWords.count * span + spanWords.trace] as number] as Fingerprint;
