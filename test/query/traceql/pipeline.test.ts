/** Runs TraceQL queries on the spans of one trace. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { runSync } from '../../../src/platform/executor.ts';
import type { SpanSlice } from '../../../src/query/spans/span-slice.ts';
import type { Expression } from '../../../src/query/traceql/ast.ts';
import { TraceqlError } from '../../../src/query/traceql/lexer.ts';
import { createSpanMeasurer } from '../../../src/query/traceql/metric-aggregator.ts';
import { listBaseMetrics } from '../../../src/query/traceql/metrics.ts';
import { parseTraceql } from '../../../src/query/traceql/parse.ts';
import { compileStages, type SpanSet } from '../../../src/query/traceql/pipeline.ts';
import { decodeStoredSpan } from '../../../src/query/traceql/span-decoder.ts';
import { buildSpanTree } from '../../../src/query/traceql/span-tree.ts';
import { translateTraceqlExpression } from '../../../src/query/traceql/translate.ts';
import { encodeSpanFields, encodeStartTime } from '../../otlp/bytes.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

const scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };

function createSpan(...fields: Uint8Array[]): SpanSlice {
  const bytes = encodeSpanFields(...fields);
  return { scope, bytes, start: 0, end: bytes.length };
}

const runQuery = (query: string, ...spans: SpanSlice[]): readonly SpanSet[] =>
  runSync(compileStages(parseTraceql(query).spans)(runSync(buildSpanTree(spans))));

test.for([
  ['{ span.sql =~ ".*orders.*" }', 1],
  ['{ .sql =~ "(?i)select.*|update.*" }', 1],
  ['{ name =~ ".*" }', 1],
  ['{ span.sql !~ ".*orders.*" }', 0],
  ['{ span.sql =~ "FROM.*" }', 0],
] as const)('%s finds %i spansets if the value has several lines', ([query, expected]) => {
  const sql = 'SELECT id\nFROM orders';
  expect(runQuery(query, createSpan(bytesField(5, sql), encodeAttribute(9, 'sql', sql)))).toHaveLength(expected);
});

test('the work to translate a condition does not depend on the number of conditions after it', () => {
  const field: Expression = { kind: 'attribute', level: 'span', name: 'paid', type: 'any' };
  const countReads = (length: number): number => {
    let readCount = 0;
    let chain: Expression = {
      kind: 'exists',
      type: 'bool',
      get operand() {
        readCount += 1;
        return field;
      },
    };
    for (let index = 0; index < length; index += 1) chain = { kind: 'and', left: chain, right: field, type: 'bool' };
    translateTraceqlExpression(chain);
    return readCount;
  };
  expect(countReads(100)).toBe(countReads(1));
});

test.for([
  ['{.a', '&&.a', '}'],
  ['{.a=1', '||.a=1', '}'],
  ['{.a', '=.a', '}'],
  ['{.a>.b ', '+1', '}'],
  ['{.a>1', '^1', '}'],
  ['{}', '&&{}', ''],
  ['{}', '>{}', ''],
  ['({}|rate())', '+1', ''],
] as const)('the chain %s%s...%s runs up to the operator limit, and is rejected beyond it', ([start, link, end]) => {
  const runChain = (length: number): unknown => runQuery(start + link.repeat(length) + end, createSpan());
  expect(() => runChain(limits.traceqlOperatorsMax)).not.toThrow();
  expect(() => runChain(2_700)).toThrow(TraceqlError);
});

const spanWithEvents = createSpan(
  encodeStartTime(5n),
  messageField(11, [bytesField(2, 'started')]),
  messageField(11, [messageField(3, [bytesField(1, 'rows'), messageField(2, [varintField(3, 7)])])]),
);

test.for(['{} | by(event.rows)', '{ event.rows > 0 } | max(event.rows) > 0'])(
  '%s skips the events that lack the attribute',
  (query) => {
    expect(runQuery(query, spanWithEvents).map(({ attributes }) => attributes[0]?.value)).toEqual([7n]);
  },
);

test('a metric skips the events that lack the measured attribute', () => {
  const context = { span: decodeStoredSpan(spanWithEvents), treeSpan: null, event: null, link: null };
  const values = listBaseMetrics(parseTraceql('{} | sum_over_time(event.rows)')).map(
    ({ spans, metric }) => createSpanMeasurer(spans, metric)(context)?.value,
  );
  expect(values).toEqual([7]);
});

test('a condition on both events and links tests a limited number of pairs', () => {
  const createLinkedSpan = (length: number): SpanSlice =>
    createSpan(
      ...Array.from({ length }, (_, index) => messageField(11, [bytesField(2, `event ${index}`)])),
      ...Array.from({ length }, (_, index) => messageField(13, [encodeAttribute(4, 'cause', `link ${index}`)])),
    );
  // The limit is 512 × 512 pairs. A matching query stops at its first match, and so stays below the limit.
  const matchingQuery = '{ event:name = "event 1" && link.cause = "link 2" }';
  const nonMatchingQuery = '{ event:name = link.cause }';
  expect(runQuery(nonMatchingQuery, createLinkedSpan(128))).toHaveLength(0);
  const largeSpan = createLinkedSpan(513);
  expect(runQuery(matchingQuery, largeSpan)).toHaveLength(1);
  expect(() => runQuery(nonMatchingQuery, largeSpan)).toThrow('513 events and 513 links');
});

test('traceDuration is not extended by a span without a start time', () => {
  const spans = [createSpan(encodeStartTime(1_000n), fixed64Field(8, 1_010n)), createSpan(fixed64Field(8, 1_005n))];
  expect(runQuery('{ traceDuration = 10ns }', ...spans)).toHaveLength(1);
});

test.for(['{ (span.user = "ada") = false }', '{ (span.user != nil) != true }', '{ span.paid = !false }'])(
  '%s compares the result of a nested condition',
  (query) => {
    const span = createSpan(messageField(9, [bytesField(1, 'paid'), messageField(2, [varintField(2, 1)])]));
    expect(runQuery(query, span)).toHaveLength(1);
  },
);

test('accepts a duration that overflows a double', () => {
  expect(runQuery(`{ duration < ${'9'.repeat(320)}s }`, createSpan())).toHaveLength(1);
});
