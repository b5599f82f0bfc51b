/** Builds blocks from exports in the same way as a node, for the archive tests. */
import { type SpanBatch, readSpanBatches } from '../../../src/archive/process/parquet/row-groups.ts';
import { limits } from '../../../src/common/limits.ts';
import { encodeScopedSpans, splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { type Provenance, withProvenance } from '../../../src/otlp/provenance.ts';
import { runToCompletion, walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';

export function buildBlock(body: Uint8Array, counter = 0): Uint8Array {
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(body, walkExportSync(body, limits));
  return builder.seal(counter, 1_797_516_000_000).payload;
}

/** Returns an export as a node stores it for this tenant and writer. */
export function addProvenance(body: Uint8Array, provenance: Provenance): Uint8Array {
  const parts = Array.from(splitByScope(body), (part) => ({
    ...part,
    scope: withProvenance([part.scope], provenance)[0] ?? part.scope,
  }));
  return runToCompletion(encodeScopedSpans(parts));
}

/** Returns the spans of the blocks in the form that the Parquet writer consumes. */
export const toSpanBatches = (blocks: readonly Uint8Array[]): AsyncIterable<SpanBatch> =>
  readSpanBatches(toAsyncIterable(blocks), { codec: realCodec, includesTrace: null });

export async function* toAsyncIterable<Item>(items: Iterable<Item>): AsyncGenerator<Item, void, undefined> {
  yield* items;
}
