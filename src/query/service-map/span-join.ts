/**
 * A hash join of spans with their parents, which also finds the service that handled each call. Spans wait in typed
 * arrays until their trace is complete, so the join does not depend on how they were stored. Resent spans are dropped.
 *
 * Some clients use one span ID for both sides of a call. The callee's span is then the child of the caller's.
 */
import { mix32 } from '../../store/blocks/fingerprint.ts';
import { Arena } from '../../store/packs/arena.ts';

/** The properties that many spans have in common. */
export interface JoinRole {
  /** The position of the role in the join's list. */
  readonly id: number;
  readonly service: string;
  /** Whether the spans are server or consumer spans. */
  readonly isCallee: boolean;
}

/**
 * `caller` is the role of the span's parent, and `callee` that of the nearest descendant that handled the call. An
 * orphan has a parent that the join did not find.
 */
export type JoinVisitor<Role> = (
  role: Role,
  durationNs: number,
  caller: Role | null,
  callee: Role | null,
  isOrphan: boolean,
) => void;

// The words of a row. A key is a span ID combined with a 64-bit hash of the trace ID. A root has its own key as its
// parent.
const keyWord = 0;
const parentKeyWord = 2;
const roleWord = 4;
const startTimeWord = 5;
const isCountedWord = 6;
const lastSegmentWord = 7;
const wordsPerRow = 8;

const noRow = -1;
/** A sentinel in `#parents` for a row that is a duplicate or whose trace is incomplete. */
const skippedRow = -2;
/** The maximum number of levels between a call and its callee, which bounds the work for deep or cyclic traces. */
const maxCalleeDepth = 64;
const rowsPerYield = 2_048;

export class SpanJoin<Role extends JoinRole> {
  /** The number of spans that are waiting. */
  size = 0;
  readonly #roles: readonly Role[];
  /** Allocating new tables for each join would cause full garbage collections. */
  readonly #arena = new Arena();
  #words = new Int32Array(0);
  #durationsNs = new Float64Array(0);
  #traceHashHigh = 0;
  #traceHashLow = 0;
  #lastSegment = 0;

  /** The caller may append to `roles`. */
  constructor(roles: readonly Role[]) {
    this.#roles = roles;
  }

  /**
   * Selects the trace of the spans that follow. `lastSegment` is the last segment of the scan that has spans of the
   * trace: none of them may be added after `join(lastSegment)`.
   */
  setTrace(bytes: Buffer, traceIdOffset: number, lastSegment: number): void {
    let [high, low] = [0, 0];
    for (let offset = traceIdOffset; offset < traceIdOffset + 16; offset += 8) {
      high = mix32(high ^ bytes.readInt32LE(offset) ^ mix32(low + 1)) | 0;
      low = mix32(low ^ bytes.readInt32LE(offset + 4) ^ high) | 0;
    }
    this.#traceHashHigh = high ^ mix32(low);
    this.#traceHashLow = low;
    this.#lastSegment = lastSegment;
  }

