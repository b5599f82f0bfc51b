/**
 * Reads the amounts of an attribute: integers, finite doubles and, as in searches, decimal strings.
 *
 * They come from the first of these that has the attribute: the span itself; its events, links and log records; its
 * scope; its resource. An amount that an event repeats is therefore summed once.
 */
import { parseAmount } from '../../common/decimal.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { AttributeReader, type NestedOwner, type OwnerValues } from './attribute-reader.ts';
import { parseExactNumber } from '../filter/value-predicates.ts';
import { findScale } from '../accumulators/decimal-sum.ts';
import type { Amount } from '../accumulators/number-summary.ts';

/** The amounts of one event, link or log record. `owner` is null for those of the span as a whole. */
export interface OwnedAmounts {
  readonly owner: NestedOwner | null;
  readonly amounts: readonly Amount[];
}

/** A shorter string has at most 15 digits. */
const minLongTextLength = 16;

function parseText(text: string): Amount {
  const number = parseExactNumber(text);
  if (typeof number === 'bigint' || !Number.isFinite(number)) return number;
  const isShort = text.length < minLongTextLength && findScale(number) >= 0 && (number !== 0 || !/e/i.test(text));
  if (isShort || (Number.isSafeInteger(number) && /^[+-]?\d+$/.test(text))) return number;
  return parseAmount(text) ?? { rounded: number };
}

function toAmounts(values: OwnerValues | null): Amount[] {
  const amounts: Amount[] = [];
  for (const value of values ?? []) {
    const amount = typeof value === 'string' ? parseText(value) : value;
    if (typeof amount === 'number' ? Number.isFinite(amount) : typeof amount !== 'boolean')
      amounts.push(amount as Amount);
  }
  return amounts;
}

export class AttributeNumberReader {
  readonly #readers: readonly AttributeReader[];

  /** The first of the names that a span has is read. */
  constructor(names: readonly string[]) {
    this.#readers = names.map((name) => new AttributeReader(name));
  }

  readByOwner(scope: BlockScope, bytes: Buffer, fields: SpanFields): readonly OwnedAmounts[] {
    for (const reader of this.#readers) {
      const own = reader.readOwn(bytes, fields);
      const nested = own === null ? reader.readNested(bytes, fields) : [];
      if (nested.length > 0) return nested.map((owner) => ({ owner, amounts: toAmounts(owner.values) }));
      const values = own ?? reader.readInherited(scope);
      if (values !== null) return [{ owner: null, amounts: toAmounts(values) }];
    }
    return [];
  }

  readonly read = (scope: BlockScope, bytes: Buffer, fields: SpanFields): readonly Amount[] => {
    const own = (this.#readers[0] as AttributeReader).readOwn(bytes, fields);
    return own === null ? this.readByOwner(scope, bytes, fields).flatMap(({ amounts }) => amounts) : toAmounts(own);
  };
}
