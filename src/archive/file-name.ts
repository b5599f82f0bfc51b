/**
 * Formats and parses the names of archive files, such as
 * `keep=always/date=2026-12-17/687f40c2-000000051870-000000052011`. A name contains the cluster's epoch and the first
 * and last log index, so gaps are visible in a listing. The date is the UTC day on which the file's first entry was
 * written. Query engines read `keep` and `date` as partition columns.
 *
 * Once traces have been deleted, a third number follows: the log index up to which deletions are purged from the file.
 * This number is the file's *revision*, and the name without it is the *stem*. A rewritten file therefore gets a new
 * name, so files never change while they are being read, and a late upload cannot resurrect a deleted trace.
 *
 * The log records of a range are in a separate file, whose name has `logs-` before the epoch. It is stored under
 * `logs/` instead of `spans/`, and is otherwise treated like any other file.
 *
 * A take-over inserts `adopted-` after the last slash if the previous owner runs a version that cannot be fenced. That
 * cluster finds files only by name, so it can then no longer change them.
 */
import { defaultTenant } from '../common/tenants.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { getHoldTenant, type HeldTrace, toHeldTrace } from '../store/log/hold-list.ts';

/** What the rows of an archive file are: spans or log records. */
export type FileContentKind = 'spans' | 'records';

export interface FileNameParts {
  /** Defaults to `spans`. */
  readonly kind?: FileContentKind;
  /** Eight hex digits, as in event IDs. */
  readonly epoch: string;
  /** `always`, a retention period such as `400d`, or `hold` for copies of held traces. */
  readonly keep: string;
  /** The time of the file's first entry, in Unix milliseconds. */
  readonly firstMs: number;
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** Deletions up to this index are purged from the file. 0 if no trace had been deleted when the file was written. */
  readonly cleanTo: LogIndex;
}

const formatLogIndex = (index: LogIndex): string => String(index).padStart(12, '0');

const formatRevisionSuffix = (purgedThrough: LogIndex): string =>
  purgedThrough === 0 ? '' : `-c${formatLogIndex(purgedThrough)}`;

export function formatFileName({ kind, epoch, keep, firstMs, first, last, cleanTo }: FileNameParts): string {
  const directory = `keep=${keep}/date=${new Date(firstMs).toISOString().slice(0, 10)}`;
  const range = `${epoch}-${formatLogIndex(first)}-${formatLogIndex(last)}`;
  return `${directory}/${kind === 'records' ? 'logs-' : ''}${range}${formatRevisionSuffix(cleanTo)}`;
}

export const getContentKind = (name: string): FileContentKind =>
  /\/(?:adopted-)?logs-[^/]*$/.test(name) ? 'records' : 'spans';

/** Returns the name of the span file with the same range as this file of log records. */
export const toSpanFileName = (name: string): string => name.replace('logs-', '');

export const selectFiles = <File extends { readonly name: string }>(
  files: readonly File[],
  kind: FileContentKind,
): File[] => files.filter(({ name }) => getContentKind(name) === kind);

/** Returns the total number of spans, or of log records, in these files. */
export const countRows = (
  files: readonly { readonly name: string; readonly spans: number }[],
  kind: FileContentKind,
): number => selectFiles(files, kind).reduce((sum, { spans: rowCount }) => sum + rowCount, 0);

/**
 * Returns the name of a file after the deletions through the log index `purgedThrough` have been purged from it.
 * Revisions always increase, even for an adopted file, whose revision comes from another log and can be ahead of this
 * one.
 */
export function toPurgedName(name: string, purgedThrough: LogIndex): string {
  const revision = parseRevision(name);
  return withRevision(name, revision < purgedThrough ? purgedThrough : asIndex(revision + purgedThrough));
}

const withRevision = (name: string, purgedThrough: LogIndex): string =>
  name.replace(/(?:-c\d+)?$/, formatRevisionSuffix(purgedThrough));

