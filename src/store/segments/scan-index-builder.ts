/**
 * Builds and verifies the scan index of a pack (see scan-index-format.ts). Both are pure functions of bytes.
 *
 * The index has a size budget, and takes sections in the order of their usefulness for as long as they fit. The fields
 * with the most distinct values come last: they are large, and testing their values costs more than opening the pack.
 */
import { KiB } from '../../common/units.ts';
import { eventNameKey } from '../../otlp/constants.ts';
import { attributesTag, eventNameTag, kindTag, linksTag, nameTag, statusTag } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Task } from '../../platform/compute.ts';
import { encodeScopes } from '../blocks/frame-writer.ts';
import type { PackColumn } from '../packs/pack-column.ts';
import { eventLevel, scopeLevel, spanLevel } from '../packs/pack-constants.ts';
import { scanIndexPartCount } from '../packs/scan-index-records.ts';
import { Pack } from '../packs/pack.ts';
import { isCorruption } from '../storage-errors.ts';
import { buildClassColumn } from './class-column.ts';
import { buildEntryColumn, buildStartColumn, encodeStartRange, listDurations } from './columns.ts';
import { PackValues } from './pack-values.ts';
import * as format from './scan-index-format.ts';
import { encodeAscending, encodeDurations, encodeSeconds } from './slot-encodings.ts';
import { encodeClasses } from './stored-classes.ts';

/** The size of an index relative to its pack. With the trace index, that adds less than a quarter to the disk usage. */
const budgetShare = 0.27;
const minBudgetBytes = 8 * KiB;
/** The part of the budget that the value filter may take. */
const filterShare = 0.5;
// Each field costs a pass over all slots, so these bound the time to build an index.
const maxFields = 192;
const maxOversizedSections = 6;
const maxFieldValues = 2_048;
const maxFieldTextBytes = 64 * KiB;

type Job<Result> = Generator<void, Result, void>;

interface DerivedSection {
  readonly id: format.SectionId;
  /** The uncompressed bytes, or a job that computes them only if they are needed. Null if the section is omitted. */
  readonly contents: Uint8Array | null | Job<Uint8Array | null>;
}

const computeBudgetBytes = ({ sizes }: Pack): number => Math.max(minBudgetBytes, budgetShare * sizes.bytes);

/** Returns the parts of the index. Throws `CorruptionError` if the pack is corrupt. */
export function* buildScanIndex(record: Uint8Array, codec: Codec): Job<Uint8Array[]> {
  const pack = new Pack(record, codec);
  const parts = Array.from({ length: scanIndexPartCount }, () => ({
    sections: [] as Uint8Array[],
    omitted: [] as format.SectionId[],
  }));
  let remainingBytes = computeBudgetBytes(pack);
  let oversizedCount = 0;
  for (const section of yield* deriveSections(pack)) {
    const { id } = section;
    const raw = oversizedCount < maxOversizedSections ? yield* computeContents(section) : null;
    const encoded = raw && format.encodeSection(id, raw, codec);
    if (encoded === null || encoded.length > remainingBytes) {
      parts[id.part]?.omitted.push(id);
      if (encoded !== null) oversizedCount += 1;
    } else {
      parts[id.part]?.sections.push(encoded);
      remainingBytes -= encoded.length;
    }
  }
  return parts.map(({ sections, omitted }) => format.encodeIndexPart(sections, omitted));
}

/**
 * Whether every section that is not omitted matches the pack. It compares uncompressed bytes, because another version
 * of zstd may have written the index. Throws `CorruptionError` if the pack is corrupt.
 */
export function* verifyScanIndex(record: Uint8Array, parts: readonly Uint8Array[], codec: Codec): Job<boolean> {
  if (parts.length !== scanIndexPartCount) return false;
  for (const section of yield* deriveSections(new Pack(record, codec))) {
    let stored: Uint8Array | null;
    try {
      stored = format.readSection(parts[section.id.part] as Uint8Array, section.id, codec);
    } catch (error) {
      if (isCorruption(error)) return false;
      throw error;
    }
    if (stored === null) continue;
    const expected = yield* computeContents(section);
    if (expected === null || Buffer.compare(stored, expected) !== 0) return false;
  }
  return true;
}

export const buildScanIndexTask: Task<Uint8Array, Uint8Array[]> = {
  name: 'build-scan-index',
  run: (record, { codec }) => buildScanIndex(record, codec),
};

