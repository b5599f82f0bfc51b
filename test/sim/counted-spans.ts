/**
 * The reference model for span statistics (invariants Q6, Q8 and Q10 in invariants.ts). It generates spans that start
 * within a few minutes, including late spans and spans in the first nanosecond of a minute, and tracks the committed entries
 * that contain them. It finds spans by scanning payloads for their IDs, and shares no code with what it checks.
 */
import { spanKind } from '../../src/otlp/constants.ts';
import type { Entry } from '../../src/raft/types.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../support/protobuf-writer.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

export const countedServices = ['counted one', 'counted two'] as const;
/** Every counted span repeats its service in this attribute, which the rollups lack. */
export const serviceAttribute = 'counted';

const minuteNs = 60_000_000_000n;
const firstMinute = BigInt(epochMs) / 60_000n;
/** Offsets from the minute in which the run starts. */
const startMinutes = [-200n, -1n, 0n, 0n, 1n, 2n] as const;
/** The ID of a counted span is this prefix followed by the span's number. */
const spanIdPrefix = Buffer.from('c0047ed5', 'hex');
/** With its tag and length, which tell it from the ID of a parent. */
const spanIdField = Buffer.concat([Buffer.of(0x12, 8), spanIdPrefix]);
/** More than the 1,024 span names that a block counts separately. The rest go into an overflow series per service. */
const wideExportSpans = 1_100;

export interface CountedExport {
  readonly body: Buffer;
  /** The numbers of its spans. A number can occur twice. */
  readonly spans: readonly number[];
}

/** Inclusive bounds, in nanoseconds since the Unix epoch. */
export interface CountedRange {
  readonly fromNs: bigint;
  readonly toNs: bigint;
}

/** Covers every minute that has counted spans. */
export const allMinutes: CountedRange = {
  fromNs: (firstMinute - 201n) * minuteNs,
  toNs: (firstMinute + 4n) * minuteNs - 1n,
};

/** Bounds of a correct count, keyed by `service minute`. */
export interface CountedBounds {
  /** The distinct spans that must be counted. */
  readonly atLeast: ReadonlyMap<string, number>;
  /** The distinct spans that may be counted. */
  readonly distinctAtMost: ReadonlyMap<string, number>;
  /** Like `distinctAtMost`, including their copies. */
  readonly atMost: ReadonlyMap<string, number>;
  /** Whether one of the spans that must be counted is stored more than once. */
  readonly hasCopies: boolean;
  /** The distinct spans by `service`, and those with a parent in another one by `service from parent`. */
  readonly mapBounds: ReadonlyMap<string, { readonly min: number; readonly max: number }>;
}

/** The state of the log when a query started. */
export interface QuerySnapshot {
  /** The node had applied at least up to this index. */
  readonly applied: number;
  /** The last index that the applied trims had expired. */
  readonly trimmed: number;
  /**
   * The queried node, if it had received a snapshot but not yet applied the trim entry behind it. Such a node cannot
   * tell which blocks of its local log were replicated and have since expired, so it may still count their spans
   * (rule H10 in docs/protocol.md).
   */
  readonly nodeBehindTrim: string | null;
}

/** The state of the node that serves a stale query. */
export interface QueriedNode {
  readonly id: string;
  readonly applied: number;
  readonly base: number;
}

interface CountedSpan {
  readonly service: string;
  readonly startNs: bigint;
  readonly traceId: Uint8Array;
  /** The number of its parent, which may be in another trace, or never be sent. */
  readonly parent: number;
  readonly encoded: Buffer;
}

function toSpanId(span: number): Buffer {
  const id = Buffer.alloc(8);
  spanIdPrefix.copy(id);
  id.writeUInt32BE(span, spanIdPrefix.length);
  return id;
}

export class CountedSpans {
  /** Indexed by span number. */
  readonly #spans: CountedSpan[] = [];
  /** For each span, the node that it was sent to on each attempt. */
  readonly #recipients: string[][] = [];
  /** Every commit of a span, in log order: the span's number and the entry's index. */
  readonly #committed: { readonly span: number; readonly entry: number }[] = [];
  /** Every trim: its own index, and the last index that it expired. */
  readonly #trims: { readonly entry: number; readonly upTo: number }[] = [];
  #highestCommitted = 0;

  /** Called when an entry is applied for the first time on any node. */
  onCommitted({ index, kind, payload }: Entry): void {
    this.#highestCommitted = index;
    if (kind === 'trim') this.#trims.push({ entry: index, upTo: decodeTrim(payload).position.index });
    if (kind !== 'block') return;
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
    for (let offset = bytes.indexOf(spanIdField); offset >= 0; offset = bytes.indexOf(spanIdField, offset + 1))
      this.#committed.push({ span: bytes.readUInt32BE(offset + spanIdField.length), entry: index });
  }