/** Returns the start of the day in the name, or null if it has none. */
export const parseFileDateMs = (name: string): number | null =>
  Date.parse(/\/date=([\d-]+)\//.exec(name)?.[1] ?? '') || null;

export const parseRevision = (name: string): number => parseFileRange(name)?.cleanTo ?? 0;

/** Returns the part of the name that all revisions of a file share, with or without the `adopted-` prefix. */
export const toStem = (name: string): string =>
  name.replace('/adopted-', '/').replace(/-c\d{12,16}(?=(?:-[\da-f]{32}(?:-t[\da-f]+)?)?$)/, '');

export const hasAdoptedPrefix = (name: string): boolean => name.includes('/adopted-');

/** Returns a name that Quorate 0.6.0 and older neither recognize nor sweep. */
export const toAdoptedName = (name: string): string => name.replace(/\/(?:adopted-)?([^/]+)$/, '/adopted-$1');

/**
 * Returns the name for a copy of a held trace from the file `name`. It ends with the trace ID and, except for the
 * default tenant, `-t` and the tenant. The tenant is in hex, because names that differ only in case would collide on
 * some file systems.
 */
export function toHeldCopyName(name: string, traceId: string, tenant = defaultTenant): string {
  const tenantSuffix = tenant === defaultTenant ? '' : `-t${Buffer.from(tenant).toString('hex')}`;
  return `${name.replace(/^[^/]+/, 'keep=hold')}-${traceId}${tenantSuffix}`;
}

const heldTracePattern = /-([\da-f]{32})(?:-t([\da-f]+))?$/;

/** Returns null unless the name is that of a held trace's copy. */
export function parseHeldTrace(name: string): HeldTrace | null {
  const [, traceId, tenantHex] = (name.startsWith('keep=hold/') ? heldTracePattern.exec(name) : null) ?? [];
  if (traceId === undefined) return null;
  return toHeldTrace(traceId, tenantHex === undefined ? defaultTenant : Buffer.from(tenantHex, 'hex').toString());
}

export const parseHeldTraceId = (name: string): string | null => parseHeldTrace(name)?.traceId ?? null;

/** Removes the trace ID and tenant from the name of a held trace's copy. */
export const withoutHeldTrace = (name: string): string => name.replace(heldTracePattern, '');

/** Whether the file is the copy of a held trace that belongs to none of `tenants`. Null stands for all tenants. */
export function isHeldByOtherTenant(name: string, tenants: ReadonlySet<string> | null): boolean {
  const trace = parseHeldTrace(name);
  return trace !== null && tenants !== null && !tenants.has(getHoldTenant(trace));
}

export type FileNameRange = Pick<FileNameParts, 'epoch' | 'first' | 'last'>;

/** Returns null if the name is not a valid archive file name. */
export function parseFileRange(name: string): (FileNameRange & Pick<FileNameParts, 'cleanTo'>) | null {
  const pattern = /\/(?:adopted-)?(?:logs-)?([\da-f]{8})-(\d{12,16})-(\d{12,16})(?:-c(\d{12,16}))?$/;
  const [, epoch = '', ...digitGroups] = pattern.exec(withoutHeldTrace(name)) ?? [];
  const [first, last, purgedThrough] = digitGroups.map((digits) => asIndex(Number(digits ?? 0)));
  return first === undefined || last === undefined || purgedThrough === undefined
    ? null
    : { epoch, first, last, cleanTo: purgedThrough };
}

/** Whether the file covers exactly one of these ranges. */
export function hasRange(name: string, ranges: readonly FileNameRange[]): boolean {
  const { epoch, first, last } = parseFileRange(name) ?? {};
  return ranges.some((range) => range.epoch === epoch && range.first === first && range.last === last);
}

/** The directories that contain Parquet files. */
export const parquetPrefixes = ['spans/', 'logs/'] as const;

/** The object keys of a Parquet file and its filter, relative to the archive's location. */
export const toParquetKey = (name: string): string =>
  `${getContentKind(name) === 'records' ? 'logs' : 'spans'}/${name}.parquet`;
export const toFilterKey = (name: string): string => `filters/${name}.filter`;
