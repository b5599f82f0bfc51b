/** Lists the names of attributes and the types of their values, from the index where possible. */
import { limits } from '../../common/limits.ts';
import { type AttributeRanges, getResourceAttributes, getScopeAttributes } from '../../otlp/span-fields.ts';
import { WireReader } from '../../otlp/wire.ts';
import { highCardinalityFlag } from '../../store/blocks/block-summary.ts';
import { getCanonicalType, canonicalizeAttribute, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import { toDataView } from '../../store/record.ts';
import { decodeUtf8Range, decodeUtf8 } from '../filter/string-predicates.ts';
import type { ReadView } from '../read-view.ts';
import { computeCompleteFromMs } from '../rollups/rollups.ts';
import { sampleRecordAttributes } from '../records/record-sample.ts';
import type { BlockSpans } from '../scan/sample.ts';
import { createAttributeNameReader, sampleSpansForListing, visitListedWindows } from '../scan/summaries.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time/time-range.ts';
import {
  compareStrings,
  mergeByKey,
  mergeMoreFlags,
  mergeSamples,
  mergeSummarisedFrom,
  toMoreFlag,
  type SampleCoverage,
  type RollupCoverage,
} from '../merge.ts';

export interface AttributeInfo {
  readonly name: string;
  /** A subset of `text`, `integer`, `double`, `bool` and `other`. */
  readonly types: readonly string[];
}

/** Collects attribute names and the types of their values. */
class AttributeNameCollector {
  readonly #typesByName = new Map<string, number>();
  /** Whether some names may be missing. */
  hasMore = false;

  /** Adds the names in the blocks that overlap `time`. */
  *addSummary(
    { names, blocks }: Pick<WindowSummary, 'names' | 'blocks'>,
    time: TimeRangeNs,
    contents: 'spans' | 'records' = 'spans',
  ): Generator<void, void, void> {
    const flagsByNameId = new Map<number, number>();
    for (const block of blocks) {
      yield;
      if (getStartUpperBound(block, time, contents) === null) continue;
      for (const [index, nameId] of block.names.entries())
        flagsByNameId.set(nameId, (flagsByNameId.get(nameId) ?? 0) | (block.nameFlags[index] as number));
      if (block.hasMoreNames) this.hasMore = true;
    }
    for (const [nameId, types] of flagsByNameId) this.add(names[nameId] as string, types & ~highCardinalityFlag);
  }

  /** `types` is a bitmask of `valueTypes`. */
  add(name: string, types: number): void {
    const existing = this.#typesByName.get(name);
    if (existing === undefined && this.#typesByName.size >= limits.statisticsSeriesMax) this.hasMore = true;
    else this.#typesByName.set(name, (existing ?? 0) | types);
  }

  get attributes(): AttributeInfo[] {
    return [...this.#typesByName].map(([name, types]) => ({ name, types: toTypeNames(types) })).toSorted(byName);
  }
}

function toTypeNames(types: number): string[] {
  return Object.entries(valueTypes).flatMap(([name, bit]) => ((types & bit) === 0 ? [] : [name]));
}

export type AttributeNameList = (RollupCoverage | SampleCoverage) & { readonly attributes: readonly AttributeInfo[] };

/** The index does not record which service has an attribute, so the names of specific services come from a sample. */
export async function listAttributeNames(
  view: ReadView,
  time: TimeRangeNs,
  service: string | null,
): Promise<AttributeNameList> {
  const collector = new AttributeNameCollector();
  const readAttributeNames = service === null ? createAttributeNameReader(view) : null;
  // The index has the attributes of log records, but not the names that a join derives from them.
  const hasMoreRecords = await sampleRecordAttributes(view, { time, service }, (bytes, attributes) =>
    collectNames(bytes, attributes, collector),
  );
  const sampleNames = async (): Promise<AttributeNameList> => {
    const sample = await sampleSpansForListing(view, { time, service }, (spans) =>
      visitAttributes(spans, (bytes, attributes) => collectNames(bytes, attributes, collector)),
    );
    return { attributes: collector.attributes, sample, ...toMoreFlag(collector.hasMore || hasMoreRecords) };
  };
  if (readAttributeNames === null) return sampleNames();
  let hasHiddenNames = false;
  const skippedWindows = await visitListedWindows(view, time, async (window) => {
    const summary = await readAttributeNames(window);
    hasHiddenNames ||= summary === 'hidden';
    if (summary === null || summary === 'hidden') return;
    await view.executor.run(collector.addSummary(summary, time));
  });
  if (hasHiddenNames) return sampleNames();
  for (const window of hasMoreRecords ? view.windows(time, 'records') : []) {
    const isSkipped = view.clock.monotonicMs() >= view.deadlineMs || (await window.hasDeletedSpans());
    const summary = isSkipped ? null : await readAttributeNames(window);
    collector.hasMore ||= isSkipped || summary === 'hidden';
    if (summary !== null && summary !== 'hidden')
      await view.executor.run(collector.addSummary(summary, time, 'records'));
  }
  return {
    attributes: collector.attributes,
    summarisedFrom: computeCompleteFromMs(skippedWindows),
    ...toMoreFlag(collector.hasMore),
  };
}

export function mergeAttributeNames(results: readonly AttributeNameList[]): AttributeNameList {
  const attributes = mergeByKey(
    results.flatMap((result) => result.attributes),
    ({ name }) => name,
    (a, b) => ({ ...a, types: Object.keys(valueTypes).filter((type) => [...a.types, ...b.types].includes(type)) }),
  ).toSorted(byName);
  const sampledResults = results.filter((result) => 'sample' in result);
  const summarizedResults = results.filter((result) => 'summarisedFrom' in result);
  return sampledResults.length > 0
    ? { attributes, sample: mergeSamples(sampledResults), ...mergeMoreFlags(results) }
    : { attributes, summarisedFrom: mergeSummarisedFrom(summarizedResults), ...mergeMoreFlags(results) };
}

const byName = (a: AttributeInfo, b: AttributeInfo): number => compareStrings(a.name, b.name);

/** Visits the attributes of each span, and those of each resource and scope once. */
export function visitAttributes(
  spans: BlockSpans,
  visit: (bytes: Uint8Array, attributes: AttributeRanges) => void,
): Generator<void, void, void> {
  const scopes = new Set<BlockScope>();
  return spans(({ bytes, fields, scope }) => {
    visit(bytes, fields.attributes);
    if (scopes.has(scope)) return;
    scopes.add(scope);
    visit(scope.resourceBytes, getResourceAttributes(scope.resourceBytes));
    visit(scope.scopeBytes, getScopeAttributes(scope.scopeBytes));
  });
}

function collectNames(
  bytes: Uint8Array,
  { length, start, end }: AttributeRanges,
  collector: AttributeNameCollector,
): void {
  for (let index = 0; index < length; index += 1) {
    const [attributeStart, attributeEnd] = [start[index] as number, end[index] as number];
    const type = getCanonicalType(bytes, attributeStart, attributeEnd);
    if (type === 0) {
      const { key, types } = canonicalizeAttribute(bytes, attributeStart, attributeEnd);
      collector.add(decodeUtf8(key), types);
    } else collector.add(readCanonicalKey(bytes, attributeStart), type);
  }
}

/** Returns the key of the canonical KeyValue message at `start`, which begins with one tag byte and one length byte. */
export const readCanonicalKey = (bytes: Uint8Array, start: number): string =>
  decodeUtf8Range(bytes, start + 2, start + 2 + (bytes[start + 1] as number));

/** Returns the value in a canonical KeyValue message as the string that a query would use for it. */
export function formatCanonicalValue(type: number, message: Uint8Array): string {
  const reader = new WireReader(message);
  reader.skip(reader.readTag());
  reader.readTag();
  reader.readLength();
  reader.readTag();
  switch (type) {
    case valueTypes.text: {
      const length = reader.readLength();
      return decodeUtf8Range(message, reader.offset, reader.offset + length);
    }
    case valueTypes.double:
      return String(toDataView(message).getFloat64(reader.offset, true));
    default:
      reader.readVarint64();
      if (type === valueTypes.bool) return String(reader.low === 1);
      return String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low));
  }
}
