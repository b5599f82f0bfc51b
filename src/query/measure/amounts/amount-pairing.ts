/** Pairs each amount of a whole span with the keys and conditions of its own event, link or log record. */
import { listMapNames } from '../../../otlp/map-entries.ts';
import type { SpanFields } from '../../../otlp/span-fields.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import type { KeyReader, SpanGroupValues } from '../../values/group-values.ts';
import { compileSpanCondition, type SpanMatcher } from '../../filter/span-matcher.ts';
import { listKeyAttributes } from '../../language/group-key.ts';
import type { SpanCondition } from '../../language/query.ts';
import {
  type AmountTest,
  type AttributeTest,
  compileAmountTest,
  listAttributeTests,
  listTestedAttributes,
  widenCondition,
} from './amount-conditions.ts';
import { AttributeNumberReader } from '../../values/attribute-numbers.ts';
import { MapArrayFinder } from './map-arrays.ts';
import type { MeasurePlan } from '../measure-plan.ts';
import type { Amount } from '../../accumulators/number-summary.ts';

interface PairedAmounts {
  /** The position in the plan's `numbers`. */
  readonly position: number;
  readonly keyValues: readonly SpanGroupValues[];
  readonly amounts: readonly Amount[];
}

interface MapInput {
  readonly operand: string;
  readonly attributes: readonly string[];
  readonly arrays: MapArrayFinder;
}

/** Lists the amounts that may be in the same map as a key or a tested attribute. */
export function listMapInputs({ keys, numbers }: MeasurePlan, condition: SpanCondition): MapInput[] {
  const pairedMaps = new Set(
    [...keys.flatMap(listKeyAttributes), ...listTestedAttributes(condition)].flatMap(listMapNames),
  );
  return numbers.flatMap(({ operand, attributes }) => {
    const names = (attributes ?? []).flatMap(listMapNames).filter((name) => pairedMaps.has(name));
    return attributes === null || names.length === 0 ? [] : { operand, attributes, arrays: new MapArrayFinder(names) };
  });
}

export class AmountPairing {
  readonly #inputs;
  readonly #mapInputs: readonly MapInput[];
  readonly #keys: readonly KeyReader[];
  readonly #test: AmountTest;
  readonly #attributeTests: readonly AttributeTest[];
  /** Null unless the scan selects more spans than the condition does (see `widenCondition`). */
  readonly #exactMatcher: SpanMatcher | null;

  constructor(plan: MeasurePlan, condition: SpanCondition, keys: readonly KeyReader[]) {
    this.#inputs = plan.numbers.flatMap(({ attributes }, position) =>
      attributes === null || attributes.length === 0
        ? []
        : { position, numbers: new AttributeNumberReader(attributes) },
    );
    this.#mapInputs = listMapInputs(plan, condition);
    this.#keys = keys;
    this.#test = compileAmountTest(condition);
    this.#attributeTests = listAttributeTests(condition);
    this.#exactMatcher = widenCondition(condition) === condition ? null : compileSpanCondition(condition);
  }

  /** Whether a scanned span counts. If not, only some of its amounts may. */
  isMatch(scope: BlockScope, bytes: Buffer, fields: SpanFields): boolean {
    return this.#exactMatcher?.forScope(scope).matches(bytes, fields) ?? true;
  }

  /** Lists the operands whose amounts cannot be paired in this span, because they are in an array of maps. */
  listUnpairedOperands(scope: BlockScope, bytes: Buffer, fields: SpanFields): string[] {
    return this.#mapInputs.filter(({ arrays }) => arrays.hasArray(scope, bytes, fields)).map(({ operand }) => operand);
  }

  /** Returns the amounts that meet the condition, or null if they all have the keys and the verdict of the span. */
  pair(scope: BlockScope, bytes: Buffer, fields: SpanFields): PairedAmounts[] | null {
    const isFlat = fields.spanAttributeCount === fields.attributes.length;
    if (isFlat && !this.#attributeTests.some((test) => test.isOverridden(scope, bytes, fields))) return null;
    const owned = this.#inputs.flatMap(({ position, numbers }) =>
      numbers.readByOwner(scope, bytes, fields).map((entry) => ({ ...entry, position })),
    );
    if (owned.length === 0) return null;
    const passes = this.#test(scope, bytes, fields);
    const keys = this.#keys.map((key) => key.readByOwner(scope, bytes, fields));
    return owned
      .filter(({ owner, amounts }) => amounts.length > 0 && passes(owner))
      .map(({ owner, amounts, position }) => ({
        position,
        amounts,
        keyValues: keys.map((read) => read(owner?.start ?? null)),
      }));
  }
}
