/**
 * Reads a trace beside the page: asks for its pages, turns them into columns, and keeps the bytes to answer questions about
 * single spans. The page gets the trace after each page of it, so that its first rows are there early.
 */
import { request, setAuthToken } from '../api.ts';
import { buildAgentRun } from './agents/build-run.ts';
import { decodeSpanDetails } from './span-details.ts';
import { findSpans } from './find-spans.ts';
import type { WorkerRequest, WorkerResponse, TraceSource } from './worker-protocol.ts';
import { openedOf } from './opened.ts';
import { SpanColumns } from './span-columns.ts';

interface Scope {
  addEventListener(type: 'message', listener: (event: MessageEvent<WorkerRequest>) => void): void;
  postMessage(reply: WorkerResponse, transfer: readonly Transferable[]): void;
}
const scope = globalThis as unknown as Scope;
const columns = new SpanColumns();
/** The page shows the first rows when this many spans were read. */
const spansOfFirstRows = 1_000;
/** One after the other, they are a message with all spans. */
const pages: Uint8Array<ArrayBuffer>[] = [];

scope.addEventListener('message', ({ data }) => {
  if (data.kind === 'open') {
    setAuthToken(data.token);
    void open(data.path);
  } else if (data.kind === 'details')
    scope.postMessage(
      { kind: 'details', requestId: data.requestId, details: decodeSpanDetails(columns, data.span) },
      [],
    );
  else if (data.kind === 'find')
    scope.postMessage({ kind: 'found', requestId: data.requestId, matches: findSpans(columns, data.text) }, []);
  else if (data.kind === 'agents')
    scope.postMessage({ kind: 'agents', requestId: data.requestId, run: buildAgentRun(columns, data.maxBytes) }, []);
  else scope.postMessage({ kind: 'bytes', requestId: data.requestId, bytes: new Blob(pages) }, []);
});

async function open(first: string): Promise<void> {
  const askedMs = Date.now();
  try {
    let earlier: TraceSource | null = null;
    let hasRows = false;
    for (let next: Promise<Page> | null = pageAt(first); next !== null;) {
      const { headers, bytes, path }: Page = await next;
      // It is on its way while this page is read.
      next = path === null ? null : pageAt(path);
      pages.push(bytes);
      const now = sourceOf(headers, askedMs);
      const source: TraceSource = { ...(earlier ?? now), hasExpired: now.hasExpired || earlier?.hasExpired === true };
      earlier = source;
      // The first rows come early, and the rest when all of it is there.
      for (const _ of columns.adding(bytes))
        if (!hasRows && columns.count >= spansOfFirstRows) {
          hasRows = true;
          send(source, false);
        }
      if (next === null) send(source, true);
    }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'unknown';
    scope.postMessage({ kind: 'failed', code, message: error instanceof Error ? error.message : String(error) }, []);
  }
}

interface Page {
  readonly headers: Headers;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Of the next page; null: this is the last one. */
  readonly path: string | null;
}

async function pageAt(at: string): Promise<Page> {
  const response = await request(at, { headers: { accept: 'application/x-protobuf' } });
  const { headers } = response;
  const bytes = new Uint8Array(await response.arrayBuffer());
  return { headers, bytes, path: /<([^>]+)>; rel="next"/.exec(headers.get('link') ?? '')?.[1] ?? null };
}

function sourceOf(headers: Headers, askedMs: number): TraceSource {
  return {
    node: headers.get('quorate-node') ?? '',
    mode: headers.get('quorate-mode') ?? '',
    isLinearizable: headers.get('quorate-consistency') === 'linearizable',
    askedMs,
    hasExpired: headers.get('quorate-partial')?.includes('expired') === true,
    lacksArchive: headers.get('quorate-partial')?.includes('archive') === true,
    unsettled: headers.get('quorate-unsettled') ?? '',
  };
}

function send(source: TraceSource, isWhole: boolean): void {
  const opened = openedOf(columns, source, isWhole);
  const columnsOfBoth: unknown[] = Object.values({ ...opened.trace, ...opened.path });
  const buffers = columnsOfBoth.flatMap((value) => (ArrayBuffer.isView(value) ? [value.buffer as ArrayBuffer] : []));
  scope.postMessage(opened, buffers);
}
