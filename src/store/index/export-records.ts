/** What the index keeps of exports: those of the last minutes, and the spans that came again. */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import type { RepeatedSpans } from './recent-exports.ts';

const repeatedBytes = 20;

/** The bytes at `repeatedKey`: the two entries u64, and the number of the spans u32, of each. */
export function encodeRepeated(repeated: readonly RepeatedSpans[]): Uint8Array {
  const bytes = new Uint8Array(repeated.length * repeatedBytes);
  const view = toDataView(bytes);
  for (const [at, { block, before, spans }] of repeated.entries()) {
    setUint64(view, at * repeatedBytes, block);
    setUint64(view, at * repeatedBytes + 8, before);
    view.setUint32(at * repeatedBytes + 16, spans);
  }
  return bytes;
}

export function decodeRepeated(bytes: Uint8Array): RepeatedSpans[] {
  const view = toDataView(bytes);
  return Array.from({ length: Math.floor(bytes.length / repeatedBytes) }, (_, at) => ({
    block: asIndex(getUint64(view, at * repeatedBytes)),
    before: asIndex(getUint64(view, at * repeatedBytes + 8)),
    spans: view.getUint32(at * repeatedBytes + 16),
  }));
}

/** The exports of a block. */
export interface BlockExports {
  readonly block: LogIndex;
  readonly timeMs: number;
  /** See `encodeExports` in export-list.ts. */
  readonly exportList: Uint8Array;
}

const blockExportsHeadBytes = 20;

/** The bytes at `exportsKey`: entry u64, time u64, bytes of the list u32, and the list, of each block. */
export function encodeBlockExports(blocks: readonly BlockExports[]): Uint8Array {
  return Buffer.concat(
    blocks.flatMap(({ block, timeMs, exportList }) => {
      const head = Buffer.allocUnsafe(blockExportsHeadBytes);
      setUint64(toDataView(head), 0, block);
      setUint64(toDataView(head), 8, timeMs);
      toDataView(head).setUint32(16, exportList.length);
      return [head, exportList];
    }),
  );
}

export function* decodeBlockExports(bytes: Uint8Array): Generator<BlockExports, void, void> {
  const view = toDataView(bytes);
  for (let at = 0; at + blockExportsHeadBytes <= bytes.length;) {
    const start = at + blockExportsHeadBytes;
    const end = start + view.getUint32(at + 16);
    yield {
      block: asIndex(getUint64(view, at)),
      timeMs: getUint64(view, at + 8),
      exportList: bytes.subarray(start, end),
    };
    at = end;
  }
}
