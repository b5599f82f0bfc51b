/**
 * Reads the deduplicated spans of one trace: the same spans that a lookup returns, but not assembled into a response.
 */
import { SpanCollection } from '../../otlp/span-collection.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { collectSpans, groupByScope } from '../../otlp/trace-merge.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import { getUint32 } from '../../store/record.ts';
import type { ReadView } from '../read-view.ts';
import type { Visibility } from '../visibility.ts';
import { type StoredSpan, visitTraceSpans } from './block-spans.ts';
import type { OpenBlock, OpenBlockCache } from './block-cache.ts';
import { scanConcurrency } from './candidate-blocks.ts';
import type { SpanSlice } from './span-slice.ts';

const spansPerYield = 256;

/**
 * Reads the data that holds a trace: from `view.remote` if there is one, otherwise the last `maxBlocks` of its blocks.
 * Resolves with a job that extracts the visible spans.
 */
export async function readTraceSpans(
  view: ReadView,
  traceId: Uint8Array,
  cache: OpenBlockCache,
  maxBlocks = Infinity,
): Promise<Generator<void, SpanSlice[], void>> {
  const { remote, visibility } = view;
  if (remote !== undefined) return extractFromMessages(await remote.read(traceId), traceId, visibility);
  const addresses = (await view.findBlocks(traceId)).slice(-maxBlocks);
  const collected: CollectedSpans = { spans: [], spanIdHashes: new Set() };
  const blocks: OpenBlock[] = [];
  for (let offset = 0; offset < addresses.length; offset += scanConcurrency) {
    // A packed block retains its whole pack, and a long trace can have spans in thousands of packs.
    if (blocks.some((block) => block instanceof PackedBlock))
      await view.executor.run(collectFromBlocks(blocks.splice(0), traceId, visibility, collected));
    const batch = addresses
      .slice(offset, offset + scanConcurrency)
      .map(({ source, index }) => cache.open(source, index));
    for (const block of await Promise.all(batch)) if (block !== null) blocks.push(block);
  }
  return extractFromBlocks(blocks, traceId, visibility, collected);
}

interface CollectedSpans {
  readonly spans: SpanSlice[];
  readonly spanIdHashes: Set<number>;
}

function* collectFromBlocks(
  blocks: readonly OpenBlock[],
  traceId: Uint8Array,
  visibility: Visibility,
  { spans, spanIdHashes }: CollectedSpans,
): Generator<void, void, void> {
  const collect = ({ scope, bytes, fields: { start, end, spanIdOffset } }: StoredSpan): void => {
    // 52 bits of the ID. A collision only costs time: the merge below compares whole IDs.
    const high = getUint32(bytes, spanIdOffset);
    spanIdHashes.add(((high >>> 12) ^ (high & 0xfff)) * 2 ** 32 + getUint32(bytes, spanIdOffset + 4));
    spans.push({ scope, bytes, start, end });
  };
  for (const block of blocks) yield* visitTraceSpans(block, { traceId, visibility }, collect);
}

/** `collected` holds the spans of the blocks that precede `blocks`. */
function* extractFromBlocks(
  blocks: readonly OpenBlock[],
  traceId: Uint8Array,
  visibility: Visibility,
  collected: CollectedSpans,
): Generator<void, SpanSlice[], void> {
  yield* collectFromBlocks(blocks, traceId, visibility, collected);
  const { spans, spanIdHashes } = collected;
  if (spanIdHashes.size === spans.length) return spans;
  // Spans with the same ID may be resent copies. Only the merge that lookups use can distinguish them.
  const collection = new SpanCollection();
  const fields = new SpanFields();
  for (const { scope, bytes, start, end } of spans) {
    fields.read(bytes, start, end);
    collection.addCopy(scope, bytes, fields);
    if (collection.length % spansPerYield === 0) yield;
  }
  return yield* deduplicate(collection);
}

/** Extracts the visible spans of a trace from TracesData messages. */
export function* extractFromMessages(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  visibility: Visibility,
): Generator<void, SpanSlice[], void> {
  return yield* deduplicate(yield* collectSpans(messages, traceId, visibility.allowsScope));
}

function* deduplicate(collection: SpanCollection): Generator<void, SpanSlice[], void> {
  const resources = yield* groupByScope(collection);
  return resources.flat().flatMap(({ scope, rows }) =>
    rows.map((row) => ({
      scope,
      bytes: collection.getSlice(row),
      start: collection.start[row] as number,
      end: collection.end[row] as number,
    })),
  );
}
