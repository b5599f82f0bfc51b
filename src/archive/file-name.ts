/**
 * The name of a file of the archive: `keep=always/date=2026-12-17/687f40c2-000000051870-000000052011`. It has the epoch of the
 * cluster, and the first and the last log entry, so a list of names shows what is missing. The date is the day (UTC) on which
 * the first of its entries was written. Query engines read `keep` and `date` as columns.
 *
 * Once traces were deleted, another number follows: the entry up to which the file respects deletions. So a file that is written again gets a
 * new name. Files never change while others read them, and a late upload cannot bring a deleted trace back. This number is the file's
 * revision, and the name without it is its stem.
 *
 * A take-over puts `adopted-` before the epoch if the previous cluster ignores the fence, because that cluster finds files only by name.
 */
import { asIndex, type LogIndex } from '../raft/types.ts';

export interface FileRange {
  /** Eight hexadecimal digits, as in the ids of events. */
  readonly epoch: string;
  /** `always`, or an age such as `400d`. Held traces are in `hold`. */
  readonly keep: string;
  /** Time of its first entry, ms since the epoch of Unix. */
  readonly firstMs: number;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The file respects deletions up to this entry; 0: no trace was deleted before it was written. */
  readonly cleanTo: LogIndex;
}

const digits = (index: LogIndex): string => String(index).padStart(12, '0');

const cleanPart = (cleanTo: LogIndex): string => (cleanTo === 0 ? '' : `-c${digits(cleanTo)}`);

export const nameOfFile = ({ epoch, keep, firstMs, first, last, cleanTo }: FileRange): string =>
  `keep=${keep}/date=${new Date(firstMs).toISOString().slice(0, 10)}/${epoch}-${digits(first)}-${digits(last)}${cleanPart(cleanTo)}`;

/**
 * The name of a file once it was written again without the traces that were deleted up to `cleanTo`. Revisions only grow: that of an
 * adopted file comes from another log, and can be ahead of this one.
 */
export function nameOfClean(name: string, cleanTo: LogIndex): string {
  const before = revisionOf(name);
  return withRevision(name, before < cleanTo ? cleanTo : asIndex(before + cleanTo));
}

const withRevision = (name: string, cleanTo: LogIndex): string => name.replace(/(?:-c\d+)?$/, cleanPart(cleanTo));

export const revisionOf = (name: string): number => rangeInName(name)?.cleanTo ?? 0;

/** What all revisions of a file share, whether or not they were renamed. */
export const stemOf = (name: string): string =>
  name.replace('/adopted-', '/').replace(/-c\d{12,16}(?=(?:-[\da-f]{32})?$)/, '');

export const isRenamed = (name: string): boolean => name.includes('/adopted-');

/** A name that Quorate 0.6.0 and older neither know nor sweep. */
export const nameOfRenamed = (name: string): string => name.replace(/\/(?:adopted-)?([^/]+)$/, '/adopted-$1');

/** The file for a held trace of another file: a copy of its spans, with the trace id at the end of its name. */
export const nameOfHeld = (name: string, traceId: string): string =>
  `${name.replace(/^[^/]+/, 'keep=hold')}-${traceId}`;

/** null: this is no file for a held trace. */
export const traceInName = (name: string): string | null => /^keep=hold\/.*-([\da-f]{32})$/.exec(name)?.[1] ?? null;

export type RangeInName = Pick<FileRange, 'epoch' | 'first' | 'last'>;

/** null: this is no name of a file. */
export function rangeInName(name: string): (RangeInName & Pick<FileRange, 'cleanTo'>) | null {
  const parts = /\/(?:adopted-)?([\da-f]{8})-(\d{12,16})-(\d{12,16})(?:-c(\d{12,16}))?(?:-[\da-f]{32})?$/;
  const [, epoch = '', ...numbers] = parts.exec(name) ?? [];
  const [first, last, cleanTo] = numbers.map((number) => asIndex(Number(number ?? 0)));
  return first === undefined || last === undefined || cleanTo === undefined ? null : { epoch, first, last, cleanTo };
}

/** Where the Parquet file and its filter are, below the place of the archive. */
export const spansKey = (name: string): string => `spans/${name}.parquet`;
export const filterKey = (name: string): string => `filters/${name}.filter`;
