/**
 * A hash join of spans with their parents, which also finds the services that answered each call. Spans wait in typed
 * arrays until they are joined, so the join does not depend on how they were stored. Resent spans are dropped.
 *
 * Only the spans of one tenant are joined. call-labels.ts defines the terms *call span*, *entry span* and *callee*.
 *
 * Some clients use one span ID for both sides of a call. The callee's span is then the child of the caller's.
 */
import { mix32 } from '../../store/blocks/fingerprint.ts';
import { Arena } from '../../store/packs/arena.ts';

/** The properties that many spans have in common. */
export interface JoinRole {
  /** The position of the role in the join's list. */
  readonly id: number;
  readonly tenant: string;
  readonly service: string;
  /** Whether the spans are server or consumer spans. */
  readonly isCallee: boolean;
  /** A `call` is a call span without a peer. A `sender` produces messages, and a `receiver` takes them from a queue. */
  readonly part: 'addressed-call' | 'call' | 'sender' | 'receiver' | 'other';
}

/** What the join has found for a span. */
export interface JoinedLinks<Role> {
  readonly parent: Role | null;
  /** Whether the span has a parent that the join did not find. */
  readonly isOrphan: boolean;
  /** Whether the span answers a call span, which is then in the service of its parent. */
  readonly isAnswer: boolean;
  /** In ascending order. Within one `SpanJoin`, equal lists are identical. */
  readonly callees: readonly string[];
}

/** `links` is valid only during the call. `row` is the position of the span among those that were waiting. */
export type JoinVisitor<Role> = (role: Role, durationNs: number, links: JoinedLinks<Role>, row: number) => void;

/**
 * Without the spans of one service, their children in others normally become orphans. If span IDs are shared, a join
 * without the service of `hidden`, but with those of the other two roles, can instead give a span another parent.
 */
export type AmbiguityVisitor<Role> = (hidden: Role, visible: Role, alsoVisible: Role) => void;

// The words of a row. A key is a span ID combined with a 64-bit hash of the trace ID and the tenant. A root has its
// own key as its parent.
const keyWord = 0;
const parentKeyWord = 2;
const roleWord = 4;
const startTimeWord = 5;
const isCountedWord = 6;
const wordsPerRow = 7;

const noRow = -1;
/** A sentinel in `#parents` for a row that is a duplicate. */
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
  readonly #calleeSets = new CalleeSets();
  readonly #tenantNumbers = new Map<string, number>();
  /** Per role: the value that its tenant adds to a key. */
  readonly #tenantHashes: number[] = [];
  #words = new Int32Array(0);
  #durationsNs = new Float64Array(0);
  #traceHashHigh = 0;
  #traceHashLow = 0;

  /** The caller may append to `roles`. */
  constructor(roles: readonly Role[]) {
    this.#roles = roles;
  }

  /** Selects the trace of the spans that follow. */
  setTrace(bytes: Buffer, traceIdOffset: number): void {
    let high = 0;
    let low = 0;
    for (let offset = traceIdOffset; offset < traceIdOffset + 16; offset += 8) {
      high = mix32(high ^ bytes.readInt32LE(offset) ^ mix32(low + 1)) | 0;
      low = mix32(low ^ bytes.readInt32LE(offset + 4) ^ high) | 0;
    }
    this.#traceHashHigh = high ^ mix32(low);
    this.#traceHashLow = low;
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
    this.size += 1;
  }

  /** `startLow` is the low word of the start time. A span that is not counted serves only as a caller or callee. */
  setDetails(role: Role, startLow: number, durationNs: number, isCounted: boolean): void {
    const start = wordsPerRow * (this.size - 1);
    const tenantHash = (this.#tenantHashes[role.id] ??= mix32(
      this.#tenantNumbers.getOrInsert(role.tenant, this.#tenantNumbers.size),
    ));
    this.#words[start + keyWord] = (this.#words[start + keyWord] as number) ^ tenantHash;
    this.#words[start + parentKeyWord] = (this.#words[start + parentKeyWord] as number) ^ tenantHash;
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

  /** Visits the counted spans, and removes all spans. */
  *join(visit: JoinVisitor<Role>, visitAmbiguity?: AmbiguityVisitor<Role>): Generator<void, void, void> {
    const durationsNs = this.#durationsNs.subarray(0, this.size);
    const links = new SpanLinks(this.#words, durationsNs, this.#roles, this.#arena, this.#calleeSets);
    yield* this.#visitRows((row) => links.insert(row));
    yield* this.#visitRows((row) => links.findParent(row));
    if (links.hasSharedIds && visitAmbiguity !== undefined)
      yield* this.#visitRows((row) => links.findAmbiguities(row, visitAmbiguity));
    yield* this.#visitRows((row) => links.answerCalls(row));
    yield* this.#visitRows((row) => links.visit(row, visit));
    this.size = 0;
  }

  *#visitRows(visit: (row: number) => void): Generator<void, void, void> {
    for (let start = 0; start < this.size; start += rowsPerYield) {
      if (start > 0) yield;
      for (let row = start, end = Math.min(this.size, start + rowsPerYield); row < end; row += 1) visit(row);
    }
  }
}