export const verifyScanIndexTask: Task<
  { readonly record: Uint8Array; readonly parts: readonly Uint8Array[] },
  boolean
> = {
  name: 'verify-scan-index',
  run: ({ record, parts }, { codec }) => verifyScanIndex(record, parts, codec),
};

function* computeContents({ contents }: DerivedSection): Job<Uint8Array | null> {
  yield;
  return contents === null || contents instanceof Uint8Array ? contents : yield* contents;
}

/** Returns the sections in the order of their usefulness. */
function* deriveSections(pack: Pack): Job<DerivedSection[]> {
  const values = yield* PackValues.collect(pack);
  const maxShardBytes = (filterShare * computeBudgetBytes(pack)) / format.filterSections.length;
  const filters = format.filterSections.map((id) => ({ id, contents: values.encodeFilter(id, maxShardBytes) }));
  yield;
  const starts = buildStartColumn(pack);
  const { timesMs, entries } = buildEntryColumn(pack);
  yield;
  const durations = encodeDurations(listDurations(pack));
  const fields = listFieldSections(pack, values.embeddedKeys);
  return [
    ...filters,
    { id: format.startRangeSection, contents: encodeStartRange(starts) },
    { id: format.numberRangesSection, contents: values.encodeRanges() },
    { id: format.scopesSection, contents: encodeScopes(pack.scopes) },
    { id: format.scopeClassesSection, contents: encodeField(pack, ({ level }) => level === scopeLevel) },
    { id: format.entriesSection, contents: encodeAscending(timesMs, entries) },
    { id: format.startSecondsSection, contents: encodeSeconds(starts.words) },
    { id: format.rootSection, contents: encodeField(pack, () => false, true) },
    ...fields.filter(isLabel),
    { id: format.durationBitsSection, contents: durations.bits },
    { id: format.durationSizesSection, contents: durations.sizes },
    ...fields.filter((section) => !isLabel(section)),
  ];
}

const labelSections = [nameTag, kindTag, statusTag].map(format.defineTagSection);

const isLabel = ({ id }: Pick<DerivedSection, 'id'>): boolean => labelSections.some(({ name }) => name.equals(id.name));

function* encodeField(
  pack: Pack,
  isSelected: (column: PackColumn) => boolean,
  readsRoot = false,
): Job<Uint8Array | null> {
  // A verbatim span belongs to every field, so its classes cannot be combined.
  return pack.hasVerbatimSpans ? null : encodeClasses(yield* buildClassColumn(pack, isSelected, readsRoot));
}

/** Returns a section for each span field and attribute key, by ascending number of values. */
function listFieldSections(pack: Pack, embeddedKeys: ReadonlySet<string>): DerivedSection[] {
  const fields = new Map<
    string,
    { readonly id: format.SectionId; readonly columns: PackColumn[]; valueCount: number }
  >();
  const getField = (id: format.SectionId) => {
    const name = id.name.toString('latin1');
    const field = fields.get(name) ?? { id, columns: [], valueCount: 0 };
    fields.set(name, field);
    return field;
  };
  for (const column of pack.columns) {
    const id = findFieldSection(column);
    if (id === null) continue;
    const field = getField(id);
    field.columns.push(column);
    field.valueCount += column.text.texts.length > maxFieldTextBytes ? maxFieldValues : column.valueCount;
  }
  // These fields share columns with others.
  for (const tag of [attributesTag, linksTag]) getField(format.defineTagSection(tag)).valueCount += maxFieldValues;
  for (const key of pack.hasVerbatimSpans ? [...embeddedKeys, eventNameKey] : embeddedKeys)
    getField(format.defineAttributeSection(Buffer.from(key, 'latin1'))).valueCount += maxFieldValues;
  return [...fields.values()]
    .toSorted((a, b) => a.valueCount - b.valueCount)
    .map(({ id, columns, valueCount }, rank) => ({
      id,
      contents:
        valueCount < maxFieldValues && (rank < maxFields || isLabel({ id }))
          ? encodeField(pack, (column) => columns.includes(column))
          : null,
    }));
}

function findFieldSection({ key, level, tag }: PackColumn): format.SectionId | null {
  if (key !== null) return format.defineAttributeSection(key);
  if (level === eventLevel && tag === eventNameTag) return format.defineAttributeSection(Buffer.from(eventNameKey));
  return level === spanLevel ? format.defineTagSection(tag) : null;
}
