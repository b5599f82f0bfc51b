/**
 * Lists tag names or tag values from the scopes and dictionaries of runs (see store/runs/run-dictionaries.ts), at a cost
 * that does not depend on their number of spans. A *tag* is a qualified name or a value.
 *
 * A dictionary proves that a client may see a tag only if every span of one of its parts is visible, in the time range
 * and not deleted. Other tags are *candidates*, which only a scan of the run's spans can confirm.
 */
import { decodeLatin1, readFieldValues } from '../../otlp/encoded-fields.ts';
import { attributesTag, nameTag } from '../../otlp/span-tags.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { createBitSet, Dictionary } from '../../store/runs/run-dictionaries.ts';
import { qualifyName } from '../../store/segments/name-column.ts';
import { runColumns, toAttributeColumn, toDictionaryColumn, toTagColumn } from '../../store/segments/run-columns.ts';
import { ScopeReducer } from '../aggregators/reduced-scope.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import { isIndexUnusable, RunSession } from '../tasks/run-session.ts';
import type { RunTask } from '../tasks/scan-protocol.ts';
import { ColumnUnavailableError } from '../vector/part.ts';
import type { RunReader } from '../vector/run-batch.ts';
import { Visibility } from '../visibility.ts';
import { getEventOrLinkLevel, isTraceLevelField, type Scalar, type TraceqlField } from './ast.ts';
import { createContext, toElements, toTraceqlValue } from './evaluate.ts';
import { decodeStoredAttribute } from './span-decoder.ts';
import { compileValueLister } from './tag-values-task.ts';

export type TagSubject = { readonly kind: 'names' } | { readonly kind: 'values'; readonly field: TraceqlField };

interface DictionaryParams {
  readonly subject: TagSubject;
  /** Per run: whether all of its spans start in the time range, and none has expired. */
  readonly areInRange: readonly boolean[];
  /** The task reads no further run once it has this many tags. */
  readonly limit: number;
}

export interface DictionaryTags {
  readonly tags: ReadonlySet<Scalar>;
  /** Per run: its candidates that are not among `tags`, or null if they are unknown. */
  readonly candidates: readonly (readonly Scalar[] | null)[];
  /** The number of spans that `tags` covers. */
  readonly spanCount: number;
}

/** Where a run has the tags of a subject. */
export interface TagSource {
  /** Null if scopes have no tags. */
  readonly readScope: ((scope: BlockScope) => readonly Scalar[]) | null;
  /** Null if only scopes have tags. */
  readonly column: string | null;
  readonly readItem: (item: Buffer) => readonly Scalar[];
  /** The column's tags exist only in runs with this qualified name. Null if there is no such name. */
  readonly requiredName: string | null;
  /** Whether a span with the attribute hides the value of its resource. */
  readonly overridesScope: boolean;
}

const noBytes = new Uint8Array(0);
const emptyScope: BlockScope = { resourceBytes: noBytes, scopeBytes: noBytes };

/** Returns null if the runs have no dictionary for the subject. */
export function findSource(subject: TagSubject): TagSource | null {
  const base = { readScope: null, column: null, readItem: () => [], requiredName: null, overridesScope: false };
  if (subject.kind === 'names') return { ...base, column: runColumns.nameSets, readItem: (item) => [item.toString()] };
  const { field } = subject;
  if (isTraceLevelField(field) || getEventOrLinkLevel(field) === 'link') return null;
  const listValues = compileValueLister(field);
  const evaluate = (scope: BlockScope, bytes: Uint8Array): Scalar[] =>
    listValues(createContext({ scope, bytes, start: 0, end: bytes.length }));
  const readItem = (item: Buffer): Scalar[] => evaluate(emptyScope, item);
  const inScope: TagSource = {
    ...base,
    readScope: ({ scopeBytes }) => evaluate({ ...emptyScope, scopeBytes }, noBytes),
  };
  if (field.kind === 'intrinsic') {
    if (field.name === 'name') return { ...base, column: toTagColumn(nameTag), readItem };
    return field.name.startsWith('instrumentation:') ? inScope : null;
  }
  const { level, name } = field;
  const column = toAttributeColumn(Buffer.from(name));
  const reducer = new ScopeReducer([name]);
  const readResource = ({ resourceBytes }: BlockScope): readonly Scalar[] =>
    decodeLastValue(reducer.selectResourceAttributes(resourceBytes));
  switch (level) {
    case 'instrumentation':
      return inScope;
    case 'resource':
      return { ...base, readScope: name === 'service.name' ? (scope) => [decodeServiceName(scope)] : readResource };
    case 'event':
      return { ...base, column, readItem, requiredName: qualifyName('event', name) };
    default:
      return {
        readScope: level === '' ? readResource : null,
        column,
        readItem: (item) => decodeLastValue(readFieldValues(item, attributesTag)),
        requiredName: qualifyName('span', name),
        overridesScope: level === '',
      };
  }
}

/** Takes the KeyValue messages of one key, of which the last wins. This is much faster than decoding their span. */
export function decodeLastValue(attributes: readonly Uint8Array[]): readonly Scalar[] {
  const attribute = attributes.at(-1);
  return attribute === undefined ? [] : toElements(toTraceqlValue(decodeStoredAttribute(attribute)));
}

export const hasDictionary = (subject: TagSubject): boolean => findSource(subject) !== null;

