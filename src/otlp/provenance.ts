/**
 * The tenant and writer of stored spans (rule C9 in docs/protocol.md). The node that receives an export records them as
 * fields in front of the bytes of each resource:
 *
 *   ResourceSpans field 536,870,001   the writer; absent if the client was not authenticated
 *   ResourceSpans field 536,870,002   the tenant; absent for the default tenant
 *   ResourceSpans field 536,870,003   the redaction stamp (rule C10); absent if no redaction rules applied
 *
 * Everything that stores, moves or hashes a resource therefore covers them. The fields are recognized only in that
 * position and order. Ingest strips any that the client put there, so the writer and tenant cannot be forged.
 *
 * The web UI shares this file, so it must not use Node.js APIs.
 */
import { defaultTenant, isTenantName } from '../common/tenants.ts';
import type { Scope } from './walk.ts';
import { concatBytes, encodeBytesField, putBytes } from './wire.ts';

export interface Provenance {
  readonly tenant: string;
  /** The name of the authenticated client, or null if there was none. */
  readonly writer: string | null;
}

type Resource = Pick<Scope, 'resourceBytes'>;

const [writerField, tenantField] = [536_870_001, 536_870_002];
export const stampField = 536_870_003;
/** The encoded tags of the fields. */
const writerTag = /* @__PURE__ */ Uint8Array.of(0x8a, 0xc7, 0xff, 0xff, 0x0f);
const tenantTag = /* @__PURE__ */ Uint8Array.of(0x92, 0xc7, 0xff, 0xff, 0x0f);
export const stampTag: Uint8Array = /* @__PURE__ */ Uint8Array.of(0x9a, 0xc7, 0xff, 0xff, 0x0f);
const noBytes: Uint8Array = /* @__PURE__ */ new Uint8Array(0);
const [encoder, decoder] = [/* @__PURE__ */ new TextEncoder(), /* @__PURE__ */ new TextDecoder()];

/** Returns the bounds of the value if the field at `offset` has this tag, and otherwise null. */
function findValueBounds(bytes: Uint8Array, offset: number, tag: Uint8Array): { start: number; end: number } | null {
  for (let index = 0; index < tag.length; index += 1) if (bytes[offset + index] !== tag[index]) return null;
  let start = offset + tag.length;
  let length = 0;
  for (let scale = 1, byte = 0x80; byte >= 0x80; scale *= 0x80, start += 1) {
    byte = bytes[start] ?? 0;
    length += (byte & 0x7f) * scale;
  }
  return { start, end: start + length };
}

const findWriterEnd = (bytes: Uint8Array): number => findValueBounds(bytes, 0, writerTag)?.end ?? 0;

/** Returns a view of the tenant's name. It is empty for the default tenant. */
export function readTenantBytes({ resourceBytes }: Resource): Uint8Array {
  const value = findValueBounds(resourceBytes, findWriterEnd(resourceBytes), tenantTag);
  return value === null ? noBytes : resourceBytes.subarray(value.start, value.end);
}

/** A direct-mapped cache of decoded names, because scans read the tenant of every scope in every block. */
const tenantCacheSlots = 4_096;
const cachedTenants = /* @__PURE__ */ new Map<number, string>();

export function readTenant({ resourceBytes: bytes }: Resource): string {
  const value = findValueBounds(bytes, findWriterEnd(bytes), tenantTag);
  if (value === null) return defaultTenant;
  const { start } = value;
  const end = Math.min(value.end, bytes.length);
  if (end <= start) return defaultTenant;
  let slot = 0;
  for (let offset = start; offset < end; offset += 1) slot = (slot * 31 + (bytes[offset] as number)) % tenantCacheSlots;
  const cached = cachedTenants.get(slot);
  if (cached?.length === end - start && hasAsciiAt(cached, bytes, start)) return cached;
  const tenant = decoder.decode(bytes.subarray(start, end));
  if (isTenantName(tenant)) cachedTenants.set(slot, tenant);
  return tenant;
}

function hasAsciiAt(text: string, bytes: Uint8Array, start: number): boolean {
  for (let index = 0; index < text.length; index += 1)
    if (text.charCodeAt(index) !== bytes[start + index]) return false;
  return true;
}

export function readWriter({ resourceBytes }: Resource): string | null {
  const value = findValueBounds(resourceBytes, 0, writerTag);
  return value && decoder.decode(resourceBytes.subarray(value.start, value.end));
}

function findTenantEnd(bytes: Uint8Array): number {
  const writerEnd = findWriterEnd(bytes);
  return findValueBounds(bytes, writerEnd, tenantTag)?.end ?? writerEnd;
}

/** Returns an empty string if the resource has no stamp (redaction/redaction-stamp.ts). */
export function readRedactionStamp({ resourceBytes }: Resource): string {
  const value = findValueBounds(resourceBytes, findTenantEnd(resourceBytes), stampTag);
  return value === null ? '' : decoder.decode(resourceBytes.subarray(value.start, value.end));
}

