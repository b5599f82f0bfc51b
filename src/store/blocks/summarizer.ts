/**
 * Computes the summary of a block from its uncompressed frames. Every ingested span goes through this code, so the
 * per-span work runs in WebAssembly (wasm/summarise.ts).
 */
import { nsPerMs } from '../../common/units.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { resourceAttributesTag, scopeAttributesTag } from '../../otlp/span-fields.ts';
import type { ByteWriter } from '../varint.ts';
import {
  BlockSummary,
  labelBits,
  highCardinalityFlag,
  nearRangeMs,
  latestSummaryFormat,
  emptyTimeRange,
  type SummaryFormat,
  type TimeRange,
  encodeSummaryTable,
} from './block-summary.ts';
import { readWasmRollups, type WasmSeries } from './wasm-rollups.ts';
import { mix32 } from './fingerprint.ts';
import { NameTable } from './name-table.ts';
import { writeRollupColumns } from './rollup-columns.ts';
import type { BlockScope } from './scope-table.ts';
import { writeSeries } from './series-columns.ts';
import { WasmSummarizer } from './wasm-summarizer.ts';
import {
  anyDeployment,
  durationBucketCount,
  maxLowCardinalityPairs,
  labelsPerDeployment,
  maxNameBytes,
  nameEntryBytes,
  overflowDeployment,
  rareEntryBytes,
  recordDeployment,
} from './summary-constants.ts';
import { computeShardBytes, filterShardCount } from './value-filter.ts';
import { canonicalizeAttribute } from './canonical-value.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { toDataView } from '../record.ts';
import { encodeStoredService } from './series-labels.ts';

/** The maximum size of the Bloom filter, as a fraction of the uncompressed block. */
const maxFilterRatio = 1 / 32;

export class Summarizer {
  /** The pooled WebAssembly instance, which is held from `begin` until `finish`. */
  #instance: WasmSummarizer | null = null;
  /** Service names, each labeled with its tenant's value in `#tenantIds`. */
  readonly #services = new NameTable();
  readonly #tenantIds = new Map<string, number>();
  /** The service names that have a tenant prefix (see `toStoredService`), by service ID. */
  readonly #storedServices = new Map<number, Uint8Array>();
  /** Indexed by service ID. */
  #serviceHashes: number[] = [];
  /** Service versions, each labeled with its service ID. */
  readonly #deployments = new NameTable();
  /** The string table, which holds all names except attribute names. */
  readonly #strings = new NameTable();
  #scopeCount = 0;
  /** Keyed by identity, because scopes with the same resource share its byte array. */
  readonly #resources = new Map<Uint8Array, ResourceIds>();
  #format: SummaryFormat = latestSummaryFormat;
  #blockTimeMs = 0;
  #rawBytes = 0;

  /** Starts a new summary, reusing the memory of the previous one. */
  begin(blockTimeMs: number, format: SummaryFormat): void {
    this.#instance ??= WasmSummarizer.acquire();
    this.#instance.wasm.begin(blockTimeMs - nearRangeMs.before, blockTimeMs + nearRangeMs.after, format);
    this.#format = format;
    this.#services.clear();
    this.#tenantIds.clear();
    this.#storedServices.clear();
    this.#deployments.clear();
    this.#serviceHashes = [];
    this.#scopeCount = 0;
    this.#resources.clear();
    this.#blockTimeMs = blockTimeMs;
    this.#rawBytes = 0;
  }

  get #activeInstance(): WasmSummarizer {
    if (this.#instance === null) throw new Error('begin() must be called first');
    return this.#instance;
  }

