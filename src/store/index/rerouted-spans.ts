/** Spans that another cell may also have stored, because a gateway sent their export there first. */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';

export interface ReroutedSpans {
  readonly block: LogIndex;
  readonly spanCount: number;
}

const itemBytes = 20;

/**
 * Encodes the record at `reroutedSpansKey`. Per item: the block's log index u64, the same index again, span count u32.
 */
export function encodeReroutedSpans(items: readonly ReroutedSpans[]): Uint8Array {
  const bytes = new Uint8Array(items.length * itemBytes);
  const view = toDataView(bytes);
  for (const [i, { block, spanCount }] of items.entries()) {
    setUint64(view, i * itemBytes, block);
    setUint64(view, i * itemBytes + 8, block);
    view.setUint32(i * itemBytes + 16, spanCount);
  }
  return bytes;
}

/**
 * Skips the items whose two indexes differ. Releases before 1.0 stored them for exports that were resent to the same
 * cluster, which duplicate marks cover.
 */
export function decodeReroutedSpans(bytes: Uint8Array): ReroutedSpans[] {
  const view = toDataView(bytes);
  const items: ReroutedSpans[] = [];
  for (let offset = 0; offset + itemBytes <= bytes.length; offset += itemBytes) {
    const block = asIndex(getUint64(view, offset));
    if (getUint64(view, offset + 8) === block) items.push({ block, spanCount: view.getUint32(offset + 16) });
  }
  return items;
}
