/**
 * Computes the Merkle tree leaves of an archive file: one per trace and tenant, sorted by hash. A leaf depends only on
 * the trace's distinct spans in the file, with their resources and scopes, and not on the file's layout. It therefore
 * stays valid when the file is rewritten. A resource's bytes include its tenant and writer (src/otlp/provenance.ts).
 *
 * Log records are hashed in their stored form. The hashed scope includes the record marker, so a proof cannot present a
 * record as a span, or a span as a record.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { fullSha256 } from '../../platform/digest.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { merkleHashSizeBytes, hashLeaf } from './merkle-tree.ts';

export function hashScope({ resourceBytes, scopeBytes }: BlockScope): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(resourceBytes.length);
  return fullSha256(length, resourceBytes, scopeBytes);
}

export const hashSpan = (scopeDigest: Uint8Array, span: Uint8Array): Buffer => fullSha256(scopeDigest, span);

/** Spans of one resource and scope, as a proof lists them. */
export interface ProofScope {
  readonly resource: Buffer;
  readonly scope: Buffer;
  readonly spans: readonly Buffer[];
}

export function hashScopeSpans({ resource, scope, spans }: ProofScope): Buffer[] {
  const scopeDigest = hashScope({ resourceBytes: resource, scopeBytes: scope });
  return spans.map((span) => hashSpan(scopeDigest, span));
}

/** `spanHashes` may be in any order, and may contain duplicates. */
export function computeTraceLeaf(traceId: Uint8Array, spanHashes: readonly Uint8Array[]): Buffer {
  const sortedHashes = spanHashes.toSorted((a, b) => Buffer.compare(a, b));
  return hashLeaf(
    traceId,
    Buffer.concat(sortedHashes.filter((hash, i) => i === 0 || Buffer.compare(hash, sortedHashes[i - 1] ?? hash) !== 0)),
  );
}

interface LeafRow {
  readonly raw: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly traceIdOffset: number;
  readonly scope: number;
}

const tenantNumberBytes = 4;
/**
 * Each span is sorted as a fixed-size byte record (unrelated to log records): its leaf key, followed by its hash. The
 * leaf key is the trace ID and a number that stands for the tenant.
 */
const leafKeyBytes = traceIdBytes + tenantNumberBytes;

export class LeafBuilder {
  readonly #spanRecords = new RecordSorter(leafKeyBytes + merkleHashSizeBytes);
  readonly #tenantNumbers = new Map<string, Buffer>();

  /** Each row's span is raw[start, end), and its `scope` is an index into `scopes`. */
  addGroup({ rows, scopes }: { readonly rows: readonly LeafRow[]; readonly scopes: readonly BlockScope[] }): void {
    const scopeDigests = scopes.map(hashScope);
    const tenantNumbers = scopes.map((scope) => this.#getTenantNumber(readTenant(scope)));
    for (const { raw, start, end, traceIdOffset, scope } of rows)
      this.#spanRecords.add(
        raw.subarray(traceIdOffset, traceIdOffset + traceIdBytes),
        tenantNumbers[scope] as Buffer,
        hashSpan(scopeDigests[scope] as Buffer, raw.subarray(start, end)),
      );
  }

  #getTenantNumber(tenant: string): Buffer {
    let tenantNumber = this.#tenantNumbers.get(tenant);
    if (tenantNumber === undefined) {
      tenantNumber = Buffer.alloc(tenantNumberBytes);
      tenantNumber.writeUInt32BE(this.#tenantNumbers.size);
      this.#tenantNumbers.set(tenant, tenantNumber);
    }
    return tenantNumber;
  }

  /** Equivalent to `computeTraceLeaf` for each trace, but retains no object per span or trace. */
  finish(): Buffer {
    const leaves = new RecordSorter(merkleHashSizeBytes);
    // Only as much of this buffer as the largest trace needs is ever touched.
    const spanHashes = Buffer.allocUnsafe(merkleHashSizeBytes * this.#spanRecords.recordCount);
    let spanHashBytes = 0;
    const finishTrace = (record: Buffer): void => {
      leaves.add(hashLeaf(record.subarray(0, traceIdBytes), spanHashes.subarray(0, spanHashBytes)));
      spanHashBytes = 0;
    };
    let previous: Buffer | null = null;
    for (const record of this.#spanRecords.iterateSorted()) {
      if (previous !== null && record.equals(previous)) continue;
      if (previous !== null && record.compare(previous, 0, leafKeyBytes, 0, leafKeyBytes) !== 0) finishTrace(previous);
      spanHashBytes += record.copy(spanHashes, spanHashBytes, leafKeyBytes);
      previous = record;
    }
    if (previous !== null) finishTrace(previous);
    const sortedLeaves = Buffer.alloc(merkleHashSizeBytes * leaves.recordCount);
    let offset = 0;
    for (const leaf of leaves.iterateSorted()) offset += leaf.copy(sortedLeaves, offset);
    return sortedLeaves;
  }
}

const recordsPerChunk = 65_536;

/**
 * Sorts fixed-size records in packed buffers. An archive file has millions of them, too many to allocate as objects.
 */
class RecordSorter {
  readonly #recordBytes: number;
  readonly #chunks: Buffer[] = [];
  #recordCount = 0;

  /** `recordBytes` must be a multiple of four. */
  constructor(recordBytes: number) {
    this.#recordBytes = recordBytes;
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  add(...parts: readonly Uint8Array[]): void {
    if (this.#recordCount % recordsPerChunk === 0)
      this.#chunks.push(Buffer.allocUnsafe(this.#recordBytes * recordsPerChunk));
    const record = this.#getRecord(this.#recordCount);
    this.#recordCount += 1;
    let offset = 0;
    for (const part of parts) {
      record.set(part, offset);
      offset += part.length;
    }
  }

  #getRecord(index: number): Buffer {
    const start = this.#recordBytes * (index % recordsPerChunk);
    return (this.#chunks[Math.floor(index / recordsPerChunk)] as Buffer).subarray(start, start + this.#recordBytes);
  }

  /** Sorts by the first four bytes, and then each run of ties by the next four. Trace IDs can share a long prefix. */
  *iterateSorted(): Generator<Buffer, void, undefined> {
    const sortKeys = new BigUint64Array(this.#recordCount);
    // Each 64-bit sort key has four bytes of the record in its upper half, and the record's index in its lower half.
    const sortKeyHalves = new Uint32Array(sortKeys.buffer);
    for (let index = 0; index < this.#recordCount; index += 1) sortKeyHalves[2 * index] = index;
    const getRecordAt = (position: number): Buffer => this.#getRecord(sortKeyHalves[2 * position] as number);
    const sortRange = (start: number, end: number, byteOffset: number): void => {
      if (end - start < 2 || byteOffset === this.#recordBytes) return;
      for (let position = start; position < end; position += 1)
        sortKeyHalves[2 * position + 1] = getRecordAt(position).readUInt32BE(byteOffset);
      sortKeys.subarray(start, end).sort();
      for (let position = start; position < end;) {
        const runStart = position;
        while (position < end && sortKeyHalves[2 * position + 1] === sortKeyHalves[2 * runStart + 1]) position += 1;
        sortRange(runStart, position, byteOffset + 4);
      }
    };
    sortRange(0, this.#recordCount, 0);
    for (let position = 0; position < this.#recordCount; position += 1) yield getRecordAt(position);
  }
}
