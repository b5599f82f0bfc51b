/**
 * Edge cases in which a block summary must not prune a match (rule S1 in docs/protocol.md). search.test.ts covers the
 * common cases.
 */
import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { compilePruner } from '../../../src/query/filter/pruning.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { limits } from '../../../src/common/limits.ts';
import { withProvenance } from '../../../src/otlp/provenance.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { emptyTimeRange, type SummaryColumns } from '../../../src/store/blocks/block-summary.ts';
import { valueTypes } from '../../../src/store/blocks/canonical-value.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { StringColumn } from '../../../src/store/varint.ts';
import { WindowSummary } from '../../../src/store/index/window-summary.ts';
import { encodeSpanFields } from '../../otlp/bytes.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

test('distinguishes attribute names that are equal only after decoding', () => {
  const window = new WindowSummary();
  const singleByte = Uint8Array.of(1);
  const strings = new StringColumn(Buffer.alloc(0), Uint32Array.of());
  const columns: SummaryColumns = {
    near: { min: 0, max: 0 },
    far: emptyTimeRange,
    strings,
    service: Uint16Array.of(0),
    operation: Uint16Array.of(0),
    bits: Uint8Array.of(0),
    longest: singleByte,
    frames: singleByte,
    names: new StringColumn(Buffer.from([0xfe, 0xff]), Uint32Array.of(1, 2)),
    nameFlags: Uint8Array.of(valueTypes.integer, valueTypes.text),
    hasMoreNames: false,
  };
  window.add(asIndex(1), { columns, filter: { salt: 0, bytes: new Uint8Array(64).fill(0xff) } });
  const prefixTest = { kind: 'prefix', text: 'a' } as const;
  const pruner = compilePruner({ kind: 'attribute', key: '\ufffd', test: prefixTest });
  expect(runSync(pruner.findCandidates(window, null))).toHaveLength(1);
});

test("keeps a service's overflow series as a candidate for any operation, but not for another service", () => {
  const spans = Array.from({ length: 1_100 }, (_, number) => encodeSpanFields(bytesField(5, `operation ${number}`)));
  const resource = messageField(1, [encodeAttribute(1, 'service.name', 'cart')]);
  const spanMessages = spans.map((span) => bytesField(2, span));
  const request = messageField(1, [resource, messageField(2, spanMessages)]);
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkExportSync(request, limits));
  const block = new BlockReader(builder.seal(1, 0, 2).payload, realCodec).getSummary(new Summarizer(), 0);
  const window = new WindowSummary();
  window.add(asIndex(1), block);
  const overflowLabels = block.rollups?.labels.findLast((labels) => labels?.isOverflow === true) ?? null;
  expect(overflowLabels).toMatchObject({ service: 'cart' });
  const evaluate = (kind: 'service' | 'operation', text: string): [verdict: boolean | null, candidates: number] => {
    const pruner = compilePruner({ kind, test: { kind: 'equals', text } });
    return [pruner.evaluate(overflowLabels), runSync(pruner.findCandidates(window, null)).length];
  };
  expect(evaluate('operation', 'operation 1099')).toEqual([null, 1]);
  expect(evaluate('operation', 'none has it')).toEqual([null, 1]);
  expect(evaluate('service', 'cart')).toEqual([true, 1]);
  expect(evaluate('service', 'shop')).toEqual([false, 0]);
});

/** Returns a stored window in which block n belongs to `tenants[n - 1]`, and has 1,000 operations of its own. */
function buildCrowdedWindow(tenants: readonly string[]): WindowSummary {
  const window = new WindowSummary();
  for (const [position, tenant] of tenants.entries()) {
    const names = Array.from({ length: 1_000 }, (_, number) => `operation ${position + 1}.${number}`);
    const spans = names.map((name) => bytesField(2, encodeSpanFields(bytesField(5, name))));
    const resource = messageField(1, [encodeAttribute(1, 'service.name', 'cart')]);
    const request = messageField(1, [resource, messageField(2, spans)]);
    const walked = walkExportSync(request, limits);
    const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
    builder.add(request, { ...walked, scopes: withProvenance(walked.scopes, { tenant, writer: null }) });
    const block = new BlockReader(builder.seal(1, 0, 2).payload, realCodec);
    window.add(asIndex(position + 1), block.getSummary(new Summarizer(), 0));
  }
  return WindowSummary.decode(window.encode(realCodec), realCodec);
}

test('a window at its series limit is still pruned by tenant and service, and no operation is lost', () => {
  const window = buildCrowdedWindow([...'abcdefghijk', 'default']);
  const findBlocks = (condition: SpanCondition): number[] =>
    runSync(compilePruner(condition).findCandidates(window, null)).map(({ index }) => index);
  const findTenant = (tenant: string): number[] => findBlocks({ kind: 'tenant-set', tenants: new Set([tenant]) });
  expect(window.isFull).toBe(true);
  expect(['a', 'i', 'k', 'default', 'z'].map(findTenant)).toEqual([[1], [9], [11], [12], []]);
  expect(findBlocks({ kind: 'service', test: { kind: 'equals', text: 'shop' } })).toEqual([]);
  expect(findBlocks({ kind: 'operation', test: { kind: 'equals', text: 'operation 11.999' } })).toContain(11);
});

test('a full window with only the default tenant uses the catch-all series, as in earlier releases', () => {
  const { labels, blocks } = buildCrowdedWindow(Array.from({ length: 10 }, () => 'default'));
  // The limit is 8,192 series, and series 0 is the catch-all.
  expect([labels.length, new Set(blocks.at(-1)?.series)]).toEqual([8_192, new Set([0])]);
});