  /** Adds the next frame, whose slices are raw[0, end). `scopes` are the block's scopes, indexed by ID. */
  add(raw: Uint8Array, end: number, scopes: readonly BlockScope[]): void {
    const instance = this.#activeInstance;
    if (this.#scopeCount < scopes.length) this.#addScopes(scopes.slice(this.#scopeCount));
    this.#scopeCount = scopes.length;
    this.#rawBytes += end;
    const start = instance.writeInput(end === raw.length ? raw : raw.subarray(0, end));
    instance.wasm.addFrame(start, start + end);
    this.#addNonCanonicalAttributes(raw, start);
  }

  /** Copies all scopes in one call, because a block can have a scope for every few spans. */
  #addScopes(scopes: readonly BlockScope[]): void {
    const instance = this.#activeInstance;
    const { wasm } = instance;
    const bytes = Buffer.concat(scopes.flatMap(({ resourceBytes, scopeBytes }) => [resourceBytes, scopeBytes]));
    let address = instance.writeInput(bytes);
    const start = address;
    for (const { resourceBytes, scopeBytes } of scopes) {
      const scopeAddress = address + resourceBytes.length;
      let ids = this.#resources.get(resourceBytes);
      if (ids === undefined) {
        ids = this.#resolveResource(address, scopeAddress, readTenant({ resourceBytes }));
        this.#resources.set(resourceBytes, ids);
        wasm.addEnvelope(address, scopeAddress, resourceAttributesTag, ids.service);
      }
      address = scopeAddress + scopeBytes.length;
      wasm.addScope(ids.service, isRecordScope({ scopeBytes }) ? recordDeployment : ids.deployment);
      wasm.addEnvelope(scopeAddress, address, scopeAttributesTag, ids.service);
    }
    this.#addNonCanonicalAttributes(bytes, start);
  }

