/**
 * Which exports the spans of a block came in. If an export comes again within minutes, its spans count twice in all rows, and the
 * index can say how many those are (src/store/index/recent-exports.ts). No export is dropped: a name is no proof, and a lost span is
 * worse than a double one.
 *
 * A gateway joins small exports, and joins others the next time. So of what comes from a gateway, the spans of each resource count as
 * an export.
 *
 * An export takes 8 bytes: 45 bits of its name, `isSecondTry`, `isRest`, and 17 bits for its spans.
 */
import { toDataView } from '../record.ts';
import { type Fingerprint, fingerprintAt, mixed } from './fingerprint.ts';
import type { Scope } from './scope-table.ts';

export interface ListedExport {
  /** Made of the ids of its first and last span, and of their number: equal if the same export comes again. */
  readonly name: Fingerprint;
  /** Its spans in this block. */
  readonly spans: number;
  /** The block before has the beginning of the export. */
  readonly isRest: boolean;
  /** Another cell may have its spans, too: a gateway sent it there first. */
  readonly isSecondTry: boolean;
}

const listedExportBytes = 8;
/** An export with more spans in a block is listed several times. */
const spansMax = 2 ** 17 - 1;
const restBit = 2 ** 17;
const secondTryBit = 2 ** 18;
const spansAndBits = 2 ** 19;
const nameLowBits = 2 ** 13;

/** What is needed of a walked export. */
interface WalkedIds {
  readonly spanCount: number;
  readonly scopes: readonly Scope[];
  readonly spans: {
    readonly scope: Uint32Array;
    readonly traceIdOffset: Uint32Array;
    readonly spanIdOffset: Uint32Array;
  };
}

/** How a request with spans came. */
export interface ExportOrigin {
  readonly isFromGateway?: boolean;
  readonly isSecondTry?: boolean;
}

/** The exports that the spans from number `from` to before `to` are in. */
export function* exportsIn(
  request: Uint8Array,
  walked: WalkedIds,
  {
    from,
    to,
    isFromGateway = false,
    isSecondTry = false,
  }: { readonly from: number; readonly to: number } & ExportOrigin,
): Generator<ListedExport, void, void> {
  for (let first = 0; first < to;) {
    const end = isFromGateway ? endOfResource(walked, first) : walked.spanCount;
    const begin = Math.max(first, from);
    const spans = Math.min(end, to) - begin;
    if (spans > 0) yield { name: nameOf(request, walked, first, end), spans, isRest: begin > first, isSecondTry };
    first = end;
  }
}

function endOfResource({ spanCount, scopes, spans: { scope } }: WalkedIds, first: number): number {
  const resourceOf = (span: number): Uint8Array | undefined => scopes[scope[span] as number]?.resourceBytes;
  let end = first + 1;
  while (end < spanCount && (scope[end] === scope[first] || resourceOf(end) === resourceOf(first))) end += 1;
  return end;
}

function nameOf(request: Uint8Array, { spans }: WalkedIds, first: number, end: number): Fingerprint {
  const view = toDataView(request);
  let [high, low] = [mixed(end - first), mixed(first - end)];
  const take = (word: number): void => {
    high = mixed(high ^ word);
    low = mixed(Math.imul(low, 0x9e3779b1) ^ word);
  };
  for (const span of [first, end - 1]) {
    const trace = fingerprintAt(view, spans.traceIdOffset[span] as number);
    const idAt = spans.spanIdOffset[span] as number;
    for (const word of [trace, trace / 2 ** 32, view.getUint32(idAt), view.getUint32(idAt + 4)]) take(word);
  }
  return (high * nameLowBits + (low % nameLowBits)) as Fingerprint;
}

export function encodeExports(exports: readonly ListedExport[]): Uint8Array {
  const pieces = exports.flatMap((one) => [...piecesOf(one)]);
  const list = new Uint8Array(pieces.length * listedExportBytes);
  const view = toDataView(list);
  for (const [at, { name, spans, isRest, isSecondTry }] of pieces.entries()) {
    view.setUint32(at * listedExportBytes, Math.floor(name / nameLowBits));
    const low = (name % nameLowBits) * spansAndBits + spans + (isRest ? restBit : 0) + (isSecondTry ? secondTryBit : 0);
    view.setUint32(at * listedExportBytes + 4, low);
  }
  return list;
}

function* piecesOf(one: ListedExport): Generator<ListedExport, void, void> {
  for (let from = 0; from < one.spans; from += spansMax)
    yield { ...one, spans: Math.min(spansMax, one.spans - from), isRest: one.isRest || from > 0 };
}

/** What `encodeExports` was given. A list that is cut lacks its end. */
export function decodeExports(list: Uint8Array): ListedExport[] {
  const view = toDataView(list);
  return Array.from({ length: Math.floor(list.length / listedExportBytes) }, (_, at) => {
    const [high, low] = [view.getUint32(at * listedExportBytes), view.getUint32(at * listedExportBytes + 4)];
    return {
      name: (high * nameLowBits + Math.floor(low / spansAndBits)) as Fingerprint,
      spans: low & spansMax,
      isRest: (low & restBit) !== 0,
      isSecondTry: (low & secondTryBit) !== 0,
    };
  });
}
