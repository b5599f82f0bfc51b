/**
 * Compares one span with the spans of a block that have its ID key. The terms are those of span-versions.ts.
 *
 * Marks must stay right while the oldest entries expire. A span therefore names the newest earlier block with a version
 * that takes precedence, and not that of the version that counts now.
 */
import { readWriter, withoutWriter } from '../../otlp/provenance.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { formatVersionId, hashSpanContents, isFinished } from '../../otlp/span-versions.ts';
import { emptyLog, type LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { KeyedBlock, KeyedSpan } from '../segments/span-keys.ts';
import { listDisputedAttributes } from './disputed-attributes.ts';
import type { DuplicateMark, MarkedSpan, UnfinishedSpan } from './duplicate-marks.ts';

/** The search for the earlier versions of one span. Blocks must be searched newest first. */
export class VersionSearch {
  readonly completedSpans: UnfinishedSpan[] = [];
  disputedAttributes: readonly number[] = [];
  readonly idKey: number;
  readonly startNs: number;
  readonly fingerprint: Fingerprint;
  readonly #block: LogIndex;
  readonly #contents: BlockContents;
  readonly #position: number;
  #original = emptyLog.index;
  #originalOfWriter = emptyLog.index;
  #supersededBy = emptyLog.index;
  /** A finished version has completed all spans before it. */
  #hasPassedFinished = false;

  constructor(block: LogIndex, contents: BlockContents, position: number) {
    this.#block = block;
    this.#contents = contents;
    this.#position = position;
    this.idKey = contents.spans.idKeys[position] as number;
    this.startNs = contents.spans.startsNs[position] as number;
    this.fingerprint = contents.spans.fingerprints[position] as Fingerprint;
  }

  /** A copy from the same writer hides the span from every scan, and outlives all earlier versions. */
  get isDone(): boolean {
    return this.#originalOfWriter > 0;
  }

  toMark(): DuplicateMark | null {
    if (this.#original === 0 && this.#supersededBy === 0) return null;
    return {
      ...this.#contents.locate(this.#position),
      original: this.#original,
      originalOfWriter: this.#originalOfWriter,
      supersededBy: this.#supersededBy,
      isDisputed: this.disputedAttributes.length > 0,
    };
  }

  *searchBlock(index: LogIndex, other: BlockContents): Generator<void, void, void> {
    const positions = other.findPositions(this.idKey);
    if (positions.length === 0) return;
    const span = this.#contents.spans.readSpan(this.#position);
    const writer = readWriter(span.scope);
    // Nearly all versions are identical copies from the same writer, which needs no hash.
    const only = positions.length === 1 ? other.spans.readSpan(positions[0] as number) : null;
    if (only !== null && hasSameBytes(only, span) && readWriter(only.scope) === writer) {
      this.#original ||= index;
      this.#originalOfWriter = index;
      return;
    }
    const own = this.#contents.describe(this.#position);
    const versions = (yield* other.groupVersions(this.idKey)).get(own.versionId);
    if (versions === undefined) return;
    const end = index === this.#block ? this.#position : Infinity;
    const firstCopies = versions.firstCopiesByHash.get(own.contentHash);
    const [firstCopy = end] = firstCopies?.values() ?? [];
    if (firstCopy < end) this.#original ||= index;
    if ((firstCopies?.get(writer) ?? end) < end) this.#originalOfWriter = index;

    const findRival = (candidates: readonly number[]): number | undefined =>
      candidates.find((position) => position < end && other.describe(position).contentHash !== own.contentHash);
    const finishedRival = findRival(versions.finished);
    if (!own.isFinished) {
      if ((finishedRival ?? findRival(versions.unfinished)) !== undefined) this.#supersededBy ||= index;
      return;
    }
    if (finishedRival !== undefined && this.#supersededBy === 0) {
      this.#supersededBy = index;
      this.disputedAttributes = listDisputedAttributes(other.spans.readSpan(finishedRival), span);
    }
    const [firstFinished = end] = versions.finished;
    this.#hasPassedFinished ||= firstFinished < end;
    if (this.#hasPassedFinished) return;
    for (const position of versions.allUnfinished)
      if (position < end) this.completedSpans.push({ block: index, ...other.locate(position) });
  }
}

interface SpanDescription {
  readonly versionId: string;
  readonly contentHash: string;
  readonly isFinished: boolean;
}

/** The positions of the versions of one span in a block. All are in ascending order. */
interface Versions {
  /** The first copy from each writer. */
  readonly firstCopiesByHash: Map<string, Map<string | null, number>>;
  /** These two have only the first copy of each version. */
  readonly finished: number[];
  readonly unfinished: number[];
  readonly allUnfinished: number[];
}

/** Finds spans in a block by their ID key. Hashing keeps the cost linear when many different spans share one. */
export class BlockContents {
  readonly spans: KeyedBlock;
  #positionsByIdKey: Map<number, number[]> | null = null;
  #ordinals: number[] | null = null;
  readonly #descriptions: SpanDescription[] = [];
  readonly #versionsByIdKey = new Map<number, Map<string, Versions>>();
  #fields: SpanFields | null = null;

  constructor(spans: KeyedBlock) {
    this.spans = spans;
  }

  findPositions(idKey: number): readonly number[] {
    const { idKeys } = this.spans;
    this.#positionsByIdKey ??= Map.groupBy(idKeys.keys(), (position) => idKeys[position] as number);
    return this.#positionsByIdKey.get(idKey) ?? [];
  }

  locate(position: number): MarkedSpan {
    const { keys } = this.spans;
    if (this.#ordinals === null) {
      const counts = new Map<number, number>();
      this.#ordinals = keys.map((key) => {
        const ordinal = counts.get(key) ?? 0;
        counts.set(key, ordinal + 1);
        return ordinal;
      });
    }
    return { key: keys[position] as number, ordinal: this.#ordinals[position] as number };
  }

  describe(position: number): SpanDescription {
    let description = this.#descriptions[position];
    if (description !== undefined) return description;
    const { scope, bytes } = this.spans.readSpan(position);
    const fields = (this.#fields ??= new SpanFields());
    fields.read(bytes, 0, bytes.length);
    description = {
      versionId: formatVersionId(scope, bytes, fields),
      isFinished: isFinished(fields),
      contentHash: hashSpanContents(scope, bytes),
    };
    this.#descriptions[position] = description;
    return description;
  }

  /** Groups the spans that have an ID key by the result of `formatVersionId`. */
  *groupVersions(idKey: number): Generator<void, ReadonlyMap<string, Versions>, void> {
    let groups = this.#versionsByIdKey.get(idKey);
    if (groups !== undefined) return groups;
    groups = new Map();
    for (const position of this.findPositions(idKey)) {
      const span = this.describe(position);
      const versions = groups.getOrInsertComputed(span.versionId, createVersions);
      const firstCopies = versions.firstCopiesByHash.getOrInsertComputed(span.contentHash, () => new Map());
      if (firstCopies.size === 0) (span.isFinished ? versions.finished : versions.unfinished).push(position);
      if (!span.isFinished) versions.allUnfinished.push(position);
      firstCopies.getOrInsert(readWriter(this.spans.readSpan(position).scope), position);
      yield;
    }
    this.#versionsByIdKey.set(idKey, groups);
    return groups;
  }
}

const createVersions = (): Versions => ({
  firstCopiesByHash: new Map(),
  finished: [],
  unfinished: [],
  allUnfinished: [],
});

const hasSameBytes = (a: KeyedSpan, b: KeyedSpan): boolean =>
  Buffer.compare(a.bytes, b.bytes) === 0 &&
  Buffer.compare(a.scope.scopeBytes, b.scope.scopeBytes) === 0 &&
  Buffer.compare(withoutWriter(a.scope.resourceBytes), withoutWriter(b.scope.resourceBytes)) === 0;
