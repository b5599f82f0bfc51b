/**
 * A gap is a reason why the result of a read may lack data (rule D7 in docs/protocol.md). Every read returns a list of
 * them, and each protocol maps that list exhaustively, so a new kind does not compile until all of them report it.
 */
import { describeFaults, type FileFault } from './archive-faults.ts';
import { QuorateError } from './errors.ts';

/**
 * `search`: a search timed out. `limit`: there are more items. `sample`: only some spans were read. `time`: only the
 * newer spans were read.
 */
export const notSearchedReasons = ['search', 'limit', 'sample', 'time'] as const;
export type NotSearchedReason = (typeof notSearchedReasons)[number];

/** The part of a read's time range for which the log has every span, so that the read does not need the archive. */
export interface LogRange {
  readonly logFromMs: number;
  /** Exclusive. Present if the archive has later spans, from a clock that was ahead. */
  readonly logToMs?: number;
}

export type Gap =
  /** The rest of the trace, or of the search result, is on later pages. */
  | { readonly kind: 'more-pages' }
  /**
   * Retention has removed data from the places that the read covers. With `archived`, the read covers only the log,
   * and the archive has some of that data. With `undecided`, a gateway has omitted stored traces whose match depends on
   * it. Those are parameters, and accompany the plain gap, because released clients fail on a kind that they do not know.
   */
  | ({ readonly kind: 'expired'; readonly archived?: true; readonly undecided?: true } & Partial<LogRange>)
  /** The node lacks its expiry markers, so the trace may be partly expired (rule P14). */
  | { readonly kind: 'expiry-unknown' }
  /** An operator has accepted that archived data is gone. */
  | { readonly kind: 'lost' }
  /** The archive as a whole could not be read. */
  | { readonly kind: 'archive-unreachable' }
  /** One archive file is corrupt, missing or otherwise unreadable. */
  | { readonly kind: 'faulty-file'; readonly fault: FileFault }
  /** A gateway served a stale read without this cell. */
  | { readonly kind: 'cell-unreachable'; readonly cell: string }
  /** A gateway skipped this cell, whose state is `gone`. Unlike an outage, this lasts until an operator ends it. */
  | { readonly kind: 'cell-gone'; readonly cell: string }
  /** This member may have acknowledged spans in mode ap that the read did not cover (rule H7). */
  | { readonly kind: 'unreplicated'; readonly member: string }
  /** The trace has more log records than can be joined to its spans. */
  | { readonly kind: 'records-omitted' }
  /** Log records that an aggregation depends on may be in another cell than their spans (rule GW5). */
  | { readonly kind: 'split-records' }
  /** The two sides of some calls may be in different cells, so that the service map does not connect them. */
  | { readonly kind: 'split-traces' }
  /** Finished versions of a span in this trace disagree on a measured amount. Other traces may have such spans too. */
  | { readonly kind: 'disputed'; readonly trace: string }
  | { readonly kind: 'not-searched'; readonly reason: NotSearchedReason }
  /** A newer release reported this item of `Quorate-Gaps`. */
  | { readonly kind: 'unrecognized'; readonly item: string };

export const hasGap = (gaps: readonly Gap[], ...kinds: readonly Gap['kind'][]): boolean =>
  gaps.some(({ kind }) => kinds.includes(kind));

export const selectGaps = <Kind extends Gap['kind']>(
  gaps: readonly Gap[],
  ...kinds: readonly Kind[]
): Extract<Gap, { kind: Kind }>[] =>
  gaps.filter((gap): gap is Extract<Gap, { kind: Kind }> => kinds.some((kind) => kind === gap.kind));

/** True if neither a retry nor a repair would return the data to the same request. */
export const isPermanentGap = ({ kind }: Gap): boolean => kind === 'expired' || kind === 'lost';

