/** The host evaluates a TraceQL pattern, so the operators must first reject the values that lack its substring. */
import { expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { toExactCondition } from '../../../src/query/traceql/translate.ts';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import { PackPart } from '../../../src/query/vector/pack-part.ts';
import { compileSelector } from '../../../src/query/vector/selector.ts';
import { toMask } from '../../../src/query/vector/verdicts.ts';
import { writePack } from '../../../src/store/packs/pack-writer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { ColumnCache } from '../../../src/store/segments/column-cache.ts';
import { Segment, SegmentReader } from '../../../src/store/segments/segment.ts';
import { encodeNaiveSpans } from '../../service/engine/engine-cluster.ts';
import { createSpan, listNumbers } from '../../service/engine/plain-spans.ts';
import { LogBuilder } from '../../store/packs/pack-fixtures.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import type { NaiveSpan } from '../naive-search.ts';

const createSpans = (urls: readonly string[]): NaiveSpan[] => urls.map((url, n) => createSpan(n, { url }));
const listUrls = (path: string, count: number): string[] => listNumbers(count).map((n) => `/${path}/${n}`);

function parsePredicate(query: string): Extract<SpanCondition, { kind: 'predicate' }> {
  const { spans } = parseTraceql(query);
  const condition = spans.kind === 'filter' ? toExactCondition(spans.expression) : null;
  return condition?.kind === 'predicate' ? condition : expect.fail(`${query} is not a predicate`);
}

/** Counts the selected spans of one pack, and the classes that the host has tested. */
function select(query: string, spans: readonly NaiveSpan[]): { selectedCount: number; testedCount: number } {
  const { entries } = new LogBuilder().appendBlock([encodeNaiveSpans(spans)]);
  const pack = new Pack(runSync(writePack(entries, realCodec)), realCodec);
  const columns = new ColumnCache(limits.columnCacheBytesMin).beginScan();
  const openPack = function* (): Generator<void, Pack, void> {
    yield;
    return pack;
  };
  const reader = new SegmentReader(new Segment(pack, pack), { openPack, columns });
  const predicate = parsePredicate(query);
  const passes = vi.fn<typeof predicate.passes>(predicate.passes);
  const job = Kernel.lend(function* (kernel) {
    const part = (yield* PackPart.open(kernel, reader)) as PackPart;
    const verdicts = yield* compileSelector({ ...predicate, passes })(part);
    return kernel.op.countEqual(toMask(part, verdicts), part.slotCount, 0);
  });
  let step = job.next();
  while (step.done !== true) step = job.next();
  return { selectedCount: step.value, testedCount: passes.mock.calls.length };
}

test('the host tests only the values that contain the substring of a pattern', () => {
  const urls = [...listUrls('checkout', 3), '/checkout/none', ...listUrls('product', 200)];
  const spans = createSpans(urls);
  expect(select('{span.url =~ ".*checkout/[0-9]+"}', spans)).toEqual({ selectedCount: 3, testedCount: 4 });
});

test('spans that lack the substring still match through their resource, and other resources keep the shortcut', () => {
  const resource = { attributes: toKeyValues({ 'service.name': 'shop', url: '/checkout/7' }) };
  const spans = [
    ...createSpans([...listUrls('checkout', 3), ...listUrls('product', 200)]),
    ...listNumbers(5, 1_000).map((n) => ({ ...createSpan(n), resource })),
  ];
  const { selectedCount, testedCount } = select('{.url =~ ".*checkout/[0-9]+"}', spans);
  expect(selectedCount).toBe(3 + 5);
  expect(testedCount).toBeLessThan(10);
});
