/** The values that a field has on spans: for people who type a query. */
import type { SeriesLabels } from '../../store/blocks/block-summary.ts';
import { compilePruner } from '../filter/pruning.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import type { SpanCondition } from '../language/query.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { readLabels } from '../scan/summaries.ts';
import type { SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type Subject, valueOf, viewsFor } from './evaluate.ts';
import { searchTraces } from './find-traces.ts';
import { readStored } from './stored-span.ts';
import { type Field, isOfTrace, type Scalar, type Stage } from './syntax.ts';

export interface TagValues {
  readonly field: Field;
  /** Only values on spans that meet it count. */
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
  /** Values, at most. */
  readonly limit: number;
  /** Called if values may be missing. */
  readonly onPartial?: (reason: 'limit' | 'sample' | 'time') => void;
}

/** Nobody types them. */
const unlisted: readonly string[] = [
  'duration',
  'traceDuration',
  'event:timeSinceStart',
  'trace:id',
  'span:id',
  'span:parentID',
  'link:traceID',
  'link:spanID',
];
/** Batches of blocks that are opened. */
const batchesMax = 25;
const everyTrace: Stage = { kind: 'filter', of: { kind: 'constant', value: true, type: 'bool' } };

/** In no order. If the values are many, some may be missing: those of the newest spans come first. */
export async function tagValues(wanted: TagValues, options: SearchOptions): Promise<Scalar[]> {
  const { field, condition, time, limit, onPartial } = wanted;
  if (field.name === 'status' && field.kind === 'intrinsic') return [...statuses];
  if (field.name === 'kind' && field.kind === 'intrinsic') return [...spanKinds];
  if (field.kind === 'intrinsic' && unlisted.includes(field.name)) return [];
  const names = await fromLabels(wanted, options);
  if ((names?.length ?? 0) > limit) onPartial?.('limit');
  if (names !== null) return names.slice(0, limit);
  const found = new Map<string, Scalar>();
  const views = viewsFor([field]);
  const add = (subject: Subject): void => {
    for (const view of views(subject)) {
      const value = valueOf(field, view) ?? [];
      for (const one of typeof value === 'object' ? value : [value])
        if (found.size < limit) found.set(`${typeof one} ${String(one)}`, one);
    }
  };
  if (isOfTrace(field)) {
    const traces = searchTraces(everyTrace, { time, limit: Infinity }, options, function* (_, sets) {
      for (const { spans } of sets)
        for (const place of spans) {
          yield;
          add({ span: readStored(place.found), place, event: null, link: null });
        }
    });
    let step = await traces.next();
    while (step.done !== true && found.size < limit) step = await traces.next();
    if (step.done !== true) onPartial?.('limit');
    else if (step.value.searchedToNs !== null) onPartial?.('time');
    await traces.return({ searchedToNs: null });
    return [...found.values()];
  }
  let batches = 0;
  const { searchedToNs } = await scanSpans(
    { condition: { kind: 'and', of: [condition, ...exists(field)] }, time },
    options,
    (scope, bytes, { start, end }) =>
      add({ span: readStored({ scope, bytes, start, end }), place: null, event: null, link: null }),
    () => {
      batches += 1;
      return batches >= batchesMax || found.size >= limit;
    },
  );
  if (searchedToNs !== null) onPartial?.('time');
  else if (found.size >= limit) onPartial?.('limit');
  else if (batches >= batchesMax) onPartial?.('sample');
  return [...found.values()];
}

const exists = ({ kind, name }: Field): SpanCondition[] =>
  kind === 'attribute' && name !== 'service.name' ? [{ kind: 'attribute', key: name, test: { kind: 'exists' } }] : [];

/** Names of services and spans, from the summaries of the index; null if these cannot tell. */
async function fromLabels(
  { field, condition, time, onPartial }: TagValues,
  options: SearchOptions,
): Promise<string[] | null> {
  const nameOf = labelFor(field);
  if (nameOf === null) return null;
  const { evaluate } = compilePruner(condition);
  const names = new Set<string>();
  for (const window of options.windows(time).toReversed()) {
    if (await window.hasDeletedSpans()) return null;
    if (options.clock.monotonicMs() >= options.untilMs) {
      onPartial?.('time');
      return [...names];
    }
    for (const labels of await readLabels(options, window)) {
      const isMet = evaluate(labels);
      if (isMet === null) return null;
      const name = isMet ? nameOf(labels) : null;
      if (name !== null) names.add(name);
      else if (isMet) onPartial?.('limit');
    }
  }
  return [...names];
}

/** The labels of spans of any operation have no name. */
function labelFor(field: Field): ((labels: SeriesLabels) => string | null) | null {
  if (field.kind === 'intrinsic')
    return field.name === 'name'
      ? ({ operation, isTruncated }) => (isTruncated && operation === '' ? null : operation)
      : null;
  const isService = field.name === 'service.name' && (field.level === 'resource' || field.level === '');
  return isService ? ({ service }) => service : null;
}
