/** Reports gaps to HTTP and gRPC clients: in response headers, or as an error. */
import type { FastifyReply } from 'fastify';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { extendGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, listFaults, type NotSearchedReason } from '../../common/gaps.ts';
import type { SearchPageEnd } from '../../service/searches.ts';

export interface HeaderSink extends Pick<FastifyReply, 'getHeaders'> {
  headers(values: Record<string, string>): unknown;
}

/** Adds gaps to those that the response headers already report. */
export function markGaps(reply: HeaderSink, gaps: readonly Gap[]): void {
  if (gaps.length > 0) void reply.headers(extendGapHeaders(reply.getHeaders(), gaps));
}

/** Returns the gaps of a page of a search. A timeout loses nothing if the next page continues the search. */
export function listPageGaps({
  next,
  isTruncated,
  gaps,
}: Pick<SearchPageEnd, 'next' | 'isTruncated' | 'gaps'>): readonly Gap[] {
  if (next !== null) return [{ kind: 'more-pages' }, ...gaps];
  return isTruncated ? [{ kind: 'not-searched', reason: 'search' }, ...gaps] : gaps;
}

export const markNotSearched = (reply: HeaderSink, reason: NotSearchedReason): void =>
  markGaps(reply, [{ kind: 'not-searched', reason }]);

/** The fields in which statistics and listings describe how much of the data they cover. */
export interface CoverageFields {
  readonly more?: boolean;
  readonly sample?: { readonly blocks: number; readonly of: number } | { readonly spans: number; readonly of: number };
  readonly summarisedFrom?: number | null;
  readonly searchedTo?: string | null;
}

export function findCoverageGaps({ more, sample, summarisedFrom, searchedTo }: CoverageFields): Gap[] {
  const isSample = sample !== undefined && ('blocks' in sample ? sample.blocks : sample.spans) < sample.of;
  const reasons = [
    ...(more === true ? ['limit' as const] : []),
    ...(isSample ? ['sample' as const] : []),
    ...((summarisedFrom ?? searchedTo ?? null) === null ? [] : ['time' as const]),
  ];
  return reasons.map((reason) => ({ kind: 'not-searched', reason }));
}

/**
 * Returns the error of a lookup in a protocol that cannot mark a trace as partial, or null if a warning on one of its
 * spans suffices: the data is gone for good, or the consistency level allows it to be absent.
 */
export function toGapError(gaps: readonly Gap[]): QuorateError | null {
  const prefix = 'part of this trace may be missing: ';
  const toError = (gap: Gap): QuorateError | null => {
    switch (gap.kind) {
      case 'archive-unreachable':
        return new QuorateError('unavailable', `${prefix}the archive is unavailable; retry later`);
      case 'faulty-file':
        return new ArchiveFileError(listFaults(gaps), prefix);
      case 'records-omitted':
        return new QuorateError(
          'too-large',
          'this trace has too many log records for this API: use /api/v1/traces/TRACE_ID and /api/v1/traces/TRACE_ID/logs',
          { limit: 'joinedRecordBytesMax' },
        );
      case 'expired':
      case 'expiry-unknown':
      case 'lost':
      case 'cell-unreachable':
      case 'cell-gone':
      case 'unrecognized':
      case 'unreplicated':
      case 'more-pages':
      case 'split-records':
      case 'split-traces':
      case 'disputed':
      case 'not-searched':
        return null;
      default:
        return gap satisfies never;
    }
  };
  return gaps.reduce<QuorateError | null>((error, gap) => error ?? toError(gap), null);
}
