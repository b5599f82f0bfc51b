/**
 * Malformed parameters are rejected without rescanning them, because parsing blocks the event loop that also runs Raft.
 * The inputs are far longer than a request allows, so that a quadratic parser fails by hanging on any machine.
 */
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { getDurationParameter } from '../../../src/api/parameters/parameters.ts';
import { translateForeignQuery } from '../../../src/query/language/foreign-syntax.ts';
import { tokenizeTraceql } from '../../../src/query/traceql/lexer.ts';
import { hangTimeoutMs } from '../../support/timeouts.ts';

const repetitions = 1_000_000;

/** The test runner's timeout cannot interrupt synchronous code, but that of `node:vm` can. */
const runInterruptibly = (parse: () => unknown): unknown =>
  runInNewContext('parse()', { parse }, { timeout: hangTimeoutMs });

test.each([
  {
    name: 'a long duration without a unit',
    parse: () => getDurationParameter({ minDuration: '1'.repeat(repetitions) }, 'minDuration'),
    error: 'must be a duration',
  },
  {
    name: 'many unterminated TraceQL comments',
    parse: () => tokenizeTraceql('/* '.repeat(repetitions)),
    error: 'unterminated comment',
  },
])('rejects $name', ({ parse, error }) => {
  expect(() => runInterruptibly(parse)).toThrow(error);
});

test('does not translate an unterminated string with many escaped quotes', () => {
  expect(runInterruptibly(() => translateForeignQuery('"\\'.repeat(repetitions)))).toBeUndefined();
});
