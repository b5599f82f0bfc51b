/**
 * Tracks which traces the committed log has deleted, and finds their spans in raw bytes, independently of the purge
 * code.
 */
import { traceIdBytes } from '../../src/otlp/constants.ts';
import type { Entry, LogIndex } from '../../src/raft/types.ts';
import { decodeTombstoneRecord } from '../../src/store/log/tombstone-record.ts';

/**
 * An encoded span starts with the tag and length of its trace ID, and simulated frames are not compressed. Lists of
 * trace IDs lack this prefix.
 */
const traceIdPrefix = Buffer.of(0x0a, traceIdBytes);
const traceIdCache = new WeakMap<Uint8Array, readonly string[]>();

/**
 * Returns the IDs of the traces that have spans in `payload`. False positives are possible, but match no real trace.
 */
export function scanTraceIds(payload: Uint8Array): readonly string[] {
  const cached = traceIdCache.get(payload);
  if (cached !== undefined) return cached;
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const ids = new Set<string>();
  for (let offset = bytes.indexOf(traceIdPrefix); offset >= 0; offset = bytes.indexOf(traceIdPrefix, offset + 1)) {
    const start = offset + traceIdPrefix.length;
    ids.add(bytes.toString('hex', start, start + traceIdBytes));
  }
  const traces = [...ids];
  traceIdCache.set(payload, traces);
  return traces;
}

export class DeletedTraces {
  /** The first entry that deleted each trace. Simulated deletions are small enough to fit in one entry. */
  readonly #deletedBy = new Map<string, LogIndex>();

  get isEmpty(): boolean {
    return this.#deletedBy.size === 0;
  }

  /** Called when an entry is applied for the first time on any node. */
  onCommitted({ kind, index, payload }: Entry): void {
    if (kind !== 'erase') return;
    const traceIds = Buffer.from(decodeTombstoneRecord(payload).traceIds);
    for (let offset = 0; offset < traceIds.length; offset += traceIdBytes) {
      const id = traceIds.toString('hex', offset, offset + traceIdBytes);
      if (!this.#deletedBy.has(id)) this.#deletedBy.set(id, index);
    }
  }

  /** Describes a trace in `payloads` that was deleted by an entry up to `upTo`. Returns null if there is none. */
  findDeleted(payloads: readonly Uint8Array[], upTo = Infinity): string | null {
    for (const payload of payloads)
      for (const id of scanTraceIds(payload)) {
        const index = this.#deletedBy.get(id);
        if (index !== undefined && index <= upTo) return `trace ${id}, which entry ${index} deleted`;
      }
    return null;
  }
}