/** Numbers sets of services. Number 0 is the empty set. */
class CalleeSets {
  readonly lists: (readonly string[])[] = [[]];
  readonly #numbers = new Map<string, number>();
  /** Per set: the result of adding each service to it. */
  readonly #unions: Map<string, number>[] = [];

  add(set: number, service: string): number {
    const unions = (this.#unions[set] ??= new Map());
    let union = unions.get(service);
    if (union !== undefined) return union;
    const list = [...new Set(this.lists[set]).add(service)].toSorted();
    union = this.#numbers.getOrInsertComputed(JSON.stringify(list), () => this.lists.push(list) - 1);
    unions.set(service, union);
    return union;
  }
}

/** The state of one join. Each of its phases must finish for all rows before the next one starts. */
class SpanLinks<Role extends JoinRole> {
  /** Whether any two rows have the same key. */
  hasSharedIds = false;
  readonly #words: Int32Array;
  readonly #durationsNs: Float64Array;
  readonly #roles: readonly Role[];
  /**
   * An open-addressing table whose slots hold a row number plus one, or 0 if empty. For each key, it holds one
   * callee span and one other span.
   */
  readonly #slots: Int32Array;
  /** The spans of which several have the same key and `isCallee` value. */
  readonly #collidingSpans = new Set<string>();
  readonly #parents: Int32Array;
  readonly #calleeSets: CalleeSets;
  /** Per row: the number of its set of callees. */
  readonly #callees: Int32Array;
  /** Per row: 1 if it answers a call span. */
  readonly #answerFlags: Uint8Array;
  readonly #links = { parent: null as Role | null, isOrphan: false, isAnswer: false, callees: [] as readonly string[] };

  constructor(
    words: Int32Array,
    durationsNs: Float64Array,
    roles: readonly Role[],
    arena: Arena,
    calleeSets: CalleeSets,
  ) {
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
    this.#calleeSets = calleeSets;
    this.#callees = allocateWords(rowCount).fill(0);
    this.#answerFlags = arena.allocate(rowCount).fill(0);
  }

