/**
 * The deleted traces, as a node has applied the `erase` entries of its log. Every read asks here, so a million of them must fit, and "no" must
 * be cheap.
 */
import { traceIdBytes } from '../otlp/constants.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { type Fingerprint, fingerprintAt, computeFingerprint, FingerprintTable } from './blocks/fingerprint.ts';
import type { ErasePart } from './log/erase-record.ts';
import { toDataView } from './record.ts';

export interface TombstoneSet {
  readonly isEmpty: boolean;
  /** How many fingerprints the traces have. */
  readonly size: number;
  /** The `erase` entry with which the newest deletion took effect; 0: none did. */
  readonly newest: LogIndex;
  /** The 16 bytes of `traceId` from `at` on. */
  has(traceId: Uint8Array, at?: number): boolean;
  /** False: no trace with this fingerprint is deleted. So a reader finds out cheaply whether a block has any. */
  hasFingerprint(fingerprint: Fingerprint): boolean;
  /** The traces that were deleted up to this entry, the same on every node that has applied it. Later deletions do not change it. */
  asOf(index: LogIndex): TombstoneSet;
  /** The traces whose deletion took effect after this entry. */
  fingerprintsAfter(index: LogIndex): Iterable<Fingerprint>;
}

/** A deletion that took effect with the entry `index`: the first `size` traces of the table are deleted by then. */
interface Effect {
  readonly index: LogIndex;
  readonly size: number;
}

const noEffect: Effect = { index: asIndex(0), size: 0 };

type TracePart = Pick<ErasePart, 'index' | 'deletion' | 'isLast' | 'traceIds'>;

export class ErasedTraceTable implements TombstoneSet {
  /** They number the ids, in the order of their deletion. */
  readonly #fingerprints = new FingerprintTable();
  readonly #marks = new IdMarks();
  /** 16 bytes for each fingerprint. */
  #ids = new Uint8Array(64 * traceIdBytes);
  /** Ids that share their fingerprint with an earlier one, which is rare, by the entry that deleted them. */
  readonly #twins = new Map<string, number>();
  readonly #effects: Effect[] = [];
  #newest = noEffect;
  /** The deletion whose last part is still to come. Its ids are in the table already, after those that count. */
  #open: { readonly deletion: number; readonly twins: string[] } | null = null;
  #taken = asIndex(0);

  /** The last `erase` entry that was taken, a part of an unfinished deletion included. */
  get taken(): LogIndex {
    return this.#taken;
  }

  get isEmpty(): boolean {
    return this.#effects.length === 0;
  }

  get size(): number {
    return this.#newest.size;
  }

  get newest(): LogIndex {
    return this.#newest.index;
  }

