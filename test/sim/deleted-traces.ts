/**
 * Tracks which traces the committed log has deleted, and finds their spans in raw bytes, independently of the purge
 * code. A trace's *key* is its ID together with its tenant. A deletion is a log entry of the kind `erase`.
 */
import { defaultTenant } from '../../src/common/tenants.ts';
import { spanIdBytes, traceIdBytes } from '../../src/otlp/constants.ts';
import type { Entry, LogIndex } from '../../src/raft/types.ts';
import { decodeTombstoneRecord } from '../../src/store/log/tombstone-record.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import { readSpanTenant } from './tenants.ts';

/** An encoded span starts with the tag and length of its trace ID, and simulated frames are not compressed. */
const traceIdPrefix = Buffer.of(0x0a, traceIdBytes);
/** The span ID follows the trace ID, with its own tag and length. */
const spanIdPrefix = Buffer.of(0x12, spanIdBytes);
const spanIdOffset = traceIdBytes + spanIdPrefix.length;
const traceCache = new WeakMap<Uint8Array, readonly string[]>();

/**
 * Returns the keys of the traces that have spans in `payload`. False positives are possible, but match no real trace.
 */
export function scanTraceKeys(payload: Uint8Array): readonly string[] {
  const cached = traceCache.get(payload);
  if (cached !== undefined) return cached;
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const keys = new Set<string>();
  for (let offset = bytes.indexOf(traceIdPrefix); offset >= 0; offset = bytes.indexOf(traceIdPrefix, offset + 1)) {
    const start = offset + traceIdPrefix.length;
    // In a list of trace IDs, such as a tombstone, the preceding ID can end with the same bytes as the prefix.
    if (!bytes.subarray(start + traceIdBytes, start + spanIdOffset).equals(spanIdPrefix)) continue;
    const traceId = bytes.toString('hex', start, start + traceIdBytes);
    keys.add(toTraceKey({ traceId, tenant: readSpanTenant(bytes, start + spanIdOffset) }));
  }
  const traces = [...keys];
  traceCache.set(payload, traces);
  return traces;
}

/** Like `scanTraceKeys`, without the tenants. */
export const scanTraceIds = (payload: Uint8Array): readonly string[] => [
  ...new Set(scanTraceKeys(payload).map((key) => parseTraceKey(key).traceId)),
];

export class DeletedTraces {
  /** The first entry that deleted each trace. Simulated deletions are small enough to fit in one entry. */
  readonly #deletedBy = new Map<string, LogIndex>();

  get isEmpty(): boolean {
    return this.#deletedBy.size === 0;
  }

  has(key: string): boolean {
    return this.#deletedBy.has(key);
  }

  /** Called when an entry is applied for the first time on any node. */
  onCommitted({ kind, index, payload }: Entry): void {
    if (kind !== 'erase') return;
    const record = decodeTombstoneRecord(payload);
    const [tenant, traceIds] = [record.tenant ?? defaultTenant, Buffer.from(record.traceIds)];
    for (let offset = 0; offset < traceIds.length; offset += traceIdBytes) {
      const key = toTraceKey({ tenant, traceId: traceIds.toString('hex', offset, offset + traceIdBytes) });
      if (!this.#deletedBy.has(key)) this.#deletedBy.set(key, index);
    }
  }

  /** Describes a trace in `payloads` that was deleted by an entry up to `upTo`. Returns null if there is none. */
  describeDeletedTrace(payloads: readonly Uint8Array[], upTo = Infinity): string | null {
    for (const payload of payloads)
      for (const key of scanTraceKeys(payload)) {
        const index = this.#deletedBy.get(key);
        if (index !== undefined && index <= upTo) return `trace ${key}, which entry ${index} deleted`;
      }
    return null;
  }
}
