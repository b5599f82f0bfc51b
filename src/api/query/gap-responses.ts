/** Reports gaps to HTTP and gRPC clients: in response headers, or as an error. */
import type { FastifyReply } from 'fastify';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { formatGapHeaders, parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, listFaults, mergeGaps, type NotSearchedReason } from '../../common/gaps.ts';
import type { SampleCoverage, RollupCoverage } from '../../query/aggregate/merge.ts';

export type HeaderSink = Pick<FastifyReply, 'getHeaders' | 'headers'>;

/** Adds gaps to those that the response headers already report. */
export function markGaps(reply: HeaderSink, gaps: readonly Gap[]): void {
  if (gaps.length > 0) void reply.headers(formatGapHeaders(mergeGaps(parseGapHeaders(reply.getHeaders()), gaps)));
}

export const markNotSearched = (reply: HeaderSink, reason: NotSearchedReason): void =>
  markGaps(reply, [{ kind: 'not-searched', reason }]);

/** Returns the gaps of an aggregation, for APIs whose responses lack its coverage fields. */
export function findCoverageGaps({
  more: hasMore,
  sample,
  summarisedFrom: coveredFromMs = null,
}: Partial<SampleCoverage & RollupCoverage>): Gap[] {
  const reasons = [
    ...(hasMore === true ? ['limit' as const] : []),
    ...(sample !== undefined && sample.blocks < sample.of ? ['sample' as const] : []),
    ...(coveredFromMs === null ? [] : ['time' as const]),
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
      case 'unreplicated':
      case 'more-pages':
      case 'split-records':
      case 'not-searched':
        return null;
      default:
        return gap satisfies never;
    }
  };
  return gaps.reduce<QuorateError | null>((error, gap) => error ?? toError(gap), null);
}