const recoverableKinds: Readonly<Record<Gap['kind'], boolean>> = {
  'more-pages': true,
  expired: false,
  'expiry-unknown': false,
  lost: false,
  'archive-unreachable': true,
  'faulty-file': true,
  'cell-unreachable': true,
  'cell-gone': true,
  // Mode ap does not promise these spans to a read on another node.
  unreplicated: false,
  'records-omitted': true,
  'split-records': true,
  'split-traces': true,
  disputed: true,
  'not-searched': true,
  unrecognized: true,
};

/** True if data exists that a retry or a repair would return. A client that cannot show such a gap gets a failure. */
export const isRecoverableGap = ({ kind }: Gap): boolean => recoverableKinds[kind];

export const archivedGap = { kind: 'expired', archived: true } as const satisfies Gap;

export const isArchivedGap = (gap: Gap): boolean => gap.kind === 'expired' && gap.archived === true;

/** Returns the range that the logs of all cells cover, or null if a gap does not state it, as in release 1.2.0. */
export function findLogRange(gaps: readonly Gap[]): LogRange | null {
  const archivedGaps = selectGaps(gaps, 'expired').filter(isArchivedGap);
  const logFromMs = Math.max(...archivedGaps.map((gap) => gap.logFromMs ?? Infinity));
  const logToMs = Math.min(...archivedGaps.map((gap) => gap.logToMs ?? Infinity));
  if (!Number.isFinite(logFromMs)) return null;
  return Number.isFinite(logToMs) ? { logFromMs, logToMs } : { logFromMs };
}

/** For example, `from 2027-01-03T12:00:00Z on`. */
export function formatLogRange({ logFromMs, logToMs }: LogRange): string {
  const format = (ms: number): string => new Date(ms).toISOString().replace('.000', '');
  return `from ${format(logFromMs)} ${logToMs === undefined ? 'on' : `to ${format(logToMs)}`}`;
}

export const undecidedGap = { kind: 'expired', undecided: true } as const satisfies Gap;

export const isUndecidedGap = (gap: Gap): boolean => gap.kind === 'expired' && gap.undecided === true;

/** Whether a result has all that was asked for. A request without a start asks only for the spans that still exist. */
export const isCompleteDespite = (gaps: readonly Gap[], { hasStart }: { readonly hasStart: boolean }): boolean =>
  gaps.every((gap) => !hasStart && isPermanentGap(gap) && !isUndecidedGap(gap));

export const toFaultGaps = (faults: Iterable<FileFault>): Gap[] =>
  Array.from(faults, (fault) => ({ kind: 'faulty-file', fault }));

export const listFaults = (gaps: readonly Gap[]): FileFault[] =>
  selectGaps(gaps, 'faulty-file').map(({ fault }) => fault);

/** Concatenates the lists without duplicates. Of several faults of one file, or disputes, the last one is kept. */
export function mergeGaps(...lists: readonly (readonly Gap[])[]): readonly Gap[] {
  if (lists.every(({ length }) => length === 0)) return [];
  const getKey = (gap: Gap): string =>
    gap.kind === 'faulty-file' ? gap.fault.name : gap.kind === 'disputed' ? gap.kind : JSON.stringify(gap);
  return [...new Map(lists.flat().map((gap) => [getKey(gap), gap])).values()];
}

/** Throws `unavailable` for an archive outage, on behalf of operations that tolerate only individual faulty files. */
export function requireReachableArchive(gaps: readonly Gap[]): void {
  if (hasGap(gaps, 'archive-unreachable'))
    throw new QuorateError('unavailable', 'the archive is unavailable: retry later');
}

interface Page<Cursor> {
  /** Null on the last page. */
  readonly next: Cursor | null;
  readonly gaps: readonly Gap[];
}

/**
 * Reads consecutive pages, starting with the cursor null. The `gaps` of each yielded page describe all pages so far,
 * and include `more-pages` unless it is the last. The caller can therefore stop anywhere, and report that page's gaps.
 */
