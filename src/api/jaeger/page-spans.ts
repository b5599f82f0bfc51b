/**
 * Locates the spans in one page of a trace, with the fields that determine their place in the trace tree. A page is a
 * TracesData message of stored spans, which were validated on ingest.
 */
import { spanIdBytes } from '../../otlp/constants.ts';
import { iterateNestedMessages, makeMessageTag } from '../../otlp/read-object.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../otlp/walk.ts';
import { concatBytes, WireReader } from '../../otlp/wire.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';

/** The spans of one ScopeSpans message share their `scope`, and those of a resource its `resourceBytes`. */
export interface PageSpan extends SpanSlice {
  /** IDs are in hex. */
  readonly id: string;
  /** Empty if absent. */
  readonly parentId: string;
  readonly kind: number;
  readonly statusCode: number;
  readonly startNs: bigint;
  readonly endNs: bigint;
}

const resourceSpansTag = makeMessageTag(1);
/** `scope_spans` of ResourceSpans, and `spans` of ScopeSpans. */
const childTag = makeMessageTag(2);
const spansPerYield = 256;

/** Returns the spans in the order of the page. Yields periodically. Throws WireError if the page is malformed. */
export function* listPageSpans(page: Uint8Array): Generator<void, PageSpan[], void> {
  const bytes = Buffer.from(page.buffer, page.byteOffset, page.length);
  const fields = new SpanFields();
  const spans: PageSpan[] = [];
  for (const resourceReader of iterateNestedMessages(new WireReader(page), resourceSpansTag)) {
    const resourceBytes = readEnvelope(resourceReader);
    for (const scopeReader of iterateNestedMessages(resourceReader, childTag)) {
      const scope = { resourceBytes, scopeBytes: readEnvelope(scopeReader) };
      for (const { offset, end } of iterateNestedMessages(scopeReader, childTag)) {
        fields.read(bytes, offset, end);
        if (spans.push(toPageSpan(scope, bytes, fields)) % spansPerYield === 0) yield;
      }
    }
  }
  return spans;
}

/** Returns the fields of a message other than its children. Does not move the reader. */
function readEnvelope(reader: WireReader): Uint8Array {
  const { bytes, offset: start, end } = reader;
  const pieces: Uint8Array[] = [];
  let pieceStart = start;
  while (reader.offset < end) {
    const fieldStart = reader.offset;
    const tag = reader.readTag();
    reader.skip(tag);
    if (tag !== childTag) continue;
    if (fieldStart > pieceStart) pieces.push(bytes.subarray(pieceStart, fieldStart));
    pieceStart = reader.offset;
  }
  if (end > pieceStart) pieces.push(bytes.subarray(pieceStart, end));
  reader.offset = start;
  return pieces.length === 1 ? (pieces[0] as Uint8Array) : concatBytes(pieces);
}

function toPageSpan(scope: Scope, bytes: Buffer, fields: SpanFields): PageSpan {
  const { start, end, spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind, statusCode, startNs, endNs } = fields;
  const id = bytes.toString('hex', spanIdOffset, spanIdOffset + spanIdBytes);
  const parentId = bytes.toString('hex', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength);
  return { scope, bytes, start, end, id, parentId, kind, statusCode, startNs, endNs };
}
