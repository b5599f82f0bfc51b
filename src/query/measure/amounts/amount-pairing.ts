/** Pairs each amount of a whole span with the keys and conditions of its own event, link, log record or element. */
import { listMapNames } from '../../../otlp/map-entries.ts';
import { SpanFields } from '../../../otlp/span-fields.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import { hasSeveralValues, type KeyReader, type SpanGroupValues } from '../../values/group-values.ts';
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
import { AttributeNumberReader, type OwnedAmounts } from '../../values/attribute-numbers.ts';
import { splitByElement } from './array-elements.ts';
import { MapArrayFinder } from './map-arrays.ts';
import type { MeasurePlan } from '../measure-plan.ts';
import type { Amount } from '../../accumulators/number-summary.ts';

interface PairedAmounts {
  /** The position in the plan's `numbers`. */
  readonly position: number;
  readonly keyValues: readonly SpanGroupValues[];
  readonly amounts: readonly Amount[];
}

type Span = readonly [scope: BlockScope, bytes: Buffer, fields: SpanFields];

interface AmountInput {
  readonly position: number;
  readonly numbers: AttributeNumberReader;
  /** Undefined unless its amounts may be in the same map as a key or a tested attribute. */
  readonly map: MapInput | undefined;
}

interface MapInput {
  readonly operand: string;
  readonly attributes: readonly string[];
  readonly arrays: MapArrayFinder;
  /** Per key of the plan: whether it may be in the same map as the amounts. */
  readonly hasKey: readonly boolean[];
}

interface PairingObserver {
  /** Receives the operands that have amounts in an array of maps whose elements cannot be separated. */
  readonly onUnpaired: (operand: string) => void;
  /** Receives the positions of the numbers of which several amounts share several values of a key. */
  readonly onParallelLists: (position: number) => void;
}

/** Lists the amounts that may be in the same map as a key or a tested attribute. */
export function listMapInputs({ keys, numbers }: MeasurePlan, condition: SpanCondition): MapInput[] {
  const pairedMaps = new Set(
    [...keys.flatMap(listKeyAttributes), ...listTestedAttributes(condition)].flatMap(listMapNames),
  );
  return numbers.flatMap(({ operand, attributes }) => {
    const names = (attributes ?? []).flatMap(listMapNames).filter((name) => pairedMaps.has(name));
    if (attributes === null || names.length === 0) return [];
    const hasKey = keys.map((key) =>
      listKeyAttributes(key)
        .flatMap(listMapNames)
        .some((name) => names.includes(name)),
    );
    return { operand, attributes, arrays: new MapArrayFinder(names), hasKey };
  });
}

export class AmountPairing {
  readonly #inputs: readonly AmountInput[];
  readonly #observer: PairingObserver;
  readonly #keys: readonly KeyReader[];
  readonly #test: AmountTest;
  readonly #attributeTests: readonly AttributeTest[];
  /** Null unless the scan selects more spans than the condition does (see `widenCondition`). */
  readonly #exactMatcher: SpanMatcher | null;

  constructor(plan: MeasurePlan, condition: SpanCondition, keys: readonly KeyReader[], observer: PairingObserver) {
    const mapInputs = listMapInputs(plan, condition);
    this.#inputs = plan.numbers.flatMap(({ operand, attributes }, position) =>
      attributes === null || attributes.length === 0
        ? []
        : {
            position,
            numbers: new AttributeNumberReader(attributes),
            map: mapInputs.find((map) => map.operand === operand),
          },
    );
    this.#observer = observer;
    this.#keys = keys;
    this.#test = compileAmountTest(condition);
    this.#attributeTests = listAttributeTests(condition);
    this.#exactMatcher = widenCondition(condition) === condition ? null : compileSpanCondition(condition);
  }

  /** Whether a scanned span counts. If not, only some of its amounts may. */
  isMatch(scope: BlockScope, bytes: Buffer, fields: SpanFields): boolean {
    return this.#exactMatcher?.forScope(scope).matches(bytes, fields) ?? true;
  }

  /** Returns the amounts that meet the condition, or null if they all have the keys and the verdict of the span. */
  pair(...span: Span): PairedAmounts[] | null {
    const [scope, bytes, fields] = span;
    const hasArray = ({ map }: AmountInput): boolean => map?.arrays.hasArray(scope, bytes, fields) === true;
    const isFlat = fields.spanAttributeCount === fields.attributes.length && !this.#inputs.some(hasArray);
    if (isFlat && !this.#attributeTests.some((test) => test.isOverridden(scope, bytes, fields))) return null;
    let pairOwned: OwnerPairing | undefined;
    let hasOwner = false;
    const paired: PairedAmounts[] = [];
    for (const input of this.#inputs) {
      const map = hasArray(input) ? input.map : undefined;
      const start = paired.length;
      for (const owned of input.numbers.readByOwner(scope, bytes, fields)) {
        hasOwner = true;
        if (owned.amounts.length === 0) continue;
        const results =
          map === undefined
            ? (pairOwned ??= this.#bind(span))(input.position, owned)
            : this.#pairElements(span, input, map, owned);
        for (const result of results) paired.push(result);
      }
      if (hasParallelLists(paired, start, map)) this.#observer.onParallelLists(input.position);
    }
    return hasOwner ? paired : null;
  }

  #bind(span: Span): OwnerPairing {
    const passes = this.#test(...span);
    const keys = this.#keys.map((key) => key.readByOwner(...span));
    return (position, { owner, amounts }) =>
      passes(owner) ? [{ position, amounts, keyValues: keys.map((read) => read(owner?.start ?? null)) }] : [];
  }

  #pairElements(span: Span, { position, numbers }: AmountInput, map: MapInput, whole: OwnedAmounts): PairedAmounts[] {
    const [scope, , { start }] = span;
    const ownerStart = whole.owner === null ? undefined : whole.owner.start - start;
    const fields = new SpanFields();
    let amountCount = 0;
    const paired = (splitByElement(span, whole.owner, map.attributes) ?? []).flatMap((bytes) => {
      fields.read(bytes, 0, bytes.length);
      const owned = numbers.readByOwner(scope, bytes, fields).find(({ owner }) => owner?.start === ownerStart);
      if (owned === undefined || owned.amounts.length === 0) return [];
      amountCount += owned.amounts.length;
      return this.#bind([scope, bytes, fields])(position, owned);
    });
    // The elements of one array lack the amounts if the name also reaches into another attribute.
    if (amountCount !== whole.amounts.length) this.#observer.onUnpaired(map.operand);
    return paired;
  }
}

/** Whether several of the amounts from `start` on share several values of a key. `map` is given if they are elements. */
function hasParallelLists(paired: readonly PairedAmounts[], start: number, map: MapInput | undefined): boolean {
  let lists: Set<readonly string[]> | undefined;
  for (let index = start; index < paired.length; index += 1) {
    const { keyValues, amounts } = paired[index] as PairedAmounts;
    for (const [key, values] of keyValues.entries()) {
      if (!hasSeveralValues(values)) continue;
      // Events that inherit a key have the same array. Each element has a copy of the keys outside its map.
      const isShared = lists?.has(values) === true || (map?.hasKey[key] === false && paired.length - start > 1);
      if (isShared || amounts.length > 1) return true;
      (lists ??= new Set()).add(values);
    }
  }
  return false;
}

/** Returns nothing if the amounts of the owner fail the condition. */
type OwnerPairing = (position: number, owned: OwnedAmounts) => PairedAmounts[];
