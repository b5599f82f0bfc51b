/** Reads a stored span whole, for conditions that only TraceQL has, and for answers. */
import { readScope, readSpan, type DecodedSpan } from '../../otlp/read-trace.ts';
import { WireReader } from '../../otlp/wire.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';

const scopes = new WeakMap<Scope, ReturnType<typeof readScope>>();

/** The span message is bytes[start, end). */
export interface StoredSpan {
  readonly scope: Scope;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

/** A condition and an answer often read the same span one after the other. */
let last: { readonly bytes: Uint8Array; readonly start: number; readonly span: DecodedSpan } | null = null;

export function readStored({ scope, bytes, start, end }: StoredSpan): DecodedSpan {
  if (last !== null && last.bytes === bytes && last.start === start) return last.span;
  last = { bytes, start, span: readSpan(readKnown(scope), bytes, start, end) };
  return last.span;
}

function readKnown(scope: Scope): ReturnType<typeof readScope> {
  let known = scopes.get(scope);
  if (known === undefined) scopes.set(scope, (known = readScope(scope)));
  return known;
}

/** Names, numbers and reasons are shorter than this. */
const shortBytes = 16 * 1024;

/** The same without its long attributes and events, such as prompts: to read these takes most of the time. */
export function readShort(stored: StoredSpan): DecodedSpan {
  const { scope, bytes, start, end } = stored;
  if (end - start <= shortBytes) return readStored(stored);
  const fields = new WireReader(bytes, start, end);
  const short: Uint8Array[] = [];
  for (let from = start; from < end; from = fields.offset) {
    fields.skip(fields.readTag());
    if (fields.offset - from <= shortBytes) short.push(bytes.subarray(from, fields.offset));
  }
  const rest = Buffer.concat(short);
  return readSpan(readKnown(scope), rest, 0, rest.length);
}