  /** Takes the next `erase` entry of the log. Each part is added as it comes: a million ids at once would delay heartbeats. */
  take({ index, deletion, isLast, traceIds }: TracePart): void {
    this.#taken = index;
    if (this.#open?.deletion !== deletion) {
      // A deletion without its last part was given up.
      this.#fingerprints.truncate(this.#newest.size);
      this.#open = { deletion, twins: [] };
    }
    const { twins } = this.#open;
    const view = toDataView(traceIds);
    for (let at = 0; at < traceIds.length; at += traceIdBytes)
      if (!this.#add(fingerprintAt(view, at), traceIds, at)) twins.push(hexAt(traceIds, at));
    if (!isLast) return;
    for (const twin of twins) if (!this.#twins.has(twin)) this.#twins.set(twin, index);
    this.#open = null;
    this.#newest = { index, size: this.#fingerprints.size };
    this.#effects.push(this.#newest);
  }

  /** Returns false if another id has this fingerprint. */
  #add(fingerprint: Fingerprint, traceIds: Uint8Array, at: number): boolean {
    this.#marks.add(traceIds, at);
    const { size } = this.#fingerprints;
    const number = this.#fingerprints.add(fingerprint);
    if (number < size) return this.#isAt(number, traceIds, at);
    const begin = number * traceIdBytes;
    if (this.#ids.length === begin) {
      const larger = new Uint8Array(2 * this.#ids.length);
      larger.set(this.#ids);
      this.#ids = larger;
    }
    for (let byte = 0; byte < traceIdBytes; byte += 1) this.#ids[begin + byte] = traceIds[at + byte] as number;
    return true;
  }

  #isAt(number: number, traceId: Uint8Array, at: number): boolean {
    const begin = number * traceIdBytes;
    for (let byte = 0; byte < traceIdBytes; byte += 1) if (this.#ids[begin + byte] !== traceId[at + byte]) return false;
    return true;
  }

  has(traceId: Uint8Array, at = 0): boolean {
    return !this.isEmpty && this.#hasUpTo(this.#newest, traceId, at);
  }

  hasFingerprint(fingerprint: Fingerprint): boolean {
    return this.#hasFingerprintUpTo(this.#newest, fingerprint);
  }

  #hasFingerprintUpTo({ size }: Effect, fingerprint: Fingerprint): boolean {
    const number = this.#fingerprints.find(fingerprint);
    return number >= 0 && number < size;
  }

  #hasUpTo({ index, size }: Effect, traceId: Uint8Array, at: number): boolean {
    if (!this.#marks.mayHave(traceId, at)) return false;
    const number = this.#fingerprints.find(computeFingerprint(traceId, at));
    if (number < 0 || number >= size) return false;
    if (this.#isAt(number, traceId, at)) return true;
    return this.#twins.size > 0 && (this.#twins.get(hexAt(traceId, at)) ?? Infinity) <= index;
  }

  *fingerprintsAfter(index: LogIndex, upTo = this.#newest): Generator<Fingerprint, void, void> {
    const first = this.#effects.findLast((one) => one.index <= index)?.size ?? 0;
    for (let number = first; number < upTo.size; number += 1) yield this.#fingerprints.at(number);
  }

  asOf(index: LogIndex): TombstoneSet {
    const effect = this.#effects.findLast((one) => one.index <= index) ?? noEffect;
    return {
      isEmpty: effect.size === 0,
      size: effect.size,
      newest: effect.index,
      has: (traceId, at = 0) => this.#hasUpTo(effect, traceId, at),
      hasFingerprint: (fingerprint) => this.#hasFingerprintUpTo(effect, fingerprint),
      fingerprintsAfter: (earlier) => this.fingerprintsAfter(earlier, effect),
      asOf: (earlier) => this.asOf(asIndex(Math.min(earlier, index))),
    };
  }
}

/**
 * A bit for the end of each id, which is random in ids of 64 bits, too. Every span that comes asks, and the fingerprint of its trace
 * would take twenty times as long.
 */
class IdMarks {
  #bits = new Uint32Array(2_048);
  #ends = new Uint32Array(64);
  #size = 0;

  add(traceIds: Uint8Array, at: number): void {
    if (this.#size === this.#ends.length) {
      const ends = new Uint32Array(2 * this.#ends.length);
      ends.set(this.#ends);
      this.#ends = ends;
    }
    const end = endOf(traceIds, at);
    this.#ends[this.#size] = end;
    this.#size += 1;
    this.#mark(end);
    // With one bit of 32 set, few other ids go on to the table.
    if (this.#size <= this.#bits.length) return;
    this.#bits = new Uint32Array(4 * this.#bits.length);
    for (let number = 0; number < this.#size; number += 1) this.#mark(this.#ends[number] as number);
  }

  #mark(end: number): void {
    const word = (end >>> 5) & (this.#bits.length - 1);
    this.#bits[word] = (this.#bits[word] as number) | (1 << (end & 31));
  }

  mayHave(traceId: Uint8Array, at: number): boolean {
    const end = endOf(traceId, at);
    return (((this.#bits[(end >>> 5) & (this.#bits.length - 1)] as number) >>> (end & 31)) & 1) === 1;
  }
}

/** The last four bytes of an id. */
const endOf = (bytes: Uint8Array, at: number): number =>
  ((bytes[at + 12] as number) << 24) |
  ((bytes[at + 13] as number) << 16) |
  ((bytes[at + 14] as number) << 8) |
  (bytes[at + 15] as number);

/** These traces alone, 16 bytes each. */
export function toTraceSet(traceIds: Uint8Array): Pick<TombstoneSet, 'has' | 'hasFingerprint'> {
  const table = new ErasedTraceTable();
  table.take({ index: asIndex(1), deletion: 1, isLast: true, traceIds });
  return table;
}

const hexAt = (bytes: Uint8Array, at: number): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset + at, traceIdBytes).toString('hex');
