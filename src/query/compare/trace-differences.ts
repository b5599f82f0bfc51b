/**
 * Finds the features that distinguish one set of traces from another. Every attribute value, operation, slow call and
 * error is a feature. The analyzer counts the traces on each side that have it, and reports the differences that are
 * statistically significant and not merely the result of one side having more spans (span-rates.ts).
 */
import { nsPerMsNumber } from '../../common/units.ts';
import { readPeerAddress, getDistinguishingAddress } from '../../otlp/peer-address.ts';
import { spanIdBytes, statusCode } from '../../otlp/constants.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  readServiceName,
  SpanFields,
} from '../../otlp/span-fields.ts';
import { getCanonicalType, canonicalizeAttribute, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { formatCanonicalValue } from '../statistics/attribute-names.ts';
import { maxListedValueBytes } from '../statistics/attribute-values.ts';
import { addToCount } from '../counts.ts';
import { decodeUtf8 } from '../filter/string-predicates.ts';
import { isErrorIndicator } from '../language/error-indicators.ts';
import { formatSpanQuery } from '../language/format-query.ts';
import { type SpanCondition, matchName } from '../language/query.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { computeSignedLikelihoodRoot } from './likelihood-ratio.ts';
import { type OperationSpans, type Side, SpanRates } from './span-rates.ts';

export interface TraceDifference {
  /**
   * The condition that some span of each trace with this feature meets. Null if the traces have only repeated `calls`
   * in common.
   */
  readonly condition: SpanCondition | null;
  /** Other conditions that hold for exactly the same traces. */
  readonly also: readonly SpanCondition[];
  /** The number of sampled traces with this feature, among the traces of interest and in the control group. */
  readonly inside: number;
  readonly outside: number;
  /** An operation that the same traces call more often, or null if there is none. */
  readonly calls: RepeatedCallCounts | null;
}

/** The median number of calls to an operation on each side, among the traces that call it. */
export interface RepeatedCallCounts {
  readonly service: string;
  readonly operation: string;
  /** The called address, if the operation's name does not identify it. */
  readonly to?: string;
  readonly inside: number;
  readonly outside: number;
}

/** The number of traces on one side that have a feature. */
interface SideCount {
  count: number;
  /** The ordinal of the last trace counted. The two sides may be added concurrently, but each side is sequential. */
  lastTraceNumber: number;
}

interface Feature {
  readonly inside: SideCount;
  readonly outside: SideCount;
  /** A bitset of the traces that have the feature. */
  traceBitset: bigint;
  /** The number of spans that have the feature. Empty for operations and call counts, which describe a whole trace. */
  readonly hits: Map<OperationSpans, number>;
}

/** The features that all spans of a resource and scope share. */
interface ScopeFeatures {
  /** In latin1, as in feature keys. */
  readonly service: string;
  readonly keys: ReadonlySet<string>;
}

interface SignificantFeature extends Readonly<Record<Side, number>> {
  readonly key: string;
  readonly traceBitset: bigint;
  readonly score: number;
  /** Whether the feature is more frequent inside than outside. */
  readonly isOverrepresented: boolean;
}

/** Bounds memory. Most features are IDs, which occur in only one trace. */
const maxFeatures = 30_000;
const maxSpansPerTrace = 5_000;
/** Bounds memory. The spans of further operations are counted together, by service and kind. */
const maxOperationsPerTrace = 100;
const spansPerYield = 64;
const featuresPerYield = 512;
/** In a smaller sample, any feature can be shared by chance. */
const minTracesPerSide = 4;
const maxDifferences = 20;
const maxEquivalentConditions = 10;
/** Corresponds to a one-sided p-value of about 1 in 10,000. */
const minZScore = 3.7;

/** A call has one feature for each duration threshold that it exceeds. */
const slowThresholdsMs = [1, 10, 100, 1_000, 10_000, 100_000].flatMap((ms) => [ms, 2 * ms, 5 * ms]);
/** A trace has one feature for each call count threshold that an operation exceeds. */
const callCountThresholds = [2, 5, 10, 20, 50, 100, 200, 500, 1_000, 2_000];
/** An integer attribute with more distinct values in one trace is a counter or a per-call ID, and is ignored. */
const maxIntegersPerTrace = 8;

// A feature key starts with one of the tags below. The key of an attribute is instead its value type, followed by its
// KeyValue message in latin1.
const errorTag = 'e';
/** Followed by the service, called address and name, separated by NUL characters. */
const operationTag = 'o';
/** Followed by one character that indexes `slowThresholdsMs`, and the operation. */
const slowTag = 's';
/** Followed by one character that indexes `callCountThresholds`, and the operation. */
const callCountTag = 'm';

/** A span that may be a leaf. Only leaves count as slow, because a parent is slow as a result of its children. */
interface Call {
  readonly id: string;
  readonly operation: string;
  readonly operationSpans: OperationSpans;
  readonly durationNs: number;
}

export class DifferenceAnalyzer {
  readonly #features = new Map<string, Feature>();
  readonly #scopeFeatures = new WeakMap<BlockScope, ScopeFeatures>();
  readonly #fields = new SpanFields();
  readonly #traceCounts = { inside: 0, outside: 0 };
  readonly #operationSpans: OperationSpans[] = [];
  /** By operation: the number of calls in each trace. */
  readonly #callCounts = new Map<string, Readonly<Record<Side, number[]>>>();
  /** The key prefixes of the integer attributes that exceeded `maxIntegersPerTrace`. */
  readonly #counterAttributes = new Set<string>();

  /** Counts the features of one trace. */
  *add(side: Side, spans: readonly SpanSlice[]): Generator<void, void, void> {
    this.#traceCounts[side] += 1;
    const traceNumber = this.#traceCounts.inside + this.#traceCounts.outside;
    const recordFeature = (key: string, operationSpans?: OperationSpans): boolean =>
      this.#recordFeature(key, side, traceNumber, operationSpans);
    const integerCounts = new Map<string, number>();
    const callsByOperation = new Map<string, number>();
    const spansByOperation = new Map<string, OperationSpans>();
    const parentIds = new Set<string>();
    const calls: Call[] = [];
    for (const [index, { scope, bytes, start, end }] of spans.slice(0, maxSpansPerTrace).entries()) {
      if (index % spansPerYield === 0) yield;
      const fields = this.#fields;
      fields.read(bytes, start, end);
      const { nameOffset, nameLength, spanIdOffset, parentSpanIdOffset, parentSpanIdLength, durationNs } = fields;
      const readLatin1 = (rangeStart: number, length: number): string =>
        bytes.toString('latin1', rangeStart, rangeStart + length);
      const { service, keys } = this.#getScopeFeatures(scope);
      const name = nameLength > maxListedValueBytes ? null : readLatin1(nameOffset, nameLength);
      const address = Buffer.from(readPeerAddress(bytes, fields)).toString('latin1');
      const family = `${service}\0${fields.kind}`;
      const operation =
        name === null
          ? family
          : `${service}\0${address.length > maxListedValueBytes ? '' : getDistinguishingAddress(name, address)}\0${name}`;
      const operationKey =
        spansByOperation.has(operation) || spansByOperation.size < maxOperationsPerTrace ? operation : family;
      const operationSpans = spansByOperation.getOrInsertComputed(operationKey, () => ({
        side,
        traceNumber,
        operation: operationKey,
        family,
        count: 0,
      }));
      operationSpans.count += 1;
      for (const key of keys) recordFeature(key, operationSpans);
      // A span can repeat an attribute, for example in several events.
      for (const key of new Set(listAttributeFeatures(bytes, fields.attributes))) {
        if (keys.has(key) || !recordFeature(key, operationSpans) || key.codePointAt(0) !== valueTypes.integer) continue;
        const prefix = getAttributePrefix(key);
        const valueCount = (integerCounts.get(prefix) ?? 0) + 1;
        integerCounts.set(prefix, valueCount);
        if (valueCount > maxIntegersPerTrace) this.#counterAttributes.add(prefix);
      }
      if (fields.statusCode === statusCode.error) recordFeature(errorTag, operationSpans);
      if (name === null) continue;
      recordFeature(operationTag + operation);
      addToCount(callsByOperation, operation, 1);
      if (fields.isRoot(bytes)) continue;
      parentIds.add(readLatin1(parentSpanIdOffset, parentSpanIdLength));
      calls.push({ id: readLatin1(spanIdOffset, spanIdBytes), operation, operationSpans, durationNs });
    }
    this.#operationSpans.push(...spansByOperation.values());
    for (const [index, { id, operation, operationSpans, durationNs }] of calls.entries()) {
      if (index % spansPerYield === 0) yield;
      if (parentIds.has(id)) continue;
      for (const [thresholdIndex, ms] of slowThresholdsMs.entries())
        if (durationNs > ms * nsPerMsNumber)
          recordFeature(slowTag + String.fromCodePoint(thresholdIndex) + operation, operationSpans);
    }
    for (const [operation, callCount] of callsByOperation) {
      const counts = this.#callCounts.get(operation);
      if (counts !== undefined) counts[side].push(callCount);
      else if (this.#callCounts.size < maxFeatures)
        this.#callCounts.set(operation, { inside: [], outside: [], [side]: [callCount] });
      for (const [thresholdIndex, threshold] of callCountThresholds.entries())
        if (callCount > threshold) recordFeature(callCountTag + String.fromCodePoint(thresholdIndex) + operation);
    }
  }

  #getScopeFeatures(scope: BlockScope): ScopeFeatures {
    const cached = this.#scopeFeatures.get(scope);
    if (cached !== undefined) return cached;
    const { resourceBytes, scopeBytes } = scope;
    const features = {
      service: Buffer.from(readServiceName(resourceBytes)).toString('latin1'),
      keys: new Set([
        ...listAttributeFeatures(resourceBytes, getResourceAttributes(resourceBytes)),
        ...listAttributeFeatures(scopeBytes, getScopeAttributes(scopeBytes)),
      ]),
    };
    this.#scopeFeatures.set(scope, features);
    return features;
  }

  /** Returns true if the feature is new for this trace. */
  #recordFeature(key: string, side: Side, traceNumber: number, operationSpans?: OperationSpans): boolean {
    let feature = this.#features.get(key);
    if (feature === undefined) {
      if (this.#features.size >= maxFeatures) return false;
      feature = {
        inside: { count: 0, lastTraceNumber: 0 },
        outside: { count: 0, lastTraceNumber: 0 },
        traceBitset: 0n,
        hits: new Map(),
      };
      this.#features.set(key, feature);
    }
    if (operationSpans !== undefined) addToCount(feature.hits, operationSpans, 1);
    const sideCount = feature[side];
    if (sideCount.lastTraceNumber === traceNumber) return false;
    sideCount.lastTraceNumber = traceNumber;
    sideCount.count += 1;
    feature.traceBitset |= 1n << BigInt(traceNumber);
    return true;
  }

  /**
   * Returns the features that are overrepresented inside, then the underrepresented ones, each by descending score.
   * `isImplied` excludes conditions that hold for the inside traces by definition, and so explain nothing.
   */
  *compare(isImplied: (condition: SpanCondition) => boolean): Generator<void, TraceDifference[], void> {
    const { inside, outside } = this.#traceCounts;
    const allTracesBitset = (1n << BigInt(inside + outside + 1)) - 2n;
    const significantFeatures: SignificantFeature[] = [];
    const spanRates = yield* SpanRates.build(this.#operationSpans, this.#traceCounts);
    let visitedFeatureCount = 0;
    for (const [key, { traceBitset, hits, ...sideCounts }] of this.#features) {
      visitedFeatureCount += 1;
      if (visitedFeatureCount % featuresPerYield === 0) yield;
      if (key.codePointAt(0) === valueTypes.integer && this.#counterAttributes.has(getAttributePrefix(key))) continue;
      const counts = { inside: sideCounts.inside.count, outside: sideCounts.outside.count };
      const score = computeScore(counts, { inside, outside });
      const isOverrepresented = counts.inside / inside > counts.outside / outside;
      if (score <= 0) continue;
      const condition = key.startsWith(callCountTag) ? null : toCondition(key);
      if (condition !== null && isImplied(condition)) continue;
      yield;
      const verdict = spanRates.check(hits, isOverrepresented ? 'inside' : 'outside');
      // An error is worth reporting even if the other side has no calls to compare it with.
      if (verdict === 'confirmed' || (verdict === 'no-baseline' && condition !== null && isErrorIndicator(condition)))
        significantFeatures.push({ key, traceBitset, ...counts, score, isOverrepresented });
    }
    const orderedFeatures = significantFeatures
      // On equal scores, the highest threshold comes first.
      .toSorted(
        (a, b) =>
          Number(b.isOverrepresented) - Number(a.isOverrepresented) || b.score - a.score || (a.key < b.key ? 1 : -1),
      )
      .filter(createThresholdFilter());
    // Group the features that split the traces the same way, treating a set and its complement as equal.
    const featuresByTraceSet = Map.groupBy(orderedFeatures, ({ traceBitset, isOverrepresented }) =>
      isOverrepresented ? traceBitset : allTracesBitset ^ traceBitset,
    );
    return [...featuresByTraceSet.values()].slice(0, maxDifferences).flatMap((equivalentFeatures) => {
      const isOverrepresented = equivalentFeatures.some((feature) => feature.isOverrepresented);
      const commonFeatures = equivalentFeatures.filter((feature) => feature.isOverrepresented === isOverrepresented);
      const callCountFeature = commonFeatures.find(({ key }) => key.startsWith(callCountTag));
      const conditionFeatures = commonFeatures.filter(({ key }) => !key.startsWith(callCountTag));
      const calls = callCountFeature === undefined ? null : this.#findRepeatedCalls(callCountFeature.key);
      // Large traces can have thousands of values in common.
      const shortestFeatures = conditionFeatures
        .toSorted((a, b) => a.key.length - b.key.length)
        .slice(0, 3 * maxEquivalentConditions);
      const [condition = null, ...otherConditions] = shortestFeatures
        .map(({ key }) => toCondition(key))
        .filter((candidate) => candidate !== null)
        .toSorted((a, b) => computeDisplayRank(a) - computeDisplayRank(b));
      const [first] = commonFeatures;
      if ((condition === null && calls === null) || first === undefined) return [];
      const also = otherConditions.slice(0, maxEquivalentConditions);
      return [{ condition, also, inside: first.inside, outside: first.outside, calls }];
    });
  }

  /** Returns null unless the median number of calls is higher inside than outside. */
  #findRepeatedCalls(key: string): RepeatedCallCounts | null {
    const operation = key.slice(2);
    const calls = this.#callCounts.get(operation) ?? { inside: [], outside: [] };
    const [inside, outside] = [computeMedian(calls.inside), computeMedian(calls.outside)];
    const { service, to: address, name } = parseOperation(Buffer.from(operation, 'latin1'));
    const calledOperation = { service, operation: name, ...(address === '' ? {} : { to: address }) };
    return inside > outside ? { ...calledOperation, inside, outside } : null;
  }
}

/** Returns 0 for an empty array. */
const computeMedian = (counts: readonly number[]): number =>
  counts.toSorted((a, b) => a - b)[Math.floor(counts.length / 2)] ?? 0;

/** Returns the part of an attribute's feature key that holds its type and name, which is the message's first field. */
const getAttributePrefix = (featureKey: string): string => featureKey.slice(0, 3 + (featureKey.codePointAt(2) ?? 0));

/**
 * Returns a filter that keeps only the first duration threshold and call count threshold of each operation. It drops
 * underrepresented thresholds, because fast or infrequent calls explain nothing.
 */
function createThresholdFilter(): (feature: { readonly key: string; readonly isOverrepresented: boolean }) => boolean {
  const operations = new Set<string>();
  return ({ key, isOverrepresented }) => {
    if (!key.startsWith(slowTag) && !key.startsWith(callCountTag)) return true;
    const operation = key.charAt(0) + key.slice(2);
    const isFirst = isOverrepresented && !operations.has(operation);
    if (isFirst) operations.add(operation);
    return isFirst;
  };
}

/** Returns the difference of the proportions minus its margin of error, which is positive only if significant. */
function computeScore(hits: Readonly<Record<Side, number>>, totals: Readonly<Record<Side, number>>): number {
  if (totals.inside < minTracesPerSide || totals.outside < minTracesPerSide) return 0;
  const pooledProportion = (hits.inside + hits.outside) / (totals.inside + totals.outside);
  const standardError = Math.sqrt(pooledProportion * (1 - pooledProportion) * (1 / totals.inside + 1 / totals.outside));
  const lowerBound = Math.abs(hits.inside / totals.inside - hits.outside / totals.outside) - minZScore * standardError;
  return Math.abs(computeSignedLikelihoodRoot(hits.inside, totals.inside, hits.outside, totals.outside)) < minZScore
    ? 0
    : lowerBound;
}

/** Lower ranks are shown first: attributes, which are more informative than names, and then shorter conditions. */
const computeDisplayRank = (condition: SpanCondition): number =>
  (condition.kind === 'attribute' ? 0 : 1_000) + formatSpanQuery(condition).length;

function* listAttributeFeatures(
  bytes: Uint8Array,
  { length, start, end }: AttributeRanges,
): Generator<string, void, void> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let index = 0; index < length; index += 1) {
    const [rangeStart, rangeEnd] = [start[index] as number, end[index] as number];
    if (rangeEnd - rangeStart > 2 * maxListedValueBytes) continue;
    const type = getCanonicalType(bytes, rangeStart, rangeEnd);
    if (type !== 0) yield String.fromCodePoint(type) + buffer.toString('latin1', rangeStart, rangeEnd);
    else
      for (const { type: valueType, message } of canonicalizeAttribute(bytes, rangeStart, rangeEnd).messages)
        yield String.fromCodePoint(valueType) + Buffer.from(message).toString('latin1');
  }
}

