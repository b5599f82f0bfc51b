/**
 * A reference implementation of rollups, based on a full scan of the exports. It decodes them with protobufjs and
 * shares no code with `src`.
 */
import { isIP } from 'node:net';
import { decodeTraces, type SpanContent } from '../../fuzz/reference-export.ts';

/** The spans of one series that start in the same minute. */
export interface ReferenceRollup {
  readonly service: string;
  readonly version: string;
  readonly operation: string;
  /** The address that the spans called. */
  readonly to: string;
  /** The span kind, status code and root flag, from `formatLabelBits`. */
  readonly bits: string;
  readonly minute: number;
  longestUs: number;
  /** Span counts by duration bucket. */
  readonly buckets: Map<number, number>;
}

export const getRollupKey = ({
  service,
  version,
  operation,
  to,
  bits,
  minute,
}: Omit<ReferenceRollup, 'longestUs' | 'buckets'>) => JSON.stringify([service, version, operation, to, bits, minute]);

/** Returns the rollups, keyed by `getRollupKey`. */
export function computeReferenceRollups(requests: readonly Uint8Array[]): Map<string, ReferenceRollup> {
  const rows = new Map<string, ReferenceRollup>();
  for (const request of requests)
    for (const { resource, scopeSpans } of decodeTraces(request)?.resourceSpans ?? []) {
      const resourceAttributes = groupStringValues(resource?.attributes ?? []);
      const service = resourceAttributes.get('service.name')?.at(-1) ?? '';
      const version = resourceAttributes.get('service.version')?.at(-1) ?? '';
      for (const span of scopeSpans.flatMap(({ spans }) => spans)) addSpan(rows, service, version, span);
    }
  return rows;
}

interface DecodedSpan {
  readonly name: Uint8Array;
  readonly kind: number;
  readonly parentSpanId: Uint8Array;
  readonly status?: { readonly code: number };
}

function addSpan(rows: Map<string, ReferenceRollup>, service: string, version: string, span: SpanContent): void {
  const { name, kind, parentSpanId, status } = span as unknown as DecodedSpan;
  const [startNs, endNs] = [toBigInt(span.startTimeUnixNano), toBigInt(span.endTimeUnixNano)];
  const durationNs = endNs > startNs ? endNs - startNs : 0n;
  const code = status?.code ?? 0;
  const row: ReferenceRollup = {
    service,
    version,
    operation: Buffer.from(name).toString(),
    to: findCalledAddress(kind, groupStringValues(span.attributes)),
    bits: formatLabelBits(
      kind < 0 || kind > 7 ? 7 : kind,
      code < 0 || code > 3 ? 3 : code,
      parentSpanId.every((byte) => !byte),
    ),
    minute: Number(startNs / 60_000_000_000n),
    longestUs: 0,
    buckets: new Map(),
  };
  const mergedRow = rows.get(getRollupKey(row)) ?? row;
  rows.set(getRollupKey(row), mergedRow);
  mergedRow.longestUs = Math.max(mergedRow.longestUs, Number((durationNs + 999n) / 1_000n));
  const bucket = computeReferenceBucket(durationNs);
  mergedRow.buckets.set(bucket, (mergedRow.buckets.get(bucket) ?? 0) + 1);
}

export const formatLabelBits = (kind: number, status: number, isRoot: boolean): string =>
  `${kind} ${status} ${isRoot ? 'root' : 'child'}`;

const toBigInt = ({ low, high }: { readonly low: number; readonly high: number }): bigint =>
  (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);

/** Groups attribute values by key. A value that is not a string becomes the empty string. */
function groupStringValues(attributes: SpanContent['attributes']): Map<string, string[]> {
  const valuesByKey = new Map<string, string[]>();
  for (const { key, value } of attributes) {
    const text = (value as { readonly stringValue?: Uint8Array } | undefined)?.stringValue;
    const name = Buffer.from(key).toString();
    valuesByKey.set(name, [...(valuesByKey.get(name) ?? []), Buffer.from(text ?? []).toString()]);
  }
  return valuesByKey;
}

/**
 * Returns the first address that is present, in order of precedence. If a key is repeated, its last usable value wins.
 */
function findCalledAddress(kind: number, valuesByKey: ReadonlyMap<string, readonly string[]>): string {
  const findLastValue = (key: string, isUsable = (text: string): boolean => text !== ''): string =>
    valuesByKey.get(key)?.findLast(isUsable) ?? '';
  if (kind === 5) return findLastValue('messaging.destination.name');
  if (kind !== 3 && kind !== 4) return '';
  const addresses = [
    findLastValue('server.service.name'),
    findLastValue('service.peer.name'),
    findLastValue('peer.service'),
    findLastValue('server.address', (text) => text !== '' && isIP(text) === 0),
    findLastValue('messaging.destination.name'),
    findLastValue('rpc.service'),
    findLastValue('net.peer.name'),
    findLastValue('http.host'),
    findLastValue('server.address'),
  ];
  return addresses.find((address) => address !== '') ?? '';
}

/** Returns the bucket of a duration, on a log-linear scale of `ns - 1` with 16 buckets per power of two. */
export function computeReferenceBucket(ns: bigint): number {
  if (ns <= 1n) return 0;
  const last = ns - 1n;
  let [octave, octaveStart] = [1, 1n];
  for (; 2n * octaveStart <= last; octaveStart *= 2n) octave += 1;
  let subBucket = 0n;
  while (16n * last >= (16n + subBucket + 1n) * octaveStart) subBucket += 1n;
  return Math.min(1_023, 16 * octave + Number(subBucket));
}
