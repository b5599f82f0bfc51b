/** Lists the values of an attribute, for autocompletion. The counts cover a sample if there are many spans. */
import { limits } from '../../common/limits.ts';
import { eventNameKey } from '../../otlp/constants.ts';
import { type AttributeRanges, getResourceAttributes, getScopeAttributes } from '../../otlp/span-fields.ts';
import { getCanonicalType, canonicalizeAttribute, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { sumCounts } from '../counts.ts';
import { hasBytesAt } from '../filter/string-predicates.ts';
import { everySpan } from '../language/query.ts';
import { hasAttribute } from '../language/record-condition.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import type { ReadView } from '../read-view.ts';
import { type CandidateBlock, estimateBlockBytes, findSegment, groupBlocks } from '../scan/candidate-blocks.ts';
import { listInSpreadOrder, minSampledBlocks } from '../scan/sample.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { findListingBlocks } from '../scan/summaries.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { AggregateScan } from '../aggregators/aggregate-scan.ts';
import {
  type Aggregation,
  type Aggregator,
  type Group,
  needsSpans,
  type SpanClass,
  type SpanSummary,
} from '../aggregators/aggregator.ts';
import { formatCanonicalValue } from './attribute-names.ts';
import { createGroupValueReader, type GroupValueReader } from '../values/group-values.ts';
import { compareStrings, mergeByKey, mergeMoreFlags, mergeSamples, toMoreFlag, type SampleCoverage } from '../merge.ts';

/** Longer values are useless for autocompletion. */
export const maxListedValueBytes = 256;
const maxDistinctValues = 10_000;

export interface ValueCount {
  readonly value: string;
  /** The number of sampled spans that have the value. */
  readonly count: number;
  /** The timestamps of the first and last blocks that contain those spans, in ms since the Unix epoch. */
  readonly firstMs: number;
  readonly lastMs: number;
}

export interface AttributeValueRequest {
  readonly key: string;
  /** Null selects all services. */
  readonly service: string | null;
  readonly prefix: string;
  readonly limit: number;
}

export interface AttributeValueList extends SampleCoverage {
  /** In descending order of frequency. */
  readonly values: readonly ValueCount[];
}

type TopValues = Omit<AttributeValueList, 'sample'>;

export const attributeValueAggregation = {
  create: (request) => new AttributeValueAggregator(request),
  merge(results, { limit }) {
    const values = mergeByKey(
      results.flatMap((result) => result.values),
      ({ value }) => value,
      (a, b) => ({
        value: a.value,
        count: a.count + b.count,
        firstMs: Math.min(a.firstMs, b.firstMs),
        lastMs: Math.max(a.lastMs, b.lastMs),
      }),
    ).toSorted(byFrequency);
    return {
      values: values.slice(0, limit),
      sample: mergeSamples(results),
      ...mergeMoreFlags(results, values.length > limit),
    };
  },
} satisfies Aggregation<AttributeValueRequest, TopValues, AttributeValueList>;

/** Reads all spans if that is quick, and otherwise as even a sample as `limits.sampleWorkMs` allows. */
export async function listAttributeValues(
  view: ReadView,
  time: TimeRangeNs,
  request: AttributeValueRequest,
): Promise<AttributeValueList> {
  const { clock } = view;
  const { key, service } = request;
  const aggregator = attributeValueAggregation.create(request);
  const visibility = view.visibility.narrow(service === null ? null : [service]);
  const scan = new AggregateScan(
    { ...view, visibility, deadlineMs: Math.min(view.deadlineMs, clock.monotonicMs() + limits.sampleMs) },
    { condition: everySpan, visitedRecords: hasAttribute(key), grid: toSingleStepGrid(time), deadlineMs: Infinity },
    aggregator,
  );
  const hasRecords = await scan.spanScan.findJoinedBlocks();
  // Summaries do not have the names of events.
  const blocks = await findListingBlocks(view, { time, service, hasRecords, ...(key !== eventNameKey && { key }) });
  const windows = [...new Set(blocks.map((block) => block.window))];
  // Waiting for duplicate marks must not use up the time of the scan.
  await Promise.all(windows.map((window) => window.readDuplicates()));
  const startMs = clock.monotonicMs();
  for (const window of windows) await scan.duplicates.load(window);
  const groups = listInSpreadOrder(groupBlocks(blocks, 'sample'));
  const isQuick = sumCounts(blocks.map(estimateScanCost)) <= limits.countedBytesMax;
  const countBlocks = (groupCount: number): number =>
    sumCounts(groups.slice(0, groupCount).map(({ length }) => length));
  const scannedCount = await scan.scanGroups(
    groups,
    (groupCount) =>
      clock.monotonicMs() >= startMs + limits.sampleMs ||
      ((!isQuick || aggregator.isFull) &&
        clock.monotonicMs() >= startMs + limits.sampleWorkMs &&
        countBlocks(groupCount) >= minSampledBlocks),
    startMs + (isQuick ? limits.sampleMs : limits.sampleWorkMs),
  );
  return { ...aggregator.result(), sample: { blocks: countBlocks(scannedCount), of: blocks.length } };
}

/** The number of unpacked bytes that take equally long. Scanning a segment is much faster than converting a block. */
const estimateScanCost = (block: CandidateBlock): number =>
  estimateBlockBytes(block) / (findSegment(block) === null ? 1 : 16);

const byFrequency = (a: ValueCount, b: ValueCount): number => b.count - a.count || compareStrings(a.value, b.value);

interface ValueGroup extends Group {
  /** Distinct, and all with the prefix. */
  readonly values: readonly string[];
  /** Whether the spans have a value that is not listed: a long string, a map or bytes. */
  readonly hasUnlistedValues: boolean;
}

type FoundValues = { readonly values: string[]; hasUnlistedValues: boolean };

class AttributeValueAggregator implements Aggregator<TopValues, ValueGroup> {
  readonly projection;
  readonly scopeKeys;
  readonly measure = 'entry-times';
  spanCount = 0;
  readonly #request: AttributeValueRequest;
  readonly #key: Uint8Array;
  readonly #counts = new Map<string, { count: number; firstMs: number; lastMs: number }>();
  readonly #valuesByScope = new WeakMap<BlockScope, FoundValues>();
  /** Also reads the names of events, and the entries in the bodies of log records. */
  readonly #derivedValues: GroupValueReader;
  #hasUnlistedValues = false;

  constructor(request: AttributeValueRequest) {
    this.projection = { attributeKeys: [request.key] };
    this.scopeKeys = [request.key];
    this.#derivedValues = createGroupValueReader({ attribute: request.key });
    this.#request = request;
    this.#key = Buffer.from(request.key);
  }

  /** Whether further values are ignored. */
  get isFull(): boolean {
    return this.#counts.size >= maxDistinctValues;
  }

  classify(spans: SpanClass): ValueGroup | null | typeof needsSpans {
    if (spans.kind === 'series') return needsSpans;
    const inherited = this.#getScopeValues(spans.scope);
    const found = { values: [...inherited.values], hasUnlistedValues: inherited.hasUnlistedValues };
    this.#collectValues(spans.bytes, spans.fields.attributes, found);
    if (this.#request.key === eventNameKey || getJoinedRecords(spans.bytes) !== undefined)
      for (const value of this.#derivedValues.read(spans.scope, spans.bytes, spans.fields) ?? [])
        found.values.push(value);
    const { hasUnlistedValues } = found;
    const values = [...new Set(found.values)].filter((value) => value.startsWith(this.#request.prefix));
    if (values.length === 0 && !hasUnlistedValues) return null;
    return { key: JSON.stringify([hasUnlistedValues, values]), values, hasUnlistedValues };
  }

  #getScopeValues(scope: BlockScope): FoundValues {
    let found = this.#valuesByScope.get(scope);
    if (found !== undefined) return found;
    const { resourceBytes, scopeBytes } = scope;
    this.#valuesByScope.set(scope, (found = { values: [], hasUnlistedValues: false }));
    this.#collectValues(resourceBytes, getResourceAttributes(resourceBytes), found);
    this.#collectValues(scopeBytes, getScopeAttributes(scopeBytes), found);
    return found;
  }

  #collectValues(bytes: Uint8Array, { length, start, end }: AttributeRanges, found: FoundValues): void {
    const [key, { prefix }] = [this.#key, this.#request];
    for (let index = 0; index < length; index += 1) {
      const [attributeStart, attributeEnd] = [start[index] as number, end[index] as number];
      const type = getCanonicalType(bytes, attributeStart, attributeEnd);
      if (type !== 0) {
        if (bytes[attributeStart + 1] === key.length && hasBytesAt(key, bytes, attributeStart + 2))
          found.values.push(formatCanonicalValue(type, bytes.subarray(attributeStart, attributeEnd)));
        continue;
      }
      const { key: decodedKey, messages, types } = canonicalizeAttribute(bytes, attributeStart, attributeEnd);
      if (Buffer.compare(decodedKey, key) !== 0) continue;
      found.hasUnlistedValues ||= (types & valueTypes.other) !== 0;
      for (const { type: valueType, message } of messages)
        if (message.length - key.length <= maxListedValueBytes)
          found.values.push(formatCanonicalValue(valueType, message));
        else found.hasUnlistedValues ||= prefix === '' || formatCanonicalValue(valueType, message).startsWith(prefix);
    }
  }

  add({ values, hasUnlistedValues }: ValueGroup, _step: number, { count, firstMs, lastMs }: SpanSummary): void {
    this.spanCount += count;
    this.#hasUnlistedValues ||= hasUnlistedValues;
    for (const value of values) {
      const existing = this.#counts.get(value);
      if (existing !== undefined) {
        existing.count += count;
        existing.firstMs = Math.min(existing.firstMs, firstMs);
        existing.lastMs = Math.max(existing.lastMs, lastMs);
      } else if (!this.isFull) this.#counts.set(value, { count, firstMs, lastMs });
    }
  }

  /** Returns the most frequent values. The counts of a sample are not scaled. */
  result(): TopValues {
    const { limit } = this.#request;
    const values = [...this.#counts].map(([value, counts]) => ({ value, ...counts })).toSorted(byFrequency);
    return { values: values.slice(0, limit), ...toMoreFlag(this.#hasUnlistedValues || values.length > limit) };
  }
}
