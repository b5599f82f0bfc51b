/** Lists the values of a field, for autocompletion. */
import type { SeriesLabels } from '../../store/blocks/block-summary.ts';
import { AggregatorSink } from '../aggregators/aggregator-sink.ts';
import { type Aggregator, type Group, needsSpans } from '../aggregators/aggregator.ts';
import { compilePruner } from '../filter/pruning.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import type { SpanCondition } from '../language/query.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { readLabels } from '../scan/summaries.ts';
import type { SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type EvalContext, evaluateExpression, createContextExpander, createContext, toElements } from './evaluate.ts';
import { searchTraces } from './find-traces.ts';
import {
  type Expression,
  type TraceqlField,
  isTraceLevelField,
  type Scalar,
  toValueKey,
  allSpansStage,
} from './ast.ts';
import { buildLogRecordCondition, listScopeKeys, toProjection } from './field-projection.ts';
import { compileMatchNarrower } from './matched-events.ts';
import { buildExistenceConditions } from './translate.ts';

export interface TagValuesRequest {
  readonly field: TraceqlField;
  /** Only values on spans that meet this condition are listed. */
  readonly condition: SpanCondition;
  /** The filter from which `condition` was translated, if any. It also selects the events and links that are read. */
  readonly filter?: Expression | null;
  readonly time: TimeRangeNs;
  /** Maximum number of values. */
  readonly limit: number;
  /** Called if values may be missing. */
  readonly onPartial?: (reason: 'limit' | 'sample' | 'time') => void;
}

/** Durations and IDs are useless as suggestions. */
const unlistedIntrinsics: readonly string[] = [
  'duration',
  'traceDuration',
  'event:timeSinceStart',
  'trace:id',
  'span:id',
  'span:parentID',
  'link:traceID',
  'link:spanID',
];
/** Maximum number of segments, or batches of other blocks, to scan. */
const maxGroups = 25;
/** Maximum number of truncated span names to complete, because the scan tests each span against all of them. */
const maxCompletedPrefixes = 200;

/** The result is unordered. If it is incomplete, it has the values of the newest spans. */
export async function listTagValues(request: TagValuesRequest, options: SearchOptions): Promise<Scalar[]> {
  const { field, limit, onPartial } = request;
  if (field.name === 'status' && field.kind === 'intrinsic') return [...statuses];
  if (field.name === 'kind' && field.kind === 'intrinsic') return [...spanKinds];
  if (field.kind === 'intrinsic' && unlistedIntrinsics.includes(field.name)) return [];
  const labels = await listValuesFromLabels(request, options);
  if (labels === null) return scanValues(request, options);
  const names = new Set<Scalar>([...labels.names, ...(await completeNames(labels.prefixes, request, options))]);
  if (names.size > limit) onPartial?.('limit');
  return [...names].slice(0, limit);
}

/** Finds the span names that the summaries truncate. Returns the prefix instead if the scan misses its spans. */
async function completeNames(
  prefixes: ReadonlySet<string>,
  request: TagValuesRequest,
  options: SearchOptions,
): Promise<Scalar[]> {
  if (prefixes.size === 0) return [];
  if (prefixes.size > maxCompletedPrefixes) {
    request.onPartial?.('limit');
    return [...prefixes];
  }
  // Truncation can split a character, which then decodes as U+FFFD.
  const texts = [...prefixes].map((prefix) => prefix.replace(/\uFFFD$/, ''));
  const operands = texts.map((text): SpanCondition => ({ kind: 'operation', test: { kind: 'prefix', text } }));
  const condition: SpanCondition = { kind: 'and', operands: [request.condition, { kind: 'or', operands }] };
  const names = await scanValues({ ...request, condition }, options);
  return [...names, ...texts.filter((text) => !names.some((name) => String(name).startsWith(text)))];
}

