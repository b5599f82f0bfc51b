/**
 * Predicates that evaluate a leaf condition on the summary of a block. They return `no` or `maybe`, and `yes` only
 * where the labels decide the condition.
 */
import { type SeriesLabels, highCardinalityFlag } from '../../store/blocks/block-summary.ts';
import type { RollupLabels } from '../../store/blocks/rollups.ts';
import { isUrlKey } from '../../otlp/peer-address.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { computeFilterHash } from '../../store/blocks/summarizer.ts';
import { getFilterShard, filterShardCount, ValueFilter } from '../../store/blocks/value-filter.ts';
import {
  encodeCanonicalBool,
  encodeCanonicalDouble,
  encodeCanonicalInteger,
  encodeCanonicalKeyValue,
  encodeCanonicalString,
  valueTypes,
} from '../../store/blocks/canonical-value.ts';
import type { SummarizedBlock } from '../../store/index/window-summary.ts';
import type { StringTest, ValueTest } from '../language/query.ts';
import { compileStringTest } from './string-predicates.ts';
import { isNumericPrefix, parseCanonicalInteger, parseDecimal } from './value-predicates.ts';

/** Three-valued logic: none of the spans meets the condition, some may, or all do. */
export const no = 0;
export const maybe = 1;
export const yes = 2;
export type Ternary = typeof no | typeof maybe | typeof yes;

/**
 * The data that a summary records about one series in one block. A window has thousands of series, so a single object
 * is reused for all of them.
 */
export interface SeriesStats {
  /** Null stands for any labels. Only rollup labels include the version and the called address. */
  labels: (SeriesLabels & Partial<RollupLabels>) | null;
  /** The hash of the service name, or 0 for any service. */
  serviceHash: number;
  /** Inclusive bounds on the span durations. */
  shortestNs: number;
  longestNs: number;
  block: SummarizedBlock;
  /** The offset of the block's value filter within each shard. */
  filterOffset: number;
}

export type SeriesPredicate = (stats: SeriesStats) => Ternary;
/** Binds a predicate to the attribute names and value filters of a window. */
export type SummaryPredicate = (
  names: readonly string[],
  filters: ReadonlyMap<number, Uint8Array> | null,
) => SeriesPredicate;

/** Compares a span kind or status code. The index stores all codes from `unknownCode` upward as `unknownCode`. */
export function compareCode(code: number, expected: number, unknownCode: number): Ternary {
  if (expected >= 0 && expected < unknownCode) return code === expected ? yes : no;
  return code === unknownCode ? maybe : no;
}

/** Invalid UTF-8 decodes to this character, so different names can look the same. */
export const replacementCharacter = '\ufffd';

export function compileNameTest(test: StringTest): (name: string) => Ternary {
  const matches = compileStringTest(test);
  // The same names recur in every window, and patterns are expensive.
  const cache = new Map<string, Ternary>();
  return (name) => {
    let result = cache.get(name);
    if (result === undefined) {
      const nameBytes = Buffer.from(name);
      result = name.includes(replacementCharacter) ? maybe : matches(nameBytes, 0, nameBytes.length) ? yes : no;
      if (cache.size < maxCachedNames) cache.set(name, result);
    }
    return result;
  };
}
const maxCachedNames = 10_000;

/** An attribute value to look up in the value filters. */
interface FilterProbe {
  readonly type: number;
  readonly hash: number;
}

/** Also passes the blocks in which the name may be the entry of a map. */
export function compileAttributeOrEntryTest(key: string, test: ValueTest, shards: Set<number>): SummaryPredicate {
  const [attributeTest, mapNames] = [compileAttributeTest(key, test, shards), listMapNames(key)];
  if (mapNames.length === 0) return attributeTest;
  return (names, filters) => {
    const testAttribute = attributeTest(names, filters);
    const maps = mapNames.filter((name) => names.includes(name));
    const testMaps = maps.map((name) => compileMapEntryTest(name)(names, filters));
    return (stats) =>
      stats.block.hasMoreNames || (maps.length > 0 && testMaps.some((testMap) => testMap(stats) !== no))
        ? maybe
        : testAttribute(stats);
  };
}

function compileAttributeTest(key: string, test: ValueTest, shards: Set<number>): SummaryPredicate {
  const probes = test.kind === 'equals' ? buildProbes(key, test) : null;
  for (const { hash } of probes ?? []) shards.add(getFilterShard(hash));
  const typeMask = getMatchableTypes(test);
  return (names, filters) => {
    const nameId = names.indexOf(key);
    const isDecodable = !key.includes(replacementCharacter);
    let lastBlock: SummarizedBlock | null = null;
    let flags: number | null = null;
    return (stats) => {
      const { block } = stats;
      if (block !== lastBlock) {
        lastBlock = block;
        flags = isDecodable ? getNameFlags(block, nameId) : null;
      }
      if (flags !== null && (flags & typeMask) === 0) return no;
      // Values nested in maps are not in the value filters.
      const isInFilter = flags !== null && (flags & valueTypes.other) === 0;
      if (probes === null || filters === null || block.shardBytes === 0 || !isInFilter) return maybe;
      return probes.some((probe) => mayContain(probe, stats, flags, filters)) ? maybe : no;
    };
  };
}

/** Summaries describe neither the keys nor the values in a map, so only blocks without such a map are ruled out. */
export function compileMapEntryTest(key: string): SummaryPredicate {
  return (names) => {
    const nameId = names.indexOf(key);
    return ({ block }) => (((getNameFlags(block, nameId) ?? allTypesMask) & valueTypes.other) === 0 ? no : maybe);
  };
}

