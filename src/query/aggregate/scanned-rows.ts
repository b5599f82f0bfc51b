/**
 * The rows of spans that are looked at one by one: for minutes of which only a part counts, and for blocks whose rows nobody
 * has made yet.
 */
import { nsPerMinute, nsPerUsNumber } from '../../common/units.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { getResourceAttributes, readServiceName, readServiceVersion, type SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { toFineBucket, type RollupLabels, type Rollup, type Rollups } from '../../store/blocks/rollups.ts';
import { nameBytesMax } from '../../store/blocks/summary-numbers.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';

/** More than any number of series. */
const seriesMax = 2 ** 24;

interface OpenRow {
  readonly minute: number;
  readonly series: number;
  longestNs: number;
  readonly counts: Map<number, number>;
}

/** The names are null if they are too long. */
interface Place {
  readonly number: number;
  readonly service: string | null;
  readonly version: string | null;
}

export class ScannedRows implements Rollups {
  readonly labels: (RollupLabels | null)[] = [];
  readonly #series = new Map<string, number>();
  readonly #rows = new Map<number, OpenRow>();
  readonly #places = new WeakMap<Scope, Place>();
  readonly #known = new Map<string, Place>();
  readonly #serviceBytesMax: number;

  /** Services with longer names have no labels, as in the index. */
  constructor(serviceBytesMax = nameBytesMax) {
    this.#serviceBytesMax = serviceBytesMax;
  }

  /** `fields` has read the span in `bytes`. */
  add(scope: Scope, bytes: Buffer, fields: SpanFields): void {
    const series = this.seriesOf(scope, bytes, fields);
    const minute = Number(fields.startNs / nsPerMinute);
    const key = minute * seriesMax + series;
    let row = this.#rows.get(key);
    if (row === undefined) this.#rows.set(key, (row = { minute, series, longestNs: 0, counts: new Map() }));
    const { durationNs } = fields;
    const bucket = toFineBucket(durationNs);
    row.longestNs = Math.max(row.longestNs, durationNs);
    row.counts.set(bucket, (row.counts.get(bucket) ?? 0) + 1);
  }

  get rows(): Iterable<Rollup> {
    return [...this.#rows.values()].map(({ minute, series, longestNs, counts }) => {
      const ordered = [...counts].toSorted(([one], [other]) => one - other);
      return {
        minute,
        series,
        longestUs: Math.ceil(longestNs / nsPerUsNumber),
        buckets: Uint16Array.from(ordered, ([bucket]) => bucket),
        counts: Uint32Array.from(ordered, ([, count]) => count),
      };
    });
  }

  /** The place of the span's labels in `labels`. */
  seriesOf(scope: Scope, bytes: Buffer, fields: SpanFields): number {
    const place = this.#placeOf(scope);
    const nameEnd = fields.nameOffset + fields.nameLength;
    const kind = Math.min(fields.kind >>> 0, 7);
    const status = Math.min(fields.statusCode >>> 0, 3);
    const isRoot = fields.isRoot(bytes);
    const to = keptText(readPeerAddress(bytes, fields));
    const name = bytes.toString('latin1', fields.nameOffset, nameEnd);
    const key = `${place.number} ${kind}${status}${isRoot}${to?.length} ${to}${name}`;
    let series = this.#series.get(key);
    if (series === undefined) {
      series = this.labels.length;
      this.#series.set(key, series);
      const { service, version } = place;
      const bits = { kind, status, isRoot };
      const operation = decodeUtf8Range(bytes, fields.nameOffset, Math.min(nameEnd, fields.nameOffset + nameBytesMax));
      const isCut = fields.nameLength > nameBytesMax;
      this.labels.push(
        service === null
          ? null
          : version === null || to === null
            ? { ...bits, service, version: '', operation: '', isCut: true, to: '', isOthers: true }
            : { ...bits, service, version, operation, isCut, to, isOthers: false },
      );
    }
    return series;
  }

  #placeOf(scope: Scope): Place {
    let place = this.#places.get(scope);
    if (place === undefined) {
      const { resourceBytes } = scope;
      const attributes = getResourceAttributes(resourceBytes);
      const service = keptText(readServiceName(resourceBytes, attributes), this.#serviceBytesMax);
      const version = keptText(readServiceVersion(resourceBytes, attributes));
      const key = JSON.stringify([service, version]);
      place = this.#known.get(key) ?? { number: this.#known.size, service, version };
      this.#known.set(key, place);
      this.#places.set(scope, place);
    }
    return place;
  }
}

/** null: the text is so long that blocks do not keep it. */
const keptText = (text: Uint8Array, bytesMax = nameBytesMax): string | null =>
  text.length > bytesMax ? null : decodeUtf8Range(text, 0, text.length);
