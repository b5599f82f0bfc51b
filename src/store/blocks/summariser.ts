/**
 * Makes the summary of a block from its frames, as they are before compression. Every span of an export passes here, so the
 * part that looks at spans is WebAssembly: wasm/summarise.ts.
 */
import { nsPerMs } from '../../common/units.ts';
import { resourceAttributesTag, scopeAttributesTag } from '../../otlp/span-fields.ts';
import type { ByteWriter } from '../varint.ts';
import {
  BlockSummary,
  labelBits,
  manyValues,
  nearMs,
  newestFormat,
  noTime,
  type SummaryFormat,
  type TimeRange,
  writeTable,
} from './block-summary.ts';
import { countedRows, type NamedSeries } from './counted-rows.ts';
import { mixed } from './fingerprint.ts';
import { NameTable } from './name-table.ts';
import { writeRowColumns } from './row-columns.ts';
import type { Scope } from './scope-table.ts';
import { writeSeries } from './series-columns.ts';
import { SummaryCore } from './summary-core.ts';
import {
  anyPlace,
  durationBuckets,
  fewValuesMax,
  labelsPerPlace,
  nameBytesMax,
  nameEntryBytes,
  otherPlace,
  rareEntryBytes,
} from './summary-numbers.ts';
import { filterShardBytes, filterShards } from './value-filter.ts';
import { canonicalValues } from './canonical-value.ts';

/** The filter has at most this share of the bytes before compression. */
const filterShareMax = 1 / 32;

export class Summarizer {
  /** Between `begin` and `finish`. */
  #core: SummaryCore | null = null;
  readonly #services = new NameTable();
  /** By service. */
  #serviceHashes: number[] = [];
  /** The versions of services, labelled with the service. */
  readonly #places = new NameTable();
  /** All names but those of attributes. */
  readonly #texts = new NameTable();
  #scopesTaken = 0;
  /** Scopes with the same resource share its bytes. */
  readonly #resources = new Map<Uint8Array, Origin>();
  #format: SummaryFormat = newestFormat;
  #blockTimeMs = 0;
  #rawBytes = 0;

  /** Forgets the last block, and keeps its memory. */
  begin(blockTimeMs: number, format: SummaryFormat): void {
    this.#core ??= SummaryCore.take();
    this.#core.wasm.begin(blockTimeMs - nearMs.before, blockTimeMs + nearMs.after, format === 2);
    this.#format = format;
    this.#services.clear();
    this.#places.clear();
    this.#serviceHashes = [];
    this.#scopesTaken = 0;
    this.#resources.clear();
    this.#blockTimeMs = blockTimeMs;
    this.#rawBytes = 0;
  }

  get #begun(): SummaryCore {
    if (this.#core === null) throw new Error('a summary begins with `begin`');
    return this.#core;
  }

  /** Takes the slices of the next frame, which are raw[0, end). `scopes` are those of the block, by number. */
  add(raw: Uint8Array, end: number, scopes: readonly Scope[]): void {
    const core = this.#begun;
    if (this.#scopesTaken < scopes.length) this.#addScopes(scopes.slice(this.#scopesTaken));
    this.#scopesTaken = scopes.length;
    this.#rawBytes += end;
    const start = core.put(end === raw.length ? raw : raw.subarray(0, end));
    core.wasm.addFrame(start, start + end);
    this.#addRare(raw, start);
  }

  /** A block can have a scope for every few spans, so all of them are copied in one go. */
  #addScopes(scopes: readonly Scope[]): void {
    const core = this.#begun;
    const { wasm } = core;
    const bytes = Buffer.concat(scopes.flatMap(({ resourceBytes, scopeBytes }) => [resourceBytes, scopeBytes]));
    let at = core.put(bytes);
    const start = at;
    for (const { resourceBytes, scopeBytes } of scopes) {
      const scopeAt = at + resourceBytes.length;
      let origin = this.#resources.get(resourceBytes);
      if (origin === undefined) {
        origin = this.#originOf(at, scopeAt);
        this.#resources.set(resourceBytes, origin);
        wasm.addEnvelope(at, scopeAt, resourceAttributesTag, origin.service);
      }
      at = scopeAt + scopeBytes.length;
      wasm.addScope(origin.service, origin.place);
      wasm.addEnvelope(scopeAt, at, scopeAttributesTag, origin.service);
    }
    this.#addRare(bytes, start);
  }

