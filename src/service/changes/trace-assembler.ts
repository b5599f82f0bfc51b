/**
 * Assembles traces from spans that arrive in several blocks, because the services of a request, and often its calls,
 * are exported separately. Timeouts use only the log's time, so all nodes assemble the same traces. All spans of
 * a trace belong to one tenant, even if other tenants use the same trace ID.
 */
import { KiB, MiB, nsPerMs, nsPerMsNumber } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { readTenant, withoutWriter } from '../../otlp/provenance.ts';
import { getResourceAttributes, readServiceName } from '../../otlp/span-fields.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { StoredSpan } from '../../query/spans/block-spans.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toTenantLabel } from '../../store/blocks/series-labels.ts';
import { addShortAttribute, isShortAttribute } from './short-attributes.ts';
import { PackedSpanBuffer } from './packed-spans.ts';
import type { WatchedResource, WatchedSpan } from './watched-span.ts';

/** Exporters typically send every five seconds. */
const assemblyWaitMs = 15_000;
/** A span that ended this long before it was stored is late: it comes from a backfill, an import or a backlog. */
export const lateAfterMs = 60_000;
/** Late spans are sent as fast as possible, not at the pace of an exporter. */
const lateAssemblyWaitMs = 2_000;
/** Beyond this limit, the oldest traces are released early. */
const maxBufferedSpans = 20_000;

interface PendingTrace {
  readonly firstSeenMs: number;
  /** Whether the first span was late. */
  readonly isLate: boolean;
  /** The addresses of the trace's spans in `PackedSpanBuffer`. */
  readonly recordAddresses: number[];
  readonly resources: WatchedResource[];
}

export class TraceAssembler {
  /** In insertion order, oldest first. */
  readonly #traces = new Map<string, PendingTrace>();
  readonly #resources = new ResourceInterner();
  readonly #spanBuffer = new PackedSpanBuffer();
  #spanCount = 0;
  /** The number of spans in late traces that have been added, and the number that have been taken. */
  readonly lateSpanCounts = { added: 0, taken: 0 };

  get isEmpty(): boolean {
    return this.#traces.size === 0;
  }

  add(span: StoredSpan, nowMs: number): void {
    const { traceIdOffset } = span.fields;
    const resource = this.#resources.intern(span.scope);
    const id = span.bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes) + (resource.tenant ?? '');
    const address = this.#spanBuffer.add(span);
    let trace = this.#traces.get(id);
    if (trace === undefined) {
      const endMs = Number(span.fields.startNs / nsPerMs) + span.fields.durationNs / nsPerMsNumber;
      trace = { firstSeenMs: nowMs, isLate: endMs < nowMs - lateAfterMs, recordAddresses: [], resources: [] };
      this.#traces.set(id, trace);
    }
    trace.recordAddresses.push(address);
    trace.resources.push(resource);
    this.#spanCount += 1;
    if (trace.isLate) this.lateSpanCounts.added += 1;
  }

  /** Removes and yields the traces that are probably complete. Must be called after each block. */
  *takeCompleted(nowMs: number): Generator<readonly WatchedSpan[], void, void> {
    this.#resources.endBlock();
    for (const [id, trace] of this.#traces) {
      const hasRoom = this.#spanCount <= maxBufferedSpans && !this.#spanBuffer.isFull;
      if (nowMs - trace.firstSeenMs < (trace.isLate ? lateAssemblyWaitMs : assemblyWaitMs) && hasRoom) return;
      this.#traces.delete(id);
      this.#spanCount -= trace.recordAddresses.length;
      if (trace.isLate) this.lateSpanCounts.taken += trace.recordAddresses.length;
      const spans = this.#read(trace);
      const [oldest] = this.#traces.values();
      this.#spanBuffer.releaseBefore(oldest?.recordAddresses[0] ?? this.#spanBuffer.endAddress);
      yield spans;
    }
  }

  #read({ recordAddresses, resources }: PendingTrace): WatchedSpan[] {
    const indexByKey = new Map<string, number>();
    const uniqueIndexes: number[] = [];
    for (const [index, address] of recordAddresses.entries()) {
      const key = this.#spanBuffer.readSpanKey(address);
      // Skip a resent span.
      if (indexByKey.has(key)) continue;
      indexByKey.set(key, uniqueIndexes.push(index) - 1);
    }
    return uniqueIndexes.map((index) =>
      this.#spanBuffer.read(recordAddresses[index] as number, resources[index] as WatchedResource, indexByKey),
    );
  }
}

/** The calls of a minute have all been counted once the log's time is this far past the end of that minute. */
export const countingDelayMs = assemblyWaitMs;

const maxInternedBytes = 16 * MiB;
/** Each resource counts as at least this size, which also bounds their number. */
const minResourceBytes = 4 * KiB;

/** Interns resources by their bytes, because every block repeats them. */
class ResourceInterner {
  readonly #resources = new BoundedCache<string, WatchedResource>(maxInternedBytes);
  /** Caches the scopes of the current block. */
  readonly #byScope = new Map<BlockScope, WatchedResource>();

  intern(scope: BlockScope): WatchedResource {
    const cached = this.#byScope.get(scope);
    if (cached !== undefined) return cached;
    const { buffer, byteOffset, length } = withoutWriter(scope.resourceBytes);
    const resourceBytes = Buffer.from(buffer, byteOffset, length);
    const key = resourceBytes.toString('latin1');
    let resource = this.#resources.peek(key);
    if (resource === undefined) {
      resource = decodeResource(resourceBytes);
      this.#resources.set(key, resource, Math.max(length, minResourceBytes));
    }
    this.#byScope.set(scope, resource);
    return resource;
  }

  /** Scope objects are not shared between blocks. */
  endBlock(): void {
    this.#byScope.clear();
  }
}

function decodeResource(resourceBytes: Buffer): WatchedResource {
  const ranges = getResourceAttributes(resourceBytes);
  const { length, start, end } = ranges;
  const attributes = new Map<string, string>();
  for (let index = 0; index < length; index += 1) {
    const [attributeStart, attributeEnd] = [start[index] as number, end[index] as number];
    if (isShortAttribute(resourceBytes, attributeStart, attributeEnd))
      addShortAttribute(attributes, resourceBytes, attributeStart, attributeEnd);
  }
  // The service name is used even if it is not short.
  const service = Buffer.from(readServiceName(resourceBytes, ranges)).toString();
  attributes.delete('service.name');
  return { tenant: toTenantLabel(readTenant({ resourceBytes })), service, attributes };
}
