/**
 * Encodes the sections of one field of a run (see segments/stored-classes.ts). Unlike `ClassEncoder`, it finds equal
 * values itself, which for millions of them takes WebAssembly: packs/wasm/section-encoder.ts.
 */
import { maxTrigramBytes } from '../packs/pack-constants.ts';
import { PackWasm } from '../packs/pack-wasm.ts';
import type { ClassColumn } from '../segments/class-column.ts';
import type { SectionSink } from './run-format.ts';
import { type PlacedPack, type RunSlots, scatterIds } from './run-slots.ts';
import { shrinkFilter } from './trigram-filter.ts';

/** WebAssembly may load this much after the end of a value. */
const paddingBytes = 16;

export type PackClasses = Pick<ClassColumn, 'codes' | 'spans' | 'offsets'>;

/** The spans of the packs that are not in `classes` lack the field. */
export interface ColumnContents {
  readonly column: string;
  readonly classes: ReadonlyMap<PlacedPack, PackClasses>;
  /** If present, only these bytes are added to the trigram filter, and not the values. */
  readonly onlyText?: Uint8Array | undefined;
}

/** Adds the nonempty sections of a column, and returns its trigram filter. */
export function* deriveClassSections(
  slots: RunSlots,
  { column, classes, onlyText }: ColumnContents,
  add: SectionSink,
): Generator<void, Uint8Array, void> {
  const instance = PackWasm.acquire();
  const { wasm } = instance;
  const slotIds = loadClasses(instance, slots, classes);
  if (onlyText !== undefined) {
    const address = wasm.allocate(onlyText.length + paddingBytes);
    instance.getBytes(address, onlyText.length).set(onlyText);
    wasm.addTrigrams(address, onlyText.length);
  }
  for (const [part, { start, end }] of slots.parts.entries()) {
    const length = wasm.encodeSection(slotIds + 4 * start, end - start, onlyText === undefined);
    if (length > 0) add({ column, part, raw: instance.getBytes(wasm.sectionStart.value, length).slice() });
    yield;
  }
  const filter = shrinkFilter(instance.getBytes(wasm.trigrams.value, maxTrigramBytes));
  instance.release();
  return filter;
}

/** Gives each nonempty class of each pack an ID, and the empty ones 0. Returns the address of the ID of each slot. */
function loadClasses({ wasm }: PackWasm, { parts, slotScopes }: RunSlots, classes: ColumnContents['classes']): number {
  const idCount = classes.values().reduce((sum, { offsets }) => sum + offsets.length - 1, 1);
  const values = wasm.allocate(classes.values().reduce((sum, { spans }) => sum + spans.length, paddingBytes));
  const offsetsStart = wasm.allocate(4 * (idCount + 1));
  const slotIdsStart = wasm.allocate(4 * slotScopes.length);
  const { buffer } = wasm.memory;
  const allOffsets = new Uint32Array(buffer, offsetsStart, idCount + 1).fill(0, 0, 2);
  const slotIds = new Uint32Array(buffer, slotIdsStart, slotScopes.length).fill(0);
  let firstId = 1;
  for (const [placed, { codes, spans, offsets }] of classes) {
    const ids = new Uint32Array(offsets.length - 1);
    const base = allOffsets[firstId] as number;
    new Uint8Array(buffer, values + base, spans.length).set(spans);
    for (let code = 0; code < ids.length; code += 1) {
      allOffsets[firstId + code + 1] = base + (offsets[code + 1] as number);
      ids[code] = offsets[code] === offsets[code + 1] ? 0 : firstId + code;
    }
    scatterIds(placed, codes, ids, slotIds);
    firstId += ids.length;
  }
  wasm.beginSections(values, offsetsStart, idCount, Math.max(1, ...parts.map(({ start, end }) => end - start)));
  return slotIdsStart;
}