  /** Returns the service and deployment of the resource at [start, end) in WebAssembly memory. */
  #resolveResource(start: number, end: number, tenant: string): ResourceIds {
    const { wasm, view } = this.#activeInstance;
    wasm.readResource(start, end);
    const service = this.#internService(view, wasm.serviceStart.value, wasm.serviceEnd.value, tenant);
    if (this.#services.getLength(service) > maxNameBytes) return { service, deployment: anyDeployment };
    if (this.#format === 1) return { service, deployment: service };
    const [versionStart, versionEnd] = [wasm.versionStart.value, wasm.versionEnd.value];
    return {
      service,
      deployment:
        versionEnd - versionStart > maxNameBytes
          ? overflowDeployment
          : this.#deployments.add(view, versionStart, versionEnd, service),
    };
  }

  /** Returns the ID of the service whose name is in [start, end) of `view`. */
  #internService(view: DataView, start: number, end: number, tenant: string): number {
    if (!this.#tenantIds.has(tenant)) this.#tenantIds.set(tenant, this.#tenantIds.size);
    const service = this.#services.add(view, start, end, this.#tenantIds.get(tenant));
    if (service < this.#serviceHashes.length) return service;
    const name = new Uint8Array(view.buffer, view.byteOffset + start, end - start);
    this.#serviceHashes.push(hashServiceName(name));
    const storedName = encodeStoredService(tenant, name);
    if (storedName !== null) this.#storedServices.set(service, storedName);
    return service;
  }

  /** Adds a service to the string table, and returns its string ID. */
  #addServiceString(service: number): number {
    if (this.#services.getLength(service) > maxNameBytes) return 0;
    const storedName = this.#storedServices.get(service);
    return storedName === undefined
      ? this.#strings.addFrom(this.#services, service)
      : this.#strings.add(toDataView(storedName), 0, storedName.length);
  }

  /**
   * Adds the attributes that the WebAssembly module deferred to its `rare` list, because they are arrays or are not
   * canonically encoded. `start` is the address to which `bytes` was copied.
   */
  #addNonCanonicalAttributes(bytes: Uint8Array, start: number): void {
    const instance = this.#activeInstance;
    const { rare, rareSize } = instance.wasm;
    if (rareSize.value === 0) return;
    const attributes = Array.from({ length: rareSize.value }, (_, i) => {
      const address = rare.value + i * rareEntryBytes;
      const readField = (offset: number): number => instance.view.getUint32(address + offset, true);
      return { from: readField(0) - start, to: readField(4) - start, service: readField(8) };
    });
    rareSize.value = 0;
    for (const { from, to, service } of attributes) {
      // All doubles with the same key share one filter hash, and an embedding vector has thousands of them.
      const { key, types, messages } = canonicalizeAttribute(bytes, from, to, { collapseDoubles: true });
      const keyAddress = instance.writeInput(key);
      instance.wasm.addName(keyAddress, keyAddress + key.length, types);
      for (const { message } of messages) {
        const address = instance.writeInput(message);
        instance.wasm.addAttribute(address, address + message.length, service);
      }
    }
  }

  /** Returns the summary of all frames added since `begin`. */
  finish(): BlockSummary {
    const instance = this.#activeInstance;
    const { wasm, view } = instance;
    const strings = this.#strings;
    strings.clear();
    const serviceStringIds = Uint32Array.from(this.#serviceHashes, (_, service) => this.#addServiceString(service));
    const series = this.#readSeries(instance);
    const nameCount = wasm.namesSize.value;
    const pairCounts = new Int32Array(view.buffer, wasm.pairsOfName.value, nameCount);
    const nameFlags = instance
      .getBytes(wasm.types.value, nameCount)
      .map(
        (types, nameId) => types | ((pairCounts[nameId] as number) > maxLowCardinalityPairs ? highCardinalityFlag : 0),
      );
    const table = encodeSummaryTable({
      blockTimeMs: this.#blockTimeMs,
      near: toTimeRange(wasm.nearMin, wasm.nearMax),
      far: toTimeRange(wasm.farMin, wasm.farMax),
      records: toTimeRange(wasm.recordMin, wasm.recordMax),
      writeSeries: (writer) => {
        if (this.#format === 1) writeFormat1Series(writer, instance, series, serviceStringIds);
        else {
          wasm.closeRows();
          const rollups = readWasmRollups(instance, series, {
            serviceStringIds,
            deployments: this.#deployments,
            strings,
          });
          writeRollupColumns(writer, rollups, this.#blockTimeMs);
        }
      },
      strings,
      names: { size: nameCount, writeTo: (writer) => writeAttributeNames(writer, instance) },
      nameFlags,
      hasMoreNames: wasm.hasMoreNames.value !== 0,
    });
    const summary = new BlockSummary(this.#format, table, this.#buildFilter(instance));
    instance.release();
    this.#instance = null;
    return summary;
  }

  /** Reads the series from the WebAssembly table, and adds their operations to the string table. */
  #readSeries({ wasm, view }: WasmSummarizer): WasmSeries {
    const seriesCount = wasm.seriesSize.value + 1;
    const deployment = new Uint32Array(seriesCount);
    const operation = new Uint32Array(seriesCount);
    const address = new Uint32Array(seriesCount);
    const bits = new Uint8Array(seriesCount);
    // Hoisted, because reading a WebAssembly global is a function call.
    const [firstEntry, firstString] = [wasm.seriesNames.value, wasm.seriesTexts.value];
    for (let series = 1; series < seriesCount; series += 1) {
      // The offsets below are those of the fields of `Name` in wasm/names.ts.
      const entry = firstEntry + (series - 1) * nameEntryBytes;
      const label = view.getUint32(entry + 8, true);
      const length = view.getInt32(entry + 16, true);
      const stringStart = firstString + (series - 1) * maxNameBytes;
      deployment[series] = Math.floor(label / labelsPerDeployment);
      // In format 2, different names get different IDs even if their truncated prefixes are equal. See
      // `toSearchSeries`.
      const fullHash = this.#format === 1 ? 0 : view.getInt32(entry + 20, true);
      operation[series] = this.#strings.add(view, stringStart, stringStart + Math.min(length, maxNameBytes), fullHash);
      address[series] = view.getUint32(entry + 12, true);
      bits[series] = (label % labelsPerDeployment) | (Number(length > maxNameBytes) << labelBits.truncated);
    }
    return { deployment, operation, address, bits };
  }

  #buildFilter(instance: WasmSummarizer): BlockSummary['filter'] {
    const { wasm } = instance;
    // Low-cardinality attributes are inserted twice: with and without their service. To estimate the number of distinct
    // hashes in a block with several services, assume that two services share each of these attributes.
    const hashCount = wasm.pairsSize.value + wasm.countFew() / Math.min(2, this.#services.size);
    const shardBytes = computeShardBytes(hashCount, this.#rawBytes * maxFilterRatio);
    const salt = mix32(wasm.spans.value ^ Math.floor(this.#blockTimeMs)) | 0;
    const serviceHashBytes = 4 * this.#serviceHashes.length;
    const filterBytes = shardBytes * filterShardCount;
    const buffer = Buffer.allocUnsafe(serviceHashBytes + filterBytes).fill(0);
    for (const [service, hash] of this.#serviceHashes.entries()) buffer.writeUInt32LE(hash >>> 0, 4 * service);
    const address = instance.writeInput(buffer);
    wasm.fillFilter(address + serviceHashBytes, shardBytes, salt, address);
    return { salt, bytes: instance.getBytes(address + serviceHashBytes, filterBytes).slice() };
  }
}

interface ResourceIds {
  readonly service: number;
  /** The deployment ID, `anyDeployment` or `overflowDeployment`. In format 1, the service ID. */
  readonly deployment: number;
}

/** Format 1 has no versions, so the deployment column holds service IDs. */
function writeFormat1Series(
  writer: ByteWriter,
  instance: WasmSummarizer,
  series: WasmSeries,
  serviceStringIds: Uint32Array,
): void {
  const { wasm, view } = instance;
  const { deployment, operation, bits } = series;
  const seriesCount = deployment.length;
  const firstBucket = instance.getBytes(wasm.firstBucket.value, seriesCount);
  const endBucket = instance.getBytes(wasm.endBucket.value, seriesCount);
  if (endBucket[0] === 0) firstBucket[0] = 0;
  writeSeries(writer, {
    seriesCount,
    service: deployment.map((service, i) => (i === 0 ? 0 : (serviceStringIds[service] as number))),
    operation,
    bits,
    longestNs: new Float64Array(view.buffer, wasm.longestNs.value, seriesCount),
    frames: instance.getBytes(wasm.frames.value, seriesCount),
    firstBucket,
    endBucket,
    counts: new Uint32Array(view.buffer, wasm.counts.value, seriesCount * durationBucketCount),
  });
}

/** Writes the attribute names in the layout of `ByteWriter.writeStrings`. */
function writeAttributeNames(writer: ByteWriter, instance: WasmSummarizer): void {
  const { wasm, view } = instance;
  const entries = wasm.attributeNames.value;
  const nameBytes = instance.getBytes(wasm.attributeTexts.value, wasm.namesSize.value * maxNameBytes);
  const nameCount = nameBytes.length / maxNameBytes;
  const lengths = new Uint32Array(nameCount);
  for (let nameId = 0; nameId < nameCount; nameId += 1)
    lengths[nameId] = view.getInt32(entries + nameId * nameEntryBytes + 16, true);
  writer.writeVarint(nameCount);
  writer.writeVarints(lengths);
  for (let nameId = 0; nameId < nameCount; nameId += 1)
    writer.writeBytes(nameBytes.subarray(nameId * maxNameBytes, nameId * maxNameBytes + (lengths[nameId] as number)));
}

/** `min` and `max` are unsigned nanoseconds, which WebAssembly exposes as signed 64-bit integers. */
function toTimeRange(min: { readonly value: bigint }, max: { readonly value: bigint }): TimeRange {
  const [minNs, maxNs] = [BigInt.asUintN(64, min.value), BigInt.asUintN(64, max.value)];
  return minNs > maxNs ? emptyTimeRange : { min: Number(minNs / nsPerMs), max: Number(maxNs / nsPerMs) };
}

/** Returns the 32-bit hash that a block's Bloom filter stores for a canonical KeyValue message. */
export function computeFilterHash(message: Uint8Array): number {
  const instance = WasmSummarizer.acquire();
  const address = instance.writeInput(message);
  const hash = instance.wasm.filterHash(address, address + message.length);
  instance.release();
  return hash;
}

/** Returns the hash that a block's Bloom filter uses for a service name. The hash is never 0. */
export function hashServiceName(name: Uint8Array): number {
  let hash = name.length + 1;
  for (const byte of name) hash = Math.imul(hash ^ byte, 0x01000193);
  return mix32(hash) || 1;
}
