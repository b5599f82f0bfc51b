/** The spans of one trace, each once: what a lookup would answer, without putting it together. */
import { SpanCollection } from '../../otlp/span-collection.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { collectSpans, groupByScope } from '../../otlp/trace-merge.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { getUint32 } from '../../store/record.ts';
import type { ReadView } from '../read-view.ts';
import type { Visibility } from '../visibility.ts';
import { type StoredSpan, walkingTrace } from './block-spans.ts';
import type { OpenBlock, OpenBlocks } from './open-blocks.ts';
import { scanConcurrency } from './span-scan.ts';

/** The span message is bytes[start, end). */
export interface FoundSpan {
  readonly scope: Scope;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

/** Spans that are read again without a pause. */
const spansPerStep = 256;

/**
 * Reads the data that holds a trace: from `view.remote` if there is one, otherwise the last `blocksMax` of its blocks.
 * Resolves with a job that extracts the visible spans.
 */
export async function readTraceSpans(
  view: ReadView,
  traceId: Uint8Array,
  cache: OpenBlocks,
  blocksMax = Infinity,
): Promise<Generator<void, FoundSpan[], void>> {
  const { remote, visibility } = view;
  if (remote !== undefined) return extractFromMessages(await remote.read(traceId), traceId, visibility);
  const addresses = (await view.findBlocks(traceId)).slice(-blocksMax);
  const blocks: OpenBlock[] = [];
  for (let at = 0; at < addresses.length; at += scanConcurrency) {
    const batch = addresses.slice(at, at + scanConcurrency).map(({ source, index }) => cache.open(source, index));
    for (const block of await Promise.all(batch)) if (block !== null) blocks.push(block);
  }
  return extractFromBlocks(blocks, traceId, visibility);
}

function* extractFromBlocks(
  blocks: readonly OpenBlock[],
  traceId: Uint8Array,
  visibility: Visibility,
): Generator<void, FoundSpan[], void> {
  const spans: FoundSpan[] = [];
  const ids = new Set<number>();
  const take = ({ scope, bytes, fields: { start, end, spanIdOffset } }: StoredSpan): void => {
    // 52 bits of the ID. A collision only costs time: the merge below compares whole IDs.
    const high = getUint32(bytes, spanIdOffset);
    ids.add(((high >>> 12) ^ (high & 0xfff)) * 2 ** 32 + getUint32(bytes, spanIdOffset + 4));
    spans.push({ scope, bytes, start, end });
  };
  for (const block of blocks) yield* walkingTrace(block.reader, { traceId, visibility }, take, block);
  if (ids.size === spans.length) return spans;
  // Spans with the same id can be one that was sent twice. Only the merge of a lookup can tell.
  const found = new SpanCollection();
  const fields = new SpanFields();
  for (const { scope, bytes, start, end } of spans) {
    fields.read(bytes, start, end);
    found.addCopy(scope, bytes, fields);
    if (found.length % spansPerStep === 0) yield;
  }
  return yield* distinct(found);
}

/** `messages` are TracesData. */
export function* extractFromMessages(
  messages: readonly Uint8Array[],
  traceId: Uint8Array,
  visibility: Visibility,
): Generator<void, FoundSpan[], void> {
  return yield* distinct(yield* collectSpans(messages, traceId, visibility.allowsScope));
}

function* distinct(found: SpanCollection): Generator<void, FoundSpan[], void> {
  const resources = yield* groupByScope(found);
  return resources.flat().flatMap(({ scope, rows }) =>
    rows.map((row) => ({
      scope,
      bytes: found.getSlice(row),
      start: found.start[row] as number,
      end: found.end[row] as number,
    })),
  );
}