  /** Where the spans of a resource belong. It was put to [start, end). */
  #originOf(start: number, end: number): Origin {
    const { wasm, view } = this.#begun;
    wasm.readResource(start, end);
    const service = this.#serviceIn(view, wasm.serviceStart.value, wasm.serviceEnd.value);
    if (this.#services.lengthOf(service) > nameBytesMax) return { service, place: anyPlace };
    if (this.#format === 1) return { service, place: service };
    const [from, to] = [wasm.versionStart.value, wasm.versionEnd.value];
    return { service, place: to - from > nameBytesMax ? otherPlace : this.#places.add(view, from, to, service) };
  }

  /** The number of the service whose name is in [start, end) of `view`. */
  #serviceIn(view: DataView, start: number, end: number): number {
    const service = this.#services.add(view, start, end);
    if (service === this.#serviceHashes.length)
      this.#serviceHashes.push(serviceHash(new Uint8Array(view.buffer, view.byteOffset + start, end - start)));
    return service;
  }

  /** Adds the attributes that are not in canonical form, or are arrays: each of their values by itself. `bytes` were at `start`. */
  #addRare(bytes: Uint8Array, start: number): void {
    const core = this.#begun;
    const { rare, rareSize } = core.wasm;
    if (rareSize.value === 0) return;
    const found = Array.from({ length: rareSize.value }, (_, number) => {
      const at = rare.value + number * rareEntryBytes;
      const numberAt = (offset: number): number => core.view.getUint32(at + offset, true);
      return { from: numberAt(0) - start, to: numberAt(4) - start, service: numberAt(8) };
    });
    rareSize.value = 0;
    for (const { from, to, service } of found) {
      const { key, types, messages } = canonicalValues(bytes, from, to);
      const name = core.put(key);
      core.wasm.addName(name, name + key.length, types);
      for (const { message } of messages) {
        const at = core.put(message);
        core.wasm.addAttribute(at, at + message.length, service);
      }
    }
  }

  /** The summary of all frames since `begin`. */
  finish(): BlockSummary {
    const core = this.#begun;
    const { wasm, view } = core;
    const texts = this.#texts;
    texts.clear();
    const serviceTexts = Uint32Array.from(this.#serviceHashes, (_, number) =>
      this.#services.lengthOf(number) > nameBytesMax ? 0 : texts.addFrom(this.#services, number),
    );
    const series = this.#namedSeries(core);
    const names = wasm.namesSize.value;
    const pairsOfName = new Int32Array(view.buffer, wasm.pairsOfName.value, names);
    const nameFlags = core
      .bytes(wasm.types.value, names)
      .map((types, name) => types | ((pairsOfName[name] as number) > fewValuesMax ? manyValues : 0));
    const table = writeTable({
      blockTimeMs: this.#blockTimeMs,
      near: timesIn(wasm.nearMin, wasm.nearMax),
      far: timesIn(wasm.farMin, wasm.farMax),
      writeSeries: (writer) => {
        if (this.#format === 1) writeCounts(writer, core, series, serviceTexts);
        else {
          wasm.closeRows();
          const rows = countedRows(core, series, { serviceTexts, places: this.#places, texts });
          writeRowColumns(writer, rows, this.#blockTimeMs);
        }
      },
      texts,
      names: { size: names, writeTo: (writer) => writeNames(writer, core) },
      nameFlags,
      hasMoreNames: wasm.hasMoreNames.value !== 0,
    });
    const summary = new BlockSummary(this.#format, table, this.#filter(core));
    core.giveBack();
    this.#core = null;
    return summary;
  }

  /** The series in the table of WebAssembly. Adds their names to the texts. */
  #namedSeries({ wasm, view }: SummaryCore): NamedSeries {
    const count = wasm.seriesSize.value + 1;
    const [place, operation, address] = [new Uint32Array(count), new Uint32Array(count), new Uint32Array(count)];
    const bits = new Uint8Array(count);
    // Reading a number of WebAssembly is a call.
    const [firstEntry, firstText] = [wasm.seriesNames.value, wasm.seriesTexts.value];
    for (let series = 1; series < count; series += 1) {
      const entry = firstEntry + (series - 1) * nameEntryBytes;
      const label = view.getUint32(entry + 8, true);
      const length = view.getInt32(entry + 16, true);
      const text = firstText + (series - 1) * nameBytesMax;
      place[series] = Math.floor(label / labelsPerPlace);
      // In format 2, different names have different numbers, even if they begin alike: see `searchedSeries`.
      const name = this.#format === 1 ? 0 : view.getInt32(entry + 20, true);
      operation[series] = this.#texts.add(view, text, text + Math.min(length, nameBytesMax), name);
      address[series] = view.getUint32(entry + 12, true);
      bits[series] = (label % labelsPerPlace) | (Number(length > nameBytesMax) << labelBits.cut);
    }
    return { place, operation, address, bits };
  }

  #filter(core: SummaryCore): BlockSummary['filter'] {
    const { wasm } = core;
    // Attributes with few values are in the filter without their service, too. Of several services, two have the same
    // attribute on average.
    const hashCount = wasm.pairsSize.value + wasm.countFew() / Math.min(2, this.#services.size);
    const shardBytes = filterShardBytes(hashCount, this.#rawBytes * filterShareMax);
    const salt = mixed(wasm.spans.value ^ Math.floor(this.#blockTimeMs)) | 0;
    const hashBytes = 4 * this.#serviceHashes.length;
    const filterBytes = shardBytes * filterShards;
    const room = Buffer.allocUnsafe(hashBytes + filterBytes).fill(0);
    for (const [service, hash] of this.#serviceHashes.entries()) room.writeUInt32LE(hash >>> 0, 4 * service);
    const at = core.put(room);
    wasm.fillFilter(at + hashBytes, shardBytes, salt, at);
    return { salt, bytes: core.bytes(at + hashBytes, filterBytes).slice() };
  }
}

interface Origin {
  readonly service: number;
  /** The service with its version, `anyPlace` or `otherPlace`. In format 1: the service. */
  readonly place: number;
}

/** Writes the series of format 1, in which a place is a service. */
function writeCounts(writer: ByteWriter, core: SummaryCore, series: NamedSeries, serviceTexts: Uint32Array): void {
  const { wasm, view } = core;
  const { place, operation, bits } = series;
  const seriesCount = place.length;
  const firstBucket = core.bytes(wasm.firstBucket.value, seriesCount);
  const endBucket = core.bytes(wasm.endBucket.value, seriesCount);
  if (endBucket[0] === 0) firstBucket[0] = 0;
  writeSeries(writer, {
    seriesCount,
    service: place.map((service, at) => (at === 0 ? 0 : (serviceTexts[service] as number))),
    operation,
    bits,
    longestNs: new Float64Array(view.buffer, wasm.longestNs.value, seriesCount),
    frames: core.bytes(wasm.frames.value, seriesCount),
    firstBucket,
    endBucket,
    counts: new Uint32Array(view.buffer, wasm.counts.value, seriesCount * durationBuckets),
  });
}

/** Writes the names of all attributes like `ByteWriter.texts`. */
function writeNames(writer: ByteWriter, core: SummaryCore): void {
  const { wasm, view } = core;
  const entries = wasm.attributeNames.value;
  const texts = core.bytes(wasm.attributeTexts.value, wasm.namesSize.value * nameBytesMax);
  const count = texts.length / nameBytesMax;
  const lengths = new Uint32Array(count);
  for (let name = 0; name < count; name += 1) lengths[name] = view.getInt32(entries + name * nameEntryBytes + 16, true);
  writer.varint(count);
  writer.varints(lengths);
  for (let name = 0; name < count; name += 1)
    writer.put(texts.subarray(name * nameBytesMax, name * nameBytesMax + (lengths[name] as number)));
}

/** `min` and `max`: ns as WebAssembly hands out 64 bits, which is with a sign. */
function timesIn(min: { readonly value: bigint }, max: { readonly value: bigint }): TimeRange {
  const [minNs, maxNs] = [BigInt.asUintN(64, min.value), BigInt.asUintN(64, max.value)];
  return minNs > maxNs ? noTime : { min: Number(minNs / nsPerMs), max: Number(maxNs / nsPerMs) };
}

/** The 32 bits that a canonical KeyValue message has in the filters of blocks. */
export function filterHash(message: Uint8Array): number {
  const core = SummaryCore.take();
  const at = core.put(message);
  const hash = core.wasm.filterHash(at, at + message.length);
  core.giveBack();
  return hash;
}

/** The hash of a service's name for the filter; never 0. */
export function serviceHash(name: Uint8Array): number {
  let hash = name.length + 1;
  for (const byte of name) hash = Math.imul(hash ^ byte, 0x01000193);
  return mixed(hash) || 1;
}

/** The bucket of a duration in ns. */
export function bucketOf(ns: number): number {
  if (ns <= 1) return 0;
  const high = Math.floor((ns - 1) / 0x1_0000_0000);
  return high > 0 ? 64 - Math.clz32(high) : 32 - Math.clz32(ns - 1);
}
