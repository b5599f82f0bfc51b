/**
 * Tests every attribute or, for a full-text search, every field of the spans in a part of a run index. It reads the
 * columns that their trigram filters do not rule out, one at a time. A class has all values of its field, so the result
 * is exact.
 */
import { nameTag } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { findColumnKey, mayHoldAttributes, toTagColumn } from '../../store/segments/run-columns.ts';
import { getConditionHandler, type ResidualPredicate } from '../filter/condition-kinds.ts';
import { FullTextMatcher } from '../filter/full-text-matcher.ts';
import type { LeafCondition } from '../language/query.ts';
import type { Kernel } from './kernel.ts';
import type { Vector } from './operators.ts';
import { type PartClasses, PlainForm } from './part-classes.ts';
import type { RunPart } from './run-part.ts';
import { describeValueTest, type PlainValueTest, testPlainValues } from './value-test.ts';
import { maximum, maybe, no, textContains, yes } from './vector-constants.ts';
import { simplifyVerdicts, type Verdicts } from './verdicts.ts';

export type AnyValueCondition = Extract<LeafCondition, { readonly kind: 'attribute' | 'text' }>;

/** How the operators decide the classes of one column. A class matches if it passes any of the tests. */
interface ColumnTest {
  readonly form: PlainForm;
  readonly tests: readonly PlainValueTest[];
}

interface ColumnSearch {
  /** Every matching class contains one of these. An empty one rules out nothing. */
  readonly substrings: readonly Buffer[];
  /** Returns null if no value of the column can match. */
  readonly describe: (column: string) => ColumnTest | null;
}

const nameColumn = toTagColumn(nameTag);

/** The result takes the test that remains for the scopes which do not decide the condition. */
export function compileRunValueTest(
  condition: AnyValueCondition,
): (part: RunPart, residual: ResidualPredicate) => WaitingJob<Verdicts> {
  const { substrings, describe } = condition.kind === 'text' ? searchText(condition.text) : searchValues(condition);
  const testsByColumn = new Map<string, ColumnTest | null>();
  return function* (part, residual) {
    const { kernel, slotCount } = part;
    const { op } = kernel;
    const columns = yield* part.listColumnsWith(substrings);
    if (columns.length === 0) return 'no';
    const slotVerdicts = op.createVector(no, slotCount);
    const mark = op.markScratch();
    for (const column of columns) {
      const test = testsByColumn.getOrInsertComputed(column, describe);
      const classes = test && (yield* part.readClassesWith(column, substrings));
      if (test !== null && classes !== null) {
        const verdicts = testClasses(kernel, classes, test);
        yield* classes.resolve(verdicts, (_, bytes, fields) => (residual.matches(bytes, fields) ? yes : no), maybe);
        if (op.findCommon(verdicts, classes.count) !== no)
          op.combine(slotVerdicts, classes.expand(verdicts), slotCount, maximum);
      }
      op.releaseScratch(mark);
    }
    return simplifyVerdicts(part, slotVerdicts);
  };
}

function testClasses(kernel: Kernel, classes: PartClasses<null>, { form, tests }: ColumnTest): Vector {
  const verdicts = kernel.op.createVector(no, classes.count);
  for (const test of tests)
    kernel.op.combine(verdicts, testPlainValues(kernel, classes, form.put(kernel), test), classes.count, maximum);
  return verdicts;
}

function searchValues(condition: AnyValueCondition & { readonly kind: 'attribute' }): ColumnSearch {
  const tests = [describeValueTest(condition)];
  return {
    substrings: [getConditionHandler(condition).requiredSubstring ?? Buffer.alloc(0)],
    describe(column) {
      if (!mayHoldAttributes(column)) return null;
      const key = findColumnKey(column);
      return { form: key === null ? PlainForm.none : PlainForm.ofSpanOrEventAttribute(key), tests };
    },
  };
}

function searchText(text: string): ColumnSearch {
  const { encodedForms, isDecidedByBytes } = new FullTextMatcher(text);
  const tests = encodedForms.map((needle) => ({ text: textContains, needle, isNeedleRequired: true }));
  const existenceTests = [describeValueTest({ kind: 'attribute', key: null, test: { kind: 'exists' } })];
  return {
    substrings: encodedForms,
    describe(column) {
      const key = findColumnKey(column);
      if (!isDecidedByBytes) return { form: PlainForm.none, tests };
      if (key === null) return { form: column === nameColumn ? PlainForm.name : PlainForm.none, tests };
      const isInKey = encodedForms.some((form) => key.includes(form));
      return { form: PlainForm.ofSpanOrEventAttribute(key), tests: isInKey ? existenceTests : tests };
    },
  };
}
