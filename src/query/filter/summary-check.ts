/**
 * What the summary of a block says of its spans, for one condition. It only says "no" or "maybe", and "yes" where the labels
 * decide.
 */
import { type Labels, manyValues } from '../../store/blocks/block-summary.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { filterHash } from '../../store/blocks/summariser.ts';
import { filterShardOf, filterShards, ValueFilter } from '../../store/blocks/value-filter.ts';
import {
  boolValue,
  doubleValue,
  integerValue,
  keyValueMessage,
  textValue,
  valueTypes,
} from '../../store/blocks/canonical-value.ts';
import type { SummarisedBlock } from '../../store/index/window-summary.ts';
import type { StringTest, ValueTest } from '../language/query.ts';
import { compileText } from './text-check.ts';
import { beginsNumber, integerIn, numberIn } from './value-check.ts';

/** None of the spans meets the condition, some may, all do. */
export const no = 0;
export const maybe = 1;
export const yes = 2;
export type Outcome = typeof no | typeof maybe | typeof yes;

/** A series in a block, as conditions ask about it. One object serves all, because there are thousands in a window. */
export interface Row {
  /** null: any labels. Only those of rows have a version and a called address. */
  labels: (Labels & Partial<RollupLabels>) | null;
  /** The hash of its service's name; 0 if it can be any service. */
  service: number;
  /** No span is shorter, and none is longer. */
  shortestNs: number;
  longestNs: number;
  block: SummarisedBlock;
  /** Where the filter of the block begins in each shard. */
  filterAt: number;
}

/** Asks the summary about a row. */
export type Check = (row: Row) => Outcome;
/** Prepares a check for a window with these names of attributes. */
export type SummaryCheck = (names: readonly string[], filters: ReadonlyMap<number, Uint8Array> | null) => Check;

/** `other` stands for all codes from there on. */
export function codeCheck(code: number, wanted: number, other: number): Outcome {
  if (wanted >= 0 && wanted < other) return code === wanted ? yes : no;
  return code === other ? maybe : no;
}

/** What decoding makes of bytes that are no UTF-8. Different names can then look the same. */
export const undecodable = '\ufffd';

export function compileName(test: StringTest): (name: string) => Outcome {
  const isMet = compileText(test);
  // The windows have the same names over and over, and a pattern takes long.
  const known = new Map<string, Outcome>();
  return (name) => {
    let outcome = known.get(name);
    if (outcome === undefined) {
      const text = Buffer.from(name);
      outcome = name.includes(undecodable) ? maybe : isMet(text, 0, text.length) ? yes : no;
      if (known.size < namesKeptMax) known.set(name, outcome);
    }
    return outcome;
  };
}
const namesKeptMax = 10_000;

/** A value that an attribute may have, as the filters know it. */
interface SoughtValue {
  readonly type: number;
  readonly hash: number;
}

export function compileAttribute(key: string, test: ValueTest, shards: Set<number>): SummaryCheck {
  const values = test.kind === 'equals' ? soughtValues(key, test) : null;
  for (const { hash } of values ?? []) shards.add(filterShardOf(hash));
  const types = typesFor(test);
  return (names, filters) => {
    const name = names.indexOf(key);
    const isDecodable = !key.includes(undecodable);
    let known: SummarisedBlock | null = null;
    let flags: number | null = null;
    return (row) => {
      const { block } = row;
      if (block !== known) {
        known = block;
        flags = isDecodable ? flagsIn(block, name) : null;
      }
      if (flags !== null && (flags & types) === 0) return no;
      // The filters do not have what is in maps.
      const isKnown = flags !== null && (flags & valueTypes.other) === 0;
      if (values === null || filters === null || block.shardBytes === 0 || !isKnown) return maybe;
      return values.some((value) => mayHave(value, row, flags, filters)) ? maybe : no;
    };
  };
}

/** The text that attributes with these keys give to a span. `known`: what the labels say of it; null: nothing. */
export function compileLabel(
  test: StringTest,
  keys: readonly string[],
  known: (labels: Labels & Partial<RollupLabels>) => string | null,
): (shards: Set<number>) => SummaryCheck {
  const check = compileName(test);
  return (shards) => {
    // Spans without the attribute have an empty text.
    const isThere = test.kind === 'equals' && test.text !== '';
    const compiled = isThere ? keys.map((key) => compileAttribute(key, { ...test, isString: true }, shards)) : [];
    return (names, filters) => {
      const checks = compiled.map((each) => each(names, filters));
      return (row) => {
        const text = row.labels === null ? null : known(row.labels);
        if (text !== null) return check(text);
        return isThere && checks.every((each) => each(row) === no) ? no : maybe;
      };
    };
  };
}

