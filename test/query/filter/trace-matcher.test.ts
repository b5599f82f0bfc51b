/** Conditions on a whole trace. */
import { expect, test } from 'vitest';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import type { ComparisonOperator, TraceCondition } from '../../../src/query/language/query.ts';
import { TraceMatcher } from '../../../src/query/filter/trace-matcher.ts';
import { encodeSpanFields } from '../../otlp/bytes.ts';
import { fixed64Field } from '../../support/protobuf-writer.ts';

const allTime = { fromNs: 0n, toNs: 1n << 63n };

/** Returns whether a trace of two spans with a total duration of 50 ns matches. */
function isMatch(condition: TraceCondition): boolean {
  const matcher = new TraceMatcher(condition, allTime);
  const fields = new SpanFields();
  const scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };
  matcher.reset();
  for (const [startNs, endNs] of [
    [100n, 120n],
    [130n, 150n],
  ] as const) {
    const span = encodeSpanFields(fixed64Field(7, startNs), fixed64Field(8, endNs));
    fields.read(span, 0, span.length);
    matcher.add(scope, span, fields);
  }
  return matcher.rank !== null;
}

test.each<[ComparisonOperator, boolean[]]>([
  ['<', [false, false, true]],
  ['<=', [false, true, true]],
  ['=', [false, true, false]],
  ['>=', [true, true, false]],
  ['>', [true, false, false]],
])('compares the trace duration with 49, 50 and 51 ns using %s', (operator, expected) => {
  expect([49n, 50n, 51n].map((ns) => isMatch({ kind: 'duration', operator, ns }))).toEqual(expected);
});