async function scanValues(request: TagValuesRequest, options: SearchOptions): Promise<Scalar[]> {
  const { field, condition, time, limit, onPartial } = request;
  const stage = { ...allSpansStage, expression: request.filter ?? allSpansStage.expression };
  const narrow = compileMatchNarrower([stage], [field]);
  const values = new Map<string, Scalar>();
  const expand = createContextExpander([field]);
  const readValues = (context: EvalContext): Scalar[] =>
    [...expand(narrow(context))].flatMap((expanded) => toElements(evaluateExpression(field, expanded)));
  const add = (elements: readonly Scalar[]): void => {
    for (const element of elements) if (values.size < limit) values.set(toValueKey(element), element);
  };
  if (isTraceLevelField(field)) {
    const traces = searchTraces(stage, { time, limit: Infinity }, options, function* (_, sets) {
      for (const { spans } of sets)
        for (const treeSpan of spans) {
          yield;
          add(readValues(createContext(treeSpan.slice, treeSpan)));
        }
    });
    let step = await traces.next();
    while (step.done !== true && values.size < limit) step = await traces.next();
    if (step.done !== true) onPartial?.('limit');
    else if (step.value.searchedToNs !== null) onPartial?.('time');
    await traces.return({ searchedToNs: null });
    return [...values.values()];
  }
  const aggregator: Aggregator<null, Group & { readonly elements: readonly Scalar[] }> = {
    projection: toProjection([field]),
    scopeKeys: listScopeKeys([field]),
    measure: 'count',
    spanCount: 0,
    classify(spans) {
      if (spans.kind === 'series') return needsSpans;
      const { scope, bytes, fields } = spans;
      const elements = readValues(createContext({ scope, bytes, start: fields.start, end: fields.end }));
      return { key: JSON.stringify(elements.map(toValueKey)), elements };
    },
    add: ({ elements }) => add(elements),
    result: () => null,
  };
  let groupCount = 0;
  const { searchedToNs } = await scanSpans(
    {
      condition: { kind: 'and', operands: [condition, ...buildExistenceConditions(field)] },
      time,
      visitedRecords: buildLogRecordCondition([field]),
    },
    options,
    new AggregatorSink(aggregator, toSingleStepGrid(time)),
    () => {
      groupCount += 1;
      return groupCount >= maxGroups || values.size >= limit;
    },
  );
  if (searchedToNs !== null) onPartial?.('time');
  else if (values.size >= limit) onPartial?.('limit');
  else if (groupCount >= maxGroups) onPartial?.('sample');
  return [...values.values()];
}

/**
 * Reads service or span names from the window summaries, which hold only `prefixes` of long span names. Returns null if
 * the summaries cannot provide the result.
 */
async function listValuesFromLabels(
  { field, condition, time, onPartial }: TagValuesRequest,
  options: SearchOptions,
): Promise<{ readonly names: ReadonlySet<string>; readonly prefixes: ReadonlySet<string> } | null> {
  const readName = createLabelReader(field);
  if (readName === null) return null;
  const { evaluate: evaluateLabels } = compilePruner(condition);
  const [names, prefixes] = [new Set<string>(), new Set<string>()];
  for (const window of options.windows(time).toReversed()) {
    if (await window.hasDeletedSpans()) return null;
    if (options.clock.monotonicMs() >= options.deadlineMs) {
      onPartial?.('time');
      return { names, prefixes };
    }
    for (const labels of await readLabels(options, window)) {
      const isMet = evaluateLabels(labels);
      if (isMet === null) return null;
      const name = isMet ? readName(labels) : null;
      if (name !== null) (labels.isTruncated && field.kind === 'intrinsic' ? prefixes : names).add(name);
      else if (isMet) onPartial?.('limit');
    }
  }
  return { names, prefixes };
}

/**
 * Returns null if the field is not a label. The reader returns null for the overflow series, which has no operation
 * name.
 */
function createLabelReader(field: TraceqlField): ((labels: SeriesLabels) => string | null) | null {
  if (field.kind === 'intrinsic')
    return field.name === 'name'
      ? ({ operation, isTruncated }) => (isTruncated && operation === '' ? null : operation)
      : null;
  const isService = field.name === 'service.name' && (field.level === 'resource' || field.level === '');
  return isService ? ({ service }) => service : null;
}