/** Adds a stamp to a resource from `withProvenance`. */
export function withRedactionStamp(resourceBytes: Uint8Array, stamp: string): Uint8Array {
  if (stamp === '') return resourceBytes;
  const offset = findTenantEnd(resourceBytes);
  const field = encodeBytesField(stampField, encoder.encode(stamp));
  return concatBytes([resourceBytes.subarray(0, offset), field, resourceBytes.subarray(offset)]);
}

export const readProvenance = (resource: Resource): Provenance => ({
  tenant: readTenant(resource),
  writer: readWriter(resource),
});

/** The fields of `Provenance` that were recorded. The default tenant never is. */
export interface RecordedProvenance {
  readonly tenant?: string;
  readonly writer?: string;
}

/** `resourceBytes` may also be a whole ResourceSpans message from a node, which starts with the resource's bytes. */
export function readRecordedProvenance(resourceBytes: Uint8Array): RecordedProvenance {
  const writer = findValueBounds(resourceBytes, 0, writerTag);
  const tenant = findValueBounds(resourceBytes, writer?.end ?? 0, tenantTag);
  const decode = ({ start, end }: { start: number; end: number }): string =>
    decoder.decode(resourceBytes.subarray(start, end));
  return { ...(tenant && { tenant: decode(tenant) }), ...(writer && { writer: decode(writer) }) };
}

/**
 * Returns the part of a resource that is compared to detect duplicate spans (rule C4 in docs/protocol.md). It also
 * excludes the redaction stamp, which can differ between two copies of a span.
 */
export function withoutWriter(resourceBytes: Uint8Array): Uint8Array {
  const end = findWriterEnd(resourceBytes);
  const tenantEnd = findValueBounds(resourceBytes, end, tenantTag)?.end ?? end;
  const stamp = findValueBounds(resourceBytes, tenantEnd, stampTag);
  if (stamp === null) return end === 0 ? resourceBytes : resourceBytes.subarray(end);
  const rest = resourceBytes.subarray(stamp.end);
  return tenantEnd === end ? rest : concatBytes([resourceBytes.subarray(end, tenantEnd), rest]);
}

/** Returns the resource as the client sent it. */
export function withoutProvenance(resourceBytes: Uint8Array): Uint8Array {
  for (let offset = 0; ;) {
    const value =
      findValueBounds(resourceBytes, offset, writerTag) ??
      findValueBounds(resourceBytes, offset, tenantTag) ??
      findValueBounds(resourceBytes, offset, stampTag);
    if (value === null) return offset === 0 ? resourceBytes : resourceBytes.subarray(offset);
    offset = value.end;
  }
}

/** Returns the bytes that precede each resource. They are empty for an anonymous client of the default tenant. */
export const encodeProvenance = ({ tenant, writer }: Provenance): Uint8Array =>
  concatBytes([
    writer === null ? noBytes : encodeBytesField(writerField, encoder.encode(writer)),
    tenant === defaultTenant ? noBytes : encodeBytesField(tenantField, encoder.encode(tenant)),
  ]);

const maxCachedPrefixes = 4_096;
const cachedPrefixes = /* @__PURE__ */ new Map<string, Uint8Array>();

/** Caches `encodeProvenance`, which is a noticeable part of the cost of a small export. */
function getPrefix(provenance: Provenance): Uint8Array {
  const { tenant, writer } = provenance;
  // The key is unambiguous, because a tenant name cannot contain a space.
  const key = writer === null ? tenant : `${tenant} ${writer}`;
  let prefix = cachedPrefixes.get(key);
  if (prefix === undefined) {
    if (cachedPrefixes.size === maxCachedPrefixes) cachedPrefixes.clear();
    cachedPrefixes.set(key, (prefix = encodeProvenance(provenance)));
  }
  return prefix;
}

/**
 * Replaces the provenance of all scopes. Adjacent scopes that shared a `resourceBytes` object share its replacement.
 */
export function withProvenance(scopes: readonly Scope[], provenance: Provenance): readonly Scope[] {
  const isAnonymous = provenance.writer === null && provenance.tenant === defaultTenant;
  if (isAnonymous && scopes.every(({ resourceBytes }) => withoutProvenance(resourceBytes) === resourceBytes))
    return scopes;
  const prefix = getPrefix(provenance);
  const startsResource = (index: number): boolean =>
    index === 0 || scopes[index]?.resourceBytes !== scopes[index - 1]?.resourceBytes;
  // All resources share one buffer, because allocating a buffer costs much more than filling it.
  let maxBytes = 0;
  for (const [index, { resourceBytes }] of scopes.entries())
    if (startsResource(index)) maxBytes += prefix.length + resourceBytes.length;
  const buffer = new Uint8Array(maxBytes);
  let offset = 0;
  let replacement = noBytes;
  return scopes.map(({ resourceBytes, scopeBytes }, index) => {
    if (startsResource(index)) {
      const start = offset;
      offset = putBytes(buffer, putBytes(buffer, start, prefix), withoutProvenance(resourceBytes));
      replacement = buffer.subarray(start, offset);
    }
    return { resourceBytes: replacement, scopeBytes };
  });
}
