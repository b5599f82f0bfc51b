/** A list of spans and their scopes in flat buffers, which are much cheaper to pass between threads than objects. */
import { KiB } from '../../common/units.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';

export interface SpanBatch {
  readonly bytes: Uint8Array;
  /** Per scope: the start and end of its resource, and of its scope message. */
  readonly scopes: Uint32Array;
  /** Per span: its scope number, start and end. */
  readonly spans: Uint32Array;
}

export class SpanBatchWriter {
  readonly #buffer = new FieldBuffer(4 * KiB);
  readonly #scopeNumbers = new Map<BlockScope, number>();
  /** Thousands of scopes can share one large resource. */
  readonly #resourceStarts = new Map<Uint8Array, number>();
  readonly #scopes: number[] = [];
  readonly #spans: number[] = [];

  get byteLength(): number {
    return this.#buffer.length;
  }

  /** Returns the number of the span. */
  add(scope: BlockScope, bytes: Uint8Array, start: number, end: number): number {
    const scopeNumber = this.#scopeNumbers.get(scope) ?? this.#addScope(scope);
    return this.#spans.push(scopeNumber, this.#append(bytes, start, end), this.#buffer.length) / 3 - 1;
  }

  #addScope(scope: BlockScope): number {
    const { resourceBytes, scopeBytes } = scope;
    const start = this.#resourceStarts.getOrInsertComputed(resourceBytes, () => this.#append(resourceBytes));
    this.#scopes.push(start, start + resourceBytes.length, this.#append(scopeBytes), this.#buffer.length);
    return this.#scopeNumbers.set(scope, this.#scopeNumbers.size).size - 1;
  }

  /** Returns the offset of the copy. */
  #append(bytes: Uint8Array, start = 0, end = bytes.length): number {
    const { length } = this.#buffer;
    this.#buffer.reserve(end - start);
    this.#buffer.putBytes(bytes, start, end - start);
    return length;
  }

  finish(): SpanBatch {
    const bytes = new Uint8Array(this.#buffer.bytes.subarray(0, this.#buffer.length));
    return { bytes, scopes: Uint32Array.from(this.#scopes), spans: Uint32Array.from(this.#spans) };
  }
}

export interface AssembledSpans {
  readonly spans: SpanBatch;
  /** Per span: the timestamp of its entry. */
  readonly entryTimesMs: Float64Array;
}

export class AssembledSpanWriter {
  readonly #writer = new SpanBatchWriter();
  readonly #entryTimesMs: number[] = [];

  get byteLength(): number {
    return this.#writer.byteLength;
  }

  readonly add: SpanVisitor = (scope, bytes, { start, end }, entryTimeMs = 0) => {
    this.#writer.add(scope, bytes, start, end);
    this.#entryTimesMs.push(entryTimeMs);
  };

  finish(): AssembledSpans {
    return { spans: this.#writer.finish(), entryTimesMs: Float64Array.from(this.#entryTimesMs) };
  }
}

export function* visitAssembledSpans(
  batches: readonly AssembledSpans[],
  visit: SpanVisitor,
): Generator<void, void, void> {
  for (const { spans, entryTimesMs } of batches)
    yield* visitSpanBatch(spans, (scope, bytes, fields, span) => visit(scope, bytes, fields, entryTimesMs[span]));
}

const spansPerYield = 32;

/** `bytes` and `fields` are valid only during the call, but the scope may be retained. */
export function* visitSpanBatch(
  batch: SpanBatch,
  visit: (scope: BlockScope, bytes: Buffer, fields: SpanFields, spanNumber: number) => void,
): Generator<void, void, void> {
  const bytes = Buffer.from(batch.bytes.buffer, batch.bytes.byteOffset, batch.bytes.length);
  const [fields, scopes, resources] = [new SpanFields(), [] as BlockScope[], new Map<string, Uint8Array>()];
  // Scopes are copied, so that they do not retain the spans.
  const readScope = (scopeNumber: number): BlockScope => {
    const [start, end, scopeStart, scopeEnd] = batch.scopes.subarray(4 * scopeNumber, 4 * scopeNumber + 4);
    const key = `${start} ${end}`;
    const resourceBytes = resources.getOrInsertComputed(key, () => Buffer.from(bytes.subarray(start, end)));
    return { resourceBytes, scopeBytes: Buffer.from(bytes.subarray(scopeStart, scopeEnd)) };
  };
  for (let span = 0; 3 * span < batch.spans.length; span += 1) {
    const scopeNumber = batch.spans[3 * span] as number;
    fields.read(bytes, batch.spans[3 * span + 1] as number, batch.spans[3 * span + 2] as number);
    visit((scopes[scopeNumber] ??= readScope(scopeNumber)), bytes, fields, span);
    if (span % spansPerYield === spansPerYield - 1) yield;
  }
}
