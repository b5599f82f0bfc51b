/**
 * Fetches all pages of a trace from a node. Pages are merged in the same way as the node merges blocks, so a resent
 * span that is on two pages appears once.
 */
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, hasGap, paginate, selectGaps } from '../../common/gaps.ts';
import { storedRecordsHeader } from '../../otlp/logs/stored-record.ts';
import { mergeTraceSync } from '../../otlp/trace-merge.ts';
import { WireError } from '../../otlp/wire.ts';
import { CommandError } from '../command.ts';
import { limits } from '../../common/limits.ts';
import { fetchResponse, createNotANodeError, clientTimeoutMs } from './fetch-json.ts';

const protobufContentType = 'application/x-protobuf';
/** Allows time for the node to read the archive. */
const idleTimeoutMs = clientTimeoutMs + limits.archiveReadMs;
/** A lookup can return to an archive page if spans expire while it runs. More requests than this indicate a loop. */
const maxRequestsPerPage = 3;

export interface FetchedTrace {
  /** TracesData bytes. */
  readonly trace: Uint8Array;
  readonly gaps: readonly Gap[];
}

export const formatTraceNotFound = (traceId: string): string =>
  `trace ${traceId} not found: the ID may be wrong, or the trace may have expired or been deleted`;

interface TraceLookup {
  readonly traceId: string;
  readonly consistency: string | null;
  /** Whether the result also contains the trace's log records, in their stored form. */
  readonly includesRecords: boolean;
}

/** Throws CommandError, including if the trace is not found. */
export async function fetchTrace(
  url: string,
  { traceId, consistency, includesRecords }: TraceLookup,
): Promise<FetchedTrace> {
  let lastHeaders = new Headers();
  const notFoundMessage = (headers: Headers): string => {
    const warning = getReplicationWarning(headers);
    if (warning !== null) return `trace ${traceId} not found, but ${warning}`;
    if (consistency === 'stale')
      return `trace ${traceId} not found on ${url}: retry without --consistency stale, because other nodes may have it`;
    const replicationHint =
      headers.get('quorate-mode') === 'ap' ? '; in ap mode, it may not have been replicated to this node yet' : '';
    return formatTraceNotFound(traceId) + replicationHint;
  };
  const pages: Uint8Array[] = [];
  const requestCounts = new Map<string, number>();
  const fetchPage = async (nextPath: string | null) => {
    const path = nextPath ?? `/api/v1/traces/${traceId}${consistency === null ? '' : `?consistency=${consistency}`}`;
    requestCounts.set(path, (requestCounts.get(path) ?? 0) + 1);
    const { headers, body } = await fetchResponse(url, path, {
      accept: protobufContentType,
      headers: includesRecords ? { [storedRecordsHeader]: '1' } : {},
      notFoundMessage,
      idleTimeoutMs,
    });
    if (headers.get('content-type')?.startsWith(protobufContentType) !== true)
      throw createNotANodeError(url, 'a trace');
    pages.push(body);
    lastHeaders = headers;
    const page = { next: parseNextLink(headers), gaps: parseGapHeaders(headers) };
    if (page.next === null ? hasGap(page.gaps, 'more-pages') : requestCounts.get(page.next) === maxRequestsPerPage) {
      throw new CommandError(
        `the node at ${url} returned page ${pages.length} of the trace without a valid link to the next page: use --url to select another node`,
      );
    }
    return page;
  };
  let gaps: readonly Gap[] = [];
  for await (const page of paginate(fetchPage)) ({ gaps } = page);
  try {
    const trace = mergeTraceSync(pages, Buffer.from(traceId, 'hex'));
    if (trace.length === 0) throw new CommandError(notFoundMessage(lastHeaders));
    return { trace, gaps };
  } catch (error) {
    if (error instanceof WireError) throw createNotANodeError(url, 'a trace');
    throw error;
  }
}

function getReplicationWarning(headers: Headers): string | null {
  const members = selectGaps(parseGapHeaders(headers), 'unreplicated').map(({ member }) => member);
  return members.length === 0 ? null : `${members.join(', ')} may have spans that are not replicated yet`;
}

/** Returns the path of the next page from `Link: </path>; rel="next"`, or null on the last page. */
function parseNextLink(headers: Headers): string | null {
  return /<(\/api\/v1\/traces\/[^>]*)>\s*;\s*rel="?next"?/.exec(headers.get('link') ?? '')?.[1] ?? null;
}
