/** What a whole trace must say to be found. */
import { expect, test } from 'vitest';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import type { ComparisonOperator, TraceCondition } from '../../../src/query/language/query.ts';
import { TraceMatcher } from '../../../src/query/filter/trace-matcher.ts';
import { spanFields } from '../../otlp/bytes.ts';
import { fixed64Field } from '../../support/protobuf-writer.ts';

const always = { fromNs: 0n, toNs: 1n << 63n };

/** Whether a trace of two spans, which took 50 ns in all, matches. */
function isFound(condition: TraceCondition): boolean {
  const checker = new TraceMatcher(condition, always);
  const fields = new SpanFields();
  const scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };
  checker.reset();
  for (const [startNs, endNs] of [
    [100n, 120n],
    [130n, 150n],
  ] as const) {
    const span = spanFields(fixed64Field(7, startNs), fixed64Field(8, endNs));
    fields.read(span, 0, span.length);
    checker.add(scope, span, fields);
  }
  return checker.rank !== null;
}

test.each<[ComparisonOperator, boolean[]]>([
  ['<', [false, false, true]],
  ['<=', [false, true, true]],
  ['=', [false, true, false]],
  ['>=', [true, true, false]],
  ['>', [true, false, false]],
])('the duration of the trace %s 49, 50 and 51 ns', (compare, expected) => {
  expect([49n, 50n, 51n].map((ns) => isFound({ kind: 'duration', compare, ns }))).toEqual(expected);
});
