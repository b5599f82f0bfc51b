/** Which traces the committed log has deleted, and whether some bytes still have their spans. It does not ask the code that takes them out. */
import { traceIdBytes } from '../../src/otlp/constants.ts';
import type { Entry, LogIndex } from '../../src/raft/types.ts';
import { decodeTombstoneRecord } from '../../src/store/log/tombstone-record.ts';

/** A span begins with the tag and the length of its trace id, and simulated frames are not compressed. A list of traces has the ids alone. */
const beforeTraceId = Buffer.of(0x0a, traceIdBytes);
const found = new WeakMap<Uint8Array, readonly string[]>();

/** The ids of the traces that have spans in these bytes. Some more can be there by chance, and no trace has those. */
export function tracesIn(payload: Uint8Array): readonly string[] {
  const known = found.get(payload);
  if (known !== undefined) return known;
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const ids = new Set<string>();
  for (let at = bytes.indexOf(beforeTraceId); at >= 0; at = bytes.indexOf(beforeTraceId, at + 1)) {
    const begin = at + beforeTraceId.length;
    ids.add(bytes.toString('hex', begin, begin + traceIdBytes));
  }
  const traces = [...ids];
  found.set(payload, traces);
  return traces;
}

export class DeletedTraces {
  /** The first entry that deleted each trace. A simulated deletion is small, so it has one entry. */
  readonly #deletedBy = new Map<string, LogIndex>();

  get isEmpty(): boolean {
    return this.#deletedBy.size === 0;
  }

  /** An entry is applied for the first time. */
  committed({ kind, index, payload }: Entry): void {
    if (kind !== 'erase') return;
    const traceIds = Buffer.from(decodeTombstoneRecord(payload).traceIds);
    for (let at = 0; at < traceIds.length; at += traceIdBytes) {
      const id = traceIds.toString('hex', at, at + traceIdBytes);
      if (!this.#deletedBy.has(id)) this.#deletedBy.set(id, index);
    }
  }

  /** Names a trace in these payloads that was deleted up to the entry `upTo`; null: there is none. */
  in(payloads: readonly Uint8Array[], upTo = Infinity): string | null {
    for (const payload of payloads)
      for (const id of tracesIn(payload)) {
        const index = this.#deletedBy.get(id);
        if (index !== undefined && index <= upTo) return `trace ${id}, which entry ${index} deleted`;
      }
    return null;
  }
}