  /** Adds a span, which `setDetails` must complete. For a root span, both offsets are equal. */
  add(ids: DataView, spanIdOffset: number, parentIdOffset: number): void {
    if (this.size === this.#durationsNs.length) this.#grow();
    const words = this.#words;
    const start = wordsPerRow * this.size;
    words[start + keyWord] = ids.getInt32(spanIdOffset) ^ this.#traceHashHigh;
    words[start + keyWord + 1] = ids.getInt32(spanIdOffset + 4) ^ this.#traceHashLow;
    words[start + parentKeyWord] = ids.getInt32(parentIdOffset) ^ this.#traceHashHigh;
    words[start + parentKeyWord + 1] = ids.getInt32(parentIdOffset + 4) ^ this.#traceHashLow;
    words[start + lastSegmentWord] = this.#lastSegment;
    this.size += 1;
  }

  /** `startLow` is the low word of the start time. A span that is not counted serves only as a caller or callee. */
  setDetails(role: Role, startLow: number, durationNs: number, isCounted: boolean): void {
    const start = wordsPerRow * (this.size - 1);
    this.#words[start + roleWord] = role.id;
    this.#words[start + startTimeWord] = startLow;
    this.#words[start + isCountedWord] = isCounted ? 1 : 0;
    this.#durationsNs[this.size - 1] = durationNs;
  }

  #grow(): void {
    const durationsNs = new Float64Array(Math.max(256, 2 * this.size));
    const words = new Int32Array(wordsPerRow * durationsNs.length);
    durationsNs.set(this.#durationsNs);
    words.set(this.#words);
    [this.#durationsNs, this.#words] = [durationsNs, words];
  }

  /** Visits the counted spans of the traces that end by `segment`, and removes those traces. */
  *join(segment: number, visit: JoinVisitor<Role>): Generator<void, void, void> {
    const [words, durationsNs] = [this.#words, this.#durationsNs];
    const isComplete = (row: number): boolean => (words[wordsPerRow * row + lastSegmentWord] as number) <= segment;
    const links = new SpanLinks(words, durationsNs.subarray(0, this.size), this.#roles, this.#arena);
    yield* this.#visitRows((row) => (isComplete(row) ? links.insert(row) : links.skip(row)));
    yield* this.#visitRows((row) => links.findParent(row));
    yield* this.#visitRows((row) => links.propagateCallee(row));
    yield* this.#visitRows((row) => links.visit(row, visit));
    let size = 0;
    yield* this.#visitRows((row) => {
      if (isComplete(row)) return;
      for (let word = 0; word < wordsPerRow; word += 1)
        words[wordsPerRow * size + word] = words[wordsPerRow * row + word] as number;
      durationsNs[size] = durationsNs[row] as number;
      size += 1;
    });
    this.size = size;
  }

  *#visitRows(visit: (row: number) => void): Generator<void, void, void> {
    for (let start = 0; start < this.size; start += rowsPerYield) {
      if (start > 0) yield;
      for (let row = start, end = Math.min(this.size, start + rowsPerYield); row < end; row += 1) visit(row);
    }
  }
}

/** The state of one join. Each of its phases must finish for all rows before the next one starts. */
class SpanLinks<Role extends JoinRole> {
  readonly #words: Int32Array;
  readonly #durationsNs: Float64Array;
  readonly #roles: readonly Role[];
  /**
   * An open-addressing table whose slots hold a row number plus one, or 0 if empty. For each key, it holds the first
   * callee span and the first non-callee span.
   */
  readonly #slots: Int32Array;
  /** The spans that are not in `#slots` because a different span has the same key and `isCallee` value. */
  readonly #collidingSpans = new Set<string>();
  readonly #parents: Int32Array;
  readonly #callees: Int32Array;
  /** Per row: how many levels below it its callee is, or 0 if it has none. */
  readonly #calleeDepths: Uint8Array;

  constructor(words: Int32Array, durationsNs: Float64Array, roles: readonly Role[], arena: Arena) {
    const rowCount = durationsNs.length;
    const allocateWords = (length: number): Int32Array => {
      const { buffer, byteOffset } = arena.allocate(4 * length);
      return new Int32Array(buffer, byteOffset, length);
    };
    arena.reset();
    this.#words = words;
    this.#durationsNs = durationsNs;
    this.#roles = roles;
    this.#slots = allocateWords(2 ** (33 - Math.clz32(rowCount))).fill(0);
    this.#parents = allocateWords(rowCount).fill(noRow);
    this.#callees = allocateWords(rowCount);
    this.#calleeDepths = arena.allocate(rowCount).fill(0);
  }

  skip(row: number): void {
    this.#parents[row] = skippedRow;
  }

  insert(row: number): void {
    const slots = this.#slots;
    const key = wordsPerRow * row + keyWord;
    let slot = this.#hash(key);
    let otherSide = noRow;
    for (; slots[slot] !== 0; slot = (slot + 1) & (slots.length - 1)) {
      const other = (slots[slot] as number) - 1;
      if (!this.#hasKey(other, key)) continue;
      if (this.#getRole(other).isCallee === this.#getRole(row).isCallee) {
        if (this.#isCopy(row, other)) this.skip(row);
        return;
      }
      otherSide = other;
    }
    slots[slot] = row + 1;
    if (otherSide === noRow) return;
    if (this.#getRole(row).isCallee) this.#parents[row] = otherSide;
    else this.#parents[otherSide] = row;
  }

  #isCopy(row: number, firstRow: number): boolean {
    const format = (source: number): string => {
      const start = wordsPerRow * source;
      return `${this.#words.subarray(start, start + lastSegmentWord).join()} ${this.#durationsNs[source]}`;
    };
    const span = format(row);
    if (span === format(firstRow) || this.#collidingSpans.has(span)) return true;
    this.#collidingSpans.add(span);
    return false;
  }

  /** Of two spans with the parent's ID, prefers the one in the child's service, and then the callee's. */
  findParent(row: number): void {
    const slots = this.#slots;
    const key = wordsPerRow * row + parentKeyWord;
    if (this.#parents[row] !== noRow || this.#hasKey(row, key)) return;
    let parent = noRow;
    for (let slot = this.#hash(key); slots[slot] !== 0; slot = (slot + 1) & (slots.length - 1)) {
      const other = (slots[slot] as number) - 1;
      if (
        this.#hasKey(other, key) &&
        (parent === noRow || this.#rankParent(other, row) > this.#rankParent(parent, row))
      )
        parent = other;
    }
    this.#parents[row] = parent;
  }

  #rankParent(parent: number, child: number): number {
    const { service, isCallee } = this.#getRole(parent);
    return 2 * Number(service === this.#getRole(child).service) + Number(isCallee);
  }

  /**
   * If the span handles a call, records it as the callee of its ancestors in the calling service. The nearest callee
   * wins, and then the first service by name.
   */
  propagateCallee(row: number): void {
    if (!this.#startsService(row)) return;
    const { service } = this.#getRole(row);
    for (let child = row, depth = 1; depth <= maxCalleeDepth; depth += 1) {
      const ancestor = this.#parents[child] as number;
      if (ancestor < 0) return;
      const knownDepth = this.#calleeDepths[ancestor] as number;
      if (knownDepth !== 0 && knownDepth < depth) return;
      if (knownDepth === depth && this.#getRole(this.#callees[ancestor] as number).service <= service) return;
      this.#calleeDepths[ancestor] = depth;
      this.#callees[ancestor] = row;
      if (this.#startsService(ancestor)) return;
      child = ancestor;
    }
  }

  #startsService(row: number): boolean {
    const parent = this.#parents[row] as number;
    if (parent < 0) return false;
    const { isCallee, service } = this.#getRole(row);
    return isCallee || service !== this.#getRole(parent).service;
  }

  visit(row: number, visit: JoinVisitor<Role>): void {
    const parent = this.#parents[row] as number;
    if (parent === skippedRow || this.#words[wordsPerRow * row + isCountedWord] === 0) return;
    visit(
      this.#getRole(row),
      this.#durationsNs[row] as number,
      parent === noRow ? null : this.#getRole(parent),
      this.#calleeDepths[row] === 0 ? null : this.#getRole(this.#callees[row] as number),
      parent === noRow && !this.#hasKey(row, wordsPerRow * row + parentKeyWord),
    );
  }

  #getRole(row: number): Role {
    return this.#roles[this.#words[wordsPerRow * row + roleWord] as number] as Role;
  }

  /** `key` is the position of a key in `#words`. */
  #hash(key: number): number {
    const words = this.#words;
    const hash = Math.imul((words[key + 1] as number) ^ Math.imul(words[key] as number, 0x85ebca6b), 0x9e3779b1);
    return hash >>> (Math.clz32(this.#slots.length) + 1);
  }

  #hasKey(row: number, key: number): boolean {
    const words = this.#words;
    const start = wordsPerRow * row + keyWord;
    return words[start] === words[key] && words[start + 1] === words[key + 1];
  }
}
