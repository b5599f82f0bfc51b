/** A summary is the same regardless of which component computes it (invariant Q2 in test/sim/invariants.ts). */
import { expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { readServiceName, SpanFields } from '../../../src/otlp/span-fields.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { encodeSummary } from '../../../src/store/blocks/block-summary.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { WasmSummarizer } from '../../../src/store/blocks/wasm-summarizer.ts';
import { RandomLog } from '../../query/random-log.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

test('the builder and the index compute identical summaries', () => {
  const summarizer = new Summarizer();
  const { entries } = new RandomLog(new SeededRandom(1), { entryCount: 80, includesEdgeCases: true });
  let compared = 0;
  const formats = new Set<number>();
  for (const { kind, payload, timeMs } of entries) {
    if (kind !== 'block') continue;
    const reader = new BlockReader(payload, simCodec);
    if (!reader.hasSummary) continue;
    const stored = reader.getSummary(summarizer, timeMs);
    formats.add(stored.format);
    const job = reader.summarizeIncrementally(summarizer, timeMs, stored.format);
    let step = job.next();
    while (step.done !== true) step = job.next();
    expect(encodeSummary(step.value, simCodec)).toEqual(encodeSummary(stored, simCodec));
    compared += 1;
  }
  expect(compared).toBeGreaterThan(20);
  expect(formats.size).toBe(2);
});

/** Encodes the one-byte tag of a field in two bytes, which protobuf allows. */
const padTag = (field: Buffer): Buffer => Buffer.concat([Buffer.of(field.readUInt8(0) | 0x80, 0), field.subarray(1)]);

test.each(['service', 'kind', 'start', 'end'])('an overlong tag in the %s field does not change a span', (padded) => {
  const read = (encode: (name: string, field: Buffer) => Buffer): unknown => {
    const value = messageField(2, [encode('service', bytesField(1, 'cart'))]);
    const resource = messageField(1, [messageField(1, [bytesField(1, 'service.name'), value])]);
    const span = Buffer.concat([
      bytesField(1, Buffer.alloc(16, 1)),
      bytesField(2, Buffer.alloc(8, 1)),
      encode('kind', varintField(6, 3)),
      encode('start', fixed64Field(7, 1_800_000_000_000_000_000n)),
      encode('end', fixed64Field(8, 1_800_000_000_123_456_789n)),
    ]);
    const request = messageField(1, [resource, messageField(2, [bytesField(2, span)])]);
    const builder = new BlockBuilder({ codec: simCodec, bootId: '0'.repeat(32) });
    builder.add(request, walkExportSync(request, limits));
    const { table } = new BlockReader(builder.seal(1, 0).payload, simCodec).summarize(new Summarizer(), 1.8e12);
    const fields = new SpanFields();
    fields.read(span, 0, span.length);
    return [Buffer.from(table), Buffer.from(readServiceName(resource)), fields.kind, fields.startNs, fields.endNs];
  };
  expect(read((name, field) => (name === padded ? padTag(field) : field))).toEqual(read((_, field) => field));
});

const toArrayValue = (values: readonly Buffer[]): Buffer =>
  bytesField(5, Buffer.concat(values.map((value) => bytesField(1, value))));
const vector = toArrayValue(Array.from({ length: 100 }, (_, i) => fixed64Field(4, BigInt(i))));

test.each([
  ['a vector', vector],
  ['a matrix', toArrayValue([vector, vector])],
])('%s of doubles has the summary of a single element, and takes as many WebAssembly calls', (_, array) => {
  const writeInput = vi.spyOn(WasmSummarizer.prototype, 'writeInput');
  onTestFinished(() => writeInput.mockRestore());
  const summarize = (value: Buffer): unknown => {
    const span = messageField(2, [
      bytesField(1, Buffer.alloc(16, 1)),
      bytesField(2, Buffer.alloc(8, 1)),
      messageField(9, [bytesField(1, 'embedding.vector'), bytesField(2, value)]),
    ]);
    const request = messageField(1, [messageField(2, [span])]);
    const builder = new BlockBuilder({ codec: simCodec, bootId: '0'.repeat(32) });
    builder.add(request, walkExportSync(request, limits));
    writeInput.mockClear();
    const { table, filter } = new BlockReader(builder.seal(1, 0).payload, simCodec).summarize(new Summarizer(), 1.8e12);
    return { table, filter, callCount: writeInput.mock.calls.length };
  };
  expect(summarize(array)).toEqual(summarize(toArrayValue([fixed64Field(4, 1n)])));
});

const encodeAttribute = (key: string, value: string | readonly string[]): Buffer =>
  messageField(9, [
    bytesField(1, key),
    bytesField(2, typeof value === 'string' ? bytesField(1, value) : toArrayValue(value.map((v) => bytesField(1, v)))),
  ]);

test.each([
  ['strings', encodeAttribute('db.query.parameter.2', 'id-8'), encodeAttribute('db.query.parameter.9', 'id-3')],
  ['arrays', encodeAttribute('app.items', ['id0', 'id30']), encodeAttribute('app.items', ['id7', 'id39'])],
])('two %s with the same filter hash are both summarized, whichever comes first', (_, first, second) => {
  const summarize = (...attributes: Buffer[]): unknown => {
    const span = messageField(2, [
      bytesField(1, Buffer.alloc(16, 1)),
      bytesField(2, Buffer.alloc(8, 1)),
      ...attributes,
    ]);
    const request = messageField(1, [messageField(2, [span])]);
    const builder = new BlockBuilder({ codec: simCodec, bootId: '0'.repeat(32) });
    builder.add(request, walkExportSync(request, limits));
    const summary = new BlockReader(builder.seal(1, 0).payload, simCodec).summarize(new Summarizer(), 1.8e12);
    const { names } = summary.columns;
    return [Array.from({ length: names.length }, (_name, id) => names.stringAt(id)).toSorted(), summary.filter];
  };
  expect(summarize(first, second)).toEqual(summarize(second, first));
});
