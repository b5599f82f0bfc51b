/**
 * What statistics of a simulated cluster must say (invariant Q6): spans that start in a few minutes, late ones and ones of the first
 * nanosecond of a minute among them, and the committed entries in which they are. It finds them by their ids in the bytes of the
 * entries, and shares no code with what it checks.
 */
import type { Entry } from '../../src/raft/types.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

export const countedServices = ['counted one', 'counted two'] as const;

const minuteNs = 60_000_000_000n;
const firstMinute = BigInt(epochMs) / 60_000n;
/** From the minute in which a run begins. */
const startMinutes = [-200n, -1n, 0n, 0n, 1n, 2n] as const;
/** Each counted span has an id that begins with this, and its number. */
const mark = Buffer.from('c0047ed5', 'hex');
/** A block has 1,024 series by their names, and "others" of each service. */
const manyNames = 1_100;

export interface CountedExport {
  readonly body: Buffer;
  readonly spans: number;
}

/** ns since the Unix epoch, both included. */
export interface CountedTime {
  readonly fromNs: bigint;
  readonly toNs: bigint;
}

/** All minutes that have counted spans. */
export const allMinutes: CountedTime = {
  fromNs: (firstMinute - 201n) * minuteNs,
  toNs: (firstMinute + 4n) * minuteNs - 1n,
};

/** What an answer may say: by service and minute, separated by a space. */
export interface CountedBounds {
  readonly atLeast: ReadonlyMap<string, number>;
  readonly atMost: ReadonlyMap<string, number>;
}

/** What was known when a client asked. */
export interface AskedAt {
  /** The node has applied at least the entries up to this one. */
  readonly applied: number;
  readonly trimmed: number;
}

export class CountedSpans {
  /** By number. */
  readonly #spans: { readonly service: string; readonly startNs: bigint }[] = [];
  /** How often each span was sent. */
  readonly #sent: number[] = [];
  /** Each time that a span was committed: its number and its entry, ascending. */
  readonly #committed: { readonly span: number; readonly entry: number }[] = [];
  /** Each trim: its entry, and the last entry that expired with it. */
  readonly #trims: { readonly entry: number; readonly upTo: number }[] = [];
  #highest = 0;

  /** An entry is applied for the first time. */
  committed({ index, kind, payload }: Entry): void {
    this.#highest = index;
    if (kind === 'trim') this.#trims.push({ entry: index, upTo: decodeTrim(payload).position.index });
    if (kind !== 'block') return;
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
    for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + 1))
      this.#committed.push({ span: bytes.readUInt32BE(at + mark.length), entry: index });
  }

  /** A new export. With `isWide`, its spans have more names than a block keeps. */
  export(random: SimRandom, isWide: boolean): CountedExport {
    const spans = isWide ? manyNames : 1 + random.below(4);
    const traceId = random.bytes(16);
    const service = random.pick(countedServices);
    const encoded = Array.from({ length: spans }, (_, name) => {
      const within = random.pick([0n, 0n, BigInt(random.below(60_000)) * 1_000_000n, minuteNs - 1n]);
      const startNs = (firstMinute + random.pick(startMinutes)) * minuteNs + within;
      const id = Buffer.alloc(8);
      mark.copy(id);
      id.writeUInt32BE(this.#spans.length, mark.length);
      this.#spans.push({ service, startNs });
      this.#sent.push(0);
      return messageField(2, [
        ...[bytesField(1, traceId), bytesField(2, id), bytesField(5, `name ${name}`)],
        ...[fixed64Field(7, startNs), fixed64Field(8, startNs + 1_000n)],
      ]);
    });
    const resource = messageField(1, [encodeAttribute(1, 'service.name', service)]);
    return { body: messageField(1, [resource, messageField(2, encoded)]), spans };
  }

  /** A client sends it, perhaps again. */
  sending({ body }: CountedExport): void {
    for (let at = body.indexOf(mark); at >= 0; at = body.indexOf(mark, at + 1)) {
      const span = body.readUInt32BE(at + mark.length);
      this.#sent[span] = (this.#sent[span] ?? 0) + 1;
    }
  }

  /** Whether all spans of this export are committed. */
  isCommitted({ body }: CountedExport): boolean {
    const first = body.readUInt32BE(body.indexOf(mark) + mark.length);
    const last = body.readUInt32BE(body.lastIndexOf(mark) + mark.length);
    const found = new Set(this.#committed.map(({ span }) => span).filter((span) => span >= first && span <= last));
    return found.size === last - first + 1;
  }

  /** A client asks a node that has applied `applied`; null: a node that must first apply all that is committed. */
  asks(applied: number | null): AskedAt {
    const upTo = applied ?? this.#highest;
    const inForce = this.#trims.filter(({ entry }) => entry <= upTo);
    return { applied: upTo, trimmed: Math.max(0, ...inForce.map((trim) => trim.upTo)) };
  }

  /**
   * What the answer may say that a node gave just now. In mode ap, it can also have spans that are not committed: `hasOwn`.
   */
  boundsOf(start: AskedAt, { fromNs, toNs }: CountedTime, hasOwn: boolean): CountedBounds {
    const [atLeast, atMost] = [new Map<string, number>(), new Map<string, number>()];
    const add = (to: Map<string, number>, number: number, count: number): void => {
      const { service, startNs } = this.#spans[number] ?? { service: '', startNs: -1n };
      if (startNs < fromNs || startNs > toNs) return;
      const cell = `${service} ${startNs / minuteNs}`;
      to.set(cell, (to.get(cell) ?? 0) + count);
    };
    const trimmed = Math.max(0, ...this.#trims.map(({ upTo }) => upTo));
    for (const { span, entry } of this.#committed) {
      if (entry > trimmed && entry <= start.applied) add(atLeast, span, 1);
      // Each time that a span is sent, it can be stored once.
      if (hasOwn && entry <= start.trimmed) add(atMost, span, -1);
      if (!hasOwn && entry > start.trimmed) add(atMost, span, 1);
    }
    if (hasOwn) for (const [span, count] of this.#sent.entries()) add(atMost, span, count);
    return { atLeast, atMost };
  }
}
