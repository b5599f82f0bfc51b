/**
 * Decides the order of a run's spans, and divides them into parts.
 *
 * A part holds one service of one tenant, or several small ones. That affects only the cost of a scan, which still tests
 * each scope. Within a part, spans with the same scope, name, kind and status are adjacent, and otherwise keep the order
 * of their packs. Most attributes follow from those labels, so their codes form long repeats.
 */
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { kindTag, nameTag, readServiceName, statusTag } from '../../otlp/span-fields.ts';
import { type BlockScope, noId, ScopeTable } from '../blocks/scope-table.ts';
import { PairTable } from '../blocks/pair-table.ts';
import { ByteKeys } from '../byte-keys.ts';
import type { PackColumn } from '../packs/pack-column.ts';
import { scopeLevel, spanLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { buildClassColumn } from '../segments/class-column.ts';
import { buildEntryColumn } from '../segments/columns.ts';

const labelTags: readonly number[] = [nameTag, kindTag, statusTag];
/** Each part costs a scan a fixed time, so services with less than this share of the spans are combined. */
const minPartShare = 1 / 96;

export interface SlotRange {
  readonly start: number;
  readonly end: number;
}

export interface PlacedPack {
  readonly pack: Pack;
  /** Per slot of the pack: its slot in the run, or -1 if the index does not cover it. */
  readonly runSlots: Int32Array;
}

export interface RunSlots {
  readonly packs: readonly PlacedPack[];
  /** By ascending size. */
  readonly parts: readonly SlotRange[];
  readonly scopes: readonly BlockScope[];
  /** Per slot of the run: its position in `scopes`. */
  readonly slotScopes: Uint32Array;
  /** Per entry of the run: 1 if the index has its spans. */
  readonly isCovered: Uint8Array;
}

const isLabelColumn = ({ level, tag }: PackColumn): boolean =>
  level === scopeLevel || (level === spanLevel && labelTags.includes(tag));

/** The packs must be in log order. */
export function* placeSlots(packs: readonly Pack[]): Generator<void, RunSlots, void> {
  const [{ first }, { last }] = [packs[0] as Pack, packs.at(-1) as Pack];
  const isCovered = new Uint8Array(last - first + 1);
  const labels = new LabelTable();
  const placed: PlacedPack[] = [];
  for (const pack of packs) {
    const runSlots = yield* labels.addPack(pack);
    hideVerbatimEntries(pack, runSlots, isCovered.subarray(pack.first - first, pack.last - first + 1));
    placed.push({ pack, runSlots });
  }
  const sizes = new Uint32Array(labels.scopeNumbers.length);
  for (const { runSlots } of placed) countLabels(runSlots, sizes);
  yield;
  const nextSlots = new Uint32Array(sizes.length);
  const slotScopes = new Uint32Array(sizes.reduce((sum, size) => sum + size, 0));
  let end = 0;
  const parts = groupLabels(labels, sizes).map((partLabels) => {
    const start = end;
    for (const label of partLabels) {
      nextSlots[label] = end;
      slotScopes.fill(labels.scopeNumbers[label] as number, end, (end += sizes[label] as number));
    }
    return { start, end };
  });
  for (const { runSlots } of placed) replaceLabelsWithSlots(runSlots, nextSlots);
  return { packs: placed, parts, scopes: labels.scopeTable.scopes, slotScopes, isCovered };
}

/** Numbers the distinct combinations of a scope, a name, a kind and a status. */
class LabelTable {
  readonly scopeTable = new ScopeTable();
  readonly #values = new ByteKeys();
  readonly #pairs = new PairTable();

  /** Per label: its scope. */
  get scopeNumbers(): Uint32Array {
    return this.#pairs.pairs.first;
  }

  /** Returns the label of each slot. */
  *addPack(pack: Pack): Generator<void, Int32Array, void> {
    const { codes, scopeNumbers, spans, offsets } = yield* buildClassColumn(pack, isLabelColumn, false);
    const runScopes = pack.scopes.map((scope) => {
      const number = this.scopeTable.find(scope);
      return number === noId ? this.scopeTable.add(scope) : number;
    });
    yield;
    const classLabels = scopeNumbers.map((scope, spanClass) =>
      this.#pairs.add(runScopes[scope] as number, this.#values.add(spans, offsets[spanClass], offsets[spanClass + 1])),
    );
    const slotLabels = new Int32Array(codes.length);
    for (let slot = 0; slot < codes.length; slot += 1) slotLabels[slot] = classLabels[codes[slot] as number] as number;
    return slotLabels;
  }
}

/** A verbatim span belongs to every field, so its classes cannot be combined. Scans read its entry from the pack. */
function hideVerbatimEntries(pack: Pack, slotLabels: Int32Array, isCovered: Uint8Array): void {
  isCovered.fill(1);
  if (!pack.hasVerbatimSpans) return;
  const [{ entries }, { rowCount, rowShape, rowSlot }] = [buildEntryColumn(pack), pack.rows];
  for (let row = 0; row < rowCount; row += 1)
    if (pack.isVerbatim(rowShape[row] as number)) isCovered[entries[rowSlot[row] as number] as number] = 0;
  for (let slot = 0; slot < rowCount; slot += 1) if (isCovered[entries[slot] as number] === 0) slotLabels[slot] = -1;
}

function countLabels(slotLabels: Int32Array, sizes: Uint32Array): void {
  for (let slot = 0; slot < slotLabels.length; slot += 1) {
    const label = slotLabels[slot] as number;
    if (label >= 0) sizes[label] = (sizes[label] as number) + 1;
  }
}

function replaceLabelsWithSlots(slotLabels: Int32Array, nextSlots: Uint32Array): void {
  for (let slot = 0; slot < slotLabels.length; slot += 1) {
    const label = slotLabels[slot] as number;
    if (label >= 0) nextSlots[label] = (slotLabels[slot] = nextSlots[label] as number) + 1;
  }
}

/** Returns the labels of each part. Log records never share a part with spans, because no scan selects both. */
function groupLabels({ scopeTable: { scopes }, scopeNumbers }: LabelTable, sizes: Uint32Array): number[][] {
  const getScopeNumber = (label: number): number => scopeNumbers[label] as number;
  const countSpans = (labels: readonly number[]): number =>
    labels.reduce((sum, label) => sum + (sizes[label] as number), 0);
  const sortBySize = (groups: Iterable<number[]>): number[][] =>
    Array.from(groups, (labels) => ({ labels, size: countSpans(labels) }))
      .toSorted((a, b) => a.size - b.size)
      .map(({ labels }) => labels);
  const labels = [...sizes.keys()].filter((label) => sizes[label] !== 0);
  const minPartSize = minPartShare * countSpans(labels);
  const services = scopes.map((scope) => `${readTenant(scope)} ${decodeLatin1(readServiceName(scope.resourceBytes))}`);
  const areRecords = scopes.map(isRecordScope);
  const parts: number[][][] = [];
  for (const kindLabels of Map.groupBy(labels, (label) => areRecords[getScopeNumber(label)]).values()) {
    let size = Infinity;
    for (const service of sortBySize(Map.groupBy(kindLabels, (label) => services[getScopeNumber(label)]).values())) {
      const serviceSize = countSpans(service);
      if (Math.max(size, serviceSize) >= minPartSize) {
        parts.push([]);
        size = 0;
      }
      parts.at(-1)?.push(service.toSorted((a, b) => getScopeNumber(a) - getScopeNumber(b)));
      size += serviceSize;
    }
  }
  return sortBySize(parts.map((part) => part.flat()));
}

/** Copies one number per slot of a pack, plus `addend`, to its slot in the run. */
export function scatter(
  { runSlots }: PlacedPack,
  values: ArrayLike<number>,
  target: Float64Array | Uint32Array,
  addend = 0,
): void {
  for (let slot = 0; slot < runSlots.length; slot += 1) {
    const runSlot = runSlots[slot] as number;
    if (runSlot >= 0) target[runSlot] = (values[slot] as number) + addend;
  }
}

/** Like `scatter`, for codes that select an ID. It skips ID 0. */
export function scatterIds(
  { runSlots }: PlacedPack,
  codes: ArrayLike<number>,
  ids: Uint32Array,
  target: Uint32Array,
): void {
  for (let slot = 0; slot < runSlots.length; slot += 1) {
    const id = ids[codes[slot] as number] as number;
    if (id !== 0 && (runSlots[slot] as number) >= 0) target[runSlots[slot] as number] = id;
  }
}
