/** Builds rollups from scanned spans, for partially covered minutes and for spans that are unlabeled in the index. */
import { nsPerMinute, nsPerUsNumber } from '../../common/units.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { addressKeys } from '../../otlp/address-keys.ts';
import {
  getResourceAttributes,
  kindTag,
  nameTag,
  readServiceName,
  readServiceVersion,
  type SpanFields,
  statusTag,
} from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toFineBucket, type RollupLabels, type Rollup, type Rollups } from '../../store/blocks/rollups.ts';
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import type { SpanProjection } from '../../store/packs/span-classes.ts';
import { decodeUtf8Range, decodeUtf8 } from '../filter/string-predicates.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { toTenantLabel } from '../../store/blocks/series-labels.ts';

/** An upper bound on the series index, which is packed into one key with the minute. */
const maxSeries = 2 ** 24;

interface RowAccumulator {
  readonly minute: number;
  readonly series: number;
  longestNs: number;
  readonly counts: Map<number, number>;
}

/** A name is null if it is too long for a label. */
interface ServiceVersion {
  readonly id: number;
  readonly tenant: RollupLabels['tenant'];
  readonly service: string | null;
  readonly version: string | null;
}

/** The parts of a span that determine its labels, except for whether it is a root. */
export const labelProjection: SpanProjection = { fieldTags: [nameTag, kindTag, statusTag], attributeKeys: addressKeys };

export class ScannedRollups implements Rollups {
  readonly labels: (RollupLabels | null)[] = [];
  readonly #seriesIndexes = new Map<string, number>();
  readonly #rows = new Map<number, RowAccumulator>();
  readonly #servicesByScope = new WeakMap<BlockScope, ServiceVersion>();
  readonly #servicesByKey = new Map<string, ServiceVersion>();
  readonly #maxServiceBytes: number;

  /** Services with names longer than `maxServiceBytes` are unlabeled, as in the index. */
  constructor(maxServiceBytes = maxNameBytes) {
    this.#maxServiceBytes = maxServiceBytes;
  }

  /** `fields` must already have been read from the span in `bytes`. */
  add(scope: BlockScope, bytes: Buffer, fields: SpanFields): void {
    const series = this.getSeriesIndex(scope, bytes, fields);
    const minute = Number(fields.startNs / nsPerMinute);
    const key = minute * maxSeries + series;
    let row = this.#rows.get(key);
    if (row === undefined) this.#rows.set(key, (row = { minute, series, longestNs: 0, counts: new Map() }));
    const { durationNs } = fields;
    const bucket = toFineBucket(durationNs);
    row.longestNs = Math.max(row.longestNs, durationNs);
    row.counts.set(bucket, (row.counts.get(bucket) ?? 0) + 1);
  }

  get rows(): Iterable<Rollup> {
    return [...this.#rows.values()].map(({ minute, series, longestNs, counts }) => {
      const sorted = [...counts].toSorted(([a], [b]) => a - b);
      return {
        minute,
        series,
        longestUs: Math.ceil(longestNs / nsPerUsNumber),
        buckets: Uint16Array.from(sorted, ([bucket]) => bucket),
        counts: Uint32Array.from(sorted, ([, count]) => count),
      };
    });
  }

  /** Returns the index of the span's labels in `labels`, adding them if they are new. */
  getSeriesIndex(scope: BlockScope, bytes: Buffer, fields: SpanFields): number {
    const serviceVersion = this.#getServiceVersion(scope);
    const nameEnd = fields.nameOffset + fields.nameLength;
    const kind = Math.min(fields.kind >>> 0, 7);
    const status = Math.min(fields.statusCode >>> 0, 3);
    const isRoot = fields.isRoot(bytes);
    const peerAddress = decodeLabel(readPeerAddress(bytes, fields));
    const name = bytes.toString('latin1', fields.nameOffset, nameEnd);
    const key = `${serviceVersion.id} ${kind}${status}${isRoot}${peerAddress?.length} ${peerAddress}${name}`;
    let series = this.#seriesIndexes.get(key);
    if (series === undefined) {
      series = this.labels.length;
      this.#seriesIndexes.set(key, series);
      const { tenant, service, version } = serviceVersion;
      const commonLabels = { tenant, kind, status, isRoot };
      const operation = decodeUtf8Range(bytes, fields.nameOffset, Math.min(nameEnd, fields.nameOffset + maxNameBytes));
      const isTruncated = fields.nameLength > maxNameBytes;
      this.labels.push(
        service === null
          ? null
          : version === null || peerAddress === null
            ? { ...commonLabels, service, version: '', operation: '', isTruncated: true, to: '', isOverflow: true }
            : { ...commonLabels, service, version, operation, isTruncated, to: peerAddress, isOverflow: false },
      );
    }
    return series;
  }

  #getServiceVersion(scope: BlockScope): ServiceVersion {
    let serviceVersion = this.#servicesByScope.get(scope);
    if (serviceVersion === undefined) {
      const { resourceBytes } = scope;
      const attributes = getResourceAttributes(resourceBytes);
      const service = decodeLabel(readServiceName(resourceBytes, attributes), this.#maxServiceBytes);
      const version = decodeLabel(readServiceVersion(resourceBytes, attributes));
      const tenant = toTenantLabel(readTenant(scope));
      const key = JSON.stringify([tenant, service, version]);
      serviceVersion = this.#servicesByKey.get(key) ?? { id: this.#servicesByKey.size, tenant, service, version };
      this.#servicesByKey.set(key, serviceVersion);
      this.#servicesByScope.set(scope, serviceVersion);
    }
    return serviceVersion;
  }
}

/** Returns null if the string is too long to be stored as a label. */
const decodeLabel = (bytes: Uint8Array, maxBytes = maxNameBytes): string | null =>
  bytes.length > maxBytes ? null : decodeUtf8(bytes);
