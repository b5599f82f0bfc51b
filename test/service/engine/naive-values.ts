/** The oracle for the values of keys and amounts, as docs/explore.md defines them. */
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { type AnyValue, matchesSpanCondition, type NaiveSpan } from '../../query/naive-search.ts';
import { type JoinedSpan, matchesStoredSpan } from './naive-store.ts';

type Owner = Pick<NaiveSpan['scope'], 'attributes'>;

export const findValue = ({ attributes = [] }: Owner, name: string): AnyValue | undefined =>
  attributes.findLast(({ key }) => key === name)?.value;

export const listTexts = ({ arrayValue, ...scalar }: AnyValue): string[] =>
  arrayValue === undefined ? Object.values(scalar).map(String) : (arrayValue.values ?? []).flatMap(listTexts);

const listNestedOwners = ({ events = [], links = [] }: NaiveSpan): Owner[] => [...events, ...links];
const findInherited = (span: NaiveSpan, name: string): AnyValue | undefined =>
  findValue(span, name) ?? findValue(span.scope, name) ?? findValue(span.resource, name);

/** Returns the values of a key: the last of the span, or else of its scope or resource, and the last of each event. */
export function listKeyValues(span: NaiveSpan, name: string): string[] {
  const values = [findInherited(span, name), ...listNestedOwners(span).map((owner) => findValue(owner, name))];
  return [...new Set(values.flatMap((value = {}) => listTexts(value)))];
}

/** `owner` is null for an amount of the span itself. */
function meetsCondition(stored: JoinedSpan, owner: Owner | null, condition: SpanCondition): boolean {
  const [{ span }, meets] = [stored, (operand: SpanCondition): boolean => meetsCondition(stored, owner, operand)];
  if (condition.kind === 'and') return condition.operands.every(meets);
  if (condition.kind === 'or') return condition.operands.some(meets);
  if (condition.kind === 'not') return !meets(condition.operands);
  if (condition.kind !== 'attribute' || condition.key === null) return matchesStoredSpan(stored, condition);
  const { key } = condition;
  const nearest = [owner ?? {}, span, span.scope, span.resource].find((other) => findValue(other, key) !== undefined);
  if (nearest === undefined)
    return matchesSpanCondition(owner === null ? span : { ...span, events: [], links: [] }, condition);
  return matchesSpanCondition(
    { traceId: '', attributes: nearest.attributes ?? [], resource: {}, scope: {} },
    condition,
  );
}

/**
 * Sums an attribute in hundredths, by the values of a key. The total has the key undefined. Returns null if the sum must
 * be rejected, because several amounts of a span share several values of the key.
 */
export function sumHundredths(
  spans: readonly JoinedSpan[],
  { amount, key, condition }: { readonly amount: string; readonly key: string; readonly condition: SpanCondition },
): Map<string | null | undefined, bigint> | null {
  const sums = new Map<string | null | undefined, bigint>();
  for (const stored of spans) {
    const { span } = stored;
    const nested = listNestedOwners(span).filter((owner) => findValue(owner, amount) !== undefined);
    const listHolders = new Set<Owner>();
    for (const owner of findValue(span, amount) === undefined && nested.length > 0 ? nested : [null]) {
      if (!meetsCondition(stored, owner, condition)) continue;
      const keyValue = (owner && findValue(owner, key)) ?? findInherited(span, key);
      const groups = keyValue === undefined ? (owner === null ? listKeyValues(span, key) : []) : listTexts(keyValue);
      const texts = listTexts((owner === null ? findInherited(span, amount) : findValue(owner, amount)) ?? {});
      // Equal log records share their object, but each has its own list.
      const holder = owner !== null && findValue(owner, key) !== undefined ? { ...owner } : span;
      for (const text of texts.filter((candidate) => /^-?[\d.]+$/.test(candidate))) {
        if (listHolders.has(holder)) return null;
        if (new Set(groups).size > 1) listHolders.add(holder);
        for (const group of [undefined, ...(groups.length === 0 ? [null] : new Set(groups))])
          sums.set(group, (sums.get(group) ?? 0n) + toHundredths(text));
      }
    }
  }
  return sums;
}

function toHundredths(text: string): bigint {
  const [whole = '', fraction = ''] = text.split('.');
  return BigInt(whole + fraction.padEnd(2, '0'));
}

/** Handles the rejection for which `sumHundredths` returns null. */
export function catchParallelLists(error: unknown): null {
  if (error instanceof Error && error.message.includes('several values both of')) return null;
  throw error;
}

/** Returns the groups that have a value for the first measure, in the form of `sumHundredths`. */
export function toSumsByKey(result: {
  readonly groups: readonly { readonly key: readonly (string | null)[]; readonly values: readonly unknown[] }[];
  readonly total: { readonly values: readonly unknown[] };
}): Map<string | null | undefined, bigint> {
  const rows = [...result.groups, { ...result.total, key: [] }].filter(({ values }) => values[0] !== null);
  return new Map(rows.map(({ key, values }) => [key[0], toHundredths(String(values[0]))]));
}
