/**
 * The leaves of the hash tree of an archive file: one for each trace, in the order of their hashes. A leaf depends only on the distinct spans of
 * the trace in the file, with their resources and scopes, and not on how the file is arranged. So it stays when the file is written again.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { fullSha256 } from '../../platform/digest.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { hashBytes, leafHash } from './hash-tree.ts';

export function scopeHash({ resourceBytes, scopeBytes }: Scope): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(resourceBytes.length);
  return fullSha256(length, resourceBytes, scopeBytes);
}

export const spanHash = (ofScope: Uint8Array, span: Uint8Array): Buffer => fullSha256(ofScope, span);

/** `spans`: their hashes, in any order. */
export function traceLeaf(traceId: Uint8Array, spans: readonly Uint8Array[]): Buffer {
  const sorted = spans.toSorted((a, b) => Buffer.compare(a, b));
  return leafHash(
    traceId,
    ...sorted.filter((hash, at) => at === 0 || Buffer.compare(hash, sorted[at - 1] ?? hash) !== 0),
  );
}

interface PlacedRow {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly traceIdOffset: number;
  readonly scope: number;
}

export class LeafBuilder {
  readonly #spans = new SortedRecords(traceIdBytes + hashBytes);

  /** Spans: their messages in raw[start, end). `scope` is a number among `scopes`. */
  addGroup({ rows, scopes }: { readonly rows: readonly PlacedRow[]; readonly scopes: readonly Scope[] }): void {
    const ofScopes = scopes.map(scopeHash);
    for (const { raw, start, end, traceIdOffset, scope } of rows)
      this.#spans.add(
        raw.subarray(traceIdOffset, traceIdOffset + traceIdBytes),
        spanHash(ofScopes[scope] as Buffer, raw.subarray(start, end)),
      );
  }

  finish(): Buffer {
    const leaves = new SortedRecords(hashBytes);
    let traceId: Uint8Array | null = null;
    let spans: Uint8Array[] = [];
    for (const record of this.#spans.sorted()) {
      const own = record.subarray(0, traceIdBytes);
      if (traceId !== null && Buffer.compare(own, traceId) !== 0) {
        leaves.add(traceLeaf(traceId, spans));
        spans = [];
      }
      traceId = own;
      spans.push(record.subarray(traceIdBytes));
    }
    if (traceId !== null) leaves.add(traceLeaf(traceId, spans));
    return Buffer.concat([...leaves.sorted()]);
  }
}

const pieceRecords = 65_536;

/** Records of one size, which come back sorted. A file of the archive has millions, which are too many for objects. */
class SortedRecords {
  readonly #size: number;
  readonly #pieces: Buffer[] = [];
  #count = 0;

  /** @param size of each record, in bytes: at least four */
  constructor(size: number) {
    this.#size = size;
  }

  add(...parts: readonly Uint8Array[]): void {
    if (this.#count % pieceRecords === 0) this.#pieces.push(Buffer.allocUnsafe(this.#size * pieceRecords));
    const record = this.#at(this.#count);
    this.#count += 1;
    let at = 0;
    for (const part of parts) {
      record.set(part, at);
      at += part.length;
    }
  }

  #at(number: number): Buffer {
    const start = this.#size * (number % pieceRecords);
    return (this.#pieces[Math.floor(number / pieceRecords)] as Buffer).subarray(start, start + this.#size);
  }

  /** Sorts by the first four bytes, and only those that are equal there by all bytes. */
  *sorted(): Generator<Buffer, void, undefined> {
    const order = new BigUint64Array(this.#count);
    // Each is the number of a record, with the beginning of the record above it.
    const halves = new Uint32Array(order.buffer);
    for (let number = 0; number < this.#count; number += 1) {
      halves[2 * number] = number;
      halves[2 * number + 1] = this.#at(number).readUInt32BE();
    }
    order.sort();
    for (let from = 0; from < this.#count;) {
      const beginning = halves[2 * from + 1];
      const alike: Buffer[] = [];
      for (; from < this.#count && halves[2 * from + 1] === beginning; from += 1)
        alike.push(this.#at(halves[2 * from] as number));
      yield* alike.toSorted((a, b) => Buffer.compare(a, b));
    }
  }
}