/** Parses the operation in a feature key. See `operationTag`. */
function parseOperation(bytes: Buffer): { readonly service: string; readonly to: string; readonly name: string } {
  const firstSeparator = bytes.indexOf(0);
  const secondSeparator = bytes.indexOf(0, firstSeparator + 1);
  const decode = (rangeStart: number, end?: number): string => bytes.toString('utf8', rangeStart, end);
  return {
    service: decode(0, firstSeparator),
    to: decode(firstSeparator + 1, secondSeparator),
    name: decode(secondSeparator + 1),
  };
}

/** Returns null if the feature has invalid UTF-8, which no query can express. */
function toCondition(featureKey: string): SpanCondition | null {
  if (featureKey === errorTag) return { kind: 'status', value: statusCode.error };
  const bytes = Buffer.from(featureKey.slice(1), 'latin1');
  const isValidUtf8 = (...texts: readonly string[]): boolean => texts.every((text) => !text.includes('\uFFFD'));
  if (featureKey.startsWith(slowTag)) {
    const operation = toCondition(operationTag + featureKey.slice(2));
    const ns = BigInt((slowThresholdsMs[featureKey.codePointAt(1) ?? 0] ?? 0) * nsPerMsNumber);
    return operation?.kind !== 'and'
      ? null
      : { kind: 'and', operands: [...operation.operands, { kind: 'duration', operator: '>', ns }] };
  }
  if (featureKey.startsWith(operationTag)) {
    const { service, to: address, name } = parseOperation(bytes);
    if (!isValidUtf8(service, address, name)) return null;
    const operands = [matchName('service', service), matchName('operation', name)];
    return { kind: 'and', operands: address === '' ? operands : [...operands, matchName('to', address)] };
  }
  const type = featureKey.codePointAt(0) ?? 0;
  const { key } = canonicalizeAttribute(bytes, 0, bytes.length);
  const [name, text] = [decodeUtf8(key), formatCanonicalValue(type, bytes)];
  if (!isValidUtf8(name, text)) return null;
  return { kind: 'attribute', key: name, test: { kind: 'equals', text, isString: type === valueTypes.text } };
}
