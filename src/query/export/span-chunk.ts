/**
 * Holds encoded spans without an object for each. Their contents are concatenated, and each has a header of fixed size:
 *
 *   header: key | number of its traits (u32) | end of its content (u32)
 *   key: start (u64, big-endian) | trace ID | span ID
 *
 * Keys sort in the order of an export, and serve as cursors. As strings, they are in latin1. vector/wasm/cells.ts writes
 * chunks too.
 */
import { KiB } from '../../common/units.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { toDataView } from '../../store/record.ts';
import { spanHeaderBytes, spanKeyBytes } from '../vector/vector-constants.ts';

/** What many spans of a chunk have in common. */
export interface SpanTraits {
  /** The kind, tenant and service. Spans with equal keys are copies of each other only if this is equal too. */
  readonly origin: string;
  readonly rows: number;
  /** What a reader of these rows could misinterpret. */
  readonly warnings: readonly string[];
  /** See `EncodedRows`. */
  readonly notes: readonly string[];
}

/** Plain data, so that it can move between threads. */
export interface SpanChunk {
  readonly headers: Uint8Array;
  readonly contents: Uint8Array;
  readonly traits: readonly SpanTraits[];
}

export const keyTimeBytes = 8;

export const getKeyStartNs = (key: string): bigint => Buffer.from(key, 'latin1').readBigUInt64BE();

const toBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, length);

/** Its methods take the index of a span in the chunk. */
export class SpanChunkReader {
  readonly count: number;
  readonly contents: Buffer;
  /** Whether every span has one row, and neither warnings nor notes. */
  readonly isUniform: boolean;
  readonly #headers: Buffer;
  readonly #view: DataView;
  readonly #traits: readonly SpanTraits[];

  constructor({ headers, contents, traits }: SpanChunk) {
    this.count = headers.length / spanHeaderBytes;
    this.contents = toBuffer(contents);
    this.isUniform = traits.every(({ rows, warnings, notes }) => rows === 1 && warnings.length + notes.length === 0);
    this.#headers = toBuffer(headers);
    this.#view = toDataView(headers);
    this.#traits = traits;
  }

  getKey(index: number): Buffer {
    return this.#headers.subarray(spanHeaderBytes * index, spanHeaderBytes * index + spanKeyBytes);
  }

  /** Keys sort as their 32-bit words do. */
  getKeyWord(index: number, word: number): number {
    return this.#view.getUint32(spanHeaderBytes * index + 4 * word);
  }

  getTraits(index: number): SpanTraits {
    return this.#traits[this.#view.getUint32(spanHeaderBytes * index + spanKeyBytes, true)] as SpanTraits;
  }

  /** The index may be the count. */
  getContentStart(index: number): number {
    return index === 0 ? 0 : this.#view.getUint32(spanHeaderBytes * index - 4, true);
  }

  getContent(index: number): Buffer {
    return this.contents.subarray(this.getContentStart(index), this.getContentStart(index + 1));
  }
}

export class SpanChunkWriter {
  readonly #headers = new FieldBuffer(KiB);
  readonly #contents = new FieldBuffer(4 * KiB);
  readonly #traitNumbers = new Map<string, number>();
  #traits: SpanTraits[] = [];

  get count(): number {
    return this.#headers.length / spanHeaderBytes;
  }

  get contentBytes(): number {
    return this.#contents.length;
  }

  add(key: Uint8Array, traits: SpanTraits, content: Uint8Array): void {
    const { origin, rows, warnings, notes } = traits;
    const traitsId = warnings.length + notes.length === 0 ? `${rows} ${origin}` : JSON.stringify(traits);
    this.#contents.reserve(content.length);
    this.#contents.putBytes(content, 0, content.length);
    this.#headers.reserve(spanHeaderBytes);
    this.#headers.putBytes(key, 0, spanKeyBytes);
    this.#headers.putInt32(this.#traitNumbers.getOrInsertComputed(traitsId, () => this.#traits.push(traits) - 1));
    this.#headers.putInt32(this.#contents.length);
  }

  /** Leaves the writer empty. */
  takeChunk(): SpanChunk {
    const chunk = { headers: takeBytes(this.#headers), contents: takeBytes(this.#contents), traits: this.#traits };
    this.#traits = [];
    this.#traitNumbers.clear();
    return chunk;
  }
}

function takeBytes(buffer: FieldBuffer): Uint8Array {
  const bytes = new Uint8Array(buffer.bytes.subarray(0, buffer.length));
  buffer.length = 0;
  return bytes;
}