/**
 * Compiles a test of a label that is derived from the attributes `keys`. `getLabel` returns the label, or null if it is
 * unknown, in which case the attributes are used for pruning.
 */
export function compileLabelTest(
  test: StringTest,
  keys: readonly string[],
  getLabel: (labels: SeriesLabels & Partial<RollupLabels>) => string | null,
): (shards: Set<number>) => SummaryPredicate {
  const testName = compileNameTest(test);
  return (shards) => {
    // Spans without the attribute have an empty label.
    const requiresAttribute = test.kind === 'equals' && test.text !== '';
    const compiled = requiresAttribute
      ? keys.map((key) =>
          // An address is only a part of a URL.
          compileAttributeTest(key, isUrlKey(key) ? { kind: 'exists' } : { ...test, isString: true }, shards),
        )
      : [];
    return (names, filters) => {
      const predicates = compiled.map((predicate) => predicate(names, filters));
      return (stats) => {
        const text = stats.labels === null ? null : getLabel(stats.labels);
        if (text !== null) return testName(text);
        return requiresAttribute && predicates.every((predicate) => predicate(stats) === no) ? no : maybe;
      };
    };
  };
}

/** Compiles `*=value`: a block may match if any of its attributes may. */
export function compileAnyAttributeTest(test: ValueTest, shards: Set<number>): SummaryPredicate {
  // The hash depends on the attribute name, which is not known yet, so all shards are needed.
  if (test.kind === 'equals') for (let shard = 0; shard < filterShardCount; shard += 1) shards.add(shard);
  const typeMask = getMatchableTypes(test);
  // The same names recur in every window.
  const probesByKey = new Map<string, readonly FilterProbe[]>();
  const getProbes = (key: string, equalsTest: Extract<ValueTest, { kind: 'equals' }>): readonly FilterProbe[] => {
    const probes = probesByKey.get(key) ?? buildProbes(key, equalsTest);
    if (probesByKey.size < maxCachedNames) probesByKey.set(key, probes);
    return probes;
  };
  return (names, filters) => {
    const mayMatchBlock = ({ block, filterOffset }: SeriesStats): boolean => {
      if (block.hasMoreNames) return true;
      for (const [index, nameId] of block.names.entries()) {
        const flags = block.nameFlags[index] as number;
        if ((flags & typeMask) === 0) continue;
        const key = names[nameId] as string;
        const hasMaps = (flags & valueTypes.other) !== 0;
        if (
          test.kind !== 'equals' ||
          filters === null ||
          block.shardBytes === 0 ||
          hasMaps ||
          key.includes(replacementCharacter)
        )
          return true;
        const stats = { block, filterOffset, serviceHash: 0 };
        if (getProbes(key, test).some((probe) => mayContain(probe, stats, flags, filters))) return true;
      }
      return false;
    };
    let lastBlock: SummarizedBlock | null = null;
    let result: Ternary = maybe;
    return (stats) => {
      if (stats.block !== lastBlock) {
        lastBlock = stats.block;
        result = mayMatchBlock(stats) ? maybe : no;
      }
      return result;
    };
  };
}

/** Returns the flags of an attribute name in a block: 0 if it is absent, or null if the summary omits some names. */
function getNameFlags({ names, nameFlags, hasMoreNames }: SummarizedBlock, nameId: number): number | null {
  const index = nameId < 0 ? -1 : names.indexOf(nameId);
  if (index >= 0) return nameFlags[index] as number;
  return hasMoreNames ? null : 0;
}

function mayContain(
  { type, hash }: FilterProbe,
  { block, filterOffset, serviceHash }: Pick<SeriesStats, 'block' | 'filterOffset' | 'serviceHash'>,
  flags: number | null,
  filters: ReadonlyMap<number, Uint8Array>,
): boolean {
  if (flags !== null && (flags & type) === 0) return false;
  const shard = filters.get(getFilterShard(hash));
  if (shard === undefined) return true;
  // The value filter is keyed by service only for attributes with few distinct values in the block.
  const keyHash = flags !== null && (flags & highCardinalityFlag) === 0 ? serviceHash : 0;
  return new ValueFilter(shard, block.shardBytes, block.salt).mayContain(filterOffset, hash, keyHash);
}

const allTypesMask = 0x7f;

/** Returns the bitmask of the value types that can pass the test. */
function getMatchableTypes(test: ValueTest): number {
  // Maps have the type `other`.
  const { text, integer, double, other } = valueTypes;
  switch (test.kind) {
    case 'exists':
      return allTypesMask;
    case 'equals':
      return test.isString ? text | other : allTypesMask;
    case 'compare':
      return text | integer | double | other;
    default:
      return isNumericPrefix(test) ? text | integer | other : text | other;
  }
}

/** Returns a probe for each typed value that equals `text`, hashed in its canonical encoding. */
function buildProbes(key: string, { text, isString }: Extract<ValueTest, { kind: 'equals' }>): FilterProbe[] {
  const keyBytes = Buffer.from(key);
  const toProbe = (type: number, value: Uint8Array): FilterProbe => ({
    type,
    hash: computeFilterHash(encodeCanonicalKeyValue(keyBytes, value)),
  });
  const probes = [toProbe(valueTypes.text, encodeCanonicalString(Buffer.from(text)))];
  if (isString) return probes;
  const integer = parseCanonicalInteger(text);
  const number = parseDecimal(text);
  if (integer !== null) probes.push(toProbe(valueTypes.integer, encodeCanonicalInteger(integer)));
  if (!Number.isNaN(number)) probes.push(toProbe(valueTypes.double, encodeCanonicalDouble(number)));
  if (text === 'true' || text === 'false') probes.push(toProbe(valueTypes.bool, encodeCanonicalBool(text === 'true')));
  return probes;
}
