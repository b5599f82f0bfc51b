/**
 * Determines whether the archive has spans in a time range that the log lacks, without reading files for each query.
 *
 * A file records only its earliest and latest start. One span from a clock that is years ahead would make it overlap
 * every later range, so the start times of such *outliers* are read once for each file.
 */
import type { ReadableArchive } from '../../archive/archive-reader.ts';
import { getContentKind, isHeldByOtherTenant } from '../../archive/file-name.ts';
import { memoizeByJournal } from '../../archive/journal-memo.ts';
import type { UnadoptedFile } from '../../archive/take-over/unadopted-files.ts';
import { archivedGap, type Gap } from '../../common/gaps.ts';
import { minuteMs, nsPerMs, nsPerUs } from '../../common/units.ts';
import type { Clock } from '../../platform/clock.ts';
import { withTimeout } from '../../platform/timers.ts';
import { allTime, type TimeRangeNs } from '../../query/time/time-range.ts';
import type { Visibility } from '../../query/visibility.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';

export interface ArchivedTimesDeps {
  readonly clock: Clock;
  readonly archive: ReadableArchive | null;
  readonly listFiles: () => readonly ArchivedFile[];
  /** Whether the location can have files that the journal does not list yet. */
  readonly awaitsTakeOver: () => boolean;
  /** The last expired entry of the log. Its index is 0 if none has expired. */
  readonly getBase: () => { readonly index: number; readonly timeMs: number };
}

const maxClockSkewMs = minuteMs;
/** A query waits this long for the times of outliers. Until they are known, they count as being in its range. */
const maxWaitMs = 1_000;
const retryAfterMs = minuteMs;
/** The numbers of buckets have 32 bits. */
const maxBuckets = 2n ** 31n;

const toNs = (ms: number): bigint => BigInt(Math.floor(ms)) * nsPerMs;
const overlaps = (a: TimeRangeNs, b: TimeRangeNs): boolean => a.fromNs <= b.toNs && a.toNs >= b.fromNs;

const getOutlierRange = ({ lastMs, latestNanos }: ArchivedFile): TimeRangeNs => ({
  fromNs: toNs(lastMs + maxClockSkewMs) + 1n,
  toNs: BigInt(latestNanos),
});

/** Parses the times of each list of files only once. */
const describeFiles = memoizeByJournal((files: readonly ArchivedFile[]) =>
  files.map((file) => {
    const outliers = getOutlierRange(file);
    const hasOutliers = outliers.fromNs <= outliers.toNs && getContentKind(file.name) === 'spans';
    return {
      file,
      earliestNs: BigInt(file.earliestNanos),
      latestNs: outliers.toNs,
      outliers: hasOutliers ? outliers : null,
    };
  }),
);

export class ArchivedTimes {
  readonly #deps: ArchivedTimesDeps;
  readonly #outlierRanges = new WeakMap<ArchivedFile, readonly TimeRangeNs[]>();
  /** Null if the last listing failed. */
  #pendingFiles: readonly UnadoptedFile[] | null = [];
  #loading: Promise<void> | null = null;
  #retryAtMs = -Infinity;

  constructor(deps: ArchivedTimesDeps) {
    this.#deps = deps;
  }

