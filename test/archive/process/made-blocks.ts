/** Blocks for tests of the archive, made from exports as a node makes them. */
import { type SpanBatch, readSpanBatches } from '../../../src/archive/process/parquet/row-groups.ts';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';

export function blockOf(body: Uint8Array, counter = 0): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(body, walkExportSync(body, limits));
  return builder.seal(counter, 1_797_516_000_000).payload;
}

/** The spans of blocks, as they go into a file. */
export const spansOf = (blocks: readonly Uint8Array[]): AsyncIterable<SpanBatch> =>
  readSpanBatches(streamOf(blocks), { codec: realCodec, includesTrace: null });

/** For functions that take blocks as they come. */
export async function* streamOf<Item>(items: Iterable<Item>): AsyncGenerator<Item, void, undefined> {
  yield* items;
}
