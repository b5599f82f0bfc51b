/** The names of attributes, and where they stand: for people who type a query. */
import { nsPerMs } from '../../common/units.ts';
import type { Attributes, DecodedSpan } from '../../otlp/read-trace.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { everySpan, type SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { createAttributeNameReader } from '../scan/summaries.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { readStored } from './stored-span.ts';

const tagLevels = ['event', 'instrumentation', 'link', 'resource', 'span'] as const;
export type TagLevel = (typeof tagLevels)[number];

/** Batches of blocks that are opened for the names in them, and then for names that these did not have. */
const newestBatches = 5;
const furtherBatches = 20;
/** Spans of the same service, name and status nearly always have the same attributes. */
const alikeMax = 4;
/** Up to this many spans are all read, so that the names of a small store are complete. */
const unsampledSpansMax = 2_000;
/** Names that are looked for one by one. */
const soughtMax = 200;

/** The names on spans that meet the condition. Without one: all names, and those of very few spans as names on spans. */
export async function tagNames(
  condition: SpanCondition | null,
  time: TimeRangeNs,
  view: ReadView,
  onPartial: (reason: 'sample' | 'time') => void,
): Promise<ReadonlyMap<TagLevel, ReadonlySet<string>>> {
  const names = new Map(tagLevels.map((level) => [level, new Set<string>()]));
  /** Returns whether it has read every span. */
  const look = async (
    of: SpanCondition,
    range: TimeRangeNs,
    batchesMax: number,
    isDone: () => boolean,
  ): Promise<boolean> => {
    const seen = new Map<Scope, Map<string, number>>();
    let batches = 0;
    let spans = 0;
    let isSample = false;
    const { searchedToNs } = await scanSpans(
      { condition: of, time: range },
      view,
      (scope, bytes, fields) => {
        let ofScope = seen.get(scope);
        if (ofScope === undefined) seen.set(scope, (ofScope = new Map<string, number>()));
        const kind = `${fields.statusCode} ${decodeUtf8Range(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength)}`;
        const alike = ofScope.get(kind) ?? 0;
        ofScope.set(kind, alike + 1);
        spans += 1;
        if (alike < alikeMax || spans <= unsampledSpansMax)
          note(readStored({ scope, bytes, start: fields.start, end: fields.end }), names);
        else isSample = true;
      },
      () => {
        batches += 1;
        return batches >= batchesMax || isDone();
      },
    );
    return !isSample && searchedToNs === null && batches < batchesMax;
  };
  if (condition !== null) {
    if (!(await look(condition, time, furtherBatches, () => false))) onPartial('sample');
    return names;
  }
  const range = rangeOfWindows(time, view);
  const isComplete = await look(everySpan, range, newestBatches, () => false);
  const readNames = createAttributeNameReader(view);
  if (readNames === null) {
    if (!isComplete) onPartial('sample');
    return names;
  }
  const isKnown = (name: string): boolean => [...names.values()].some((known) => known.has(name));
  const left = (await allNames(time, view, readNames, isComplete ? null : onPartial)).filter((name) => !isKnown(name));
  const sought = left
    .slice(0, soughtMax)
    .map((key): SpanCondition => ({ kind: 'attribute', key, test: { kind: 'exists' } }));
  if (sought.length > 0)
    await look({ kind: 'or', of: sought }, range, furtherBatches, () => left.slice(0, soughtMax).every(isKnown));
  for (const name of left) if (!isKnown(name)) names.get('span')?.add(name);
  return names;
}

function note(
  { attributes, resource, scope, events, links }: DecodedSpan,
  names: ReadonlyMap<TagLevel, Set<string>>,
): void {
  const add = (level: TagLevel, list: Attributes): void => {
    for (const [key] of list) names.get(level)?.add(key);
  };
  add('span', attributes);
  add('resource', resource.attributes);
  add('instrumentation', scope.attributes);
  for (const event of events) add('event', event.attributes);
  for (const link of links) add('link', link.attributes);
}

async function allNames(
  time: TimeRangeNs,
  view: ReadView,
  readNames: NonNullable<ReturnType<typeof createAttributeNameReader>>,
  onPartial: ((reason: 'sample' | 'time') => void) | null,
): Promise<string[]> {
  const found = new Set<string>();
  for (const window of view.windows(time).toReversed()) {
    if (view.clock.monotonicMs() >= view.untilMs) {
      onPartial?.('time');
      return [...found];
    }
    if (await window.hasDeletedSpans()) onPartial?.('sample');
    else for (const name of (await readNames(window))?.names ?? []) found.add(name);
  }
  return [...found];
}

/** The time of the index windows that have spans in `time`. */
function rangeOfWindows(time: TimeRangeNs, view: ReadView): TimeRangeNs {
  const ranges = view
    .windows(time)
    .flatMap(({ times }) => [times.near, times.far])
    .filter(({ min, max }) => min <= max);
  const fromNs = ranges.map(({ min }) => BigInt(min) * nsPerMs).reduce((a, b) => (a < b ? a : b), time.fromNs);
  const toNs = ranges.map(({ max }) => BigInt(max + 1) * nsPerMs).reduce((a, b) => (a > b ? a : b), time.toNs);
  return { fromNs, toNs };
}
