/**
 * The values that keys such as `root.user.id` have in the traces that a join is currently visiting. If a trace has
 * several root spans, the earliest in the span's own tenant counts, because tenants can use the same trace ID. Only if
 * none was found there does the earliest in another tenant count.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import {
  createGroupValueReader,
  type GroupValueReader,
  type RootValueReader,
  type SpanGroupValues,
} from '../values/group-values.ts';
import { formatGroupKey, type GroupKey, selectKeyRecords } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ColumnSink } from '../scan/span-sink.ts';
import { omitSuperseded, type SpanSlice, type SpanVisitor, visitEachSpan } from '../spans/span-slice.ts';
import { findTraceRow } from '../tasks/trace-id-set.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { decodeKeyValues } from '../vector/key-values.ts';
import type { SharedRoots } from '../vector/trace-values.ts';

export const foreignRootWarning =
  'Some spans take their root keys from a root span in another tenant, which may only share their trace ID: query one tenant at a time.';

interface RootObserver {
  /** Called with the position of a key, and the scope of each root span that has it. */
  readonly onValue?: (position: number, scope: BlockScope) => void;
  /** Per key: the key of the query that a caveat about its hashing names. */
  readonly namedKeys?: readonly GroupKey[];
  /** Replaces `onValue` for the roots that are read from columns. */
  readonly onCaveat?: (caveat: string) => void;
  /** Called when `read` uses the root of another tenant. */
  readonly onForeignRoot?: () => void;
  /** Replaces the reader of group values. Columns have only those, so the roots are then read one by one. */
  readonly createReader?: (key: GroupKey) => Pick<GroupValueReader, 'read'>;
  /** Supplies those roots as partial spans. */
  readonly createColumnSink?: (time: TimeRangeNs, addSpan: SpanVisitor) => ColumnSink;
}

interface RootSpan {
  readonly tenant: string;
  readonly startNs: bigint;
  readonly values: readonly SpanGroupValues[];
}

const readTraceId = (bytes: Buffer, { traceIdOffset }: SpanFields): string =>
  bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes);

/** The values break ties, because the result must not depend on the order of the spans. */
const isEarlier = (a: RootSpan, b: RootSpan): boolean =>
  a.startNs === b.startNs ? JSON.stringify(a.values) < JSON.stringify(b.values) : a.startNs < b.startNs;

/** Reads the roots of the traces that have exactly one. `keys` are those of the values. */
export function createSharedRootReader(
  roots: SharedRoots,
  keys: readonly GroupKey[],
  onForeignRoot?: () => void,
): RootValueReader {
  const names = keys.map(formatGroupKey);
  const values = Buffer.from(roots.bytes.buffer);
  const readValue = (offset: number): SpanGroupValues =>
    offset < 0 ? null : decodeKeyValues(values.subarray(offset + 4, offset + 4 + values.readInt32LE(offset)));
  return (key, scope, bytes, { traceIdOffset }) => {
    const row = findTraceRow(roots.traceIds, bytes, traceIdOffset);
    const tenant = readValue(roots.tenantOffsets[row] ?? -1);
    if (tenant !== null && tenant[0] !== readTenant(scope)) onForeignRoot?.();
    return readValue(roots.offsets[names.indexOf(formatGroupKey(key))]?.[row] ?? -1);
  };
}

export class RootValues {
  readonly keys: readonly GroupKey[];
  readonly observer: RootObserver;
  /** Selects the log records that can give a root span a value. */
  readonly records: SpanCondition | undefined;
  readonly #names: readonly string[];
  readonly #readers;
  /** Per trace: the earliest root of each tenant. */
  readonly #roots = new Map<string, readonly RootSpan[]>();
  #shared: { readonly roots: SharedRoots; readonly read: RootValueReader } | null = null;

  constructor(keys: readonly GroupKey[], observer: RootObserver = {}) {
    this.keys = keys;
    this.records = selectKeyRecords(keys);
    this.#names = keys.map(formatGroupKey);
    this.#readers = keys.map((key) => observer.createReader?.(key) ?? createGroupValueReader(key));
    this.observer = observer;
  }

  /** The known roots, if workers can read them. */
  get shared(): SharedRoots | null {
    return this.#shared?.roots ?? null;
  }

  /** Replaces the known traces. */
  useShared(roots: SharedRoots): void {
    this.clear();
    this.#shared = { roots, read: createSharedRootReader(roots, this.keys, this.observer.onForeignRoot) };
  }

  /** Ignores spans that are not roots. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields) => {
    // A placeholder has no parent, although the missing span may have one.
    if (isRecordScope(scope) || !fields.isRoot(bytes)) return;
    const [traceId, tenant, { startNs }] = [readTraceId(bytes, fields), readTenant(scope), fields];
    const roots = this.#roots.get(traceId) ?? [];
    const known = roots.find((root) => root.tenant === tenant);
    if (known !== undefined && known.startNs < startNs) return;
    const values = this.#readers.map((reader) => reader.read(scope, bytes, fields));
    const root = { tenant, startNs, values };
    if (known !== undefined && !isEarlier(root, known)) return;
    for (const [position, texts] of values.entries()) if (texts !== null) this.observer.onValue?.(position, scope);
    this.#roots.set(traceId, [...roots.filter((other) => other !== known), root]);
  };

  /** Replaces the known traces with one whole trace. Returns whether it has a root. */
  *useTrace(spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    this.clear();
    yield* visitEachSpan(omitSuperseded(spans), (scope, bytes, fields) => this.addSpan(scope, bytes, fields));
    return this.#roots.size > 0;
  }

  has(traceId: Uint8Array): boolean {
    return this.#roots.has(Buffer.from(traceId).toString('latin1'));
  }

  readonly read: RootValueReader = (key, scope, bytes, fields) => {
    if (this.#shared !== null) return this.#shared.read(key, scope, bytes, fields);
    const roots = this.#roots.get(readTraceId(bytes, fields));
    if (roots === undefined) return null;
    const tenant = readTenant(scope);
    const root = roots.find((own) => own.tenant === tenant) ?? roots.reduce((a, b) => (isEarlier(b, a) ? b : a));
    if (root.tenant !== tenant) this.observer.onForeignRoot?.();
    return root.values[this.#names.indexOf(formatGroupKey(key))] ?? null;
  };

  clear(): void {
    this.#roots.clear();
    this.#shared = null;
  }
}
