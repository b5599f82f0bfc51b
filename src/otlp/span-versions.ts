/**
 * Spans with the same tenant, IDs, service, kind and start microsecond are *versions* of one span, for example one that
 * was sent while in progress, or imported from a store that keeps only microseconds. Versions with equal contents are
 * *copies*. An aggregation counts the first finished version, or else the first one, which *supersedes* the others
 * (rule S7 in docs/protocol.md).
 */
import { nsPerUs } from '../common/units.ts';
import { sortAttributes } from './attribute-order.ts';
import { spanIdBytes, traceIdBytes } from './constants.ts';
import { decodeLatin1 } from './encoded-fields.ts';
import { readTenant } from './provenance.ts';
import { span as spanSchema } from './schema.ts';
import { readServiceName, type SpanFields } from './span-fields.ts';
import { computeSpanIdentity, sortScopeAttributes } from './trace-merge.ts';
import type { Scope } from './walk.ts';

/** SDKs export a span in progress with the end time 0. */
export const isFinished = ({ startNs, endNs }: SpanFields): boolean => endNs >= startNs;

const originsByResource = new WeakMap<Uint8Array, string>();

/** Returns the tenant and the service, which all versions of a span share. */
export const formatVersionOrigin = (scope: Scope): string =>
  originsByResource.getOrInsertComputed(
    scope.resourceBytes,
    () => `${readTenant(scope)} ${decodeLatin1(readServiceName(scope.resourceBytes))}`,
  );

/** The result is equal for all versions of a span. */
export function formatVersionId(scope: Scope, bytes: Uint8Array, fields: SpanFields): string {
  const { traceIdOffset, spanIdOffset, kind, startNs } = fields;
  const traceId = decodeLatin1(bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes));
  const spanId = decodeLatin1(bytes.subarray(spanIdOffset, spanIdOffset + spanIdBytes));
  return `${traceId}${spanId}${kind} ${startNs / nsPerUs} ${formatVersionOrigin(scope)}`;
}

/** The result is equal for all copies of a span (rule C4). */
export const hashSpanContents = (scope: Scope, span: Uint8Array): string =>
  decodeLatin1(computeSpanIdentity(sortScopeAttributes(scope), sortAttributes(spanSchema, span)));
