/** Lists the values of a field, for autocompletion. */
import type { SeriesLabels } from '../../store/blocks/block-summary.ts';
import type { SpanProjection } from '../../store/segments/class-column.ts';
import { compilePruner } from '../filter/pruning.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import { everySpan, type SpanCondition } from '../language/query.ts';
import { SpanScan } from '../scan/span-scan.ts';
import type { ColumnSink } from '../scan/span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import { readLabels } from '../scan/summaries.ts';
import type { SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { createContext, type EvalContext } from './evaluate.ts';
import { searchTraces } from './find-traces.ts';
import {
  type Expression,
  type TraceqlField,
  getEventOrLinkLevel,
  isTraceLevelField,
  listFields,
  type Scalar,
  allSpansStage,
} from './ast.ts';
import { buildLogRecordCondition, toProjection } from './field-projection.ts';
import { compileMatchNarrower } from './matched-events.ts';
import { hasDictionary } from './tag-dictionary-task.ts';
import { DictionaryCoverage, extendToWindows, scanTags, TagSet } from './tag-scan.ts';
import { compileValueLister, type TagValueParams, tagValuesTask } from './tag-values-task.ts';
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
/** The size of the sample outside runs, in segments or batches of other blocks. */
const maxGroups = 25;
/** Maximum number of truncated span names to complete, because the scan tests each span against all of them. */
const maxCompletedPrefixes = 200;

/** The result is unordered. If it is incomplete, it favors the values of recent spans. */
export async function listTagValues(request: TagValuesRequest, options: SearchOptions): Promise<Scalar[]> {
  const { field, limit, onPartial } = request;
  if (field.name === 'status' && field.kind === 'intrinsic') return [...statuses];
  if (field.name === 'kind' && field.kind === 'intrinsic') return [...spanKinds];
  if (field.kind === 'intrinsic' && unlistedIntrinsics.includes(field.name)) return [];
  const labels = await listValuesFromLabels(request, options);
  if (labels === null) return scanValues(request, options);
  const names = new Set<Scalar>([...labels.names.list(), ...(await completeNames(labels.prefixes, request, options))]);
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
  const values = new TagSet(limit);
  const listValues = compileValueLister(field);
  const addValues = (context: EvalContext): void => values.addAll(listValues(narrow(context)));
  if (isTraceLevelField(field)) {
    const traces = searchTraces(stage, { time, limit: Infinity }, options, function* (_, sets) {
      for (const { spans } of sets)
        for (const treeSpan of spans) {
          yield;
          addValues(createContext(treeSpan.slice, treeSpan));
        }
    });
    let step = await traces.next();
    while (step.done !== true && !values.isFull) step = await traces.next();
    if (step.done !== true) onPartial?.('limit');
    else if (step.value.searchedToNs !== null) onPartial?.('time');
    await traces.return({ searchedToNs: null });
    return values.list();
  }
  const projection = toValueProjection(field, stage.expression);
  const columns: ColumnSink<TagValueParams, ReadonlySet<Scalar>> | null = projection && {
    task: tagValuesTask,
    params: { field, projection, limit, grid: toSingleStepGrid(time) },
    *merge({ output }) {
      values.addAll(output);
      yield;
    },
  };
  const addSpan: SpanVisitor = (scope, bytes, { start, end }) => {
    if (!values.isFull) addValues(createContext({ scope, bytes, start, end }));
  };
  const subject = { kind: 'values', field } as const;
  const visitedRecords = buildLogRecordCondition([field]);
  const { gap } = await scanTags(
    {
      condition: { kind: 'and', operands: [condition, ...buildExistenceConditions(field)] },
      time,
      windows: options.windows(time),
      contents: condition === everySpan && visitedRecords === undefined ? 'spans' : 'joined',
      visitedRecords,
      subject: condition === everySpan && hasDictionary(subject) ? subject : null,
      tags: values,
      sink: { addSpan, columns: columns ?? undefined },
      maxGroups,
    },
    options,
  );
  if (gap !== null) onPartial?.(gap);
  return values.list();
}

/**
 * A partial span has all values of one attribute in its events and links, but does not relate them to other attributes.
 * That suffices unless the filter selects some of the events or links.
 */
function toValueProjection(field: TraceqlField, filter: Expression): SpanProjection | null {
  const level = getEventOrLinkLevel(field);
  if (level === null) return toProjection([field]);
  if (listFields(filter).some((tested) => getEventOrLinkLevel(tested) === level)) return null;
  // No column shows an event that has no name.
  return field.kind === 'attribute' ? { attributeKeys: [field.name] } : null;
}

/**
 * Reads service or span names from the dictionaries of runs if there is no condition, and otherwise from the window
 * summaries, which hold only `prefixes` of long span names. Returns null if the summaries cannot provide the result.
 */
async function listValuesFromLabels(
  { field, condition, time, limit, onPartial }: TagValuesRequest,
  options: SearchOptions,
): Promise<{ readonly names: TagSet; readonly prefixes: ReadonlySet<string> } | null> {
  const readName = createLabelReader(field);
  if (readName === null) return null;
  const { evaluate: evaluateLabels } = compilePruner(condition);
  // One more name reveals that the limit was exceeded.
  const names = new TagSet(limit + 1);
  const prefixes = new Set<string>();
  const windows = options.windows(time);
  const coverage = new DictionaryCoverage(names);
  if (condition === everySpan) {
    // Summaries describe whole windows, and only the services of resources.
    const { dispatcher } = new SpanScan(options, everySpan, extendToWindows(time, options));
    const labelField: TraceqlField = field.kind === 'attribute' ? { ...field, level: 'resource' } : field;
    await coverage.read({ kind: 'values', field: labelField }, windows, dispatcher, options.deadlineMs);
  }
  for (const window of windows.toReversed()) {
    if (coverage.coversWindow(window)) continue;
    if (await window.hasDeletedSpans()) return null;
    if (options.clock.monotonicMs() >= options.deadlineMs) {
      onPartial?.('time');
      return { names, prefixes };
    }
    for (const labels of await readLabels(options, window)) {
      const isMet = evaluateLabels(labels);
      if (isMet === null) return null;
      const name = isMet ? readName(labels) : null;
      if (name === null) {
        if (isMet) onPartial?.('limit');
      } else if (labels.isTruncated && field.kind === 'intrinsic') prefixes.add(name);
      else names.addAll([name]);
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
