/** Encodes the index records about exports: the recent exports of a window, and its resent spans. */
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import type { ResentSpans } from './recent-exports.ts';

const resentItemBytes = 20;

/**
 * Encodes the record at `resentSpansKey`. Per item: the block's log index u64, the original block's log index u64,
 * span count u32.
 */
export function encodeResentSpans(resentSpans: readonly ResentSpans[]): Uint8Array {
  const bytes = new Uint8Array(resentSpans.length * resentItemBytes);
  const view = toDataView(bytes);
  for (const [i, { block, original, spans }] of resentSpans.entries()) {
    setUint64(view, i * resentItemBytes, block);
    setUint64(view, i * resentItemBytes + 8, original);
    view.setUint32(i * resentItemBytes + 16, spans);
  }
  return bytes;
}

export function decodeResentSpans(bytes: Uint8Array): ResentSpans[] {
  const view = toDataView(bytes);
  return Array.from({ length: Math.floor(bytes.length / resentItemBytes) }, (_, i) => ({
    block: asIndex(getUint64(view, i * resentItemBytes)),
    original: asIndex(getUint64(view, i * resentItemBytes + 8)),
    spans: view.getUint32(i * resentItemBytes + 16),
  }));
}

/** The exports of a block. */
export interface BlockExports {
  readonly block: LogIndex;
  readonly timeMs: number;
  /** The encoded list of exports (see `encodeExports` in export-list.ts). */
  readonly exportList: Uint8Array;
}

const blockExportsHeaderBytes = 20;

/** Encodes the record at `exportsKey`. Per block: log index u64, time u64, list length u32, export list. */
export function encodeBlockExports(blocks: readonly BlockExports[]): Uint8Array {
  return Buffer.concat(
    blocks.flatMap(({ block, timeMs, exportList }) => {
      const header = Buffer.allocUnsafe(blockExportsHeaderBytes);
      setUint64(toDataView(header), 0, block);
      setUint64(toDataView(header), 8, timeMs);
      toDataView(header).setUint32(16, exportList.length);
      return [header, exportList];
    }),
  );
}

export function* decodeBlockExports(bytes: Uint8Array): Generator<BlockExports, void, void> {
  const view = toDataView(bytes);
  for (let offset = 0; offset + blockExportsHeaderBytes <= bytes.length;) {
    const start = offset + blockExportsHeaderBytes;
    const end = start + view.getUint32(offset + 16);
    yield {
      block: asIndex(getUint64(view, offset)),
      timeMs: getUint64(view, offset + 8),
      exportList: bytes.subarray(start, end),
    };
    offset = end;
  }
}
