/** Rules and deletions select what they did in release 1.1.0, in which the names of columns were only attributes. */
import { expect, test } from 'vitest';
import { parseThreshold } from '../../../src/api/alerts/parse-threshold.ts';
import { listRuleNameWarnings } from '../../../src/api/alerts/warnings/name-warnings.ts';
import { parseDeletionCondition } from '../../../src/api/parameters/deletion-request.ts';
import { toDeletionSpelling } from '../../../src/gateway/federation/cell-conditions.ts';
import { formatQuery, formatStrictQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';

const columnTests = [
  'failed=true',
  'duration_ms>500',
  'span_id=00f067aa0ba902b7',
  'parentSpanId=00f067aa0ba902b7',
  'statusMessage=timeout',
  'otel.status_description=timeout',
];

test.each([...columnTests, 'trace_id=1-6b3a1f00-4bf92f3577b34da6a3ce929d'])(
  'a deletion by %s tests only the attribute',
  (where) => {
    const { query } = parseDeletionCondition({ where }, 0);
    expect(query.traces).toMatchObject({ kind: 'some', spans: { kind: 'attribute' } });
    // A gateway formats the query for the searches of its cells.
    expect(parseQuery(formatQuery(query))).toEqual(query);
    expect(parseQuery(where)).not.toEqual(query);
  },
);

test.each([...columnTests, String.raw`note="\"failed\"=true"`])('an archive rule with %s keeps its text', (text) => {
  expect(formatStrictQuery(parseQuery(text, 'strict'))).toBe(text);
});

test.each<readonly [string, number]>([
  ...columnTests.map((text) => [text, 1] as const),
  ['"failed"=true', 0],
  ['span.failed=true', 0],
  ['status_message:timeout', 0],
])('a rule with %s has %i warnings', (text, count) => {
  expect(listRuleNameWarnings(parseQuery(text, 'strict').traces, text)).toHaveLength(count);
});

test.each(['to:rates', 'error -to:ra*', '{to:/a/} or {root}', 'note="quorate.primary_to:a"'])(
  'a gateway sends a deletion by %s in a form that release 1.1.0 accepts',
  (where) => {
    const { query } = parseDeletionCondition({ where }, 0);
    expect(parseQuery(formatQuery(query))).toEqual(query);
    expect(formatQuery({ ...query, traces: toDeletionSpelling(query.traces) })).toBe(formatQuery(parseQuery(where)));
  },
);

test('a threshold counts the distinct values of the attribute', () => {
  expect(parseThreshold('distinct(span_id) > 5').measure).toEqual({ kind: 'distinct', operand: '"span_id"' });
});