  /** Creates an export. If `isWide`, its spans have more distinct names than a block keeps. */
  createExport(random: SimRandom, isWide: boolean): CountedExport {
    const traceId = (random.below(3) > 0 ? this.#spans.at(-1)?.traceId : null) ?? random.bytes(16);
    const service = random.pick(countedServices);
    const spans = Array.from({ length: isWide ? wideExportSpans : 1 + random.below(4) }, (_, name) => {
      const offsetNs = random.pick([0n, 0n, BigInt(random.below(60_000)) * 1_000_000n, minuteNs - 1n]);
      const startNs = (firstMinute + random.pick(startMinutes)) * minuteNs + offsetNs;
      // A parent can be sent before or after its child.
      const parent = Math.max(0, this.#spans.length + random.pick([-4, -2, -1, 2, 4]));
      const encoded = messageField(2, [
        bytesField(1, traceId),
        bytesField(2, toSpanId(this.#spans.length)),
        bytesField(4, toSpanId(parent)),
        bytesField(5, `name ${name}`),
        varintField(6, spanKind.server),
        fixed64Field(7, startNs),
        fixed64Field(8, startNs + 1_000n),
        encodeAttribute(9, serviceAttribute, service),
      ]);
      this.#recipients.push([]);
      return this.#spans.push({ service, startNs, traceId, parent, encoded }) - 1;
    });
    return this.#encodeExport(spans);
  }

  /** Batches a few recent or old spans anew, as a collector does after a restart. Returns null if there are none. */
  createRebatchedExport(random: SimRandom): CountedExport | null {
    const { length } = this.#spans;
    if (length === 0) return null;
    const choices = Math.min(length, random.pick([8, Infinity]));
    return this.#encodeExport(Array.from({ length: 1 + random.below(4) }, () => length - 1 - random.below(choices)));
  }

  #encodeExport(spans: readonly number[]): CountedExport {
    const spansByService = Map.groupBy(
      spans.flatMap((span) => this.#spans[span] ?? []),
      ({ service }) => service,
    );
    const resourceSpans = [...spansByService].map(([service, group]) => {
      const resource = messageField(1, [encodeAttribute(1, 'service.name', service)]);
      const encodedSpans = group.map(({ encoded }) => encoded);
      return messageField(1, [resource, messageField(2, encodedSpans)]);
    });
    return { body: Buffer.concat(resourceSpans), spans };
  }

  /** Called each time that a client sends the export. */
  onSend({ spans }: CountedExport, node: string): void {
    for (const span of spans) this.#recipients[span]?.push(node);
  }

  /** Returns whether all spans of this export are committed. */
  isCommitted({ spans }: CountedExport): boolean {
    const committedSpans = new Set(this.#committed.map(({ span }) => span));
    return spans.every((span) => committedSpans.has(span));
  }

  /** Returns the snapshot for a stale query to `node`. Null stands for a linearizable query. */
  takeSnapshot(node: QueriedNode | null): QuerySnapshot {
    const upTo = node?.applied ?? this.#highestCommitted;
    const appliedTrims = this.#trims.filter(({ entry }) => entry <= upTo);
    const trimmed = Math.max(0, ...appliedTrims.map((trim) => trim.upTo));
    return { applied: upTo, trimmed, nodeBehindTrim: node !== null && node.base > trimmed ? node.id : null };
  }

  /**
   * Computes the bounds for a response that has just arrived. With `includesLocal` (AP mode), uncommitted spans may be
   * counted too.
   */
  computeBounds(snapshot: QuerySnapshot, { fromNs, toNs }: CountedRange, includesLocal: boolean): CountedBounds {
    const trimmed = Math.max(0, ...this.#trims.map(({ upTo }) => upTo));
    const entriesBySpan = Map.groupBy(this.#committed, ({ span }) => span);
    const createCounts = (): Map<string, number> => new Map();
    const [atLeast, distinctAtMost, atMost] = [createCounts(), createCounts(), createCounts()];
    let hasCopies = false;
    const countCopies = (span: number): { readonly minCopies: number; readonly maxCopies: number } => {
      const [copies, recipients] = [entriesBySpan.get(span) ?? [], this.#recipients[span] ?? []];
      const minCopies = copies.filter(({ entry }) => entry > trimmed && entry <= snapshot.applied).length;
      const expiredCopies = copies.filter(({ entry }) => entry <= snapshot.trimmed).length;
      const mayRemainInLocalLog = snapshot.nodeBehindTrim !== null && recipients.includes(snapshot.nodeBehindTrim);
      // A span can be stored once for each time that it is sent.
      const maxCopies = includesLocal
        ? recipients.length - (mayRemainInLocalLog ? 0 : expiredCopies)
        : copies.length - expiredCopies;
      return { minCopies, maxCopies };
    };
    const mapBounds = new Map<string, { min: number; max: number }>();
    const addToMap = (key: string, spans: readonly number[]): void => {
      const bounds = mapBounds.getOrInsert(key, { min: 0, max: 0 });
      if (spans.every((span) => countCopies(span).minCopies > 0)) bounds.min += 1;
      if (spans.every((span) => countCopies(span).maxCopies > 0)) bounds.max += 1;
    };
    for (const [span, { service, startNs, traceId, parent }] of this.#spans.entries()) {
      if (startNs < fromNs || startNs > toNs) continue;
      const { minCopies, maxCopies } = countCopies(span);
      const parentSpan = this.#spans[parent];
      addToMap(service, [span]);
      if (parentSpan?.traceId === traceId && parentSpan.service !== service)
        addToMap(`${service} from ${parentSpan.service}`, [span, parent]);
      const key = `${service} ${startNs / minuteNs}`;
      const add = (counts: Map<string, number>, count: number) => counts.set(key, (counts.get(key) ?? 0) + count);
      add(atLeast, Math.min(1, minCopies));
      add(distinctAtMost, Math.min(1, maxCopies));
      add(atMost, maxCopies);
      hasCopies ||= minCopies > 1;
    }
    return { atLeast, distinctAtMost, atMost, hasCopies, mapBounds };
  }
}
