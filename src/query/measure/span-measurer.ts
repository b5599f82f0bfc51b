/**
 * Adds whole spans to a `MeasureTable`. This defines the semantics of an aggregation, which measure-task.ts reproduces
 * on columns. It takes the rows of the archive, the spans of whole traces, and the spans that columns cannot decide.
 */
import { statusCode, traceIdBytes } from '../../otlp/constants.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { type SpanFields, statusTag } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import {
  createGroupValueReader,
  hasSeveralValues,
  type KeyReader,
  type RootValueReader,
} from '../values/group-values.ts';
import { getRootKey, type GroupKey, parseGroupKey } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import type { Orphan } from '../records/orphan-scan.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { findGridStep } from '../time/step-grid.ts';
import { fromPortableCondition } from '../tasks/portable-condition.ts';
import {
  findConditionContents,
  getKeyContents,
  mergeSpanContents,
  type SpanContents,
} from '../vector/partial-spans.ts';
import { AmountPairing, listMapInputs } from './amounts/amount-pairing.ts';
import { AttributeNumberReader } from '../values/attribute-numbers.ts';
import { createHashDescriber, toMapArrayCaveat } from './caveats.ts';
import { listPlanKeys, type MeasurePlan } from './measure-plan.ts';
import type { MeasureTable } from './measure-table.ts';

interface MeasurerOptions {
  /** By default, the plan's `amountCondition`. */
  readonly condition?: SpanCondition;
  readonly readRoot?: RootValueReader | undefined;
}

/** Returns null if the values of the key do not come from the attributes of the span's own scope. */
export const createKeyDescriber = (key: GroupKey): ((scope: BlockScope) => string) | null =>
  'attribute' in key && getRootKey(key) === null ? createHashDescriber(key) : null;

/** Returns what a `SpanMeasurer` reads from a span, or null if the condition needs whole spans. */
export function findMeasuredContents(plan: MeasurePlan, condition: SpanCondition): SpanContents | null {
  const tested = findConditionContents(condition);
  if (tested === null) return null;
  const attributeKeys = plan.numbers.flatMap(({ attributes }) => attributes ?? []);
  // `MapArrayFinder` also searches the body of a log record.
  if (listMapInputs(plan, condition).length > 0) attributeKeys.push(bodyKey);
  return mergeSpanContents([
    tested,
    { attributeKeys, fieldTags: [statusTag] },
    ...listPlanKeys(plan).map(getKeyContents),
  ]);
}

export class SpanMeasurer {
  readonly #readKeys: readonly KeyReader['read'][];
  readonly #table: MeasureTable;
  readonly #pairing: AmountPairing | null;
  readonly #durationPosition: number;
  /** Per number of the plan. Null unless it is an attribute. */
  readonly #amountReaders: readonly (AttributeNumberReader | null)[];
  /** Per distinct count of the plan. Null stands for the trace ID. */
  readonly #valueReaders: readonly (KeyReader['read'] | null)[];

  constructor(table: MeasureTable, { condition, readRoot }: MeasurerOptions = {}) {
    const { plan } = table;
    // Each reader also records how the values of its key are hashed.
    const watch = (key: GroupKey): KeyReader['read'] => {
      const reader = createGroupValueReader(key, readRoot);
      const describe = createKeyDescriber(key);
      return (scope, bytes, fields) => {
        const values = reader.read(scope, bytes, fields);
        if (values !== null && describe !== null) table.caveats.add(describe(scope));
        return values;
      };
    };
    this.#readKeys = plan.keys.map(watch);
    this.#table = table;
    this.#durationPosition = plan.numbers.findIndex(({ attributes }) => attributes === null);
    this.#amountReaders = plan.numbers.map(({ attributes }) =>
      attributes === null || attributes.length === 0 ? null : new AttributeNumberReader(attributes),
    );
    this.#valueReaders = plan.distincts.map((operand) => (operand === null ? null : watch(parseGroupKey(operand))));
    this.#pairing =
      plan.amountCondition &&
      new AmountPairing(
        plan,
        condition ?? fromPortableCondition(plan.amountCondition),
        plan.keys.map((key) => createGroupValueReader(key, readRoot)),
        {
          onUnpaired: (operand) => void table.caveats.add(toMapArrayCaveat(operand)),
          onParallelLists: (position) => table.reportParallelLists(position),
        },
      );
  }

  /** Ignores a span that starts outside the grid's time range. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields) => this.#add('span', scope, bytes, fields);

  readonly addOrphan = ({ span, isFound }: Orphan): void =>
    this.#add(isFound ? 'found record' : 'other record', ...span);

  /** A log record without a span has no duration. Unless a search finds it, it adds its values, but is not counted. */
  #add(kind: 'span' | 'found record' | 'other record', scope: BlockScope, bytes: Buffer, fields: SpanFields): void {
    const table = this.#table;
    const { grid } = table.plan;
    const { startNs, traceIdOffset } = fields;
    if (startNs < grid.time.fromNs || startNs > grid.time.toNs) return;
    const step = findGridStep(grid, startNs);
    const paired = this.#pairing?.pair(scope, bytes, fields) ?? null;
    const isMatch = this.#pairing?.isMatch(scope, bytes, fields) ?? true;
    const isCounted = isMatch && kind !== 'other record';
    if (isMatch) {
      const keyValues = this.#readKeys.map((read) => read(scope, bytes, fields));
      let rows = isCounted ? table.openRows(keyValues, step) : null;
      if (rows !== null) table.addSpans(rows, 1, fields.statusCode === statusCode.error);
      if (rows !== null && kind === 'span' && this.#durationPosition >= 0)
        table.addAmounts(rows, this.#durationPosition, [fields.durationNs]);
      for (const [position, read] of this.#valueReaders.entries()) {
        if (read === null && !isCounted) continue;
        const values =
          read === null
            ? [bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes)]
            : (read(scope, bytes, fields) ?? []).map((text) => Buffer.from(text));
        if (values.length > 0)
          table.addValues((rows ??= table.openRows(keyValues, step)), position, values, Number(isCounted));
      }
      for (const [position, reader] of this.#amountReaders.entries()) {
        const amounts = paired === null && reader !== null ? reader.read(scope, bytes, fields) : [];
        if (amounts.length > 0)
          table.addAmounts((rows ??= table.openRows(keyValues, step)), position, amounts, isCounted);
        if (amounts.length > 1 && keyValues.some(hasSeveralValues)) table.reportParallelLists(position);
      }
    }
    let lastPosition = -1;
    for (const { position, keyValues, amounts } of paired ?? []) {
      table.addAmounts(table.openRows(keyValues, step), position, amounts, isCounted && position !== lastPosition);
      lastPosition = position;
    }
  }
}