/** A block may hold the value if one of its attributes may. */
export function compileAnyAttribute(test: ValueTest, shards: Set<number>): SummaryCheck {
  // Any shard can have the hash of an attribute whose name is not known yet.
  if (test.kind === 'equals') for (let shard = 0; shard < filterShards; shard += 1) shards.add(shard);
  const types = typesFor(test);
  // The windows have the same names over and over.
  const valuesOf = new Map<string, readonly SoughtValue[]>();
  const sought = (key: string, equals: Extract<ValueTest, { kind: 'equals' }>): readonly SoughtValue[] => {
    const values = valuesOf.get(key) ?? soughtValues(key, equals);
    if (valuesOf.size < namesKeptMax) valuesOf.set(key, values);
    return values;
  };
  return (names, filters) => {
    const mayHold = ({ block, filterAt }: Row): boolean => {
      if (block.hasMoreNames) return true;
      for (const [at, number] of block.names.entries()) {
        const flags = block.nameFlags[at] as number;
        if ((flags & types) === 0) continue;
        const key = names[number] as string;
        const hasMaps = (flags & valueTypes.other) !== 0;
        if (
          test.kind !== 'equals' ||
          filters === null ||
          block.shardBytes === 0 ||
          hasMaps ||
          key.includes(undecodable)
        )
          return true;
        const row = { block, filterAt, service: 0 };
        if (sought(key, test).some((value) => mayHave(value, row, flags, filters))) return true;
      }
      return false;
    };
    let known: SummarisedBlock | null = null;
    let outcome: Outcome = maybe;
    return (row) => {
      if (row.block !== known) {
        known = row.block;
        outcome = mayHold(row) ? maybe : no;
      }
      return outcome;
    };
  };
}

/** The flags of an attribute name in a block: 0 if it is absent, null if the summary cannot tell. */
function flagsIn({ names, nameFlags, hasMoreNames }: SummarisedBlock, name: number): number | null {
  const at = name < 0 ? -1 : names.indexOf(name);
  if (at >= 0) return nameFlags[at] as number;
  return hasMoreNames ? null : 0;
}

function mayHave(
  { type, hash }: SoughtValue,
  { block: { shardBytes, salt }, filterAt, service }: Pick<Row, 'block' | 'filterAt' | 'service'>,
  flags: number | null,
  filters: ReadonlyMap<number, Uint8Array>,
): boolean {
  if (flags !== null && (flags & type) === 0) return false;
  const shard = filters.get(filterShardOf(hash));
  if (shard === undefined) return true;
  // The filter knows the service only if the attribute has few values in the block.
  const isByService = flags !== null && (flags & manyValues) === 0;
  return new ValueFilter(shard, shardBytes, salt).mayHave(filterAt, hash, isByService ? service : 0);
}

const anyType = 0x7f;

/** The types of the values that can pass the test. */
function typesFor(test: ValueTest): number {
  // Maps count as `other`.
  const { text, integer, double, other } = valueTypes;
  switch (test.kind) {
    case 'exists':
      return anyType;
    case 'equals':
      return test.isString ? text | other : anyType;
    case 'compare':
      return text | integer | double | other;
    default:
      return beginsNumber(test) ? text | integer | other : text | other;
  }
}

/** The values that equal the text, in the canonical form that is hashed. */
function soughtValues(key: string, { text, isString }: Extract<ValueTest, { kind: 'equals' }>): SoughtValue[] {
  const keyBytes = Buffer.from(key);
  const sought = (type: number, value: Uint8Array): SoughtValue => {
    return { type, hash: filterHash(keyValueMessage(keyBytes, value)) };
  };
  const values = [sought(valueTypes.text, textValue(Buffer.from(text)))];
  if (isString) return values;
  const integer = integerIn(text);
  const number = numberIn(text);
  if (integer !== null) values.push(sought(valueTypes.integer, integerValue(integer)));
  if (!Number.isNaN(number)) values.push(sought(valueTypes.double, doubleValue(number)));
  if (text === 'true' || text === 'false') values.push(sought(valueTypes.bool, boolValue(text === 'true')));
  return values;
}