export async function* paginate<Cursor, Result extends Page<Cursor>>(
  readPage: (cursor: Cursor | null) => Promise<Result>,
): AsyncGenerator<Result, void, void> {
  let gaps: readonly Gap[] = [];
  let cursor: Cursor | null = null;
  do {
    const page: Result = await readPage(cursor);
    gaps = mergeGaps(gaps, page.gaps).filter(({ kind }) => kind !== 'more-pages');
    cursor = page.next;
    yield { ...page, gaps: cursor === null ? gaps : [{ kind: 'more-pages' }, ...gaps] };
  } while (cursor !== null);
}

const notSearchedMessages: Readonly<Record<NotSearchedReason, string>> = {
  search: 'The search timed out, so more traces may match: narrow the time range.',
  limit: 'The list is truncated.',
  sample: 'The result is based on a sample of the spans.',
  time: 'The query timed out, so the earliest spans were not read: narrow the time range.',
};

export const splitRecordsMessage =
  'The result may omit log records that are in another cell than their spans: narrow the time range.';

export const undecidedTracesMessage =
  'The result omits stored traces whose missing spans may have expired in another cell: narrow the time range, or query each cell.';

const describeUnreadArchive = (range: LogRange | null): string =>
  `Part of this time range is only in the archive, which was not read.${range === null ? '' : ` The log covers the time ${formatLogRange(range)}.`}`;

/** Returns the warnings for protocols that report gaps as text. */
export function describeGaps(gaps: readonly Gap[], subject: 'trace' | 'time range' = 'trace'): string[] {
  const mayBeMissing = `Part of this ${subject} may be missing`;
  const faultsMessage = `${mayBeMissing}: ${describeFaults(listFaults(gaps))}.`;
  const members = selectGaps(gaps, 'unreplicated').map(({ member }) => member);
  const describe = (gap: Gap): string | null => {
    switch (gap.kind) {
      case 'more-pages':
        return `This ${subject} is too large for this API, so only its first spans are shown. Open it in the Quorate UI to see all of it.`;
      case 'expired':
        if (isUndecidedGap(gap)) return undecidedTracesMessage;
        if (gaps.some(isArchivedGap)) return describeUnreadArchive(findLogRange(gaps));
        // Spans that have left the log may be intact in the unreachable archive.
        return hasGap(gaps, 'archive-unreachable', 'lost') ? null : `Part of this ${subject} has expired.`;
      case 'expiry-unknown':
        return `Part of this ${subject} may have expired: retry when all nodes are reachable.`;
      case 'lost':
        return `${mayBeMissing}: an archive file was lost.`;
      case 'archive-unreachable':
        return `${mayBeMissing}: the archive is unavailable.`;
      case 'faulty-file':
        return faultsMessage;
      case 'cell-unreachable':
        return `${mayBeMissing}: cell ${gap.cell} is unavailable.`;
      case 'cell-gone':
        return `${mayBeMissing}: cell ${gap.cell} was skipped, because its state is "gone".`;
      case 'unreplicated':
        return `${mayBeMissing}: ${members.join(', ')} may have spans that are not replicated yet.`;
      case 'records-omitted':
        return `This ${subject} has too many log records, so the later ones are omitted.`;
      case 'split-records':
        return splitRecordsMessage;
      case 'split-traces':
        return 'Calls between services may be missing, counted twice or shown as unanswered, because a trace may have spans in several cells: narrow the time range.';
      case 'disputed':
        return `A span of trace ${gap.trace} was sent several times with different amounts, and only one version counts: check the trace, and exclude it with -trace:${gap.trace}.`;
      case 'not-searched':
        return notSearchedMessages[gap.reason];
      case 'unrecognized':
        return `${mayBeMissing}: the server reported the gap "${gap.item}".`;
      default:
        return gap satisfies never;
    }
  };
  return [...new Set(gaps.flatMap((gap) => describe(gap) ?? []))];
}