/** A scope or an item, which the task decodes once. */
interface TagHolder {
  readonly tags: readonly Scalar[];
  isListed: boolean;
}

class DictionaryReader {
  readonly tags = new Set<Scalar>();
  spanCount = 0;
  readonly #source: TagSource;
  readonly #visibility: Visibility;
  /** Null for a hidden scope. */
  readonly #scopes = new Map<BlockScope, TagHolder | null>();
  readonly #items = new Map<string, TagHolder>();

  constructor(source: TagSource, visibility: Visibility) {
    this.#source = source;
    this.#visibility = visibility;
  }

  /** Returns the run's candidates. `isWhole` means that only visibility can exclude a span of the run. */
  *read(run: RunReader, isWhole: boolean): WaitingJob<Set<TagHolder>> {
    const scopes = yield* run.readScopes();
    const { parts, uncoveredEntries } = run.directory.layout;
    if (uncoveredEntries.length > 0) throw new ColumnUnavailableError();
    const dictionary = yield* this.#findDictionary(run);
    const areScopesProven = isWhole && !(this.#source.overridesScope && dictionary !== null);
    const candidates = new Set<TagHolder>();
    const provenParts: number[] = [];
    const otherParts: number[] = [];
    for (const [part, partScopes] of scopes.entries()) {
      const visibleCount = this.#addScopes(partScopes, areScopesProven ? null : candidates);
      if (visibleCount > 0) (isWhole && visibleCount === partScopes.length ? provenParts : otherParts).push(part);
    }
    for (const part of provenParts) this.spanCount += parts[part]?.slotCount ?? 0;
    if (dictionary === null) return candidates;
    yield;
    for (const item of dictionary.listItems(createBitSet(provenParts, parts.length))) this.#list(this.#decode(item));
    if (otherParts.length > 0)
      for (const item of dictionary.listItems(createBitSet(otherParts, parts.length)))
        candidates.add(this.#decode(item));
    return candidates;
  }

  /** Lists the tags of the visible scopes, unless they are only `candidates`. Returns the number of those scopes. */
  #addScopes(scopes: readonly BlockScope[], candidates: Set<TagHolder> | null): number {
    let visibleCount = 0;
    for (const scope of scopes) {
      const holder = this.#scopes.getOrInsertComputed(scope, this.#describeScope);
      if (holder === null) continue;
      visibleCount += 1;
      if (candidates === null) this.#list(holder);
      else candidates.add(holder);
    }
    return visibleCount;
  }

  readonly #describeScope = (scope: BlockScope): TagHolder | null =>
    this.#visibility.allowsScope(scope) ? { tags: this.#source.readScope?.(scope) ?? [], isListed: false } : null;

  readonly #describeItem = (item: string): TagHolder => ({
    tags: this.#source.readItem(Buffer.from(item, 'latin1')),
    isListed: false,
  });

  #decode(item: string): TagHolder {
    return this.#items.getOrInsertComputed(item, this.#describeItem);
  }

  #list(holder: TagHolder): void {
    if (holder.isListed) return;
    holder.isListed = true;
    for (const tag of holder.tags) this.tags.add(tag);
  }

  /** Returns null if the spans of the run have no tags. */
  *#findDictionary(run: RunReader): WaitingJob<Dictionary | null> {
    const { column, requiredName } = this.#source;
    if (column === null) return null;
    const dictionary = yield* readDictionary(run, column);
    if (dictionary !== null) return dictionary;
    const names = requiredName === null ? null : yield* readDictionary(run, runColumns.nameSets);
    const { parts } = run.directory.layout;
    const items = names?.listItems(createBitSet(parts.keys(), parts.length));
    if (items?.includes(decodeLatin1(Buffer.from(requiredName ?? ''))) !== false) throw new ColumnUnavailableError();
    return null;
  }
}

function* readDictionary(run: RunReader, column: string): WaitingJob<Dictionary | null> {
  const raw = yield* run.readRunSection(toDictionaryColumn(column));
  return raw && new Dictionary(raw, run.directory.layout.parts.length);
}

export const tagDictionaryTask: RunTask<DictionaryParams, DictionaryTags> = {
  name: 'tag-dictionaries',
  *run(input, context) {
    const { spec, runs, params, tombstoneIndex } = input;
    const session = new RunSession(input, context);
    const source = findSource(params.subject) as TagSource;
    const reader = new DictionaryReader(source, Visibility.fromPortable(spec.visibility));
    yield* session.readLayouts();
    const holdersByRun: (Set<TagHolder> | null)[] = runs.map(() => null);
    for (const [position, run] of session.batch.runs.entries()) {
      if (run.state === 'unusable' || reader.tags.size >= params.limit) continue;
      const hasNoDeletions = tombstoneIndex === null || runs[position]?.isPurged === true;
      const isWhole = hasNoDeletions && params.areInRange[position] === true;
      try {
        holdersByRun[position] = yield* reader.read(run, isWhole);
      } catch (error) {
        if (!isIndexUnusable(error)) throw error;
      }
      run.close('done');
    }
    const { tags, spanCount } = reader;
    const listCandidates = (holders: Set<TagHolder>): Scalar[] => [
      ...new Set(holders.values().flatMap((holder) => (holder.isListed ? [] : holder.tags))).difference(tags),
    ];
    return { tags, candidates: holdersByRun.map((holders) => holders && listCandidates(holders)), spanCount };
  },
};
