/**
 * Tests whether a scan of some blocks could find a new value of a field, at a fraction of its cost. It compares the known
 * values with *candidates*, which include those of hidden, deleted and expired spans, and are never returned to a client.
 */
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { SliceRange, SpanBlock } from '../../store/blocks/block-reader.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import { selectAttributes } from '../aggregators/reduced-scope.ts';
import type { ReadView } from '../read-view.ts';
import { type CandidateBlock, findSegment } from '../scan/candidate-blocks.ts';
import type { ScanDispatcher } from '../scan/scan-dispatcher.ts';
import { openBlock } from '../spans/block-cache.ts';
import type { Scalar, TraceqlField } from './ast.ts';
import { tagCandidatesTask } from './tag-candidates-task.ts';
import { decodeLastValue, findSource, type TagSource } from './tag-dictionary-task.ts';

type BlockGroup = readonly CandidateBlock[];

interface CandidateCheck {
  /** It must have a dictionary. */
  readonly field: TraceqlField;
  readonly isKnown: (value: Scalar) => boolean;
  readonly dispatcher: ScanDispatcher;
}

/** Resolves with true only if a scan of the groups would find no new value. */
export async function areAllCandidatesKnown(
  groups: readonly BlockGroup[],
  { field, isKnown, dispatcher }: CandidateCheck,
  { codec, executor }: ReadView,
): Promise<boolean> {
  const reader = BlockCandidateReader.create(field);
  const needsConversion = (group: BlockGroup): boolean => findSegment(group[0] as CandidateBlock) === null;
  const directGroups = reader === null ? [] : groups.filter(needsConversion);
  for (const { window, index } of directGroups.flat()) {
    const block = await openBlock(window, index, codec);
    if (block !== null && reader !== null && !(await executor.run(reader.read(block))).every(isKnown)) return false;
  }
  const otherGroups = groups.filter((group) => !directGroups.includes(group));
  const results = await dispatcher.runAll({ task: tagCandidatesTask, params: field }, otherGroups);
  return results?.every(({ output }) => output?.values().every(isKnown) === true) === true;
}

/** Reads candidates from the rows of blocks, which is much cheaper than converting them to a pack. */
class BlockCandidateReader {
  readonly #readScope: TagSource['readScope'];
  /** Null if only scopes have values. */
  readonly #key: Buffer | null;
  readonly #fields = new SpanFields();
  /** The KeyValue messages that have been decoded, in latin1. */
  readonly #attributes = new Set<string>();

  private constructor(readScope: TagSource['readScope'], key: Buffer | null) {
    this.#readScope = readScope;
    this.#key = key;
  }

  /** Returns null unless the values are those of scopes or of the attributes of spans. */
  static create(field: TraceqlField): BlockCandidateReader | null {
    const { readScope, column } = findSource({ kind: 'values', field }) as TagSource;
    if (column === null) return new BlockCandidateReader(readScope, null);
    const isOfSpan = field.kind === 'attribute' && field.level !== 'event';
    return isOfSpan ? new BlockCandidateReader(readScope, Buffer.from(field.name)) : null;
  }

  /** May omit the candidates that it has returned before. */
  *read(block: SpanBlock): Generator<void, Scalar[], void> {
    const values = this.#readScope === null ? [] : block.scopes.flatMap(this.#readScope);
    if (this.#key === null) return values;
    for (const frame of block.frames()) {
      this.#readFrame(frame, this.#key, values);
      yield;
    }
    return values;
  }

  /** Parses only the spans that contain the bytes of the key. */
  #readFrame({ raw, start, end }: SliceRange, key: Buffer, values: Scalar[]): void {
    const bytes = Buffer.from(raw.buffer, raw.byteOffset, end);
    const cursor = new SpanCursor(raw, start, end);
    for (let match = bytes.indexOf(key, start); match >= 0 && cursor.next();) {
      if (match >= cursor.end) continue;
      this.#fields.read(bytes, cursor.start, cursor.end);
      const { attributes, spanAttributeCount } = this.#fields;
      const ranges = { start: attributes.start, end: attributes.end, length: spanAttributeCount ?? attributes.length };
      for (const attribute of selectAttributes(bytes, ranges, [key])) {
        const { size } = this.#attributes;
        this.#attributes.add(decodeLatin1(attribute));
        if (this.#attributes.size > size) for (const value of decodeLastValue([attribute])) values.push(value);
      }
      match = bytes.indexOf(key, cursor.end);
    }
  }
}