  insert(row: number): void {
    const slots = this.#slots;
    const key = wordsPerRow * row + keyWord;
    let slot = this.#hash(key);
    for (; slots[slot] !== 0; slot = (slot + 1) & (slots.length - 1)) {
      const other = (slots[slot] as number) - 1;
      if (!this.#hasKey(other, key)) continue;
      this.hasSharedIds = true;
      if (this.#getRole(other).isCallee !== this.#getRole(row).isCallee) continue;
      if (this.#isCopy(row, other)) this.#parents[row] = skippedRow;
      if (this.#parents[row] === skippedRow || !this.#precedes(row, other)) return;
      break;
    }
    slots[slot] = row + 1;
  }

  #isCopy(row: number, otherRow: number): boolean {
    const format = (source: number): string => {
      const start = wordsPerRow * source;
      return `${this.#words.subarray(start, start + wordsPerRow).join()} ${this.#durationsNs[source]}`;
    };
    const { size } = this.#collidingSpans.add(format(otherRow));
    return this.#collidingSpans.add(format(row)).size === size;
  }

  /** Decides which of two spans with the same key and side gets the children, regardless of the order of the rows. */
  #precedes(row: number, other: number): boolean {
    const role = this.#getRole(row);
    const otherRole = this.#getRole(other);
    if (role.service !== otherRole.service) return role.service < otherRole.service;
    if (role.part !== otherRole.part) return role.part < otherRole.part;
    return (this.#durationsNs[row] as number) > (this.#durationsNs[other] as number);
  }

  /** Returns the row in `#slots` that has the key at this position in `#words`, and is on this side of a call. */
  #find(key: number, isCallee: boolean): number {
    const slots = this.#slots;
    for (let slot = this.#hash(key); slots[slot] !== 0; slot = (slot + 1) & (slots.length - 1)) {
      const row = (slots[slot] as number) - 1;
      if (this.#hasKey(row, key) && this.#getRole(row).isCallee === isCallee) return row;
    }
    return noRow;
  }

  /** Of two spans with the parent's ID, prefers the one in the child's service, and then the callee's. */
  findParent(row: number): void {
    const slots = this.#slots;
    const key = wordsPerRow * row + parentKeyWord;
    if (this.#parents[row] === skippedRow) return;
    if (this.hasSharedIds && this.#getRole(row).isCallee)
      this.#parents[row] = this.#find(wordsPerRow * row + keyWord, false);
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

  findAmbiguities(row: number, visit: AmbiguityVisitor<Role>): void {
    const parent = this.#parents[row] as number;
    if (parent === skippedRow) return;
    const role = this.#getRole(row);
    const winner = this.#getRole(this.#find(wordsPerRow * row + keyWord, role.isCallee));
    if (winner.service !== role.service) visit(winner, role, role);
    const key = wordsPerRow * row + parentKeyWord;
    if (parent === noRow || this.#hasKey(row, key)) return;
    const parentRole = this.#getRole(parent);
    if (parentRole.service === role.service) return;
    for (const other of [this.#find(key, false), this.#find(key, true)])
      if (other !== noRow && this.#getRole(other).service !== parentRole.service)
        visit(parentRole, role, this.#getRole(other));
  }

  #rankParent(parent: number, child: number): number {
    const { service, isCallee } = this.#getRole(parent);
    return 2 * Number(service === this.#getRole(child).service) + Number(isCallee);
  }

  /**
   * An entry span answers its parent, and its other ancestors in the calling service if they have a peer: a client
   * library can wrap the span that carries the context. A message is not a call, so a queue ends the search.
   */
  answerCalls(row: number): void {
    const { service, part } = this.#getRole(row);
    if (part === 'receiver' || !this.#isEntry(row)) return;
    for (let child = row, depth = 1; depth <= maxCalleeDepth; depth += 1) {
      const ancestor = this.#parents[child] as number;
      if (ancestor < 0) return;
      const ancestorPart = this.#getRole(ancestor).part;
      if (ancestorPart === 'sender' || ancestorPart === 'receiver') return;
      if (ancestorPart === 'addressed-call' || (ancestorPart === 'call' && depth === 1)) {
        this.#callees[ancestor] = this.#calleeSets.add(this.#callees[ancestor] as number, service);
        this.#answerFlags[row] = 1;
      }
      if (this.#isEntry(ancestor)) return;
      child = ancestor;
    }
  }

  #isEntry(row: number): boolean {
    const parent = this.#parents[row] as number;
    if (parent < 0) return false;
    const { isCallee, service } = this.#getRole(row);
    return isCallee || service !== this.#getRole(parent).service;
  }

  visit(row: number, visit: JoinVisitor<Role>): void {
    const parent = this.#parents[row] as number;
    if (parent === skippedRow || this.#words[wordsPerRow * row + isCountedWord] === 0) return;
    const links = this.#links;
    links.parent = parent === noRow ? null : this.#getRole(parent);
    links.isOrphan = parent === noRow && !this.#hasKey(row, wordsPerRow * row + parentKeyWord);
    links.isAnswer = this.#answerFlags[row] === 1;
    links.callees = this.#calleeSets.lists[this.#callees[row] as number] as readonly string[];
    visit(this.#getRole(row), this.#durationsNs[row] as number, links, row);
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