  /** Call this before `findGap`. Returns null if there is nothing to wait for, and never rejects. */
  prepare(): Promise<void> | null {
    const { clock, awaitsTakeOver } = this.#deps;
    if (this.#loading !== null || clock.monotonicMs() < this.#retryAtMs) return null;
    const files = this.#listUnreadFiles();
    if (files.length === 0 && !awaitsTakeOver()) return null;
    this.#loading = this.#load(files)
      .catch(() => void (this.#retryAtMs = clock.monotonicMs() + retryAfterMs))
      .finally(() => (this.#loading = null));
    const timeout = { timeoutMs: maxWaitMs, createError: () => new Error('timed out reading the archive') };
    return withTimeout(clock, this.#loading, timeout).catch(() => undefined);
  }

  /** Returns the gap of a read of `time` that covers only the log, or null if the archive has nothing to add. */
  findGap(time: TimeRangeNs, visibility: Visibility): Gap | null {
    const { awaitsTakeOver, clock, getBase } = this.#deps;
    if (this.#pendingFiles === null && awaitsTakeOver()) return archivedGap;
    // The range that the log covers can begin after the end of `time`.
    const ranges = this.#listRanges({ fromNs: time.fromNs, toNs: allTime.toNs }, visibility);
    if (!ranges.some((range) => overlaps(range, time))) return null;
    // Files mix tenants and services, so their exact times would reveal the activity of the others.
    const unitMs = visibility.isRestricted ? minuteMs : 1_000;
    const roundDown = (ns: bigint): number => Math.floor(Number(ns / nsPerMs) / unitMs) * unitMs;
    const nowNs = toNs(clock.nowMs());
    // A join across cells reports expiry for any range that starts before the base.
    let logFromMs = Math.max(Number(time.fromNs / nsPerMs), roundDown(toNs(getBase().timeMs)) + unitMs);
    for (const range of ranges.toSorted((a, b) => Number(a.fromNs - b.fromNs))) {
      const logToMs = roundDown(range.fromNs);
      if (range.fromNs > nowNs && logToMs > logFromMs)
        return { ...archivedGap, logFromMs, ...(range.fromNs <= time.toNs && { logToMs }) };
      logFromMs = Math.max(logFromMs, roundDown(range.toNs) + unitMs);
    }
    return { ...archivedGap, logFromMs };
  }

  /** Returns the files that have entries which the log lacks, oldest first. */
  listFilesBeforeLog(): readonly ArchivedFile[] {
    const { index } = this.#deps.getBase();
    return this.#deps.listFiles().filter(({ first }) => first <= index);
  }

  /** Lists the ranges of start times that overlap `time`, and of which only the archive may have spans. */
  #listRanges(time: TimeRangeNs, { tenants, hasSelectedTenants }: Visibility): TimeRangeNs[] {
    const { archive, awaitsTakeOver, getBase, listFiles } = this.#deps;
    const base = getBase();
    const baseNs = toNs(base.timeMs);
    const ranges: TimeRangeNs[] = [];
    const add = ({ name }: { readonly name: string }, range: TimeRangeNs): void => {
      if (overlaps(range, time) && !isHeldByOtherTenant(name, tenants)) ranges.push(range);
    };
    const pendingFiles = (awaitsTakeOver() ? this.#pendingFiles : null) ?? [];
    for (const file of [...(archive?.getUnadoptableFiles() ?? []), ...pendingFiles])
      add(file, { fromNs: 0n, toNs: toNs(file.lastMs + 1) - 1n });
    for (const { file, earliestNs, latestNs, outliers } of describeFiles(listFiles())) {
      if (file.first > base.index || (latestNs < time.fromNs && !hasSelectedTenants)) continue;
      const lastNs = toNs(file.lastMs);
      // The later entries of a file can still be in the log.
      const expiredToNs = file.last > base.index ? baseNs + (latestNs > lastNs ? latestNs - lastNs : 0n) : latestNs;
      const usualToNs = [latestNs, expiredToNs, toNs(file.lastMs + maxClockSkewMs)].reduce((a, b) => (a < b ? a : b));
      // Files mix tenants, so their exact times would reveal the activity of the others.
      const usual = hasSelectedTenants
        ? { fromNs: 0n, toNs: usualToNs > baseNs ? usualToNs : baseNs }
        : { fromNs: earliestNs, toNs: usualToNs };
      add(file, usual);
      if (outliers !== null) for (const range of this.#outlierRanges.get(file) ?? [outliers]) add(file, range);
    }
    return ranges;
  }

  #listUnreadFiles(): ArchivedFile[] {
    const { archive, getBase, listFiles } = this.#deps;
    if (archive?.reader.scanner === undefined) return [];
    const base = getBase();
    const baseNs = toNs(base.timeMs);
    // A range that starts before the base has a gap anyway.
    return describeFiles(listFiles())
      .filter(({ file, outliers }) => outliers !== null && outliers.toNs > baseNs && file.first <= base.index)
      .map(({ file }) => file)
      .filter((file) => !this.#outlierRanges.has(file));
  }

  async #load(files: readonly ArchivedFile[]): Promise<void> {
    const { archive } = this.#deps;
    this.#pendingFiles = (await archive?.listPendingFiles().catch(() => null)) ?? (archive === null ? [] : null);
    if (this.#pendingFiles === null) throw new Error('the archive cannot be listed');
    const failures: unknown[] = [];
    for (const file of files) await this.#readOutliers(file).catch((error: unknown) => failures.push(error));
    if (failures.length > 0) throw new AggregateError(failures);
  }

  async #readOutliers(file: ArchivedFile): Promise<void> {
    const time = getOutlierRange(file);
    const widthUs = BigInt(Math.max(1_000_000, Number((time.toNs - time.fromNs) / nsPerUs / maxBuckets) + 1));
    const groups = (await this.#deps.archive?.reader.scanner?.listBuckets(file, { time, widthUs })) ?? [];
    const originNs = time.fromNs - (time.fromNs % nsPerUs);
    const widthNs = widthUs * nsPerUs;
    const ranges: TimeRangeNs[] = [];
    for (const bucket of Uint32Array.from(groups.flatMap((buckets) => [...buckets])).toSorted()) {
      const fromNs = originNs + BigInt(bucket) * widthNs;
      const last = ranges.at(-1);
      const isContinued = last !== undefined && fromNs - last.toNs < toNs(minuteMs);
      if (isContinued) ranges.pop();
      ranges.push({ fromNs: isContinued ? last.fromNs : fromNs, toNs: fromNs + widthNs - 1n });
    }
    this.#outlierRanges.set(file, ranges);
  }
}
