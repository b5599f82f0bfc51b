/**
 * Fetches a whole trace from a node, in as many pages as it has. The pages are merged as the node merges blocks, so a
 * span that was sent twice and is on two pages appears once. The result is complete or an error, except for spans that
 * have expired, or that the archive did not give: `missing` says it.
 */
import { type FileFault, parseSkippedHeader } from '../../common/archive-faults.ts';
import { mergeTraceSync } from '../../otlp/trace-merge.ts';
import { WireError } from '../../otlp/wire.ts';
import { CommandError } from '../command.ts';
import { limits } from '../../common/limits.ts';
import { fetchAnswer, notANode, timeoutMs } from './fetch-json.ts';

const protobuf = 'application/x-protobuf';
/** The node may look into the archive. */
const silenceMs = timeoutMs + limits.archiveReadMs;

export interface FetchedTrace {
  /** TracesData bytes. */
  readonly trace: Uint8Array;
  /** Why `trace` is only a part; null: it is whole. */
  readonly missing: 'expired' | 'archive' | null;
  /** The archive files that could not be read, if they are the reason. */
  readonly skippedFiles: readonly FileFault[];
}

/** Throws CommandError. `notFound` is the error message for an unknown trace. */
export async function fetchTrace(
  url: string,
  {
    traceId,
    consistency,
    notFound,
  }: { readonly traceId: string; readonly consistency: string | null; readonly notFound: string },
): Promise<FetchedTrace> {
  let missing: FetchedTrace['missing'] = null;
  const pages: Uint8Array[] = [];
  const skippedFiles: FileFault[] = [];
  const asked = new Set<string>();
  let path: string | null = `/api/v1/traces/${traceId}${consistency === null ? '' : `?consistency=${consistency}`}`;
  while (path !== null) {
    asked.add(path);
    const { headers, body } = await fetchAnswer(url, path, { accept: protobuf, notFound, silenceMs });
    if (headers.get('content-type')?.startsWith(protobuf) !== true) throw notANode(url, 'a trace');
    pages.push(body);
    skippedFiles.push(...parseSkippedHeader(headers.get('quorate-skipped-files')));
    path = nextPage(headers);
    const partial = headers.get('quorate-partial')?.split(/\s*,\s*/) ?? [];
    missing = partial.includes('archive') ? 'archive' : partial.includes('expired') ? (missing ?? 'expired') : missing;
    if (path === null ? partial.includes('page') : asked.has(path)) {
      throw new CommandError(
        `The node at ${url} sent page ${pages.length} of the trace, but did not say where the next page is. Ask another node with --url URL.`,
      );
    }
  }
  try {
    const trace = mergeTraceSync(pages, Buffer.from(traceId, 'hex'));
    if (trace.length === 0) throw new CommandError(notFound);
    return { trace, missing, skippedFiles };
  } catch (error) {
    if (error instanceof WireError) throw notANode(url, 'a trace');
    throw error;
  }
}

/** The path of the next page, from `Link: </path>; rel="next"`. */
function nextPage(headers: Headers): string | null {
  return /<(\/api\/v1\/traces\/[^>]*)>\s*;\s*rel="?next"?/.exec(headers.get('link') ?? '')?.[1] ?? null;
}
