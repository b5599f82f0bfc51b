/**
 * Says which old windows may hold a trace. The newest windows have their filters in memory (bloom-filter.ts), but those of a week at
 * 5,000 spans a second would take 370 MB. So this node keeps `traceFilterBytesMax` of them. For older windows it writes a mark of each
 * trace to the disk, and a lookup reads one record for 64 windows. Must always hold:
 *
 *   a window whose filter is not in memory has marks of all its traces
 *
 * A mark is two bytes of the fingerprint. About one window in 2,000 has the mark of a trace that is not in it.
 */
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { CorruptionError } from '../storage-errors.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { marksKey, openRecord, sealRecord, type StoredWindow } from './index-records.ts';
import { bucketCount, bucketOf, type Posting } from './postings.ts';

/** Their marks stand together. */
const windowsTogether = 64;

/** The last window whose marks stand together with those of this one. They expire with it. */
export const lastTogether = (window: number): number => window - (window % windowsTogether) + windowsTogether - 1;

const markOf = (fingerprint: Fingerprint): number => Math.floor(fingerprint / bucketCount) & 0xffff;

/** The oldest windows whose marks can be written together. null: all filters fit into so many bytes. */
export function unmarkedWindows(windows: readonly StoredWindow[], bytesMax: number): readonly StoredWindow[] | null {
  const unmarked = windows.filter(({ isMarked }) => !isMarked);
  if (unmarked.reduce((sum, { filterBytes }) => sum + filterBytes, 0) <= bytesMax) return null;
  const from = unmarked.findIndex(({ number }) => number % windowsTogether === 0);
  const together = from < 0 ? [] : unmarked.slice(from, from + windowsTogether);
  // The record of a window has its filter, so nothing of it may be missing that would be written later.
  return together.length === windowsTogether && together.every(({ isComplete }) => isComplete) ? together : null;
}

interface MarkedBucket {
  /** How many marks each window has. */
  readonly counts: Uint32Array;
  /** Those of all windows, one after the other. */
  readonly marks: ByteWriter;
}

/** The marks of windows that stand together. */
export class NewMarks {
  readonly #last: number;
  readonly #buckets: readonly MarkedBucket[] = Array.from({ length: bucketCount }, () => ({
    counts: new Uint32Array(windowsTogether),
    marks: new ByteWriter(),
  }));

  constructor([first]: readonly StoredWindow[]) {
    this.#last = lastTogether(first?.number ?? 0);
  }

  /** All traces in a bucket of a window. Windows are added in their order. */
  add({ number }: StoredWindow, bucket: number, postings: readonly Posting[]): void {
    const { counts, marks } = this.#buckets[bucket] as MarkedBucket;
    counts[number % windowsTogether] = postings.length;
    for (const { fingerprint } of postings) {
      const mark = markOf(fingerprint);
      marks.byte(mark >>> 8);
      marks.byte(mark & 0xff);
    }
  }

  /** They belong into one batch: if the first one is there, all are. */
  get records(): KeyValueOperation[] {
    return this.#buckets.map(({ counts, marks }, bucket) => {
      const record = new ByteWriter();
      record.varints(counts);
      record.put(marks.bytes);
      const key = marksKey(this.#last, bucket);
      return { type: 'put', key, value: sealRecord(key, record.bytes) };
    });
  }
}

export class TraceMarks {
  readonly #get: (keys: readonly Uint8Array[]) => Promise<(Uint8Array | undefined)[]>;

  /** `get` reads records. */
  constructor(get: (keys: readonly Uint8Array[]) => Promise<(Uint8Array | undefined)[]>) {
    this.#get = get;
  }

  /** Those of the windows that may hold the trace. Rejects with `DamagedError`. */
  async among(windows: readonly StoredWindow[], fingerprint: Fingerprint, limiter: Limiter): Promise<StoredWindow[]> {
    const marked = windows.filter(({ isMarked }) => isMarked);
    const groups = [...new Set(marked.map(({ number }) => lastTogether(number)))];
    if (groups.length === 0) return [...windows];
    const keys = groups.map((last) => marksKey(last, bucketOf(fingerprint)));
    const records = await limiter(() => this.#get(keys));
    const found = new Map(groups.map((last, at) => [last, holding(keys[at] as Uint8Array, records[at], fingerprint)]));
    // The marks of a window can have been written meanwhile.
    return windows.filter(({ number }) => found.get(lastTogether(number))?.[number % windowsTogether] ?? true);
  }

  /** The first of these traces whose mark a window lacks. null: there is none, or its filter is in memory. */
  async lacking(
    window: StoredWindow,
    byBucket: ReadonlyMap<number, readonly Fingerprint[]>,
  ): Promise<Fingerprint | null> {
    if (!window.isMarked) return null;
    const keys = [...byBucket.keys()].map((bucket) => marksKey(lastTogether(window.number), bucket));
    const records = await this.#get(keys);
    for (const [at, fingerprints] of [...byBucket.values()].entries())
      for (const each of fingerprints)
        if (holding(keys[at] as Uint8Array, records[at], each)[window.number % windowsTogether] !== true) return each;
    return null;
  }
}

/** For each window of the record: whether it has the mark of the trace. */
function holding(key: Uint8Array, record: Uint8Array | undefined, fingerprint: Fingerprint): boolean[] {
  const where = 'the marks of traces in the index';
  if (record === undefined) throw new CorruptionError(where, 'they are missing');
  const bytes = openRecord(key, record, where);
  const reader = new VarintReader(bytes);
  const counts = reader.uint32s(windowsTogether);
  const mark = markOf(fingerprint);
  const [high, low] = [mark >>> 8, mark & 0xff];
  let { offset } = reader;
  const found: boolean[] = [];
  for (const count of counts) {
    const end = offset + 2 * count;
    while (offset < end && (bytes[offset] !== high || bytes[offset + 1] !== low)) offset += 2;
    found.push(offset < end);
    offset = end;
  }
  if (offset !== bytes.length) throw new CorruptionError(where, 'they are cut');
  return found;
}
