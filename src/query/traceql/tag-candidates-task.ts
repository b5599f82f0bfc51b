/** Lists the candidate values of a field (see tag-candidates.ts) from the scopes and dictionaries of packs. */
import { KiB } from '../../common/units.ts';
import { linksTag } from '../../otlp/span-tags.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { mayHoldAttribute, type PackColumn } from '../../store/packs/pack-column.ts';
import { spanLevel } from '../../store/packs/pack-constants.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { findColumnKey } from '../../store/segments/run-columns.ts';
import { defineScanTask } from '../tasks/scan-session.ts';
import type { Scalar, TraceqlField } from './ast.ts';
import { findSource, type TagSource } from './tag-dictionary-task.ts';

/** A field with larger dictionaries has new values in nearly every pack. */
const maxDictionaryBytes = 64 * KiB;

const isLinksColumn = ({ level, tag }: PackColumn): boolean => level === spanLevel && tag === linksTag;

/** Returns null if the dictionaries of a pack may lack a value, or are too large. */
function findColumns(pack: Pack, { column }: TagSource): PackColumn[] | null {
  if (column === null) return [];
  const key = findColumnKey(column);
  if (key === null || pack.hasVerbatimSpans) return null;
  const columns = pack.columns.filter((stored) => mayHoldAttribute(stored, key) && !isLinksColumn(stored));
  return columns.reduce((sum, { textBytes }) => sum + textBytes, 0) > maxDictionaryBytes ? null : columns;
}

class CandidateReader {
  readonly values = new Set<Scalar>();
  isComplete = true;
  readonly #source: TagSource;
  readonly #buffer = new FieldBuffer(KiB);
  /** In latin1. Adjacent packs have mostly the same items, which are decoded once. */
  readonly #items = new Set<string>();

  constructor(source: TagSource) {
    this.#source = source;
  }

  read(pack: Pack): void {
    const { readScope } = this.#source;
    const columns = findColumns(pack, this.#source);
    if (columns === null) this.isComplete = false;
    if (!this.isComplete) return;
    if (readScope !== null) for (const scope of pack.scopes) this.#add(readScope(scope));
    for (const column of columns ?? []) this.#readColumn(column);
  }

  #readColumn(column: PackColumn): void {
    const buffer = this.#buffer;
    for (let number = 0; number < column.valueCount; number += 1) {
      buffer.length = 0;
      column.writePartialSpan(number, buffer);
      const { size } = this.#items;
      this.#items.add(buffer.bytes.toString('latin1', 0, buffer.length));
      if (this.#items.size > size) this.#add(this.#source.readItem(buffer.bytes.subarray(0, buffer.length)));
    }
  }

  #add(values: readonly Scalar[]): void {
    for (const value of values) this.values.add(value);
  }
}

/** The field must have a dictionary. The output is null if only a scan can list its values. */
export const tagCandidatesTask = defineScanTask<TraceqlField, ReadonlySet<Scalar> | null>(
  'tag-candidates',
  function* (session, { params: field, segments }) {
    const reader = new CandidateReader(findSource({ kind: 'values', field }) as TagSource);
    for (const position of segments.keys()) yield* session.inspect(position, (pack) => reader.read(pack));
    return session.finish(reader.isComplete ? reader.values : null);
  },
);
